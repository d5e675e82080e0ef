/**
 * The interface of a member that services, metrics and the peer port may use: the components that serve requests, each
 * narrowed to the methods that they may call. {@link Member} is the only implementation.
 */

import type { HeaderEncoder } from "@quorate/api";
import type { SlicedTask } from "@quorate/platform";
import type { Consensus } from "./consensus/consensus.ts";
import type { PeerNetwork } from "./consensus/peer-network.ts";
import type { RequestIds } from "./consensus/request-ids.ts";
import type { WalWriter } from "./consensus/wal-writer.ts";
import type { MemberCounters } from "./counters/member-counters.ts";
import type { Fitness } from "./fitness/fitness.ts";
import type { LeaderWaits } from "./interceptors/leader-waits.ts";
import type { PermissionRecheck } from "./interceptors/permission-recheck.ts";
import type { Redirection } from "./interceptors/redirection.ts";
import type { StalenessTracker } from "./interceptors/staleness-tracker.ts";
import type { LeaderLease } from "./leader/leader-lease.ts";
import type { Leadership } from "./leader/leadership-transfer.ts";
import type { UserLimits } from "./limits/user-limits.ts";
import type { MemberOptions } from "./member-options.ts";
import type { MemoryAccount } from "./memory/memory-account.ts";
import type { ReplicationSender } from "./observer/replication-sender.ts";
import type { Upstream } from "./observer/upstream.ts";
import type { AppliedIndexWaiters } from "./proposals/applied-index-waiters.ts";
import type { Proposals } from "./proposals/proposals.ts";
import type { SpaceQuota } from "./proposals/space-quota.ts";
import type { QueueLimits } from "./queue-limits.ts";
import type { LongReads } from "./responses/long-reads.ts";
import type { RequestScheduler } from "./responses/request-scheduler.ts";
import type { SharedRecords } from "./responses/shared-records.ts";
import type { ClientSnapshots } from "./snapshots/client-snapshots.ts";
import type { OutgoingSnapshots } from "./snapshots/outgoing-snapshots.ts";
import type { LargestPrefixes } from "./state-machine/largest-prefixes.ts";
import type { StateMachine } from "./state-machine/state-machine.ts";
import type { VolumeMonitor } from "./volumes/volume-monitor.ts";

export interface MemberView {
  readonly id: bigint;
  readonly options: MemberOptions;
  readonly limits: QueueLimits;
  /** How long a request may wait for consensus: 5 s + 2 election timeouts, as in etcd. */
  readonly requestTimeoutMs: number;
  /** Encodes the header of every response: cluster ID, member ID, revision and term. */
  readonly responseHeader: HeaderEncoder;
  readonly ids: RequestIds;
  readonly counters: MemberCounters;
  /** True if this member is a learner, which replicates the Raft log but does not vote. */
  readonly isLearner: boolean;
  /** True for an observer, whether it runs outside the member list or as a learner. */
  readonly isObserver: boolean;
  readonly isStopping: boolean;
  /** True once the member's files were deleted, moved or replaced. It then serves only what saving a snapshot takes. */
  readonly areFilesGone: boolean;

