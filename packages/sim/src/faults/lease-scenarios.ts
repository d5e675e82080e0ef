/**
 * Scripted fault scenarios for leases. Each scenario grants its own lease, and times its faults against that lease.
 * Random faults seldom hit the few hundred milliseconds in which a leader is wrong about a lease. They also seldom keep
 * a leader in place long enough to show that it has forgotten a lease. All other faults are suspended during a
 * scenario.
 *
 *   lateFounder    An initial member is partitioned. The lease becomes due for a checkpoint. The other members
 *                  restart. The lease is renewed.
 *   deafHandover   A client renews at the leader. The leader transfers leadership, receives nothing more, and may be
 *                  paused. The client keeps renewing at the old leader, and queries a lease that the new leader granted.
 *   lastFault      The lease expires during a failing leadership transfer. All faults heal, and the leader stays.
 */

import { MessageType } from "@quorate/raft";
import { type Actor, ClusterActor } from "../actor.ts";
import { LeaseCalls, type LeaseOracles } from "../clients/lease-calls.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { ClusterHooks } from "../cluster/hooks.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import type { FaultContext } from "./fault.ts";
import { leaderOf } from "./leader-faults.ts";
import type { Nemesis } from "./nemesis.ts";
import { pauseFor } from "./process-faults.ts";

/**
 * The context of a scenario whose lease has just been granted. Other faults are suspended until `end`, and all actors
 * are paused until `resumeActors`.
 */
interface LeaseScenario extends FaultContext {
  readonly leader: SimNode;
  /** The target of the leadership transfer. */
  readonly follower: SimNode;
  readonly leaseId: bigint;
  resumeActors(): void;
  end(): void;
}

/** A scenario is abandoned after waiting this many election timeouts for a leader, or for members to catch up. */
const DEADLINE_TIMEOUTS = 8;
/**
 * The minimum time between two leadership transfer scenarios, in election timeouts. The gap leaves time for other
 * faults.
 */
const GAP_TIMEOUTS = 4;
/** A leader notices within this time that a lease has expired or that a checkpoint is due. */
const NOTICED_WITHIN_MS = 600;

export class LeaseScenarios extends ClusterActor<Cluster> implements Actor {
  readonly #nemesis: Nemesis;
  readonly #calls: LeaseCalls;
  /**
   * The PRNG for the last fault of the simulation, in which a lease expires during a failing leadership transfer. Null
   * if this simulation run has no such fault, or has already started it.
   */
  #lastRng: Prng | null = null;
  #nextHandoverMs = 0;

