/**
 * Checks that no lease expires late. For each lease it tracks the latest allowed expiry time, on the leader's clock:
 *
 * - After a grant or renewal, that time is the TTL from now, or the TTL from one election timeout after the leader's
 *   election.
 * - Under a new leader, it is one election timeout plus the TTL from now. With lease checkpoints, the TTL is replaced
 *   by the most that the previous leader may have recorded: the remaining time, plus the checkpoint interval, plus 3 s.
 *
 * No reported TTL may extend beyond that time. After that time, the lease must be gone once the leader has been
 * continuously available for two request timeouts plus 2 s. Two timeouts are allowed because a lost revocation is
 * proposed again after one.
 */

import { RaftOp } from "@quorate/api";
import { LeaseCheckpointRequest } from "@quorate/api/messages";
import { type Actor, Checker, type PendingCondition } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { SimProcess } from "../cluster/process.ts";
import type { AppliedRequests } from "./applied-requests.ts";
import type { LeaderAvailability, Leadership } from "./leader-availability.ts";
import type { LeaseLifetimes, Lifetime } from "./lease-lifetimes.ts";

interface Deadline {
  readonly leadership: Leadership;
  /** The latest allowed expiry time, on the leader's clock. */
  readonly dueMs: number;
  /** The simulated time at which this deadline was set. */
  setMs: number;
  /**
   * The longest remaining TTL that the next leader may find in the lease's checkpoint, or in its grant if there is no
   * checkpoint.
   */
  recordedMs: number;
}

/** At the end of a run, the simulator waits for leases up to this TTL to expire. A client revokes the longer ones. */
export const AWAITED_TTL_SECONDS = 12;
/** The time allowed for a leader to notice that an expiry or checkpoint is due, and to get its entry applied. */
const SLACK_MS = 2000;
/** Checkpoints are rounded up to seconds. */
const ROUNDING_MS = 1000;
/** A new leader with 1,000 or more leases staggers their expiry times by this many milliseconds per lease. */
const SPREAD_MS = 1000 / 750;

export class LeaseDeadlines extends Checker<Cluster> implements Actor {
  protected readonly oracle = "no-lease-late";
  readonly #lifetimes: LeaseLifetimes;
  readonly #leader: LeaderAvailability;
  /** The deadline of each lease. A lease has none between a grant or renewal and the next poll of the leader. */
  readonly #deadlines = new WeakMap<Lifetime, Deadline>();
  readonly #renewals = new Set<{ readonly id: bigint; readonly process: SimProcess }>();
  #leadership: Leadership | null = null;
  /**
   * The end of the grace period that a new leader gives to leases, on the leader's clock. A lease's deadline is at
   * least this time plus the lease's TTL or checkpointed TTL.
   */
  #graceEndsMs = 0;

