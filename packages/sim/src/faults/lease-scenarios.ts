/**
 * Faults that are timed by a lease of their own. Blind faults seldom meet a lease in the few hundred milliseconds in which its
 * leader is wrong about it, and seldom leave that leader in office for long enough to show that it has forgotten one. Each plot
 * takes place in a truce.
 *
 *   late founder    a founder is cut off ─▶ the lease is due for a checkpoint ─▶ the others start again ─▶ it is renewed
 *   deaf handover   a client renews at the leader ─▶ the leader hands over, and hears nothing from then on ─▶ it may be paused
 *                     ─▶ the client goes on renewing there, and asks it about a lease that the successor has granted
 *   last fault      the lease expires while the leader hands over in vain ─▶ all heals, and the leader stays
 */
import { MoveLeaderRequest } from "@quorate/api/messages";
import { MessageType } from "@quorate/raft";
import type { Actor } from "../actor.ts";
import { LeaseCalls, type LeaseOracles } from "../clients/lease-calls.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { ClusterHooks } from "../cluster/hooks.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import type { FaultContext } from "./fault.ts";
import { leaderOf } from "./leader-faults.ts";
import type { Nemesis } from "./nemesis.ts";

/** A plot whose lease has just been granted. Nothing else strikes before `end`, and no actor takes a step before `unhush`. */
interface Plot extends FaultContext {
  readonly leader: SimNode;
  /** The leader is asked to hand over to this member. */
  readonly follower: SimNode;
  readonly leaseId: bigint;
  unhush(): void;
  end(): void;
}

/** A plot is given up if it has waited for a leader, or for members to catch up, for so many election timeouts. */
const PATIENCE_TIMEOUTS = 8;
/** Other faults have so many election timeouts between two handovers. */
const REST_TIMEOUTS = 4;
/** A leader notices within this time that a lease has expired, or that a checkpoint is due. */
const NOTICED_WITHIN_MS = 600;

export class LeasePlots implements Actor {
  readonly #cluster: Cluster;
  readonly #nemesis: Nemesis;
  readonly #calls: LeaseCalls;
  /** The choices of the last fault; null if the world has none, or has had it. */
  #lastDice: Prng | null = null;
  #restsUntilMs = 0;

  constructor(cluster: Cluster, nemesis: Nemesis, oracles: LeaseOracles) {
    const { sim } = cluster;
    const { prngs, config } = sim;
    this.#cluster = cluster;
    this.#nemesis = nemesis;
    this.#calls = new LeaseCalls("loyal", cluster, oracles);
    if (config.profile !== "leases" || config.memberCount < 3) return;
    const hasLateFounder = prngs.parameter("late founder", [true, true, false, false, false]);
    const lateDice = hasLateFounder && config.settings.leaseCheckpointMs !== null ? sim.step("late") : null;
    if (lateDice !== null) {
      const strike = (it: FaultContext): void => this.#restartWithoutFounder(it);
      sim.time.after(0, () => nemesis.strikeNow({ name: "lateFounder", profiles: [], inject: strike }, lateDice));
    }
    if (!prngs.parameter("lease plots", [true, true, false, false, false])) return;
    this.#lastDice = sim.step("last");
    sim.every("handovers", config.electionMs, (rng) => {
      if (sim.time.nowMs < this.#restsUntilMs) return;
      const strike = (it: FaultContext): void => this.#prepare(it, (plot) => this.#handOver(plot));
      nemesis.strikeNow({ name: "deafHandover", profiles: [], inject: strike }, rng);
    });
  }

  /** The first question tells this actor that the time of the faults is over. The last fault's truce delays the healing from then on. */
  delaysHealing(): boolean {
    if (this.#lastDice === null) return false;
    const strike = (it: FaultContext): void => {
      this.#lastDice = null;
      this.#prepare(it, dropRevocation);
    };
    this.#nemesis.strikeNow({ name: "lastFault", profiles: [], inject: strike }, this.#lastDice);
    return true;
  }

  /** A new cluster runs at version 3.0.0 until its leader has heard from every founder. */
  #restartWithoutFounder({ cluster, victim, later, truce }: FaultContext): void {
    const { time, trace, config } = cluster.sim;
    const { electionMs, heartbeatMs, settings } = config;
    const others = cluster.live().filter((node) => node !== victim);
    const ends = [
      truce(),
      ...others.flatMap(({ id }) => [cluster.network.cut(id, victim.id), cluster.network.cut(victim.id, id)]),
    ];
    const end = (): void => {
      for (const each of ends) each();
    };
    const withLeader = (
      run: (leader: SimNode) => void,
      untilMs = time.nowMs + PATIENCE_TIMEOUTS * electionMs,
    ): void => {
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
    trace.line(victim.name, () => "IS CUT OFF from the start");
    withLeader((leader) =>
      this.#calls.grant(leader, 0n, 5, (id) => {
        if (id === null) return end();
        // A member that lags would apply the checkpoint only after its start.
        ends.push(cluster.sim.hush());
        later(settings.leaseCheckpointMs! + NOTICED_WITHIN_MS, () => restart(id));
      }),
    );
  }