  constructor(cluster: Cluster, nemesis: Nemesis, oracles: LeaseOracles) {
    super(cluster);
    const { sim } = cluster;
    const { prngs, config } = sim;
    this.#nemesis = nemesis;
    this.#calls = new LeaseCalls("loyal", cluster, oracles);
    if (config.profile !== "leases" || config.memberCount < 3) return;
    const hasLateMember = prngs.parameter("late founder", [true, true, false, false, false]);
    const lateRng = hasLateMember && config.settings.leaseCheckpointMs !== null ? sim.step("late") : null;
    if (lateRng !== null) {
      const context = (it: FaultContext): void => this.#restartWithoutOneMember(it);
      sim.time.after(0, () => nemesis.injectNow({ name: "lateFounder", profiles: [], inject: context }, lateRng));
    }
    if (!prngs.parameter("lease plots", [true, true, false, false, false])) return;
    this.#lastRng = sim.step("last");
    sim.every("handovers", config.electionMs, (rng) => {
      if (sim.time.nowMs < this.#nextHandoverMs) return;
      const context = (it: FaultContext): void => this.#prepare(it, (scenario) => this.#handOver(scenario));
      nemesis.injectNow({ name: "deafHandover", profiles: [], inject: context }, rng);
    });
  }

  /**
   * Returns true to postpone the healing of all faults. The simulation loop first calls this when the planned time for
   * faults is over. That call starts one last scenario, in which a lease expires during a failing leadership transfer.
   */
  delaysHealing(): boolean {
    if (this.#lastRng === null) return false;
    const context = (it: FaultContext): void => {
      this.#lastRng = null;
      this.#prepare(it, dropRevocation);
    };
    this.#nemesis.injectNow({ name: "lastFault", profiles: [], inject: context }, this.#lastRng);
    return true;
  }

  /**
   * Restarts the other members while one initial member is partitioned. A new cluster stays at version 3.0.0 until its
   * leader has reached every initial member.
   */
  #restartWithoutOneMember({ cluster, victim, later, suspendFaults }: FaultContext): void {
    const { time, trace, config } = cluster.sim;
    const { electionMs, heartbeatMs, settings } = config;
    const others = cluster.live().filter((node) => node !== victim);
    const ends = [
      suspendFaults(),
      ...others.flatMap(({ id }) => [cluster.network.cut(id, victim.id), cluster.network.cut(victim.id, id)]),
    ];
    const end = (): void => {
      for (const each of ends) each();
    };
    const waitsMs = DEADLINE_TIMEOUTS * electionMs;
    const withLeader = (run: (leader: SimNode) => void, untilMs = time.nowMs + waitsMs): void => {
      const leader = cluster.leader();
      if (leader?.member.state.lessor.isPrimary) run(leader);
      else if (time.nowMs > untilMs) end();
      else later(heartbeatMs, () => withLeader(run, untilMs));
    };
    const restart = (id: bigint): void => {
      for (const node of others) cluster.serviceManager.stop(node, 0);
      later(heartbeatMs, () =>
        withLeader((leader) => {
          this.#calls.renew(id, leader);
          later(electionMs, end);
        }),
      );
    };
    trace.line(victim.name, () => "IS PARTITIONED from the start");
    withLeader((leader) =>
      this.#calls.grant(leader, 0n, 5, (id) => {
        if (id === null) return end();
        // Pause the clients so that no member lags: a lagging member would apply the lease checkpoint only after its
        // restart.
        ends.push(cluster.sim.pauseActors());
        later(settings.leaseCheckpointMs! + NOTICED_WITHIN_MS, () => restart(id));
      }),
    );
  }

  #prepare(context: FaultContext, proceed: (scenario: LeaseScenario) => void): void {
    const { sim } = this.cluster;
    const { electionMs } = sim.config;
    // Suspending faults also keeps wall clocks from being set back. That matters because a member could not notice a
    // process pause if neither its monotonic clock nor its wall clock showed the pause.
    const resumeFaults = context.suspendFaults();
    const resumeActors = sim.pauseActors();
    const end = (): void => {
      resumeActors();
      resumeFaults();
      this.#nextHandoverMs = sim.time.nowMs + GAP_TIMEOUTS * electionMs;
    };
    const untilMs = sim.time.nowMs + DEADLINE_TIMEOUTS * electionMs;
    const wait = (): void => (sim.time.nowMs > untilMs ? end() : context.later(electionMs / 2, grant));
    const grant = (): void => {
      const [leader, others] = leaderOf(context);
      if (leader === null || !others.every((node) => hasCaughtUp(node, leader))) return wait();
      // Hang the leader's disk, so that a follower responds to the lease grant before the leader has applied the grant.
      const follower = context.rng.pick(others);
      sim.trace.line(leader.name, () => `DISK HANGS for ${electionMs / 2} ms`);
      context.undoLater(leader.process.hangDisk(), electionMs / 2);
      this.#calls.grant(follower, 0n, 1, (leaseId) => {
        if (leaseId === null) wait();
        else proceed({ ...context, leader, follower, leaseId, resumeActors, end });
      });
    };
    wait();
  }

  #handOver(scenario: LeaseScenario): void {
    const { cluster, rng, later, leader, follower, leaseId } = scenario;
    const { electionMs, heartbeatMs } = cluster.sim.config;
    let stage: "leads" | "is deaf" | "over" = "leads";
    const end = (): void => {
      stage = "over";
      stopWaiting();
      scenario.end();
    };
    const renew = (): void => {
      if (stage === "over" || leader.state !== "up" || !leader.member.consensus.isLeader) return;
      this.#calls.renew(leaseId, leader);
      later(heartbeatMs, renew);
    };
    const stopWaiting = cluster.listen({
      sent: (node, { type }) => {
        if (stage !== "leads" || node !== leader || type !== MessageType.TimeoutNow) return;
        stage = "is deaf";
        later(0, () => later(this.#stallInbound(scenario) + electionMs / 2, end));
      },
    });
    this.#calls.closeStream();
    renew();
    later(electionMs * rng.between(0.5, 1), () => {
      cluster.sim.trace.line(leader.name, () => `IS ASKED TO TRANSFER LEADERSHIP to ${follower.name}`);
      askToHandOver(scenario);
      later(electionMs, () => stage === "leads" && end());
    });
  }

  /** Holds back all messages to the leader, and returns the duration of that stall in milliseconds. */
  #stallInbound(scenario: LeaseScenario): number {
    const { cluster, rng, later, undoLater, leader, resumeActors } = scenario;
    const { trace, config } = cluster.sim;
    const pauseMs = rng.oneIn(4) || leader.process.isSuspended ? 0 : config.electionMs * rng.between(2, 3);
    const stalledMs = pauseMs + config.electionMs * (pauseMs > 0 ? rng.between(0, 1) : 2);
    resumeActors();
    trace.line(leader.name, () => `RECEIVES NOTHING for ${stalledMs.toFixed(0)} ms`);
    for (const { id } of cluster.live()) undoLater(cluster.network.stall(id, leader.id), stalledMs);
    if (pauseMs > 0) pauseFor(scenario, leader, pauseMs, true);
    later(config.electionMs * rng.between(0.2, 1), () => {
      const successor = cluster.leader();
      if (successor === null || successor === leader) return;
      cluster.sim.count("deafLeadersReplaced");
      this.#calls.grant(successor, 0n, 1, (id) => id !== null && this.#calls.timeToLive(leader, id));
    });
    return stalledMs;
  }
}

