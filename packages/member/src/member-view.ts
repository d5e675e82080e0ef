/**
 * What services, metrics and the peer port may use of a member: the few parts that answer requests, each narrowed to what may
 * be asked of it. {@link Member} is the one implementation. A service names the parts it needs, `Pick<MemberView, "state" | "consensus">`,
 * so that its tests need no more.
 */
import type { HeaderEncoder } from "@quorate/api";
import type { SlicedTask } from "@quorate/platform";
import type { Consensus } from "./consensus/consensus.ts";
import type { PeerNetwork } from "./consensus/peer-network.ts";
import type { RequestIds } from "./consensus/request-ids.ts";
import type { WalWriter } from "./consensus/wal-writer.ts";
import type { MemberCounters } from "./counters/member-counters.ts";
import type { LeaderWaits } from "./interceptors/leader-waits.ts";
import type { PermissionRecheck } from "./interceptors/permission-recheck.ts";
import type { StalenessTracker } from "./interceptors/staleness-tracker.ts";
import type { LeaderLease } from "./leader/leader-lease.ts";
import type { Leadership } from "./leader/leadership-transfer.ts";
import type { MemberOptions } from "./member-options.ts";
import type { ReplicationSender } from "./observer/replication-sender.ts";
import type { Upstream } from "./observer/upstream.ts";
import type { AppliedIndexWaiters } from "./proposals/applied-index-waiters.ts";
import type { Proposals } from "./proposals/proposals.ts";
import type { SpaceQuota } from "./proposals/space-quota.ts";
import type { LongReads } from "./responses/long-reads.ts";
import type { RequestScheduler } from "./responses/request-scheduler.ts";
import type { ClientSnapshots } from "./snapshots/client-snapshots.ts";
import type { OutgoingSnapshots } from "./snapshots/outgoing-snapshots.ts";
import type { LargestPrefixes } from "./state-machine/largest-prefixes.ts";
import type { StateMachine } from "./state-machine/state-machine.ts";
import type { VolumeMonitor } from "./volumes/volume-monitor.ts";

export interface MemberView {
  readonly id: bigint;
  readonly options: MemberOptions;
  /** How long a request may wait for consensus: etcd's 5 s + 2 election timeouts. */
  readonly requestTimeoutMs: number;
  /** Writes the header of every answer: cluster, member, revision and term. */
  readonly responseHeader: HeaderEncoder;
  readonly ids: RequestIds;
  readonly counters: MemberCounters;
  /** This member is a learner: it gets the log but has no vote yet. */
  readonly isLearner: boolean;
  /** It only serves: it is none of the cluster's members, or a learner that was started as an observer. */
  readonly isObserver: boolean;
  readonly isStopping: boolean;

  /**
   * The applied state as it is at this moment. A snapshot from the leader replaces all of it, so nothing that outlives a turn
   * of the loop may keep one of its parts.
   */
  readonly state: Pick<
    StateMachine,
    | "alarms"
    | "appliedTerm"
    | "auth"
    | "backend"
    | "corruption"
    | "flushingSinceMs"
    | "hub"
    | "lessor"
    | "membership"
    | "resumeCompaction"
    | "storageVersion"
    | "store"
    | "unpin"
    | "whenCompacted"
    | "whenFlushed"
  >;
  /** Who leads, how far the log is committed and applied, and the permission for linearizable reads. */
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
  >;
  /** Puts writes into the log and tells the caller what became of them. */
  readonly proposals: Pick<Proposals, "count" | "propose" | "proposeChange">;
  /** Says whether the database has room for a write, and how full it is. */
  readonly spaceQuota: Pick<SpaceQuota, "admitsWrite" | "hasEnoughSpace" | "usage">;
  /** Knows the free space of the volumes, and defragments with the reserve if it has to. */
  readonly volumes: Pick<VolumeMonitor, "defragment" | "reports">;
  /** Knows which prefix fills a database that is nearly full. */
  readonly largestPrefixes: Pick<LargestPrefixes, "found">;
  /** Lets a caller wait until what is committed is applied here. */
  readonly appliedIndexWaiters: Pick<AppliedIndexWaiters, "whenApplied" | "whenAppliedOrBlocked">;
  /** Says how old the applied state may be, and lets calls wait until it is new enough. */
  readonly staleness: Pick<StalenessTracker, "ageMs" | "ageWithin" | "keep" | "wait">;
  /** Lets what requires a leader wait out an election. */
  readonly leaderWaits: Pick<LeaderWaits, "hold" | "whenDecided">;
  /** Says whether a leader still leads for certain. */
  readonly leaderLease: Pick<LeaderLease, "confirm" | "mayRenew" | "confirmWithQuorum">;
  /** Hands leadership over. */
  readonly leadership: Pick<Leadership, "transfer">;
  /** Runs reads that take more than one turn of the loop. */
  readonly longReads: LongReads;
  /** Shares the loop's time for short reads among clients. */
  readonly requestScheduler: RequestScheduler;
  /** Judges streams again when rights have changed. */
  readonly permissionRecheck: Pick<PermissionRecheck, "add" | "remove">;
  /**
   * Lets the watch hub deliver the events that it could not deliver at once, until every watcher that can take more is up to date.
   * Begins when there may be such events: many watchers saw a commit, a new watcher starts in the past, or a slow client has read.
   */
  readonly watchReplay: Pick<SlicedTask, "begin">;
  readonly clientSnapshots: Pick<ClientSnapshots, "open">;
  readonly outgoingSnapshots: Pick<OutgoingSnapshots, "open">;
  readonly walWriter: Pick<WalWriter, "writtenBytes">;
  readonly network: Pick<PeerNetwork, "activeSinceMs">;
  /** The observers that have lines to this member. */
  readonly replicationSender: Pick<ReplicationSender, "accept" | "disconnected" | "canAccept" | "observers">;
  /** An observer's lines to the members; null at a member of the cluster. */
  readonly upstream: Pick<
    Upstream,
    "behindMs" | "entriesBehind" | "fetchedCount" | "isFetching" | "connections" | "sourceId"
  > | null;

  /** Sends answers that were given outside a turn: by a timer, or because another member has answered. */
  flush(): void;
}
