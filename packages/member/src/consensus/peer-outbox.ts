/** Queues Raft's messages for peers, and flushes the network only if something was queued. */

import type { Clock, Timers } from "@quorate/platform";
import { type Message, MessageType, type RawNode, type WitnessProxy } from "@quorate/raft";
import type { ConsensusCallbacks } from "./consensus-callbacks.ts";
import { CommitNotifier } from "./peer-network.ts";

export interface PeerOutboxDeps {
  readonly raft: Pick<RawNode, "committed">;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly callbacks: Pick<ConsensusCallbacks, "flushPeers" | "guard" | "send">;
  /**
   * True if this member has stopped or its WAL is stalled. Messages that were held back are then dropped instead of
   * sent.
   */
  readonly isMuted: () => boolean;
  /** Returns the receiver of the messages for the witness, or null if the cluster has none. */
  readonly witness: () => WitnessProxy | null;
}

export class PeerOutbox {
  readonly #raft: PeerOutboxDeps["raft"];
  readonly #callbacks: PeerOutboxDeps["callbacks"];
  readonly #isMuted: () => boolean;
  readonly #witness: PeerOutboxDeps["witness"];
  readonly #commitNotifier: CommitNotifier;
  /** True if messages were queued on the network since its last flush. */
  #hasSent = false;
  /** The last acknowledgement of entries that Raft produced, and this member's commit index at that time. */
  #lastAck: Message | null = null;
  #commitAtLastAck = 0;

  constructor({ raft, clock, timers, callbacks, isMuted, witness }: PeerOutboxDeps) {
    this.#raft = raft;
    this.#callbacks = callbacks;
    this.#isMuted = isMuted;
    this.#witness = witness;
    this.#commitNotifier = new CommitNotifier({ clock, timers, send: (message) => this.#sendHeld(message) });
  }

  /** Tracks which followers need a new commit index without delay. */
  get commitNotifier(): Pick<CommitNotifier, "clear" | "expedite" | "received"> {
    return this.#commitNotifier;
  }

  /**
   * Sends a message with the next network flush. A message that carries only the commit index may be delayed further
   * (CommitNotifier in peer-network.ts).
   */
  send(message: Message): void {
    const witness = this.#witness();
    if (witness !== null && message.to === witness.id) return witness.send(message);
    witness?.annotate(message);
    if (this.#commitNotifier.holds(message) || this.#acknowledgesOnlyCommit(message)) return;
    if (message.type === MessageType.HeartbeatResp) this.#callbacks.guard().annotateHeartbeatResponse(message);
    this.#callbacks.send(message);
    this.#hasSent = true;
  }

  flush(): void {
    if (!this.#hasSent) return;
    this.#hasSent = false;
    this.#callbacks.flushPeers();
  }

  /**
   * True if the message responds to a MsgApp that only raised the commit index. It repeats the previous
   * acknowledgement, so it would wake the leader for nothing (bench/cluster-failover.ts). If that acknowledgement was
   * lost, the leader asks again after its next heartbeat. That request raises no commit index, and gets a response.
   */
  #acknowledgesOnlyCommit(message: Message): boolean {
    if (message.type !== MessageType.AppResp || message.reject) return false;
    const last = this.#lastAck;
    const hasCommitted = this.#raft.committed > this.#commitAtLastAck;
    this.#lastAck = message;
    this.#commitAtLastAck = this.#raft.committed;
    return hasCommitted && message.index === last?.index && message.term === last.term && message.to === last.to;
  }

  #sendHeld(message: Message): void {
    if (this.#isMuted()) return;
    this.#callbacks.send(message);
    this.#callbacks.flushPeers();
  }
}
