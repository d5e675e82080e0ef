/**
 * Finds the syncs in source text, and removes one of them. As a preload with $QUORATE_REMOVED_SYNC set to "PATH:OFFSET",
 * it removes that sync from the module as Node loads it. The file stays as it is.
 */
import { registerHooks } from "node:module";
import { fileURLToPath } from "node:url";

const NOTHING = "(async () => {})(";

/** Each way to sync, and code that does nothing in its place. */
const REMOVALS: readonly (readonly [sync: RegExp, instead: string])[] = [
  [/\b(fs\.)?f(data)?syncSync\(/g, NOTHING],
  [/\b(fs\.)?f(data)?sync\(|[\w.#]+\.syncDirectoryInBackground\(/g, "((_, done) => process.nextTick(done, null))("],
  [/\.(data)?sync\(\)/g, ".valueOf()"],
  [/\b(fs\.)?constants\.O_D?SYNC\b|(?<=\| )O_D?SYNC\b|\bO_D?SYNC(?= \|)/g, "0"],
  [/\bflush: true/g, "flush: false"],
  // These are the calls of functions such as `syncDirectory`. A declaration has a typed parameter, or none.
  [/(?<![\w.#])([\w.#]+\.|new NodeDisk\(\)\.)?sync(Directory|NameOf)\((?!\)|\w+: )/g, NOTHING],
];

export interface SyncSite {
  readonly offset: number;
  /** The source without this sync. */
  readonly without: string;
}

export function syncSitesIn(source: string): SyncSite[] {
  const isComment = (offset: number): boolean =>
    /^\s*(\/?\*|\/\/)/.test(source.slice(source.lastIndexOf("\n", offset)));
  return REMOVALS.flatMap(([sync, instead]) =>
    [...source.matchAll(sync)].map(({ 0: text, index: offset }) => ({
      offset,
      without: source.slice(0, offset) + instead + source.slice(offset + text.length),
    })),
  )
    .filter(({ offset }) => !isComment(offset))
    .sort((a, b) => a.offset - b.offset);
}

const [, path, offset] = /^(.*):(\d+)$/.exec(process.env.QUORATE_REMOVED_SYNC ?? "") ?? [];
if (path !== undefined) {
  registerHooks({
    load(url, context, nextLoad) {
      const loaded = nextLoad(url, context);
      if (!url.startsWith("file:") || fileURLToPath(url) !== path) return loaded;
      const site = syncSitesIn(String(loaded.source)).find((each) => each.offset === Number(offset))!;
      return { ...loaded, source: site.without };
    },
  });
}
