/** A member's options: the operator's settings, its authentication components, and the platform that it runs on. */

import type { ErrorKind } from "@quorate/api";
import type { ObserverHello } from "@quorate/api/messages";
import type { Tokens } from "@quorate/auth";
import type { SelfReport } from "@quorate/health";
import type { Member } from "@quorate/membership";
import type { Clock, Log, Random, Timers } from "@quorate/platform";
import type { HistoryIds } from "./history-ids.ts";
import type { MemoryLimits } from "./memory/memory-capacity.ts";
import type { PasswordHasher } from "./services/auth/passwords.ts";
import type { Traffic } from "./traffic/traffic-accounting.ts";

/** etcd's two automatic compaction modes. */
export type EtcdCompaction =
  | { readonly mode: "periodic"; readonly retentionMs: number }
  | { readonly mode: "revision"; readonly retention: number };

/**
 * The automatic compaction mode; null disables automatic compaction. The mode "recent" compacts revisions that are
 * older than `retentionMs`. If space is short, it also compacts newer revisions (leader/retention-compactor.ts).
 */
export type AutoCompaction = EtcdCompaction | { readonly mode: "recent"; readonly retentionMs: number } | null;

/** The operator's settings for a member. The server reads them from flags, whose help texts have more detail. */
export interface MemberSettings {
  readonly name: string;
  /** The URLs advertised to clients. */
  readonly advertiseClientUrls: readonly string[];
  readonly heartbeatMs: number;
  readonly electionTicks: number;
  /** True to shorten the first election timeout when starting in a multi-member cluster. */
  readonly advanceFirstElection: boolean;
  readonly preVote: boolean;
  /** Leadership moves to the healthy voter with the highest priority (leader/preferred-leader.ts). Default 0. */
  readonly leaderPriority?: number;
  /** The member's failure domain, such as a site or a rack. It is only reported, for the diagnosis. */
  readonly zone?: string;
  /**
   * True to run as an observer: the first start creates an observer instead of a member, and an existing learner serves
   * the whole API.
   */
  readonly observes: boolean;
  /** The maximum number of learners in the cluster. Must be the same on all members. */
  readonly maxLearners: number;
  /** The interval between checkpoints of a lease's remaining TTL; null disables them. */
  readonly leaseCheckpointMs: number | null;
  /** The storage quota for live data, which excludes old revisions. Negative means unlimited. */
  readonly quotaBytes: number;
  /**
   * The size limit for the history of old revisions. Negative means unlimited, and 0 means the same as `quotaBytes`.
   */
  readonly historyLimitBytes: number;
  /** True to clear the NOSPACE alarm automatically when space is freed. */
  readonly autoDisarmNoSpace: boolean;
  readonly maxTxnOps: number;
  readonly maxRequestBytes: number;
  /**
   * True to prioritize lease revocations under load: they are accepted until the apply backlog is twice as long as the
   * backlog at which other writes are rejected.
   */
  readonly prioritisesRevocations: boolean;
  /** True if this member sends its clients away while it is unfit, and helps to depose a slow leader (decision 0021). */
  readonly grayFailover: boolean;
  readonly flushIntervalMs: number;
  readonly flushOperations: number;
  /** Each time this many entries have been flushed to the database, the WAL records a snapshot and is truncated. */
  readonly snapshotCount: number;
  /** The number of flushed entries kept in memory for slow followers. */
  readonly snapshotCatchupEntries: number;
  /** The number of records that a compaction visits in one step under light write load. */
  readonly compactionBatchLimit: number;
  /** The pause between two steps of a compaction under light write load, if no other compaction is queued. */
  readonly compactionSleepMs: number;
  /** An entry that takes longer than this to apply is logged. */
  readonly slowApplyMs: number;
  readonly progressNotifyMs: number;
  /**
   * True to cancel a watch when its user loses permission to read the watched keys. HTTP watches under /kv/ are
   * canceled in that case regardless of this setting.
   */
  readonly reviewsWatches: boolean;
  /** The interval at which the leader checks whether a cluster downgrade is complete; 0 disables the check. */
  readonly downgradeCheckMs: number;
  readonly autoCompaction: AutoCompaction;
  /** True to reject membership changes that could cost the cluster its quorum. */
  readonly strictReconfigCheck: boolean;
  /** True to renew a known lease without waiting until all committed entries are applied. */
  readonly fastLeaseKeepAlive: boolean;
  /** True if the gRPC health service reports NOT_SERVING during a client-requested defragmentation. */
  readonly stopsServingOnDefrag: boolean;
}

