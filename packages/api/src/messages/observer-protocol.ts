/**
 * What an observer and a member tell each other over the line between them (member/src/observer/replication-stream.ts), besides raft's messages.
 * They are no part of the API for clients. Releases differ on the two ends of a line, so fields are only ever added.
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

/** Where an observer's copy of the history ends, with what tells that history from any other. */
export interface LogPosition {
  /** The last entry of its log; 0 if it has none. */
  readonly index: number;
  readonly term: number;
  /** The first bytes of that entry; empty if a snapshot stands for it. */
  readonly head: Uint8Array;
  /** The newest revision that it has applied, and the time in that revision's stamp; 0 if the time is unknown. */
  readonly revision: number;
  readonly revisionTimeMs: number;
  /** The entry up to which it had applied its log at that revision; 0: none. */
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
  /** Its release of Quorate. */
  readonly version: string;
  /** The history that its data belongs to; 0 if it does not know. */
  readonly historyId: bigint;
  /** Drawn at each start, so that a copy of the observer differs from it; 0 in earlier releases. */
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

/** The observer tells every member this several times in an election timeout, and its source whenever it has stored much. */
export interface ObserverProgress {
  /** The member whose entries it follows; 0: none. Any other member stops sending entries. */
  readonly source: bigint;
  /** Its log is durable up to here. */
  readonly storedIndex: number;
  /** It reads a database of this member that ends at this entry, and will ask for the next ones; 0: it reads none. */
  readonly fetchedIndex: number;
  readonly appliedIndex: number;
  /** The rest is for the diagnosis, and means what it does in `ObserverState` of packages/health. */
  readonly entriesBehind: number;
  readonly behindMs: number;
  readonly isFetching: boolean;
  readonly unreached: readonly bigint[];
  /** It is being stopped in order, so the end of this line is no failure. */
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

/** Asks up to which index the observer has to apply before it may answer the linearizable reads that wait. */
export interface ObserverRead {
  /** Is given back with the answer. */
  readonly context: Uint8Array;
  /** The observer's last index, and the term of the newest leader that it has heard of. */
  readonly index: number;
  readonly term: number;
  /** As in {@link ObserverProgress}. */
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

/** A member tells each observer this several times in an election timeout, and at once when its leader changes. */
export interface MemberStanding {
  readonly id: bigint;
  /** 0: it knows none. */
  readonly leader: bigint;
  readonly term: number;
  /** It can send the entries from `firstIndex` to `appliedIndex`. */
  readonly firstIndex: number;
  readonly appliedIndex: number;
  /** It sends this observer its entries. */
  readonly isFeeding: boolean;
  /** Much of what it has sent is not stored yet, so this message may be old when it is read. */
  readonly isQueued: boolean;
  /** The observer has entries that are not in this member's history. The line gives nothing more. */
  readonly hasDiverged: boolean;
  readonly electionTimeoutMs: number;
  /** Changes of the membership are applied by this setting, so the observer needs the same. */
  readonly maxLearners: number;
  /** 0 if it does not know. */
  readonly historyId: bigint;
  /** Another process with this observer's id was here first, and still runs. */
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
