/**
 * How a member talks to the other members: it calls a PeerNetwork, and the network tells its PeerNetworkOwner what arrives.
 * server/src/peers/transport.ts implements it on sockets, by etcd's peer protocol; the simulator has an implementation of its own.
 *
 *   Member ── send, flush, addPeer … ──▶ PeerNetwork ~~~ other members
 *          ◀── step, receiveSnapshot, report … ──
 *
 * Invariants:
 *  - the network never calls its owner from within a call by the owner; what it knows at once it tells in the next turn;
 *  - nothing here waits: a message that a connection cannot take is dropped and reported as unreachable, and raft sends again;
 *  - messages to one member keep their order as long as none is dropped;
 *  - queues are bounded, so that a slow or dead member costs the others nothing.
 */
import type { SnapshotForm } from "@quorate/mvcc";
import type { Clock, Timers } from "@quorate/platform";
import { type Message, MessageType, type NodeId } from "@quorate/raft";
import { ENTRY_BYTES_MAX } from "@quorate/wal";

/** The most data that a proposed entry may have: its message, which adds a little, must not be longer than any message may be. */
export const ENTRY_BYTES: number = ENTRY_BYTES_MAX - 64 * 1024;

export interface PeerNetwork {
  /**
   * Sends a message to another member, with the next {@link flush} at the latest. The network keeps the message, which must not
   * change any more. For a MsgSnap the network asks its owner for the snapshot's file.
   */
  send(message: Message): void;
  /** Writes the messages given since the last flush to the sockets, one write per connection. */
  flush(): void;
  /** Connects to a member. Another call with other URLs replaces the old ones. */
  addPeer(id: NodeId, urls: readonly string[]): void;
  /** Lets this member answer one that is not in its configuration, or not yet: by single requests, without streams. */
  addRemote(id: NodeId, urls: readonly string[]): void;
  removePeer(id: NodeId): void;
  /** Monotonic time since which the connection with this member has lasted without a break; null if it is not connected. */
  activeSinceMs(id: NodeId): number | null;
  /** Closes all connections. The owner is not called afterwards. */
  stop(): void;
}

export interface PeerNetworkCallbacks {
  /**
   * Takes a message that another member of this cluster sent to this one; never a MsgSnap. May throw raft's MalformedMessage,
   * LocalMessageFromPeer, UnknownPeer or ProposalDropped, which the network logs. Anything else ends the process.
   */
  step(message: Message): void;
  /**
   * Takes a snapshot that has arrived completely, in a file at `path` that belongs to the owner from here on. The file is not
   * synced: what the owner makes of it has to be. Calls back with null when raft has got the message, with an error if the
   * snapshot is of no use. `checkpoint` is the sender's of its key index: if it fits, it is read within one turn, in place of the
   * records that it knows.
   */
  receiveSnapshot(message: Message, path: string, done: (error: Error | null) => void, checkpoint?: Uint8Array): void;
  /**
   * A member's connections have broken and nothing listens at its address any more, so its process has ended. Called once
   * until the member is back.
   */
  peerGone(id: NodeId): void;
  /** A member has opened a connection for messages to it, as it does when it starts. */
  peerConnected(id: NodeId): void;
  /** Messages that were sent to this member lately may be lost. */
  reportUnreachable(id: NodeId): void;
  /** The transfer of a snapshot to this member has ended. */
  reportSnapshot(id: NodeId, status: "finished" | "failed"): void;
  /** Provides the file to send for this MsgSnap: the newest state there is, at or past the message's index. Default form: "bbolt". */
  openSnapshot(
    message: Message,
    done: (error: Error | null, snapshot: OutgoingSnapshot | null) => void,
    form?: SnapshotForm,
  ): void;
  isRemoved(id: NodeId): boolean;
  /** Another member says, for the first time, that this one was removed from the cluster. */
  removedFromCluster(by: NodeId): void;
}

export interface OutgoingSnapshot {
  /** The MsgSnap to send: index, term and configuration are those of the file. */
  readonly message: Message;
  /** The file, in the form that was asked for. */
  readonly path: string;
  readonly sizeBytes: number;
  /** Call once when the file is not needed any more, whatever became of the transfer. */
  release(): void;
}

/** Too short to be noticed, and longer than a busy client takes to write again. */
const HOLD_MS = 2;
/** For this long after forwarding a request, a follower counts as having a client that waits. */
const RECENT_REQUEST_MS = 100;

interface CommitNotifierOptions {
  readonly clock: Clock;
  readonly timers: Timers;
  /** Sends a message that was held long enough. Called by a timer, outside a turn of consensus. */
  readonly send: (message: Message) => void;
}

/**
 * Holds back messages that only tell a follower the new commit index. The next entries tell it too, and under load they
 * follow at once; an extra message per write would double the cluster's traffic.
 *
 *   MsgApp without entries ──▶ held ──┬─ the next MsgApp with entries for the same member: the held one is dropped
 *                                     └─ after 2 ms: sent
 *
 * A follower that has lately forwarded a request has a client waiting for the entry to be applied there, so it hears of the
 * commit at once. Raft allows messages to be delayed or dropped; the order of messages to one member stays.
 */
export class CommitNotifier {
  readonly #options: CommitNotifierOptions;
  readonly #held = new Map<NodeId, Message>();
  readonly #requestedMs = new Map<NodeId, number>();
  #isTimerSet = false;

  constructor(options: CommitNotifierOptions) {
    this.#options = options;
  }

  /** Call for every message from another member, to notice which ones forward requests. */
  received({ type, from }: Message): void {
    if (type === MessageType.Prop || type === MessageType.ReadIndex) this.awaited(from);
  }

  /** Call when a client waits until this member has applied what is committed. */
  awaited(id: NodeId): void {
    this.#requestedMs.set(id, this.#options.clock.monotonicMs());
  }

  /** True if the message is held. Otherwise the caller sends it, and a message held for the same member is dropped. */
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

  /** Call when the leader has changed: held messages of the old term are dropped. */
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
