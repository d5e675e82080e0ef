/** Keeps the visible rows of the key tree up to date. */

import { isRefusal } from "../member/api-client.ts";
import type { ListEntry } from "./key-calls.ts";
import type { KeyTree, Level, ListKeys, Row } from "./key-tree.ts";

/** Extra entries to request, so that a refresh also finds new keys between the visible ones. */
const EXTRA_ENTRIES = 20;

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
): Promise<void> {
  for (const { level, before, count } of partsOf(rows)) {
    // Retry failed loads automatically, so the user need not press "try again" when the member recovers.
    if (level.error !== null && !isRefusal(level.error)) await tree.loadMore(level);
    if (level.error !== null || level.entries === null) continue;
    const { prefix } = level;
    const after = before?.name ?? null;
    const page = await list({ prefix, separator: tree.separator, after, limit: count + EXTRA_ENTRIES }, signal);
    if (signal.aborted) break;
    tree.renew(level, after, page, nowMs());
  }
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
