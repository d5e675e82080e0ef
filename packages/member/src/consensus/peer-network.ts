/**
 * The transport between members. A member sends through a PeerNetwork and receives through its PeerNetworkCallbacks.
 * server/src/peers/transport.ts implements it over sockets with etcd's peer protocol; the simulator has its own
 * implementation.
 *
 *   Member ── send, flush, addPeer … ──▶ PeerNetwork ~~~ peers
 *          ◀── step, receiveSnapshot, report … ──
 *
 * The member relies on every implementation for the following:
 * - the network never invokes a callback from within a call by the member; it defers immediate results to the next
 *   event-loop turn;
 * - nothing blocks: a message that a connection cannot accept is dropped, the peer is reported as unreachable, and Raft
 *   resends;
 * - messages to one peer keep their order as long as none is dropped;
 * - queues are bounded, so that a slow or dead peer does not affect the others.
 */
import type { SnapshotForm } from "@quorate/mvcc";
import type { Clock, Timers } from "@quorate/platform";
import { type Message, MessageType, type NodeId } from "@quorate/raft";
import { ENTRY_BYTES_MAX } from "@quorate/wal";
import type { Probe, ProbeOutcome, Vitals } from "../fitness/vitals.ts";

/**
 * The maximum data size of a proposed entry. It leaves space for the overhead of the Raft message, which must fit the
 * message size limit.
 */
export const ENTRY_BYTES: number = ENTRY_BYTES_MAX - 64 * 1024;

export interface PeerNetwork {
  /**
   * Sends a message to a peer, by the next {@link flush} at the latest. The network retains the message, so the caller
   * must not modify it. For a MsgSnap the network gets the snapshot file from `openSnapshot`.
   */
  send(message: Message): void;
  /** Writes the messages queued since the last flush to the sockets, one write per connection. */
  flush(): void;
  /** Connects to a peer. Calling it again with different URLs replaces the old ones. */
  addPeer(id: NodeId, urls: readonly string[]): void;
  /**
   * Lets this member respond to a peer that is not, or not yet, in its configuration, using single HTTP requests
   * instead of streams.
   */
  addRemote(id: NodeId, urls: readonly string[]): void;
  removePeer(id: NodeId): void;
  /**
   * Returns the monotonic time since which this peer has been continuously connected, or null if it is not connected.
   */
  activeSinceMs(id: NodeId): number | null;
  /**
   * Sends a peer a request outside Raft's streams. Calls back once, within a few seconds, unless the peer is removed first.
   * The caller waits for that before it probes the same peer again.
   */
  probe(id: NodeId, probe: Probe, done: (outcome: ProbeOutcome) => void): void;
  /** Closes all connections. No callback is invoked afterwards. */
  stop(): void;
}

export interface PeerNetworkCallbacks {
  /**
   * Handles a message from a peer of this cluster, other than a MsgSnap. May throw Raft's MalformedMessage,
   * LocalMessageFromPeer, UnknownPeer or ProposalDropped, which the network logs. Any other error crashes the process.
   */
  step(message: Message): void;
  /**
   * Handles a fully received snapshot and takes ownership of its file at `path`. The file is not fsynced, so the
   * database that is built from it must be fsynced. Calls back with null once Raft has the message, or with an error if
   * the snapshot is unusable. `checkpoint` is a saved copy of the sender's in-memory key index. If that copy matches
   * the snapshot, it is loaded in one event-loop turn, which avoids rebuilding the index from the records that it
   * covers.
   */
  receiveSnapshot(message: Message, path: string, done: (error: Error | null) => void, checkpoint?: Uint8Array): void;
  /**
   * Called when a peer's connections have broken and nothing listens at its address, which means that its process has
   * exited. Not called again until the peer has returned.
   */
  peerGone(id: NodeId): void;
  /** Called when a peer has opened a connection to receive messages, as it does at startup. */
  peerConnected(id: NodeId): void;
  /** Handles the vitals in a peer's probe, and returns this member's for the response. */
  exchangeVitals(id: NodeId, vitals: Vitals): Vitals;
  /** Called when messages recently sent to this peer may have been lost. */
  reportUnreachable(id: NodeId): void;
  /**
   * Returns true if this member is the leader, and the peer's match index is too low for the Raft log to continue from it.
   * A new leader's match index for a peer is 0 until that peer acknowledges an append.
   */
  needsSnapshot(id: NodeId): boolean;
  /** Called when a snapshot transfer to this peer has finished or failed. */
  reportSnapshot(id: NodeId, status: "finished" | "failed"): void;
  /**
   * Opens the snapshot file to send to a follower for this MsgSnap. The file holds the newest state, at or past the
   * message's index. `form` is the file format, and defaults to "bbolt".
   */
  openSnapshot(
    message: Message,
    done: (error: Error | null, snapshot: OutgoingSnapshot | null) => void,
    form?: SnapshotForm,
  ): void;
  isRemoved(id: NodeId): boolean;
  /**
   * Called when a peer reports that this member was removed from the cluster. `mayBeForced` is true if that peer may have
   * another history, as after --force-new-cluster. Default: false.
   */
  removedFromCluster(by: NodeId, mayBeForced?: boolean): void;
}

