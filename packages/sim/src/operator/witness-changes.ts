/**
 * The simulated operator of a cluster with a witness. It moves or removes the witness, removes the leader or any member,
 * replaces members, and transfers leadership. In between, it restores the cluster's size and adds a new witness. In some
 * runs it grows the cluster by one voter, until the witness has retired or to remove a leader that has engaged the
 * witness. At the end of the faults, it tests a failover, and then runs other scenarios.
 */
import { type Actor, ClusterActor, type PendingCondition } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { Prng } from "../engine/prng.ts";
import type { Fault } from "../faults/fault.ts";
import type { Nemesis } from "../faults/nemesis.ts";
import { FAILOVER_CHECK, FAILOVER_SCENARIOS, FOUR_VOTER_SCENARIOS } from "../faults/witness-failover.ts";
import { ENGAGED_LEADER_REMOVAL } from "../faults/witness-faults.ts";
import { CHANGE_DROPPED, RESIZE_SCENARIOS } from "../faults/witness-membership-scenarios.ts";
import { RECORD_SCENARIOS } from "../faults/witness-record-scenarios.ts";
import { WRONG_DISK_SCENARIOS } from "../faults/witness-wrong-disk.ts";
import { votersOf } from "../oracles/member-history.ts";
import { WitnessCommands } from "./witness-commands.ts";

/** A witness retires after 30 election timeouts without a fault. Faults return at about that time. */
const RETIRE_TIMEOUTS = 33;
/** The third voter stays for this many election timeouts after the leader's removal is staged. */
const REMOVAL_TIMEOUTS = 4;
/** Faults wait for this many election timeouts in a run that begins with a change of its size. */
const RESIZE_TIMEOUTS = 5;
const LOCATIONS = ["/share", "/other", "s3://bucket/site"];

export class WitnessChanges extends ClusterActor<Cluster> implements Actor {
  readonly #nemesis: Nemesis;
  readonly #commands: WitnessCommands;
  /** The purpose of an additional voter, or null if none is wanted. */
  #growsFor: "retirement" | "leader removal" | null = null;
  /** True from the decision to shrink to one voter until the witness is removed too. */
  #isShrinking = false;
  readonly #finalSteps: ("failover" | "scenario")[] = ["failover", "scenario", "scenario"];

