/** Lets the leader insert entries of its own among the proposals that it appends to the Raft log. */

import type { Message } from "@quorate/raft";

export interface EntryGuard {
  readonly isActive: boolean;
  /**
   * Called for each proposal that the leader is about to append, with the proposal's intended log index and its size.
   * Returns the data of an extra entry to insert before the proposal, or null to insert none.
   */
  entryBefore(index: number, sizeBytes: number): Uint8Array | null;
  /**
   * Called with each heartbeat response that this member receives. The next method, `annotateHeartbeatResponse`, is
   * called with each heartbeat response that this member sends, and may modify it.
   */
  onHeartbeatResponse(response: Message): void;
  annotateHeartbeatResponse(response: Message): void;
}

/**
 * Returns the entries that the leader is about to append, plus any extra entries, such as a NOSPACE alarm, that `guard`
 * inserts among them.
 */
export function withGuardEntries<Item>(
  guard: EntryGuard,
  firstIndex: number,
  items: readonly Item[],
  sizeOf: (item: Item) => number,
  itemOf: (data: Uint8Array) => Item,
): Item[] {
  const gated: Item[] = [];
  for (const item of items) {
    const before = guard.entryBefore(firstIndex + gated.length, sizeOf(item));
    if (before !== null) gated.push(itemOf(before));
    gated.push(item);
  }
  return gated;
}