  constructor(cluster: Cluster, requests: AppliedRequests, lifetimes: LeaseLifetimes, leader: LeaderAvailability) {
    super(cluster);
    this.#lifetimes = lifetimes;
    this.#leader = leader;
    leader.onPoll.push((leadership) => this.#poll(leadership));
    requests.onApplied.push(({ op, decode, node }) => {
      if (op !== RaftOp.LeaseCheckpoint) return;
      for (const { ID, remainingTTL } of decode(LeaseCheckpointRequest).checkpoints) {
        // A renewal clears the lease's checkpoint through a Raft entry, which may be applied even after the renewal
        // call has failed.
        if (remainingTTL === 0) this.#forget(ID);
        else cluster.sim.count("leaseCheckpoints");
      }
      cluster.trigger(node, "lease checkpoint");
    });
  }

  /**
   * Call when a renewal reaches a process. The renewal may take effect until the returned function is called or the
   * process exits.
   */
  renewing(id: bigint, process: SimProcess): () => void {
    const renewal = { id, process };
    this.#renewals.add(renewal);
    this.#forget(id);
    return () => {
      this.#renewals.delete(renewal);
      this.#forget(id);
    };
  }

  /**
   * Checks the remaining TTL in the response to a request sent at `sentMs`. Returns false if there is no deadline to
   * compare it with.
   */
  checkTimeToLive(id: bigint, sentMs: number, seconds: number): boolean {
    const { time, config } = this.sim;
    const lifetime = this.#lifetimes.living.get(id);
    const deadline = lifetime === undefined ? undefined : this.#deadlines.get(lifetime);
    // The deadline is on one leader's clock, so skip the check if the response may come from an earlier or later
    // leader.
    if (deadline === undefined || deadline.setMs > sentMs - config.electionMs) return false;
    const { node, term } = deadline.leadership;
    if (node !== this.cluster.leader() || node.raft.term !== term || this.cluster.ledger.era > 0) return false;
    if (this.cluster.nodes.some((other) => other !== node && this.#leader.hasLed(other, sentMs))) return false;
    const leftMs = deadline.dueMs - node.process.monotonicMs() + (time.nowMs - sentMs) * (1 + config.clockDrift);
    this.#checkRemaining(id, seconds, leftMs);
    return true;
  }

  /**
   * Hooks into a started member to track the lease renewals that other members forward to it. A forwarded renewal might
   * reach the leader long after its client has disconnected.
   */
  started({ requests, process }: SimNode): void {
    const leaseKeepAlive = requests!.leaseKeepAlive;
    requests!.leaseKeepAlive = (ids, done) => {
      const endings = ids.map((id) => this.renewing(id, process));
      leaseKeepAlive(ids, (outcome) => {
        for (const ended of endings) ended();
        done(outcome);
      });
    };
  }

  ended(_node: SimNode, process: SimProcess): void {
    for (const renewal of this.#renewals) if (renewal.process === process) this.#renewals.delete(renewal);
  }

  pendingForQuiescence(): PendingCondition | null {
    const left = [...this.#lifetimes.living.values()].find((lifetime) => lifetime.ttlMs <= AWAITED_TTL_SECONDS * 1000);
    if (left === undefined || this.cluster.ledger.era > 0) return null;
    return this.pending("leases that nobody renews are gone in the end", `lease ${left.id}`);
  }

  #forget(id: bigint): void {
    const lifetime = this.#lifetimes.living.get(id);
    if (lifetime !== undefined) this.#deadlines.delete(lifetime);
  }

  #poll(leadership: Leadership): void {
    const { time, config } = this.sim;
    const { living } = this.#lifetimes;
    const clockMs = leadership.node.process.monotonicMs();
    if (leadership !== this.#leadership) {
      this.#leadership = leadership;
      const inherited = [...living.values()].some(
        (lifetime) => (this.#deadlines.get(lifetime)?.recordedMs ?? lifetime.ttlMs) < lifetime.ttlMs,
      );
      if (inherited) this.sim.coverage.reach("a new leader goes on from a checkpoint");
      this.#graceEndsMs = clockMs + config.electionMs + living.size * SPREAD_MS;
    }
    const graceMs = Math.max(0, this.#graceEndsMs - clockMs);
    const renewing = new Set(Array.from(this.#renewals, ({ id }) => id));
    for (const lifetime of living.values()) {
      // Skip leases that are being renewed, and leases whose grant the leader has not applied yet. A leader with a slow
      // disk applies a grant later than its followers do.
      if (renewing.has(lifetime.id) || leadership.node.member.consensus.appliedIndex < lifetime.grantIndex) continue;
      const deadline = this.#deadlines.get(lifetime);
      if (deadline?.leadership === leadership) {
        this.#validate(lifetime, deadline, clockMs);
        continue;
      }
      const leftMs = graceMs + (deadline?.recordedMs ?? lifetime.ttlMs);
      const recordedMs = Math.min(lifetime.ttlMs, leftMs + ROUNDING_MS);
      this.#deadlines.set(lifetime, { leadership, dueMs: clockMs + leftMs, setMs: time.nowMs, recordedMs });
    }
    this.#checkFollowers();
  }

  #validate(lifetime: Lifetime, deadline: Deadline, clockMs: number): void {
    const { time } = this.sim;
    const { node, availableSinceMs } = deadline.leadership;
    const availableMs = (time.nowMs - Math.max(availableSinceMs, deadline.setMs)) * node.clock.rate;
    const leftMs = deadline.dueMs - clockMs;
    const recordsWithinMs = (node.member.options.leaseCheckpointMs ?? Number.POSITIVE_INFINITY) + SLACK_MS;
    const { lessor, membership } = node.member.state;
    const seconds = lessor.timeToLive(lifetime.id)?.remainingSeconds ?? 0;
    this.#checkRemaining(lifetime.id, seconds, leftMs);
    if (seconds < -1 && availableMs > 0) this.sim.coverage.reach("a revocation was lost");
    // The leader writes no checkpoints while a new cluster's version is 3.0.0 or unset.
    if ((membership.clusterVersion ?? "") < "3.6") deadline.setMs = time.nowMs;
    // A leader does not checkpoint a lease that has already expired.
    else if (availableMs > recordsWithinMs && time.nowMs < lifetime.promisedUntilMs) {
      deadline.recordedMs = Math.min(deadline.recordedMs, leftMs + recordsWithinMs + ROUNDING_MS);
    }
    if (Math.min(availableMs, -leftMs) <= 2 * node.member.requestTimeoutMs + SLACK_MS) return;
    const detail = `lease ${lifetime.id} was due at ${node.name} ${(-leftMs / 1000).toFixed(1)} s ago`;
    this.fail("an available leader revokes expired leases", detail);
  }

  #checkRemaining(id: bigint, seconds: number, mostMs: number): void {
    // The extra millisecond absorbs floating-point error, because TTLs can be as large as 285 years.
    if (seconds <= 0 || seconds * 1000 <= mostMs + 1) return;
    const detail = `lease ${id} has ${seconds} s, and may have ${(mostMs / 1000).toFixed(1)} s`;
    this.fail("a lease has no more time left than its bound", detail);
  }

  #checkFollowers(): void {
    for (const { name, member } of this.cluster.runningNodes()) {
      const { scheduledCount } = member.state.lessor;
      if (member.consensus.isLeader || member.consensus.leadsInRaft || scheduledCount === 0) continue;
      const detail = `${name} has scheduled ${scheduledCount} expiries and checkpoints`;
      this.fail("only a leader keeps times for leases", detail, "bounds");
    }
  }
}
