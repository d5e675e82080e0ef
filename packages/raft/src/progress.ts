/**
 * The leader's view of one member's log, and the flow control state for replicating to that member.
 *
 *        match                next
 *   ───────┼────────────────────┼──────────▶ index      match < next, always
 *    known │      in flight     │ not sent
 *
 * Replication to a member is in one of three states:
 * - Probe: one message is sent at a time. An accepted message leads to Replicate.
 * - Replicate: entries are streamed, up to the in-flight limit. A rejection or an unreachable member leads to Probe.
 * - Snapshot: entered when the member needs compacted entries. Nothing is sent until the member responds, which leads
 *   to Probe.
 *
 * Only a leader uses this state, and every change of role resets it.
 */
import { assert } from "@quorate/platform";
import type { Index, NodeId } from "./types.ts";

/**
 * The unacknowledged MsgApps sent to one follower: a queue of (last index, bytes), bounded by count and by bytes. The
 * message that crosses the byte limit is still allowed, so that an oversized entry can be sent.
 *
 *   ring:   . . [ start ... start + count ) . .      grows by doubling up to the count limit, then wraps
 *
 * Invariant: indexes strictly ascend from the oldest to the newest.
 */
export class Inflights {
  readonly maxCount: number;
  /** The limit on the bytes of unacknowledged MsgApps, or 0 for no limit. */
  readonly maxBytes: number;
  #start = 0;
  #count = 0;
  #bytes = 0;
  #lastIndexes: number[] = [];
  #sizes: number[] = [];

  constructor(maxCount: number, maxBytes: number) {
    this.maxCount = maxCount;
    this.maxBytes = maxBytes;
  }

  get count(): number {
    return this.#count;
  }

  get sizeBytes(): number {
    return this.#bytes;
  }

  isFull(): boolean {
    return this.#count === this.maxCount || (this.maxBytes !== 0 && this.#bytes >= this.maxBytes);
  }