export interface OutgoingSnapshot {
  /** The MsgSnap to send. Its index, term and configuration describe the snapshot file. */
  readonly message: Message;
  /** The path of the snapshot file, which has the format that was passed to `openSnapshot`. */
  readonly path: string;
  readonly sizeBytes: number;
  /** Call once when the file is no longer needed, whether or not the transfer succeeded. */
  release(): void;
}

/**
 * How long the leader delays a message that carries only a new commit index. The delay is too short to notice, but
 * longer than a busy client takes to send its next write.
 */
const HOLD_MS = 2;
/**
 * After a follower has forwarded a request, the leader sends it new commit indexes without delay for this long, because
 * a client is probably waiting on that follower.
 */
const RECENT_REQUEST_MS = 100;

interface CommitNotifierOptions {
  readonly clock: Clock;
  readonly timers: Timers;
  /**
   * Sends a message that was held back, once its delay has expired or a client waits for it. Called outside the Raft
   * processing loop.
   */
  readonly send: (message: Message) => void;
}

/**
 * Delays messages that only carry a new commit index to a follower. The next append carries the index too, and under
 * load it follows immediately; an extra message per write would double the cluster's traffic.
 *
 *   MsgApp without entries ──▶ held ──┬─ the next MsgApp with entries for the same follower: the held message is dropped
 *                                     └─ after 2 ms: sent
 *
 * A follower that recently forwarded a request has a client waiting for it to apply the entry, so it gets the commit
 * index without delay. Raft tolerates delayed and dropped messages, and messages to one follower stay in order.
 */
export class CommitNotifier {
  readonly #options: CommitNotifierOptions;
  readonly #held = new Map<NodeId, Message>();
  readonly #requestedMs = new Map<NodeId, number>();
  #isTimerSet = false;

  constructor(options: CommitNotifierOptions) {
    this.#options = options;
  }

  /** Call for every message from a peer, to track which peers forward requests. */
  received({ type, from }: Message): void {
    if (type === MessageType.Prop || type === MessageType.ReadIndex) {
      this.#requestedMs.set(from, this.#options.clock.monotonicMs());
    }
  }

  /** Call when a client waits for this follower to apply committed entries. Sends the follower its delayed message. */
  expedite(id: NodeId): void {
    this.#requestedMs.set(id, this.#options.clock.monotonicMs());
    const held = this.#held.get(id);
    if (held === undefined) return;
    this.#held.delete(id);
    this.#options.send(held);
  }

  /**
   * Delays the message if it only carries a commit index for which no client is waiting, and then returns true. If it
   * returns false, the caller must send the message. A MsgApp that is not delayed supersedes any delayed message for
   * the same follower, so that delayed message is dropped.
   */
  holds(message: Message): boolean {
    if (message.type !== MessageType.App) return false;
    if (message.entries.length > 0 || this.#isAwaited(message.to)) {
      if (this.#held.size > 0) this.#held.delete(message.to);
      return false;
    }
    this.#held.set(message.to, message);
    if (!this.#isTimerSet) {
      this.#isTimerSet = true;
      this.#options.timers.after(HOLD_MS, this.#release);
    }
    return true;
  }

  /** Call when the leader has changed. Drops the delayed messages of the old term. */
  clear(): void {
    this.#held.clear();
  }

  readonly #release = (): void => {
    this.#isTimerSet = false;
    for (const message of this.#held.values()) this.#options.send(message);
    this.#held.clear();
  };

  #isAwaited(id: NodeId): boolean {
    const requestedMs = this.#requestedMs.get(id);
    return requestedMs !== undefined && this.#options.clock.monotonicMs() - requestedMs < RECENT_REQUEST_MS;
  }
}
