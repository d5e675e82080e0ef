/**
 * Folds the sorted keys under a prefix into one level, like the files and folders of a directory. It skips large
 * groups as the HTTP key list does, so the cost depends on the entries and not on the keys inside them:
 *
 *     prefix "app/"     app/a   app/b/1  app/b/2  …  app/b/999999   app/c
 *                       key     group app/b/      └─ skipped ───┘   key
 */
import { prefixEnd } from "@quorate/api";
import { asBuffer } from "@quorate/platform/bytes";

export const SLASH = 0x2f;

/** A skip costs a round trip and the chunks in flight, so it is cheaper to read through a group with fewer keys. */
const KEYS_BEFORE_SKIP = 1000;

export interface Entry {
  /** The whole key, or the common prefix of a group of keys, with its final slash. */
  readonly name: Buffer;
  readonly type: "key" | "prefix";
}

/** The keys under a prefix, in order and at one revision. The client's RangeReader is one. */
export interface KeySource {
  readonly isAtEnd: boolean;
  next(): Promise<readonly { readonly key: Uint8Array }[]>;
  skipTo(key: Uint8Array): void;
  close(): void;
}

/** Yields the entries in byte order and in non-empty batches, and closes `source`. Rejects as `source` does. */
export async function* levelOf(
  source: KeySource,
  prefix: Uint8Array,
  keysBeforeSkip: number = KEYS_BEFORE_SKIP,
): AsyncGenerator<Entry[]> {
  let last: Entry | undefined;
  let keysInLast = 0;

  try {
    while (!source.isAtEnd) {
      if (last?.type === "prefix" && keysInLast >= keysBeforeSkip) source.skipTo(prefixEnd(last.name));

      const entries: Entry[] = [];
      for (const { key } of await source.next()) {
        const entry = entryOf(asBuffer(key), prefix);
        if (last?.name.equals(entry.name)) {
          keysInLast++;
          continue;
        }

        entries.push(entry);
        last = entry;
        keysInLast = 1;
      }

      if (entries.length > 0) yield entries;
    }
  } finally {
    source.close();
  }
}

function entryOf(key: Buffer, prefix: Uint8Array): Entry {
  const slashAt = key.indexOf(SLASH, prefix.length);
  return slashAt < 0 ? { name: key, type: "key" } : { name: key.subarray(0, slashAt + 1), type: "prefix" };
}