  /** Records a message whose last entry is `lastIndex`. */
  add(lastIndex: Index, bytes: number): void {
    assert(!this.isFull(), "a message is added to full inflights");
    const capacity = this.#lastIndexes.length;
    if (this.#count === capacity) this.#grow();
    const at = (this.#start + this.#count) % this.#lastIndexes.length;
    this.#lastIndexes[at] = lastIndex;
    this.#sizes[at] = bytes;
    this.#count++;
    this.#bytes += bytes;
  }

  /** Removes the messages whose last entry is at or before `index`. */
  freeUpTo(index: Index): void {
    const capacity = this.#lastIndexes.length;
    while (this.#count > 0 && this.#lastIndexes[this.#start]! <= index) {
      this.#bytes -= this.#sizes[this.#start]!;
      this.#start = this.#start + 1 === capacity ? 0 : this.#start + 1;
      this.#count--;
    }
    // When the ring buffer is empty, restart at index 0, so that a mostly empty buffer rarely wraps around.
    if (this.#count === 0) this.#start = 0;
  }

  /**
   * Clears the in-flight messages and their byte count. A leftover byte count would keep the in-flight window full
   * forever, so the follower would receive no more entries.
   */
  reset(): void {
    this.#start = 0;
    this.#count = 0;
    this.#bytes = 0;
  }

  #grow(): void {
    const capacity = Math.min(this.maxCount, Math.max(8, this.#count * 2));
    const lastIndexes: number[] = [];
    const sizes: number[] = [];
    for (let i = 0; i < capacity; i++) {
      const from = (this.#start + i) % Math.max(1, this.#count);
      lastIndexes.push(i < this.#count ? this.#lastIndexes[from]! : 0);
      sizes.push(i < this.#count ? this.#sizes[from]! : 0);
    }
    this.#lastIndexes = lastIndexes;
    this.#sizes = sizes;
    this.#start = 0;
  }
}

/** The replication states of a follower, with the same numbers as etcd's tracker.StateType. */
export const ProgressState = { Probe: 0, Replicate: 1, Snapshot: 2 } as const;
export type ProgressState = (typeof ProgressState)[keyof typeof ProgressState];

const STATE_NAMES = ["StateProbe", "StateReplicate", "StateSnapshot"] as const;

export class Progress {
  readonly id: NodeId;
  match: Index;
  next: Index;
  /** The highest commit index sent to the member: the one it would know if no message were lost. */
  sentCommit: Index = 0 as Index;
  state: ProgressState = ProgressState.Probe;
  /** The index of the snapshot that is being sent to the member; 0 unless the state is Snapshot. */
  pendingSnapshot: Index = 0 as Index;
  /** True if the leader has received a message from the member since the last quorum check. */
  recentActive: boolean;
  /**
   * True if the next MsgApp must wait for a response, because a probe is outstanding or the in-flight window is full.
   */
  appendPaused = false;
  inflights: Inflights;
  isLearner: boolean;

  constructor(
    id: NodeId,
    initial: { match: Index; next: Index; isLearner: boolean; recentActive: boolean },
    inflights: Inflights,
  ) {
    this.id = id;
    this.match = initial.match;
    this.next = initial.next;
    this.recentActive = initial.recentActive;
    this.isLearner = initial.isLearner;
    this.inflights = inflights;
  }

  /**
   * Returns a copy whose fields can change independently. The copy shares the `inflights` object with the original,
   * which is safe because only one of the two stays in use.
   */
  clone(): Progress {
    const copy = new Progress(this.id, this, this.inflights);
    copy.sentCommit = this.sentCommit;
    copy.state = this.state;
    copy.pendingSnapshot = this.pendingSnapshot;
    copy.appendPaused = this.appendPaused;
    return copy;
  }

  /**
   * Resets a member's replication progress after this node changes its role. The caller passes `match` = 0 for other
   * members, and `next` = this node's last index + 1.
   */
  reset(match: Index, next: Index): void {
    this.match = match;
    this.next = next;
    this.sentCommit = 0 as Index;
    this.recentActive = false;
    this.#enter(ProgressState.Probe);
  }

  becomeProbe(): void {
    // If a snapshot was sent and did not fail, probing starts after the snapshot's index.
    const from = this.state === ProgressState.Snapshot ? this.pendingSnapshot : 0;
    this.#enter(ProgressState.Probe);
    this.next = (Math.max(this.match, from) + 1) as Index;
    this.#forgetCommitBeyondNext();
  }

  becomeReplicate(): void {
    this.#enter(ProgressState.Replicate);
    this.next = (this.match + 1) as Index;
  }

  becomeSnapshot(snapshotIndex: Index): void {
    this.#enter(ProgressState.Snapshot);
    this.pendingSnapshot = snapshotIndex;
    this.next = (snapshotIndex + 1) as Index;
    this.sentCommit = snapshotIndex;
  }

  /** Records that a MsgApp with `count` entries and `bytes` of data was sent. */
  sentEntries(count: number, bytes: number): void {
    if (this.state === ProgressState.Replicate) {
      if (count > 0) {
        this.next = (this.next + count) as Index;
        this.inflights.add((this.next - 1) as Index, bytes);
      }
      // If the in-flight window is full, the next message waits for a response.
      this.appendPaused = this.inflights.isFull();
      return;
    }
    assert(this.state === ProgressState.Probe, "entries are sent only while probing or replicating");
    if (count > 0) this.appendPaused = true;
  }

  /**
   * True if the leader should send this commit index to the member, because the member could then commit more entries
   * than with the last commit index sent.
   */
  canBumpCommit(committed: Index): boolean {
    return committed > this.sentCommit && this.sentCommit < this.next - 1;
  }

  /** Records that the member acknowledged `index`. Returns false if the acknowledgement is not new. */
  maybeUpdate(index: Index): boolean {
    if (index <= this.match) return false;
    this.match = index;
    if (this.next < index + 1) this.next = (index + 1) as Index;
    this.appendPaused = false;
    return true;
  }

  /**
   * Handles a rejected MsgApp by lowering `next`. `rejected` is the index that preceded the message's entries, and
   * `hint` is the index that the member suggests. Returns false and changes nothing if the rejection is stale, which is
   * common when messages are reordered.
   */
  maybeDecrease(rejected: Index, hint: Index): boolean {
    if (this.state === ProgressState.Replicate) {
      if (rejected <= this.match) return false;
      this.next = (this.match + 1) as Index;
    } else {
      // While probing, only the single outstanding message can be rejected.
      if (this.next - 1 !== rejected) return false;
      this.next = Math.max(Math.min(rejected, hint + 1), this.match + 1) as Index;
      this.appendPaused = false;
    }
    this.#forgetCommitBeyondNext();
    assert(this.match < this.next, "match stays below next");
    return true;
  }

  isPaused(): boolean {
    return this.state === ProgressState.Snapshot || this.appendPaused;
  }

  toString(): string {
    let text = `${STATE_NAMES[this.state]} match=${this.match} next=${this.next}`;
    if (this.isLearner) text += " learner";
    if (this.isPaused()) text += " paused";
    if (this.pendingSnapshot > 0) text += ` pendingSnap=${this.pendingSnapshot}`;
    if (!this.recentActive) text += " inactive";
    if (this.inflights.count > 0) text += ` inflight=${this.inflights.count}${this.inflights.isFull() ? "[full]" : ""}`;
    return text;
  }

  #enter(state: ProgressState): void {
    this.appendPaused = false;
    this.pendingSnapshot = 0 as Index;
    this.state = state;
    this.inflights.reset();
  }

  #forgetCommitBeyondNext(): void {
    if (this.sentCommit > this.next - 1) this.sentCommit = (this.next - 1) as Index;
  }
}
