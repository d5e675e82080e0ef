/**
 * The leader's background tasks. It revokes expired leases, checkpoints the remaining TTL of the others, decides the
 * cluster version ({@link VersionMonitor}), and clears the alarms of removed members.
 */

import { AlarmAction, AlarmType, RaftOp } from "@quorate/api";
import {
  AlarmRequest,
  ClusterVersionSetRequest,
  DowngradeInfoSetRequest,
  LeaseCheckpointRequest,
  LeaseRevokeRequest,
} from "@quorate/api/messages";
import {
  type Member as ClusterMember,
  decideClusterVersion,
  isDowngradeDone,
  type Membership,
} from "@quorate/membership";
import type { Log } from "@quorate/platform";
import { assert } from "@quorate/platform";
import { Role } from "@quorate/raft";
import type { Consensus } from "../consensus/consensus.ts";
import type { MemberCounters } from "../counters/member-counters.ts";
import type { MemberOptions } from "../member-options.ts";
import type { ProposalHandler } from "../proposals/pending-proposals.ts";
import { IGNORED } from "../proposals/pending-proposals.ts";
import type { Proposals } from "../proposals/proposals.ts";
import type { LongReads } from "../responses/long-reads.ts";
import { persistsCheckpoints } from "../state-machine/applier.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";
import type { LeaderLease } from "./leader-lease.ts";
import { revokeUnneededLeases } from "./unneeded-leases.ts";

interface LeaderTasksDeps {
  readonly state: Pick<StateMachine, "alarms" | "backend" | "lessor" | "membership">;
  readonly consensus: Pick<Consensus, "leadsInRaft" | "mustWait" | "role" | "term">;
  readonly leaderLease: Pick<LeaderLease, "confirm" | "pendingRound">;
  readonly proposals: Pick<Proposals, "proposeOwn" | "proposeOwnIf">;
  readonly counters: MemberCounters;
  readonly longReads: Pick<LongReads, "resume">;
}

type LeaderTasksOptions = VersionMonitorOptions & Pick<MemberOptions, "electionTicks" | "heartbeatMs">;

/**
 * These methods do nothing unless this member is the leader.
 *
 * Invariants:
 * - the lease clocks start only when all entries from before the leader's term are applied;
 * - only a confirmed leader revokes a lease, and the revocation is dropped if leadership is lost before it is proposed:
 *   a client may have renewed the lease at the next leader, which decides for itself;
 * - no lease is revoked while proposals are blocked by a slow entry or by storage: before the revocation was applied, a
 *   client could renew the lease or create a new one with the same ID.
 */
export class LeaderTasks {
  readonly versions: VersionMonitor;
  readonly #deps: LeaderTasksDeps;
  readonly #electionMs: number;

  constructor(deps: LeaderTasksDeps, options: LeaderTasksOptions) {
    this.#deps = deps;
    this.#electionMs = options.electionTicks * options.heartbeatMs;
    this.versions = new VersionMonitor(options, {
      propose: (op, bytes, handler) => this.#propose(op, bytes, handler),
      isLeader: () => deps.consensus.role === Role.Leader,
      membership: () => deps.state.membership,
    });
  }

  /**
   * Call when the first entry of a term is applied. All earlier entries are applied by then, so a new leader may start
   * the lease clocks.
   */
  termBegan(term: number): void {
    const { consensus, state } = this.#deps;
    // Start the lease clocks only if `term` is this leader's own term. This method is also called for earlier terms,
    // because a new leader might still be applying their entries.
    if (!consensus.leadsInRaft || term !== consensus.term || state.lessor.isPrimary) return;
    assert(state.backend.appliedTerm === term, "lease clocks start after all entries of earlier terms");
    const { lessor } = state;
    lessor.promote(this.#electionMs);
    if (lessor.startClocks()) {
      const step = (): boolean => lessor.startClocks();
      this.#deps.longReads.resume({ caller: null, isWanted: true, heldBytes: 0, step, abandon: () => {} });
    }
    this.versions.termBegan();
  }

  /** Call when this member has lost its leadership. */
  deposed(): void {
    this.#deps.state.lessor.demote();
  }

  /**
   * Clears the alarms of removed members. An operator can no longer disarm those alarms, so they would block writes
   * forever.
   */
  disarmRemoved(): void {
    const { consensus, state } = this.#deps;
    if (consensus.role !== Role.Leader) return;
    for (const { memberId, alarm } of state.alarms.list(AlarmType.NONE)) {
      if (!state.membership.isRemoved(memberId)) continue;
      const bytes = AlarmRequest.encode({ action: AlarmAction.DEACTIVATE, memberID: memberId, alarm });
      this.#propose(RaftOp.Alarm, bytes, IGNORED);
    }
  }

  /** Revokes unneeded leases, and expired ones, except those whose renewal is waiting for a quorum. */
  expireLeases(): void {
    const { state, leaderLease, consensus, counters } = this.#deps;
    state.lessor.releaseHolds(leaderLease.pendingRound);
    if (consensus.mustWait) return;

    this.#checkpointLeases();
    revokeUnneededLeases(state.lessor, this.#deps.proposals);

    const expired = state.lessor.expired();
    if (expired.length === 0) return;
    leaderLease.confirm((isLeader) => {
      if (!isLeader || consensus.mustWait) return;
      for (const id of expired) {
        if (!state.lessor.isOverdue(id)) continue;
        counters.leasesExpired++;
        this.#propose(RaftOp.LeaseRevoke, LeaseRevokeRequest.encode({ ID: id }), IGNORED);
      }
    });
  }

  /**
   * Proposes the lease checkpoints that are due. Leadership is not confirmed first, because waiting could reorder
   * entries: a later renewal proposes an entry that clears the checkpoint, and that entry must follow the checkpoint in
   * the Raft log.
   */
  #checkpointLeases(): void {
    const { lessor, membership } = this.#deps.state;
    // Skip lease checkpoints (saved remaining TTLs) if the cluster version does not persist them across restarts. A
    // restarted leader would have forgotten the checkpoint, so it would not clear it when the lease is renewed. The
    // other members would then keep the outdated TTL.
    if (!persistsCheckpoints(membership.clusterVersion)) return;
    const checkpoints = lessor.dueCheckpoints();
    if (checkpoints.length === 0) return;
    const entries = checkpoints.map(({ id, remainingTtlSeconds }) => ({ ID: id, remainingTTL: remainingTtlSeconds }));
    this.#propose(RaftOp.LeaseCheckpoint, LeaseCheckpointRequest.encode({ checkpoints: entries }), IGNORED);
  }

  #propose(op: RaftOp, bytes: Uint8Array, handler: ProposalHandler): void {
    const { proposals, consensus } = this.#deps;
    proposals.proposeOwn(op, bytes, handler, consensus.term);
  }
}