/** The sizes of the record buffer; see `BackendOptions` of mvcc. */
export interface RecordMemory {
  readonly chunkBytes: number;
  readonly cacheBytes: number;
  readonly copiedTombstoneBytes?: number;
}

/** Overrides for the watch limits, whose defaults are sized for megabytes of events and thousands of watchers. */
export interface WatchLimits {
  /** The most bytes of events queued for the clients of all streams together. */
  readonly backlogBytes?: number;
  /** Larger responses are split into fragments for watchers that request fragmentation. */
  readonly fragmentBytes?: number;
  /** Measures the free memory of the container or machine, for very large events. Default: unlimited. */
  readonly freeBytes?: () => number;
  /**
   * The number of events delivered to watchers per event-loop turn. See the options of WatchHub for details on
   * `turnWork` and `replayRevisionCount`.
   */
  readonly turnWork?: number;
  readonly replayRevisionCount?: number;
}

/** What a member needs to replace its state within the memory of its process. */
export interface ProcessMemory {
  /** Measures what the process can still take before it is killed or aborts, in bytes. */
  freeBytes(): number;
  /** Frees all garbage before it returns. */
  collectGarbage(): void;
}

/**
 * The flow control limits of the replication streams between members and observers. Both ends must use the same values.
 */
export interface ReplicationStreamLimits {
  /** A member stops sending entries to an observer while this many bytes are unacknowledged. */
  readonly windowBytes: number;
  /** An observer sends an acknowledgement after storing this many bytes of entries. */
  readonly confirmedBytes: number;
  /** The most bytes of entries in one frame. A frame always has at least one entry. */
  readonly frameBytes: number;
}

export interface MemberOptions extends MemberSettings {
  /** The etcd version that this member is compatible with, as "major.minor.patch". */
  readonly serverVersion: string;
  /** How many entries and keys may be applied in one event-loop turn. Default 4096, which takes 3 to 10 ms. */
  readonly applyBudget?: number;
  /** How long after sending a snapshot the Raft log retains the entries that follow it. Default 30 s, as in etcd. */
  readonly snapshotHoldMs?: number | undefined;
  /**
   * The size of the memory that holds the newest records, and the size of its chunks. Default: the storage backend's
   * defaults.
   */
  readonly recordMemory?: RecordMemory | undefined;
  readonly watchLimits?: WatchLimits;
  /** The limits within which the account of memory stays. Default: unlimited. */
  readonly memoryLimits?: MemoryLimits | undefined;
  /** Default: the memory always suffices for a snapshot's state beside the old one. */
  readonly processMemory?: ProcessMemory | undefined;
  /**
   * The flow-control limits of replication streams. Default: STREAM_LIMITS in observer/replication-stream.ts, which are
   * sized for megabytes of entries.
   */
  readonly streamLimits?: ReplicationStreamLimits | undefined;
  /**
   * Per-client traffic accounting. The server provides this object, because the server sees all calls. By default
   * nothing is counted.
   */
  readonly traffic?: Traffic;
  /** What members and observers tell each other and their clients (lifecycle/src/identity). Default: unknown. */
  readonly identity?: (HistoryIds & { readonly process: bigint }) | undefined;
  /** Called when the first entry of a leader's term is applied. */
  readonly termBegan?: () => void;
  /** Called when an entry of `Member.proposeHistoryNonce` is applied, before the database records that. */
  readonly historyNonceCommitted?: (nonce: bigint) => void;
  /** Called before an observer hears that its log is not this cluster's, which makes it put its data aside. */
  readonly observerDiverged?: (hello: ObserverHello) => void;
  /** Calls `done` with a learner's health report: null if it has none, as etcd, or "unreachable". Default: learners have none. */
  readonly fetchReport?: (learner: Member, done: (report: SelfReport | null | "unreachable") => void) => void;
  readonly tokens: Tokens;
  /** The error for a login that cannot be issued a token. */
  readonly tokenIssueError: ErrorKind;
  readonly passwords: PasswordHasher;
  /** True to authenticate a client without a token as the user named in its verified certificate. */
  readonly trustsCertificateNames: boolean;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly log: Log;
}
