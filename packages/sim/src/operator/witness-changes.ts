/**
 * The simulated operator of a cluster with a witness. It removes the witness, the leader or any member, replaces
 * members, and transfers leadership. In between, it restores the cluster's size and adds a new witness. In some runs it
 * grows the cluster by one voter, until the witness has retired. At the end of the faults, it tests a failover.
 */
import type { Actor } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import type { Nemesis } from "../faults/nemesis.ts";
import { FAILOVER_CHECK } from "../faults/witness-failover.ts";
import { votersOf } from "../oracles/member-history.ts";

/** A witness retires after 30 election timeouts without a fault. Faults return at about that time. */
const RETIRE_TIMEOUTS = 33;

export class WitnessChanges implements Actor {
  readonly #cluster: Cluster;
  readonly #nemesis: Nemesis;
  #isGrowing = false;
  #hasTestedFailover = false;

  constructor(cluster: Cluster, nemesis: Nemesis) {
    const { sim, operator, witnesses } = cluster;
    const { electionMs } = sim.config;
    this.#cluster = cluster;
    this.#nemesis = nemesis;
    // Faults wait for the first witness, or some runs would never get one. Later witnesses are added under faults.
    nemesis.blockNewFaults(Number.POSITIVE_INFINITY);
    let addedCount = 0;
    const timeouts = sim.prngs.parameter("witness changes every", [0, 2, 6, 12]);
    if (timeouts > 0) sim.every("members", timeouts * electionMs, (rng) => sim.phase === "faults" && this.#change(rng));
    operator.history.onChange.push((change) => {
      if (change.kind === "addWitness" && addedCount++ === 0) nemesis.blockNewFaults(0);
      if (change.kind === "promote" && this.#isGrowing) nemesis.blockNewFaults(RETIRE_TIMEOUTS * electionMs);
      if (change.kind !== "remove" || witnesses.get(change.id) === undefined) return;
      sim.count(operator.requests.mayBeRemoved(change.id) ? "witnessesRemoved" : "witnessesRetired");
      this.#isGrowing = false;
    });
    this.#restoreLater();
  }

  /** The simulation first calls this when the planned time for faults is over. */
  delaysHealing(): boolean {
    const rng = this.#hasTestedFailover ? null : this.#cluster.sim.step("failover");
    this.#hasTestedFailover = true;
    if (rng === null) return false;
    this.#nemesis.blockNewFaults(0);
    this.#nemesis.injectNow(FAILOVER_CHECK, rng);
    return true;
  }

  #change(rng: Prng): void {
    const { operator } = this.#cluster;
    const { requests, history } = operator;
    const { members, witness } = history.latest;
    const leader = this.#cluster.leader();
    const at = rng.pickIfAny(requests.reachable());
    if (at === null || leader === null || witness === null || this.#isGrowing || !operator.allowsChanges) return;
    const roll = rng.below(20);
    if (roll < 6) requests.remove(at, witness.id);
    else if (roll < 9) requests.remove(at, leader.id);
    else if (roll < 11) requests.remove(at, rng.pick(members).id);
    else if (roll < 14) operator.exchange(rng.pick(members).id);
    else if (roll < 15) this.#isGrowing = true;
    else if (leader.machine.isReady) requests.moveLeader(leader, rng.pick([...members, witness]).id);
  }

  #restoreLater(): void {
    const { sim } = this.#cluster;
    const rng = sim.prngs.get("restoring");
    sim.time.after(rng.between(0, sim.config.electionMs), () => {
      if (sim.phase !== "faults") return;
      this.#restore(rng);
      this.#restoreLater();
    });
  }

  /** Takes one step towards the wanted number of voters and a witness. */
  #restore(rng: Prng): void {
    const { operator, sim } = this.#cluster;
    const { requests, history } = operator;
    const { members, witness } = history.latest;
    const at = rng.pickIfAny(requests.reachable());
    if (at === null || !operator.allowsChanges || requests.waitingCount > 0 || this.#cluster.leader() === null) return;
    const size = sim.config.memberCount + Number(this.#isGrowing);
    if (members.length > votersOf(history.latest).length) operator.promoteLearners();
    else if (members.length < size) requests.add(at, operator.newName(), true);
    else if (members.length > size) requests.remove(at, rng.pick(members).id);
    else if (witness === null) this.#addWitness(at, size);
  }

  /** Proposes the change directly, because no RPC adds a witness. */
  #addWitness({ name, member, process }: SimNode, voterCount: number): void {
    const { sim, witnesses } = this.#cluster;
    const id = witnesses.create(member.state.membership.clusterId);
    const witness = { id, location: this.#cluster.nameOf(id), voterCount, sequence: 0 };
    sim.trace.line("op", () => `asks ${name} to add ${witness.location}`);
    const handler = { applied: () => {}, failed: () => {} };
    process.deliver(() => member.proposals.proposeChange({ kind: "addWitness", witness }, handler, null));
  }
}