/**
 * Fetches the server versions of members. Calls back asynchronously with one version per member, in order; null where
 * there was no response.
 */
export type FetchVersions = (
  members: readonly ClusterMember[],
  done: (versions: readonly (string | null)[]) => void,
) => void;

interface VersionMonitorOptions {
  readonly memberId: bigint;
  readonly serverVersion: string;
  readonly fetchVersions: FetchVersions;
  readonly log: Log;
}

interface VersionMonitorCallbacks {
  membership(): Membership;
  isLeader(): boolean;
  propose(op: RaftOp, bytes: Uint8Array, handler: ProposalHandler): void;
}

/**
 * Lets the leader decide the cluster version. Every few seconds, and at the start of its term if a change is possible, it
 * fetches all members' server versions and proposes the resulting cluster version. It finishes a downgrade once every member
 * runs the older version. membership/cluster-version.ts has the rules, which are etcd's.
 */
export class VersionMonitor {
  readonly #options: VersionMonitorOptions;
  readonly #callbacks: VersionMonitorCallbacks;
  #isRequestPending = false;

  constructor(options: VersionMonitorOptions, callbacks: VersionMonitorCallbacks) {
    this.#options = options;
    this.#callbacks = callbacks;
  }

  /**
   * Like {@link check}, unless this member's own version already rules out a change. The requests would otherwise delay
   * the writes that have waited for the election (bench/cluster-failover.ts).
   */
  termBegan(): void {
    const { clusterVersion, downgradeTarget } = this.#callbacks.membership();
    const mayRise = decideClusterVersion(clusterVersion, [this.#options.serverVersion], null) !== null;
    if (mayRise || downgradeTarget !== null) this.check();
  }

  /** Fetches all members' versions, and proposes a new cluster version if one is due. */
  check(): void {
    this.#ask((servers) => this.#decide(servers));
  }

  /** Fetches all members' versions, and finishes the current downgrade if it is complete. */
  checkDowngrade(): void {
    const target = this.#callbacks.membership().downgradeTarget;
    if (target !== null) this.#ask((servers) => this.#endDowngrade(target, servers));
  }

  /** Fetches all members' versions, unless a fetch is already in progress. */
  #ask(use: (servers: readonly (string | null)[]) => void): void {
    if (this.#isRequestPending || !this.#callbacks.isLeader()) return;
    const { memberId, serverVersion, fetchVersions } = this.#options;
    const others = this.#callbacks
      .membership()
      .members()
      .filter((each) => each.id !== memberId);
    if (others.length === 0) {
      use([serverVersion]);
      return;
    }
    this.#isRequestPending = true;
    fetchVersions(others, (versions) => {
      this.#isRequestPending = false;
      // A member that joined during the fetch was not asked for its version. The next check includes that member.
      const isComplete = this.#callbacks
        .membership()
        .members()
        .every(({ id }) => id === memberId || others.some((each) => each.id === id));
      if (isComplete && this.#callbacks.isLeader()) use([serverVersion, ...versions]);
    });
  }

  #decide(servers: readonly (string | null)[]): void {
    const { clusterVersion: from, downgradeTarget } = this.#callbacks.membership();
    const to = decideClusterVersion(from, servers, downgradeTarget);
    if (to === null) return;
    this.#callbacks.propose(RaftOp.ClusterVersionSet, ClusterVersionSetRequest.encode({ ver: to }), {
      applied: () => {
        const { log } = this.#options;
        if (from === null) log.info("set initial cluster version", { "cluster-version": to });
        else log.info("updated cluster version", { from, to });
      },
      // If the proposal fails, the next check proposes the cluster version again.
      failed: () => {},
    });
  }

  #endDowngrade(target: string, servers: readonly (string | null)[]): void {
    // An operator may have requested a different downgrade meanwhile.
    if (target !== this.#callbacks.membership().downgradeTarget || !isDowngradeDone(target, servers)) return;
    this.#options.log.info("the cluster has been downgraded", { "cluster-version": target });
    const bytes = DowngradeInfoSetRequest.encode({ enabled: false });
    // If the proposal is lost, the next check repeats it.
    this.#callbacks.propose(RaftOp.DowngradeInfoSet, bytes, IGNORED);
  }
}
