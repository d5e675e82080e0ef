/**
 * The messages between a member and an observer. They are sent on the replication stream
 * (member/src/observer/replication-stream.ts), in addition to Raft's own messages, and are not part of the client API.
 * The two ends may run different releases, so fields may only be added.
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

/**
 * The position at which the Raft log of an observer ends. It has enough detail for a member to detect that the
 * observer's log has diverged from its own.
 */
export interface LogPosition {
  /** The index of the last Raft entry on the observer; 0 if its log is empty. */
  readonly index: number;
  readonly term: number;
  /** The first bytes of the last Raft entry on the observer. Empty if a snapshot has replaced that entry. */
  readonly head: Uint8Array;
  /** The last revision that the observer has applied, and that revision's timestamp (0 if unknown). */
  readonly revision: number;
  readonly revisionTimeMs: number;
  /**
   * The Raft index that the observer had applied when its store was at `revision`. 0 means that there is no such index.
   */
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

/** The first message that an observer sends to a member after connecting. */
export interface ObserverHello {
  readonly id: bigint;
  readonly name: string;
  readonly clientUrls: readonly string[];
  readonly position: LogPosition | undefined;
  /** The Quorate version that the observer runs. */
  readonly version: string;
  /**
   * The history ID of the data on the observer; 0 if unknown. A history ID is like a cluster ID, but changes with every
   * restore or other disaster recovery.
   */
  readonly historyId: bigint;
  /**
   * A random ID that the observer chooses at each start, so that a member can detect two running copies of one
   * observer.
   */
  readonly process: bigint;
  /** Always true. Otherwise a member on 1.3.0 would keep the observer out of a cluster with a witness. */
  readonly supportsWitness: boolean;
  /** The observer's revision. */
  readonly revision: number;
  /** The nonce of the observer's history (history-name.ts); 0 if unknown. */
  readonly historyNonce: bigint;
}
export const ObserverHello: MessageType<ObserverHello> = message("quorate.ObserverHello", {
  id: uid(1),
  name: string(2),
  clientUrls: repeated(string(3, "client_urls")),
  position: embedded(4, () => LogPosition),
  version: string(5),
  historyId: uid(6, "history_id"),
  process: uid(7),
  supportsWitness: bool(8, "supports_witness"),
  revision: uint64(9),
  historyNonce: uid(10, "history_nonce"),
});

/**
 * The status message of an observer. The observer sends it to every member several times per election timeout. It also
 * sends it to the member that it replicates from, whenever it has persisted a large amount of entry data.
 */
export interface ObserverProgress {
  /**
   * The ID of the member that the observer replicates from, or 0. Any other member that receives this message stops
   * sending entries.
   */
  readonly source: bigint;
  /** The last Raft index that is durable on the observer. */
  readonly storedIndex: number;
  /**
   * The last Raft index covered by the database snapshot that the observer is downloading from this member, or 0. The
   * observer will request the entries after that index.
   */
  readonly fetchedIndex: number;
  readonly appliedIndex: number;
  /**
   * `entriesBehind`, `behindMs`, `isFetching` and `unreached` describe the replication lag and state of the observer,
   * for diagnostics. See `ObserverState` in packages/health.
   */
  readonly entriesBehind: number;
  readonly behindMs: number;
  readonly isFetching: boolean;
  readonly unreached: readonly bigint[];
  /**
   * True if the observer is shutting down gracefully. The member then does not treat the closing of this stream as a
   * failure.
   */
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

/**
 * A ReadIndex request from an observer. It asks which index the observer must apply before it can serve its pending
 * linearizable reads.
 */
export interface ObserverRead {
  /** Echoed in the response. */
  readonly context: Uint8Array;
  /** The last Raft index of the observer, and the term of the newest leader that it knows of. */
  readonly index: number;
  readonly term: number;
  /** The ID of the member that the observer replicates from, or 0, as in {@link ObserverProgress}. */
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

/** A voter's response to a quorum read (member/src/observer/quorum-read.ts). The request is an {@link ObserverRead}. */
export interface QuorumReadResponse {
  readonly context: Uint8Array;
  readonly term: number;
  /** The leader's commit index and voters. Any other member sends 0 and no voters. */
  readonly commitIndex: number;
  readonly voters: readonly bigint[];
}

export const QuorumReadResponse: MessageType<QuorumReadResponse> = message("quorate.QuorumReadResponse", {
  context: bytes(1),
  term: uint64(2),
  commitIndex: uint64(3, "commit_index"),
  voters: repeated(uid(4)),
});

/**
 * The status message that a member sends to each observer. It is sent several times per election timeout, and
 * immediately when the leader changes.
 */
export interface MemberStanding {
  readonly id: bigint;
  /** The member's leader, or 0 if unknown. */
  readonly leader: bigint;
  readonly term: number;
  /** The member can send the entries from `firstIndex` to `appliedIndex`. */
  readonly firstIndex: number;
  readonly appliedIndex: number;
  /** True if the member is replicating entries to the observer that receives this message. */
  readonly isFeeding: boolean;
  /**
   * True if many of the entries sent to the observer are not yet persisted there. This message is queued behind those
   * entries, so it might be stale when the observer reads it.
   */
  readonly isQueued: boolean;
  /**
   * True if the observer has Raft entries that differ from this member's. The member then sends no further data on the
   * stream.
   */
  readonly hasDiverged: boolean;
  readonly electionTimeoutMs: number;
  /**
   * The member's limit on the number of learners. The limit affects how membership changes are applied, so the observer
   * must use the same value.
   */
  readonly maxLearners: number;
  /**
   * The member's history ID; 0 if unknown. A history ID is like a cluster ID, but changes with every restore or other
   * disaster recovery.
   */
  readonly historyId: bigint;
  /**
   * True if the observer is a duplicate: another process with the same observer ID connected earlier and is still
   * running.
   */
  readonly isDuplicate: boolean;
  /** Always true. Otherwise an observer on 1.3.0 would send the member no quorum reads. */
  readonly servesQuorumReads: boolean;
  /** The nonce of the member's history (history-name.ts); 0 if unknown. */
  readonly historyNonce: bigint;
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
  servesQuorumReads: bool(13, "serves_quorum_reads"),
  historyNonce: uid(14, "history_nonce"),
});
