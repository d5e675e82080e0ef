/** What a member needs to know: what its operator has decided, who its users are, and the world it runs in. */
import type { ErrorKind } from "@quorate/api";
import type { Tokens } from "@quorate/auth";
import type { Clock, Log, Random, Timers } from "@quorate/platform";
import type { PasswordHasher } from "./services/auth/passwords.ts";
import type { Traffic } from "./traffic/traffic-accounting.ts";

/** The two modes that etcd has. */
export type EtcdCompaction =
  | { readonly mode: "periodic"; readonly retentionMs: number }
  | { readonly mode: "revision"; readonly retention: number };

/** "recent": by the times of revisions, and sooner if space is short (leader/retention-compactor.ts). null: no automatic compaction. */
export type AutoCompaction = EtcdCompaction | { readonly mode: "recent"; readonly retentionMs: number } | null;

/** What an operator decides about a member. The server reads it from flags, which say more about most of it. */
export interface MemberSettings {
  readonly name: string;
  /** The URLs that clients are told to use. */
  readonly advertiseClientUrls: readonly string[];
  readonly heartbeatMs: number;
  readonly electionTicks: number;
  /** A member that starts among others does not wait the first election timeout out. */
  readonly advanceFirstElection: boolean;
  readonly preVote: boolean;
  /** A first start makes an observer, and a learner serves the whole API. */
  readonly observes: boolean;
  /** All members must allow the same number. */
  readonly maxLearners: number;
  /** The time between two records of a lease's remaining time; null: none are made. */
  readonly leaseCheckpointMs: number | null;
  /** The limit of what is live. Negative: none. */
  readonly quotaBytes: number;
  /** The limit of the history. Negative: none; 0: as the quota. */
  readonly historyLimitBytes: number;
  /** The NOSPACE alarm ends when space is freed. */
  readonly autoDisarmNoSpace: boolean;
  readonly maxTxnOps: number;
  readonly maxRequestBytes: number;
  /** Leases may be revoked at twice the load that has other writes refused. */
  readonly prioritisesRevocations: boolean;
  readonly flushIntervalMs: number;
  readonly flushOperations: number;
  /** After this many flushed entries the log gets a mark and is cut. */
  readonly snapshotCount: number;
  /** Flushed entries that stay in memory for slow followers. */
  readonly snapshotCatchupEntries: number;
  /** Records that a compaction visits in one slice while little is written. */
  readonly compactionBatchLimit: number;
  /** Pause between two such slices, while no other compaction waits. */
  readonly compactionSleepMs: number;
  /** An entry that takes longer to apply is logged. */
  readonly slowApplyMs: number;
  readonly progressNotifyMs: number;
  /** Watches end when their user may no longer see the keys. Those below /kv/ always do. */
  readonly reviewsWatches: boolean;
  /** How often the leader asks whether a downgrade of the cluster is done; 0: never. */
  readonly downgradeCheckMs: number;
  readonly autoCompaction: AutoCompaction;
  /** Changes of the membership that could cost the cluster its quorum are refused. */
  readonly strictReconfigCheck: boolean;
  /** A known lease is renewed without waiting until everything committed is applied. */
  readonly fastLeaseKeepAlive: boolean;
  /** The health service says NOT_SERVING during a defragmentation that a client asked for. */
  readonly stopsServingOnDefrag: boolean;
}

export interface RecordMemory {
  readonly chunkBytes: number;
  readonly cacheBytes: number;
}

/** Each replaces a default that is made for megabytes of events and thousands of watchers. */
export interface WatchLimits {
  /** Events that may wait for the clients of all streams together. */
  readonly backlogBytes?: number;
  /** Larger responses are cut into fragments for watchers that ask for that. */
  readonly fragmentBytes?: number;
  /** As in the hub's options. */
  readonly turnWork?: number;
  readonly replayRevisionCount?: number;
}

/** The sizes of the lines between members and observers. Both ends of a line need the same. */
export interface ReplicationStreamLimits {
  /** A source sends no more while so many bytes of entries are not stored. */
  readonly windowBytes: number;
  /** An observer tells its source when it has stored so many. */
  readonly confirmedBytes: number;
  /** A frame has no more entries than fit into this, and at least one. */
  readonly frameBytes: number;
}

export interface MemberOptions extends MemberSettings {
  /** The version of etcd that this member is like: "major.minor.patch". */
  readonly serverVersion: string;
  /** Entries and keys applied in one turn. Default 4096, which takes 3 to 10 ms. */
  readonly applyBudget?: number;
  /** After a snapshot was sent, the log keeps the entries behind it for this long. Default 30 s, as in etcd. */
  readonly snapshotHoldMs?: number | undefined;
  /** The memory for the newest records, and its pieces. Default: those of the backend. */
  readonly recordMemory?: RecordMemory | undefined;
  readonly watchLimits?: WatchLimits;
  /** Default: LINE_LIMITS of observer/replication-stream.ts, which are made for megabytes. */
  readonly streamLimits?: ReplicationStreamLimits | undefined;
  /** Counts what clients use. It comes from the server, which sees all their calls. Default: nothing is counted. */
  readonly traffic?: Traffic;
  /** What observers and members tell each other of themselves (lifecycle/src/identity). 0 stands for unknown. Default: both are. */
  readonly identity?: { readonly historyId: bigint; readonly process: bigint } | undefined;
  readonly tokens: Tokens;
  /** What a log-in is told that gets no token. */
  readonly tokenIssueError: ErrorKind;
  readonly passwords: PasswordHasher;
  /** A client without a token is the user that its verified certificate names. */
  readonly trustsCertificateNames: boolean;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly log: Log;
}
