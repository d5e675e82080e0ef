/**
 * What a member does while it leads. It runs the clock of the leases: it revokes expired ones and records now and then how much
 * time the others have left. It decides which version the cluster runs at ({@link VersionMonitor}), and it ends alarms of members
 * that were removed.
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
import { Role } from "@quorate/raft";
import type { Consensus } from "../consensus/consensus.ts";
import type { MemberCounters } from "../counters/member-counters.ts";
import type { ProposalHandler } from "../proposals/pending-proposals.ts";
import type { Proposals } from "../proposals/proposals.ts";
import type { LongReads } from "../responses/long-reads.ts";
import { persistsCheckpoints } from "../state-machine/applier.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";
import type { LeaderLease } from "./leader-lease.ts";

interface LeaderTasksDeps {
  readonly state: Pick<StateMachine, "alarms" | "lessor" | "membership">;
  readonly consensus: Pick<Consensus, "leadsInRaft" | "mustWait" | "role" | "term">;
  readonly leaderLease: Pick<LeaderLease, "confirm">;
  readonly proposals: Pick<Proposals, "proposeOwn">;
  readonly counters: MemberCounters;
  readonly longReads: Pick<LongReads, "resume">;
}

interface LeaderTasksOptions extends VersionMonitorOptions {
  readonly heartbeatMs: number;
  readonly electionTicks: number;
}

/**
 * On a member that does not lead these functions do nothing.
 *
 * Invariants:
 *  - the leases' clock starts only when every entry from before the leader's term is applied;
 *  - only a leader that certainly leads revokes a lease, and the revocation is dropped if this member no longer leads when it
 *    would be proposed: a client may have renewed the lease at the next leader, which decides anew;
 *  - no lease is revoked while proposals wait for a slow entry or for storage: by the time the revocation was applied, a client
 *    could have renewed the lease, or have taken a new one under its id.
 */
export class LeaderTasks {
  readonly #deps: LeaderTasksDeps;
  readonly #electionMs: number;
  readonly #versions: VersionMonitor;

  constructor(deps: LeaderTasksDeps, options: LeaderTasksOptions) {
    this.#deps = deps;
    this.#electionMs = options.electionTicks * options.heartbeatMs;
    this.#versions = new VersionMonitor(options, {
      propose: (op, bytes, handler) => this.#propose(op, bytes, handler),
      isLeader: () => deps.consensus.role === Role.Leader,
      membership: () => deps.state.membership,
    });
  }

  /** Call when the first entry of a term is applied. All earlier entries are too, so a new leader may start the leases' clock. */
  termBegan(term: number): void {
    const { consensus, state } = this.#deps;
    // A new leader may still be applying the first entries of earlier terms.
    if (!consensus.leadsInRaft || term !== consensus.term || state.lessor.isPrimary) return;
    const { lessor } = state;
    lessor.promote(this.#electionMs);
    if (lessor.startClocks()) {
      const step = (): boolean => lessor.startClocks();
      this.#deps.longReads.resume({ caller: null, isWanted: true, heldBytes: 0, step, abandon: () => {} });
    }
    this.#versions.check();
  }

  /** Call when this member has stopped leading. */
  deposed(): void {
    this.#deps.state.lessor.demote();
  }

  /** Asks all members for their versions and, if those allow or demand it, changes the version the cluster runs at. */
  checkVersions(): void {
    this.#versions.check();
  }

  /** Ends the alarms of removed members: no operator could end them any more, and they would block writes for ever. */
  disarmRemoved(): void {
    const { consensus, state } = this.#deps;
    if (consensus.role !== Role.Leader) return;
    for (const { memberId, alarm } of state.alarms.list(AlarmType.NONE)) {
      if (!state.membership.isRemoved(memberId)) continue;
      const bytes = AlarmRequest.encode({ action: AlarmAction.DEACTIVATE, memberID: memberId, alarm });
      this.#propose(RaftOp.Alarm, bytes, IGNORED);
    }
  }

  /** Asks all members for their versions and ends a downgrade that all of them have made. */
  checkDowngrade(): void {
    this.#versions.checkDowngrade();
  }

  /** Revokes expired leases, except those that were renewed while it was being confirmed that this member leads. */
  expireLeases(): void {
    const { state, leaderLease, consensus, counters } = this.#deps;
    if (consensus.mustWait) return;
    this.#checkpointLeases();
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

  /** Waits for no round, so that the entry by which a later renewal clears a checkpoint comes after it in the log. */
  #checkpointLeases(): void {
    const { lessor, membership } = this.#deps.state;
    // A leader that had forgotten a checkpoint in a start would renew without clearing it, and the others would still go by it.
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

/** For proposals that the next round makes again if they are lost. */
const IGNORED: ProposalHandler = { applied: () => {}, failed: () => {} };

/** Asks members for their server versions. Calls back later, never at once, with the answers in order; null where none came. */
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
 * Lets the leader decide which version the cluster runs at. When its term has begun, and then every few seconds, it asks all
 * members for their server versions and proposes the version that follows from them. During a downgrade it ends the
 * downgrade once every member runs the older version. membership/cluster-version.ts holds the rules, which are etcd's.
 */
export class VersionMonitor {
  readonly #options: VersionMonitorOptions;
  readonly #callbacks: VersionMonitorCallbacks;
  #isRequestPending = false;

  constructor(options: VersionMonitorOptions, callbacks: VersionMonitorCallbacks) {
    this.#options = options;
    this.#callbacks = callbacks;
  }

  /** Asks all members and proposes another cluster version if one is due. */
  check(): void {
    this.#ask((servers) => this.#decide(servers));
  }

  /** Asks all members and ends the downgrade under way if it is done. */
  checkDowngrade(): void {
    const target = this.#callbacks.membership().downgradeTarget;
    if (target !== null) this.#ask((servers) => this.#endDowngrade(target, servers));
  }

  /** Asks all members, unless a round is under way. */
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
      // A member that joined meanwhile has not been asked. The next round asks it.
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
      // The next round proposes it again.
      failed: () => {},
    });
  }

  #endDowngrade(target: string, servers: readonly (string | null)[]): void {
    // An operator may have asked for another downgrade meanwhile.
    if (target !== this.#callbacks.membership().downgradeTarget || !isDowngradeDone(target, servers)) return;
    this.#options.log.info("the cluster has been downgraded", { "cluster-version": target });
    const bytes = DowngradeInfoSetRequest.encode({ enabled: false });
    // The next round proposes it again if it is lost.
    this.#callbacks.propose(RaftOp.DowngradeInfoSet, bytes, { applied: () => {}, failed: () => {} });
  }
}
