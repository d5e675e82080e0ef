/**
 * The messages, other than Raft's, on the replication stream between an observer and a member
 * (member/src/observer/replication-stream.ts). They are not part of the client API. The two ends may run different
 * releases, so fields may only be added.
 */
import {
  bool,
  bytes,
  embedded,
  int64,
  type MessageType,
  message,
  repeated,
  string,
  uid,
  uint64,
} from "./message-type.ts";

/** The end of an observer's log, with enough detail to detect that its history has diverged. */
export interface LogPosition {
  /** The index of the observer's last entry; 0 if its log is empty. */
  readonly index: number;
  readonly term: number;
  /** The first bytes of the observer's last Raft entry. Empty if a snapshot has replaced that entry. */
  readonly head: Uint8Array;
  /** The observer's last applied revision, and that revision's timestamp (0 if unknown). */
  readonly revision: number;
  readonly revisionTimeMs: number;
  /** The observer's applied Raft index at `revision`, or 0 if there is none. */
  readonly appliedIndex: number;
}
export const LogPosition: MessageType<LogPosition> = message("quorate.LogPosition", {
  index: uint64(1),
  term: uint64(2),
  head: bytes(3),
  revision: uint64(4),
  revisionTimeMs: int64(5, "revision_time_ms"),
  appliedIndex: uint64(6, "applied_index"),
});

/** The observer's first message. */
export interface ObserverHello {
  readonly id: bigint;
  readonly name: string;
  readonly clientUrls: readonly string[];
  readonly position: LogPosition | undefined;
  /** The observer's Quorate version. */
  readonly version: string;
  /** The ID of the history that the observer's data belongs to; 0 if unknown. */
  readonly historyId: bigint;
  /** A random ID chosen at each start, to detect a cloned observer. Earlier releases send 0. */
  readonly process: bigint;
}
export const ObserverHello: MessageType<ObserverHello> = message("quorate.ObserverHello", {
  id: uid(1),
  name: string(2),
  clientUrls: repeated(string(3, "client_urls")),
  position: embedded(4, () => LogPosition),
  version: string(5),
  historyId: uid(6, "history_id"),
  process: uid(7),
});

/**
 * The observer's status message. The observer sends it to every member several times per election timeout. It also
 * sends the message to its upstream member whenever it has persisted a large amount of entry data.
 */
export interface ObserverProgress {
  /** The upstream member that the observer replicates from, or 0. Any other member stops sending entries. */
  readonly source: bigint;
  /** The observer's last durable index. */
  readonly storedIndex: number;
  /**
   * The last index of the database snapshot that the observer is loading from this member, or 0. The observer will
   * request the entries after it.
   */
  readonly fetchedIndex: number;
  readonly appliedIndex: number;
  /**
   * `entriesBehind`, `behindMs`, `isFetching` and `unreached` report the observer's replication state for diagnostics.
   * See `ObserverState` in packages/health.
   */
  readonly entriesBehind: number;
  readonly behindMs: number;
  readonly isFetching: boolean;
  readonly unreached: readonly bigint[];
  /** True if the observer is shutting down gracefully, so closing this stream is not a failure. */
  readonly isLeaving: boolean;
}
export const ObserverProgress: MessageType<ObserverProgress> = message("quorate.ObserverProgress", {
  source: uid(1),
  storedIndex: uint64(2, "stored_index"),
  appliedIndex: uint64(3, "applied_index"),
  entriesBehind: uint64(4, "entries_behind"),
  behindMs: uint64(5, "behind_ms"),
  isFetching: bool(6, "is_fetching"),
  unreached: repeated(uid(7)),
  isLeaving: bool(8, "is_leaving"),
  fetchedIndex: uint64(9, "fetched_index"),
});

/** A ReadIndex request: asks which index the observer must apply before it can serve its pending linearizable reads. */
export interface ObserverRead {
  /** Echoed in the response. */
  readonly context: Uint8Array;
  /** The observer's last index, and the term of the newest leader that it knows of. */
  readonly index: number;
  readonly term: number;
  /** The upstream member that the observer replicates from, or 0, as in {@link ObserverProgress}. */
  readonly source: bigint;
}
export const ObserverRead: MessageType<ObserverRead> = message("quorate.ObserverRead", {
  context: bytes(1),
  index: uint64(2),
  term: uint64(3),
  source: uid(4),
});

export interface ObserverReadIndex {
  readonly context: Uint8Array;
  readonly index: number;
}
export const ObserverReadIndex: MessageType<ObserverReadIndex> = message("quorate.ObserverReadIndex", {
  context: bytes(1),
  index: uint64(2),
});

/**
 * A member's status. It is sent to each observer several times per election timeout, and immediately when the leader
 * changes.
 */
export interface MemberStanding {
  readonly id: bigint;
  /** The member's leader, or 0 if unknown. */
  readonly leader: bigint;
  readonly term: number;
  /** The member can send the entries from `firstIndex` to `appliedIndex`. */
  readonly firstIndex: number;
  readonly appliedIndex: number;
  /** True if the member is replicating entries to this observer. */
  readonly isFeeding: boolean;
  /** True if the observer has a large backlog of unpersisted entries, so this message may be stale when it is read. */
  readonly isQueued: boolean;
  /** True if the observer has entries that are not in this member's history. The stream carries no further data. */
  readonly hasDiverged: boolean;
  readonly electionTimeoutMs: number;
  /**
   * The member's learner limit. It affects how membership changes are applied, so the observer must use the same value.
   */
  readonly maxLearners: number;
  /** The ID of the member's history; 0 if unknown. */
  readonly historyId: bigint;
  /** True if another process with this observer's ID connected earlier and is still running. */
  readonly isDuplicate: boolean;
}
export const MemberStanding: MessageType<MemberStanding> = message("quorate.MemberStanding", {
  id: uid(1),
  leader: uid(2),
  term: uint64(3),
  firstIndex: uint64(4, "first_index"),
  appliedIndex: uint64(5, "applied_index"),
  isFeeding: bool(6, "is_feeding"),
  isQueued: bool(7, "is_queued"),
  hasDiverged: bool(8, "has_diverged"),
  electionTimeoutMs: uint64(9, "election_timeout_ms"),
  maxLearners: int64(10, "max_learners"),
  historyId: uid(11, "history_id"),
  isDuplicate: bool(12, "is_duplicate"),
});