  #prepare(strike: FaultContext, goOn: (plot: Plot) => void): void {
    const { sim } = this.#cluster;
    const { electionMs } = sim.config;
    // The truce also keeps wall clocks from being set back: a member cannot notice a pause that neither of its clocks shows.
    const endTruce = strike.truce();
    const unhush = sim.hush();
    const end = (): void => {
      unhush();
      endTruce();
      this.#restsUntilMs = sim.time.nowMs + REST_TIMEOUTS * electionMs;
    };
    const untilMs = sim.time.nowMs + PATIENCE_TIMEOUTS * electionMs;
    const wait = (): void => (sim.time.nowMs > untilMs ? end() : strike.later(electionMs / 2, grant));
    const grant = (): void => {
      const [leader, others] = leaderOf(strike);
      if (leader === null || !others.every((node) => hasCaughtUp(node, leader))) return wait();
      // The follower answers the grant before the leader has applied it.
      const follower = strike.rng.pick(others);
      sim.trace.line(leader.name, () => `DISK HANGS for ${electionMs / 2} ms`);
      strike.undoLater(leader.process.hangDisk(), electionMs / 2);
      this.#calls.grant(follower, 0n, 1, (leaseId) => {
        if (leaseId === null) wait();
        else goOn({ ...strike, leader, follower, leaseId, unhush, end });
      });
    };
    wait();
  }

  #handOver(plot: Plot): void {
    const { cluster, rng, later, leader, follower, leaseId } = plot;
    const { electionMs, heartbeatMs } = cluster.sim.config;
    let stage: "leads" | "is deaf" | "over" = "leads";
    const end = (): void => {
      stage = "over";
      stopWaiting();
      plot.end();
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
        later(0, () => later(this.#deafen(plot) + electionMs / 2, end));
      },
    });
    this.#calls.hangUp();
    renew();
    later(electionMs * rng.between(0.5, 1), () => {
      cluster.sim.trace.line(leader.name, () => `IS ASKED TO HAND OVER to ${follower.name}`);
      askToHandOver(plot);
      later(electionMs, () => stage === "leads" && end());
    });
  }

  /** Returns for how long the leader hears nothing (ms). */
  #deafen({ cluster, rng, later, undoLater, leader, unhush }: Plot): number {
    const { trace, config } = cluster.sim;
    const { process } = leader;
    const pauseMs = rng.oneIn(4) || process.isSuspended ? 0 : config.electionMs * rng.between(2, 3);
    const deafMs = pauseMs + config.electionMs * (pauseMs > 0 ? rng.between(0, 1) : 2);
    unhush();
    trace.line(leader.name, () => `HEARS NOTHING for ${deafMs.toFixed(0)} ms`);
    for (const { id } of cluster.live()) undoLater(cluster.network.stall(id, leader.id), deafMs);
    if (pauseMs > 0) {
      trace.line(leader.name, () => `PAUSES for ${pauseMs.toFixed(0)} ms, with its clock`);
      process.suspend(true);
      undoLater(() => process.resume(), pauseMs);
    }
    later(config.electionMs * rng.between(0.2, 1), () => {
      const successor = cluster.leader();
      if (successor === null || successor === leader) return;
      cluster.sim.count("deafLeadersReplaced");
      this.#calls.grant(successor, 0n, 1, (id) => id !== null && this.#calls.timeToLive(leader, id));
    });
    return deafMs;
  }
}

/** A leader drops all proposals, its own too, until it gives a transfer up. It is asked again until it has noticed the expiry. */
function dropRevocation(plot: Plot): void {
  const { cluster, later, undoLater, leader, follower, leaseId, end } = plot;
  const { electionMs, heartbeatMs } = cluster.sim.config;
  // The leader has begun to count at some time before its disk came back.
  const asksMs = electionMs / 2 + NOTICED_WITHIN_MS;
  const lastsMs = asksMs + 1.2 * electionMs;
  const ttlSeconds = follower.member.state.lessor.timeToLive(leaseId)?.grantedTtlSeconds ?? 0;
  const loseTimeoutNow: ClusterHooks = {
    sent(node, { type, to }) {
      if (type === MessageType.TimeoutNow) undoLater(cluster.network.swallow(node.id, to, "swallowsAll"), 0);
    },
  };
  later((ttlSeconds * 1000) / leader.clock.rate - heartbeatMs, () => {
    cluster.sim.trace.line(leader.name, () => `IS ASKED AGAIN AND AGAIN TO HAND OVER to ${follower.name}, in vain`);
    undoLater(cluster.listen(loseTimeoutNow), lastsMs);
    for (let afterMs = 0; afterMs < asksMs; afterMs += heartbeatMs / 4) later(afterMs, () => askToHandOver(plot));
    later(lastsMs, end);
  });
}

function askToHandOver({ cluster, leader, follower }: Plot): void {
  const path = "/etcdserverpb.Maintenance/MoveLeader";
  const { electionMs } = cluster.sim.config;
  cluster.calls.call(leader, path, MoveLeaderRequest, { targetID: follower.id }, electionMs, () => {});
}

function hasCaughtUp(node: SimNode, leader: SimNode): boolean {
  return (
    node.state === "up" &&
    node.raft.term === leader.raft.term &&
    node.raft.lastIndex >= leader.member.consensus.commitIndex
  );
}
