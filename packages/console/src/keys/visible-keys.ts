/** Keeps the visible rows of the key tree up to date: reloads them and returns the key ranges to watch. */

import { isRefusal } from "../member/api-client.ts";
import { compareBytes, type KeyRange, keyAfter, prefixEnd } from "../member/bytes.ts";
import type { Followed } from "../page-hooks.ts";
import type { ListEntry } from "./key-calls.ts";
import type { KeyTree, Level, ListKeys, Row } from "./key-tree.ts";

/** Extra entries to request, so that a refresh also finds new keys between the visible ones. */
const EXTRA_ENTRIES = 20;
/**
 * The maximum number of key ranges to watch. It is enough for a tall screen on which every row needs its own range.
 * Further ranges are not watched.
 */
const RANGES_MAX = 100;

interface Part {
  readonly level: Level;
  /** The entry just before the first visible entry of this tree level; null if the level is visible from its start. */
  readonly before: ListEntry | null;
  count: number;
}

export async function refreshVisible(
  tree: KeyTree,
  rows: readonly Row[],
  list: ListKeys,
  signal: AbortSignal,
  nowMs: () => number,
): Promise<Followed<null>> {
  const ranges: KeyRange[] = [];
  let revision = Number.POSITIVE_INFINITY;
  for (const { level, before, count } of partsOf(rows)) {
    // Retry failed loads automatically, so the user need not press "try again" when the member recovers.
    if (level.error !== null && !isRefusal(level.error)) await tree.loadMore(level);
    if (level.error !== null || level.entries === null) continue;
    const { prefix } = level;
    const after = before?.name ?? null;
    const page = await list({ prefix, separator: tree.separator, after, limit: count + EXTRA_ENTRIES }, signal);
    if (signal.aborted) break;
    tree.renew(level, after, page, nowMs());
    revision = Math.min(revision, page.revision);
    ranges.push(...rangesBetween(prefix, before, page.entries, page.next !== null));
  }
  return { value: null, revision, ranges: ranges.slice(0, RANGES_MAX) };
}

/** The rows on the screen, grouped by the level of the tree that they belong to. */
function partsOf(rows: readonly Row[]): readonly Part[] {
  const parts = new Map<Level, Part>();
  for (const row of rows) {
    const { level } = row;
    // Substring search results are not refreshed.
    if (level.search !== null) continue;
    const known = parts.get(level);
    const isEntry = row.kind === "key" || row.kind === "group";
    if (known !== undefined) known.count += isEntry ? 1 : 0;
    else {
      const entries = level.entries ?? [];
      const index = isEntry ? entries.indexOf(row.entry) : entries.length;
      parts.set(level, { level, before: entries[index - 1] ?? null, count: isEntry ? 1 : 0 });
    }
  }
  return [...parts.values()];
}

/**
 * Returns the key ranges to watch for one level of the key tree. They cover the level's own keys and the gaps between
 * them, but not the keys inside its groups (sub-prefixes such as "b/"). In this example, the covered keys are
 * underlined:
 *
 *     a   b/1 b/2 b/3   c   d/1 d/2
 *     ───               ───
 */
export function rangesBetween(
  prefix: Uint8Array,
  before: ListEntry | null,
  entries: readonly ListEntry[],
  hasMore: boolean,
): readonly KeyRange[] {
  const ranges: KeyRange[] = [];
  let from = prefix.length === 0 ? new Uint8Array(1) : prefix;
  if (before !== null) from = behind(before);
  for (const entry of entries) {
    if (entry.revision !== null) continue;
    if (compareBytes(from, entry.name) < 0) ranges.push({ key: from, end: entry.name });
    from = behind(entry);
  }
  const last = entries.at(-1);
  const end = hasMore && last !== undefined ? behind(last) : prefixEnd(prefix);
  // In etcd's API, a range end of one zero byte means that the range has no upper bound.
  const isToLastKey = end.length === 1 && end[0] === 0;
  if (isToLastKey || compareBytes(from, end) < 0) ranges.push({ key: from, end });
  return ranges;
}

/**
 * Returns the first possible key after `entry`. If the entry is a prefix that groups keys, the result sorts after all
 * keys with that prefix.
 */
function behind({ name, revision }: ListEntry): Uint8Array {
  return revision === null ? prefixEnd(name) : keyAfter(name);
}
