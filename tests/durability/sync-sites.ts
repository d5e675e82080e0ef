/** Finds the syncs in source text, and returns the text without each of them. */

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