  constructor(cluster: Cluster, nemesis: Nemesis) {
    super(cluster);
    const { sim, operator, witnesses } = cluster;
    const { electionMs } = sim.config;
    this.#nemesis = nemesis;
    this.#commands = new WitnessCommands(cluster);
    // Faults wait for the first witness, or some runs would never get one. Later witnesses are added under faults.
    nemesis.blockNewFaults(Number.POSITIVE_INFINITY);
    let addedCount = 0;
    const timeouts = sim.prngs.parameter("witness changes every", [0, 2, 6, 12]);
    if (timeouts > 0) sim.every("members", timeouts * electionMs, (rng) => sim.phase === "faults" && this.#change(rng));
    operator.history.onChange.push((change) => {
      if (change.kind === "addWitness" && addedCount++ === 0) this.#begin();
      if (change.kind === "promote" && this.#growsFor !== null) this.#grown();
      if (change.kind !== "remove" || witnesses.get(change.id) === undefined) return;
      const isRequested = witnesses.commandCount > 0 || operator.requests.mayBeRemoved(change.id);
      sim.count(isRequested || this.#growsFor === null ? "witnessesRemoved" : "witnessesRetired");
      this.#isShrinking = false;
      this.#growsFor = null;
    });
    this.#restoreLater();
  }

  /** The simulation calls this when the planned time for faults is over, and no scenario is running. */
  delaysHealing(): boolean {
    const step = this.#finalSteps.shift();
    if (step === undefined) return false;
    const rng = this.sim.step(step);
    if (rng === null) return true;
    this.#nemesis.blockNewFaults(0);
    this.#nemesis.injectNow(step === "failover" ? FAILOVER_CHECK : rng.pick(this.#scenarios()), rng);
    return true;
  }

  pendingForService(): PendingCondition | null {
    if (this.cluster.witnesses.commandCount === 0) return null;
    return { oracle: "liveness", rule: "a change of the witness ends", detail: this.cluster.describe() };
  }

  #scenarios(): readonly Fault[] {
    const { memberCount, raftLimits } = this.sim.config;
    if (memberCount > 2) return FOUR_VOTER_SCENARIOS;
    const scenarios = [...FAILOVER_SCENARIOS, ...RECORD_SCENARIOS, ...WRONG_DISK_SCENARIOS, ...RESIZE_SCENARIOS];
    if (raftLimits.maxUncommittedSizeBytes !== undefined) scenarios.push(CHANGE_DROPPED);
    return scenarios;
  }

  /** Some runs of two voters first change their size, which seldom succeeds under faults. */
  #begin(): void {
    const { prngs, config } = this.sim;
    const added = config.memberCount === 2 ? prngs.parameter("voters added first", [-1, 0, 0, 0, 0, 0, 1]) : 0;
    if (added > 0) this.#growsFor = "leader removal";
    this.#isShrinking = added < 0;
    this.#nemesis.blockNewFaults(added === 0 ? 0 : RESIZE_TIMEOUTS * config.electionMs);
  }

  #grown(): void {
    const { sim, operator } = this.cluster;
    const { electionMs, memberCount } = sim.config;
    if (this.#growsFor === "retirement") return this.#nemesis.blockNewFaults(RETIRE_TIMEOUTS * electionMs);
    if (votersOf(operator.history.latest).length <= memberCount) return;
    sim.time.after(0, () => {
      const rng = sim.step("leaderRemoval");
      this.#nemesis.blockNewFaults(0);
      if (rng !== null) this.#nemesis.injectNow(ENGAGED_LEADER_REMOVAL, rng);
    });
    sim.time.after(REMOVAL_TIMEOUTS * electionMs, () => {
      this.#growsFor = null;
    });
  }

  #change(rng: Prng): void {
    const { operator, sim } = this.cluster;
    const { requests, history } = operator;
    const { members, witness } = history.latest;
    const leader = this.cluster.leader();
    const at = rng.pickIfAny(requests.reachable());
    if (at === null || leader === null || witness === null || this.#growsFor !== null || !operator.allowsChanges)
      return;
    const roll = rng.below(25);
    if (roll < 1) requests.remove(at, witness.id);
    else if (roll < 4) this.#commands.run(at, null);
    else if (roll < 8) this.#commands.run(at, rng.pick(LOCATIONS));
    else if (roll < 9)
      for (const each of requests.reachable()) this.#commands.run(each, rng.pick([null, ...LOCATIONS]));
    else if (roll < 12) requests.remove(at, leader.id);
    else if (roll < 14) requests.remove(at, rng.pick(members).id);
    else if (roll < 17) operator.exchange(rng.pick(members).id);
    else if (roll < 18) this.#growsFor = "retirement";
    else if (roll < 21 && sim.config.memberCount === 2) this.#growsFor = "leader removal";
    else if (leader.machine.isReady) requests.moveLeader(leader, rng.pick([...members, witness]).id);
  }

  #restoreLater(): void {
    const { sim } = this.cluster;
    const rng = sim.prngs.get("restoring");
    sim.time.after(rng.between(0, sim.config.electionMs), () => {
      if (sim.phase !== "faults") return;
      this.#restore(rng);
      this.#restoreLater();
    });
  }

  /** Takes one step towards the wanted number of voters and a witness, which it then moves in some runs. */
  #restore(rng: Prng): void {
    const { operator, sim } = this.cluster;
    const { requests, history } = operator;
    const { members, witness } = history.latest;
    const at = rng.pickIfAny(requests.reachable());
    if (at === null || !operator.allowsChanges || requests.waitingCount > 0 || this.cluster.leader() === null) return;
    // A scenario, which delays the healing, needs settled members and a settled witness.
    const isComplete =
      witness !== null && members.length >= witness.voterCount && !members.some(({ isLearner }) => isLearner);
    if (isComplete && this.#nemesis.delaysHealing()) return;
    const size = sim.config.memberCount + (this.#isShrinking ? -1 : Number(this.#growsFor !== null));
    const mayMove = this.#growsFor === null && !this.#nemesis.delaysHealing();
    const movesOneIn = mayMove ? sim.prngs.parameter("witness moves one in", [0, 0, 20, 5]) : 0;
    // Beside an odd number of voters, a member that has not learned of the removal depends on the record.
    if (witness !== null && members.length < sim.config.memberCount && rng.oneIn(2)) this.#commands.run(at, null);
    else if (members.length > votersOf(history.latest).length) operator.promoteLearners();
    else if (members.length < size) requests.add(at, operator.newName(), true);
    else if (members.length > size) requests.remove(at, rng.pick(members).id);
    else if (witness === null || rng.oneIn(movesOneIn)) this.#commands.run(at, rng.pick(LOCATIONS));
  }
}
