/**
 * ReadIndex: linearizable reads without a log write. The leader records its commit index when a read arrives, confirms
 * its leadership with one round of heartbeats, and then returns that index.
 *
 * Reads are numbered from 1 in each term. A heartbeat carries the newest read's number (u64, little-endian), and the
 * response echoes it. All reads are confirmed up to the highest number that a quorum has echoed. A response therefore
 * confirms only reads that arrived before its heartbeat was sent. If a delayed response could confirm a later read, a
 * leader that was paused and replaced would return a stale index.
 *
 *   confirmed            confirmed + pending.length
 *   ────┼─────────────────────┼──▶ reads
 *       │ waiting for a quorum │
 */
import { NO_BYTES } from "@quorate/platform";
import type { Message } from "./message.ts";
import { type AckedIndexes, jointCommittedIndex } from "./tracker.ts";
import type { ConfState, Index, NodeId } from "./types.ts";

/**
 * "safe": a quorum confirms each read. "lease": the leader responds immediately, which is only correct while clock
 * drift is bounded.
 */
export type ReadOnlyOption = "safe" | "lease";

interface PendingRead {
  /** The commit index when the read arrived. */
  readonly index: Index;
  readonly request: Message;
}

export class ReadOnlyQueue implements AckedIndexes {
  #confirmed = 0;
  #pending: PendingRead[] = [];
  readonly #acked: Map<NodeId, number> = new Map();

  /** Queues a read and records the leader's own acknowledgement of it. */
  add(index: Index, request: Message, self: NodeId): void {
    this.#pending.push({ index, request });
    this.#acked.set(self, this.#newest());
  }

  /** The context for the next heartbeat: the newest read's number, or no bytes if no read waits. */
  heartbeatContext(): Uint8Array {
    if (this.#pending.length === 0) return NO_BYTES;
    const context = Buffer.allocUnsafe(8);
    context.writeUInt32LE(this.#newest() % 0x1_0000_0000, 0);
    context.writeUInt32LE(Math.floor(this.#newest() / 0x1_0000_0000), 4);
    return context;
  }

  /**
   * Processes the context of a heartbeat response and returns the reads that it confirms, oldest first. Ignores a
   * context that this node cannot have sent.
   */
  acknowledge(from: NodeId, context: Uint8Array, config: ConfState): readonly PendingRead[] {
    if (context.length !== 8) return NOTHING_CONFIRMED;
    const view = Buffer.from(context.buffer, context.byteOffset, 8);
    const number = view.readUInt32LE(4) * 0x1_0000_0000 + view.readUInt32LE(0);
    if (number > this.#newest()) return NOTHING_CONFIRMED;
    if (number > (this.#acked.get(from) ?? 0)) this.#acked.set(from, number);

    const quorum = jointCommittedIndex(config.voters, config.votersOutgoing, this);
    if (quorum <= this.#confirmed) return NOTHING_CONFIRMED;
    const confirmed = this.#pending.splice(0, quorum - this.#confirmed);
    this.#confirmed += confirmed.length;
    return confirmed;
  }

  /**
   * Returns the number of the newest read that node `id` has confirmed. The quorum calculation treats this number as an
   * acknowledged index.
   */
  ackedIndex(id: NodeId): number | undefined {
    return this.#acked.get(id);
  }

  /** Drops all pending reads. Reads from an earlier term get no response, and their callers retry. */
  reset(): void {
    this.#confirmed = 0;
    this.#pending = [];
    this.#acked.clear();
  }

  #newest(): number {
    return this.#confirmed + this.#pending.length;
  }
}

const NOTHING_CONFIRMED: readonly PendingRead[] = [];
