/**
 * Passes messages from peers to Raft. Proposals forwarded by followers or observers are buffered while ProposalThrottle
 * applies backpressure.
 */

import type { Log } from "@quorate/platform";
import {
  Entry,
  EntryType,
  index,
  LocalMessageFromPeer,
  Message,
  MessageType,
  messageSizeBytes,
  ProposalDropped,
  type RawNode,
  Role,
  type Term,
  UnknownPeer,
} from "@quorate/raft";
import type { QueueLimits } from "../queue-limits.ts";
import type { ConsensusCallbacks } from "./consensus-callbacks.ts";
import { withGuardEntries } from "./entry-guard.ts";
import type { ProposalThrottle } from "./proposal-throttle.ts";
import { entryBytesOf } from "./wal-writer.ts";

export interface PeerInboxDeps {
  readonly raft: RawNode;
  readonly log: Log;
  readonly callbacks: Pick<ConsensusCallbacks, "guard">;
  readonly throttle: ProposalThrottle;
  readonly limits: Pick<QueueLimits, "forwardedBytes">;
}

export class PeerInbox {
  readonly #raft: RawNode;
  readonly #log: Log;
  readonly #callbacks: PeerInboxDeps["callbacks"];
  readonly #throttle: ProposalThrottle;
  /**
   * Proposals forwarded by peers, buffered until the backpressure ends. Their total size is at most
   * `#limitBytes`.
   */
  #forwarded: Message[] = [];
  #forwardedBytes = 0;
  readonly #limitBytes: number;

  constructor({ raft, log, callbacks, throttle, limits }: PeerInboxDeps) {
    this.#limitBytes = limits.forwardedBytes;
    this.#raft = raft;
    this.#log = log;
    this.#callbacks = callbacks;
    this.#throttle = throttle;
  }

  /**
   * Buffers each entry of a forwarded proposal as a separate message, so that a leader that is low on disk space can
   * append the entries in several smaller batches.
   */
  holdSplit({ to, from, term, entries }: Message): void {
    for (const entry of entries) {
      const part = new Message(MessageType.Prop, to, from);
      part.term = term;
      part.entries = [entry];
      this.hold(part);
    }
  }

  /** Buffers a proposal until {@link release}, or drops it if the buffer is full. */
  hold(message: Message): void {
    const sizeBytes = messageSizeBytes(message);
    // The first message is always buffered, whatever its size.
    if (this.#forwarded.length > 0 && this.#forwardedBytes + sizeBytes > this.#limitBytes) {
      this.#log.debug("storage is lagging, dropped a proposal from a peer", { from: message.from.toString(16) });
      return;
    }
    this.#forwarded.push(message);
    this.#forwardedBytes += sizeBytes;
  }

  /** Passes buffered proposals to Raft, until none is left or ProposalThrottle applies backpressure again. */
  release(): void {
    let count = 0;
    for (; count < this.#forwarded.length && !this.#throttle.mustWait; count++) {
      const message = this.#forwarded[count]!;
      this.#forwardedBytes -= messageSizeBytes(message);
      this.stepHeld(message);
    }
    this.#forwarded.splice(0, count);
  }

  clear(): void {
    this.#forwarded = [];
  }

  /**
   * Passes a buffered proposal to Raft. Raft may drop the proposal if the leader was lost meanwhile; the client's
   * request then times out on the member that forwarded it.
   */
  stepHeld(message: Message): void {
    try {
      this.step(message);
    } catch (error) {
      if (!(error instanceof ProposalDropped)) throw error;
      this.#log.debug("dropped a proposal of a peer", { from: message.from.toString(16), error });
    }
  }

  /** Passes a message to Raft, and drops it if Raft rejects its sender or type. Throws ProposalDropped. */
  step(message: Message): void {
    const raft = this.#raft;
    const isAppended =
      message.type === MessageType.Prop &&
      raft.role === Role.Leader &&
      (message.term === 0 || message.term === raft.term);
    if (isAppended && this.#callbacks.guard().isActive) {
      const entryOf = (data: Uint8Array): Entry => new Entry(EntryType.Normal, 0 as Term, index(0), data);
      message.entries = withGuardEntries(
        this.#callbacks.guard(),
        raft.lastIndex + 1,
        message.entries,
        ({ data }) => data.length,
        entryOf,
      );
    }
    try {
      raft.step(message);
      if (isAppended) this.#throttle.fillWindow(entryBytesOf(message));
    } catch (error) {
      if (!(error instanceof UnknownPeer || error instanceof LocalMessageFromPeer)) throw error;
      this.#log.debug("dropped a message from a peer", { from: message.from.toString(16), error });
    }
  }
}