/**
 * Makes the leader drop the revocation of an expired lease. A leader drops all proposals, including its own, during a
 * leadership transfer, so the transfer is requested repeatedly until the leader has noticed the expiry.
 */
function dropRevocation(scenario: LeaseScenario): void {
  const { cluster, later, undoLater, leader, follower, leaseId, end } = scenario;
  const { electionMs, heartbeatMs } = cluster.sim.config;
  // Keep requesting the leadership transfer until the leader must have noticed the expiry. The exact time is unknown,
  // because the leader started the lease's countdown at some point while its disk hung.
  const asksMs = electionMs / 2 + NOTICED_WITHIN_MS;
  const lastsMs = asksMs + 1.2 * electionMs;
  const ttlSeconds = follower.member.state.lessor.timeToLive(leaseId)?.grantedTtlSeconds ?? 0;
  const loseTimeoutNow: ClusterHooks = {
    sent(node, { type, to }) {
      if (type === MessageType.TimeoutNow) undoLater(cluster.network.blackHole(node.id, to, "dropsAll"), 0);
    },
  };
  later((ttlSeconds * 1000) / leader.clock.rate - heartbeatMs, () => {
    cluster.sim.trace.line(
      leader.name,
      () => `IS REPEATEDLY ASKED TO TRANSFER LEADERSHIP to ${follower.name}, which fails`,
    );
    undoLater(cluster.listen(loseTimeoutNow), lastsMs);
    for (let afterMs = 0; afterMs < asksMs; afterMs += heartbeatMs / 4) later(afterMs, () => askToHandOver(scenario));
    later(lastsMs, end);
  });
}

function askToHandOver({ cluster, leader, follower }: LeaseScenario): void {
  const { electionMs } = cluster.sim.config;
  cluster.calls.send(leader, "MoveLeader", { targetID: follower.id }, electionMs);
}

function hasCaughtUp(node: SimNode, leader: SimNode): boolean {
  return (
    node.state === "up" &&
    node.raft.term === leader.raft.term &&
    node.raft.lastIndex >= leader.member.consensus.commitIndex
  );
}
