/** The callbacks through which Consensus and its components reach the state machine, the network and storage. */

import type { ConfChange, Entry, HardState, Message, NodeId, Role, Snapshot } from "@quorate/raft";
import type { EntryGuard } from "./entry-guard.ts";

/**
 * Decides by the applied state and by `unapplied`, the data of all entries that will be applied before the proposal;
 * null if they cannot be read. Consecutive proposals with preconditions get the same array, which lacks their own entries.
 */
export type Precondition = (unapplied: readonly Uint8Array[] | null) => boolean;

export interface Proposal {
  /** The entry's data. It must not be modified after it is proposed. */
  readonly data: Uint8Array;
  /** True if the proposal was abandoned before it reached Raft. It will not be proposed. */
  isAbandoned: boolean;
  /**
   * False once the waiting client has disconnected. A delayed proposal is then dropped, because the client may have
   * sent a newer write through another member in the meantime. Always true for proposals without a client.
   */
  readonly isWanted: boolean;
  /**
   * If set, the proposal is valid only while this member is the leader of this term; a follower does not forward it.
   * Used for decisions based on the leader's own clock, such as revoking an expired lease: the next leader may know
   * that the lease was renewed.
   */
  readonly leaderTerm: number | null;
  /** If set, the leader asks this as it appends the proposal, and drops the proposal unless it holds. Needs `leaderTerm`. */
  readonly precondition: Precondition | null;
  /**
   * The term in which the proposal was passed to Raft; 0 before that. Set by Consensus. The proposal can enter the Raft
   * log only in this term, so it is lost if an entry of a later term is applied first.
   */
  proposedTerm: number;
}

export interface ConsensusCallbacks {
  /**
   * Applies committed entries in order, each once, starting at `entries[first]`, as many as fit into one event-loop
   * turn. Returns how many of `entries` are applied so far. If entries remain, the method is called again in the next
   * turn, with that count as `first`.
   */
  apply(entries: readonly Entry[], first: number): number;
  leaderChanged(leader: NodeId, role: Role): void;
  /** Called with proposals that Raft dropped, for instance during a leadership transfer. They are not retried. */
  proposalsDropped(proposals: readonly Proposal[]): void;
  changeDropped(change: ConfChange): void;
  /**
   * Returns true if the leadership transfer in progress is one to a preferred leader. Proposals then wait instead of
   * being dropped, because no operator chose the moment. Call `Consensus.resume` after such a transfer.
   */
  isTransferAutomatic?(): boolean;
  /** Queues a message for a peer. It is sent by the next `flushPeers` at the latest. */
  send(message: Message): void;
  /** Sends the queued messages. Called before entries are applied, because applying may take a while. */
  flushPeers(): void;
  /**
   * Replaces the applied state with an already received snapshot, and restarts the WAL at the snapshot's index. Calls
   * back when both are durable; nothing is saved or applied in between. See snapshots/snapshot-installation.ts.
   */
  installSnapshot(snapshot: Snapshot, hardState: HardState, done: () => void): void;
  /**
   * True while flushes to the database lag too far behind the applied entries. Call `Consensus.resume` once the flushes
   * have caught up.
   */
  readonly isStorageLagging: boolean;
  /**
   * Returns how many bytes of entries may be appended to the Raft log in one batch. This limit, the append window, is
   * infinite unless a volume is low on disk space.
   */
  windowBytes(): number;
  /** Returns how many more bytes fit on the WAL's volume. */
  walFreeBytes(): number;
  /**
   * Returns the hook that can insert an entry, such as a NOSPACE alarm, before each entry that this member appends as
   * leader. The hook is used only while its `isActive` is true.
   */
  guard(): EntryGuard;
  /** Called when a WAL write has failed. The process must exit. */
  walFailed(error: Error): void;
  /** Called at the end of each event-loop turn, when the client responses written in that turn can be sent. */
  turnEnded(): void;
  /** Called when a durable WAL write has completed. */
  saved(tookMs: number): void;
}