  /**
   * The current applied state. A snapshot from the leader replaces all of it, so do not keep references to its parts
   * across event-loop turns.
   */
  readonly state: Pick<
    StateMachine,
    | "alarms"
    | "appliedTerm"
    | "auth"
    | "backend"
    | "confIndex"
    | "confState"
    | "corruption"
    | "flushingSinceMs"
    | "hub"
    | "isStorageFull"
    | "lessor"
    | "membership"
    | "resumeCompaction"
    | "state"
    | "storageVersion"
    | "store"
    | "unpin"
    | "whenCompacted"
    | "whenFlushed"
  >;
  /** The Raft status (leader, commit index, applied index) and linearizable reads. */
  readonly consensus: Pick<
    Consensus,
    | "appliedIndex"
    | "commitIndex"
    | "isApplyBlocked"
    | "isLeader"
    | "lastEntry"
    | "leader"
    | "mayReadNow"
    | "progress"
    | "raftStatus"
    | "read"
    | "savingSinceMs"
    | "term"
    | "witnessStatus"
  >;
  /** Proposes writes to Raft and reports their results. */
  readonly proposals: Pick<Proposals, "charge" | "count" | "propose" | "proposeChange">;
  /** Holds users to the limits of their roles, and reports who holds what. */
  readonly userLimits: Omit<UserLimits, "stop" | "turnEnded">;
  /** Says whether the memory suffices for what a client asks the member to keep. */
  readonly memory: MemoryAccount;
  /** Checks whether a write fits the storage quota, and reports the usage. */
  readonly spaceQuota: Pick<SpaceQuota, "admitsUsers" | "admitsWrite" | "hasEnoughSpace" | "usage">;
  /**
   * Reports the free disk space, and defragments the database. If space is short, defragmentation frees part of the
   * reserve file, a ballast file kept for emergencies.
   */
  readonly volumes: Pick<VolumeMonitor, "defragment" | "reports">;
  /** Reports which key prefixes take up most of a nearly full database. */
  readonly largestPrefixes: Pick<LargestPrefixes, "found">;
  /** Lets a caller wait until all committed entries are applied on this member. */
  readonly appliedIndexWaiters: Pick<AppliedIndexWaiters, "whenApplied" | "whenAppliedOrBlocked">;
  /** Reports how stale the applied state may be, and lets calls wait until it is fresh enough. */
  readonly staleness: Pick<StalenessTracker, "ageMs" | "ageWithin" | "keep" | "wait">;
  /** Lets calls that require a leader wait for an election to finish. */
  readonly leaderWaits: Pick<LeaderWaits, "hold" | "whenDecided">;
  /** Judges how well this member serves. An observer is always fit. */
  readonly fitness: Pick<Fitness, "isImpaired" | "isRedirecting" | "report" | "timeoutMs">;
  /** Sends clients to other members while this one is unfit. */
  readonly redirection: Pick<Redirection, "admits">;
  /** The requests that wait for a response from the leader's peer port, oldest first. */
  readonly leaderRequests: Set<{ readonly startedMs: number }>;
  /** Confirms that this member is still the leader. */
  readonly leaderLease: Pick<LeaderLease, "confirm" | "mayRenew" | "confirmWithQuorum" | "confirmed" | "nextRound">;
  /** Transfers leadership. */
  readonly leadership: Pick<Leadership, "transfer">;
  /** Runs reads that take more than one event-loop turn. */
  readonly longReads: LongReads;
  readonly sharedRecords: SharedRecords;
  /** Shares the event loop's time for short reads fairly among clients. */
  readonly requestScheduler: RequestScheduler;
  /** Re-authorizes open streams when permissions have changed. */
  readonly permissionRecheck: Pick<PermissionRecheck, "add" | "remove">;
  /**
   * The background task that delivers outstanding events to watchers, a batch per event-loop turn, until every watcher
   * that can accept events is up to date. Start it whenever events may be outstanding: a commit matched many watchers,
   * a new watcher starts at a past revision, or a slow client has drained its queue.
   */
  readonly watchReplay: Pick<SlicedTask, "begin">;
  readonly clientSnapshots: Pick<ClientSnapshots, "open">;
  readonly outgoingSnapshots: Pick<OutgoingSnapshots, "open">;
  readonly walWriter: Pick<WalWriter, "writtenBytes">;
  readonly network: Pick<PeerNetwork, "activeSinceMs">;
  /** The streams over which this member sends Raft log entries to observers. */
  readonly replicationSender: Pick<ReplicationSender, "accept" | "disconnected" | "canAccept" | "observers">;
  /** If this process is an observer, its connections to the cluster's members. Otherwise null. */
  readonly upstream: Pick<
    Upstream,
    "behindMs" | "entriesBehind" | "fetchedCount" | "isFetching" | "connections" | "sourceId"
  > | null;

  /**
   * Sends buffered client responses. The Raft processing loop does that itself; call this after writing a response
   * elsewhere, such as in a timer or after a peer's response.
   */
  flush(): void;
}
