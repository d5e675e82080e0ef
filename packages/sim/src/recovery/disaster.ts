/**
 * Destroys a simulated cluster, and replaces it with a new one. Each cluster has its own actors: clients, fault
 * injectors and checkers.
 *
 *   1. A disaster strikes. The old cluster's actors start no more steps, and the simulation does not wait for them.
 *      Its checkers still check whatever the old members do.
 *   2. The operator recovers, by a restore from a backup or by --force-new-cluster. Life-cycle runs test
 *      `cluster rescue` (lifecycle/operator.ts).
 *   3. The new cluster runs with new actors, until the simulation heals all faults or the next disaster strikes.
 */
import type { Entry } from "@quorate/raft";
import type { ActiveCluster, Actor } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import { hasCorruptDatabase, type SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import { FIRST_REVISION } from "../oracles/revision-ledger.ts";
import type { Backups } from "./backups.ts";
import { forceNewCluster } from "./force-new-cluster.ts";
import { OldObservers } from "./old-observers.ts";
import type { Recovered, RecoveryMethod } from "./recovery.ts";
import { restore } from "./restore.ts";

/** The time limit for the operator's recovery tools. */
const WORKS_WITHIN_MS = 120_000;

export class Disaster implements Actor {
  readonly #cluster: Cluster;
  readonly #active: ActiveCluster;
  readonly #backups: Backups;
  readonly #createActors: (cluster: Cluster) => Actor[];
  /** By index, the term of each entry that was applied. */
  readonly #terms: number[] = [];
  /**
   * The revision at which this cluster started. If the cluster was recovered from an earlier one, the changes up to
   * this revision were made there, so their log indexes refer to the earlier cluster's Raft log.
   */
  readonly #firstRevision: number;
  /** The time of the disaster, or null before it. */
  #startedMs: number | null = null;
  /** The PRNG of a disaster that is deferred until the next write, or null if none is pending. */
  #pendingRng: Prng | null = null;

  /** `createActors` creates the actors of the new cluster. */
  constructor(cluster: Cluster, active: ActiveCluster, backups: Backups, createActors: (cluster: Cluster) => Actor[]) {
    const { sim } = cluster;
    const { profile, electionMs } = sim.config;
    this.#cluster = cluster;
    this.#active = active;
    this.#backups = backups;
    this.#createActors = createActors;
    this.#firstRevision = cluster.ledger.revision;
    if (profile !== "recovery" && profile !== "everything") return;
    const timeouts = sim.prngs.parameter("disaster after", profile === "recovery" ? [0, 2, 4, 4, 8] : [0, 0, 0, 10]);
    if (timeouts === 0) return;
    cluster.listen(this);
    // Some runs start the disaster just after a write. At that moment, the followers have the write's entry but do not
    // know yet that it is committed.
    const isAfterWrites = sim.prngs.parameter("disaster after a write", [true, false]);
    sim.every("disaster", timeouts * electionMs, (rng) => {
      if (isAfterWrites) this.#pendingRng = rng;
      else this.#start(rng);
    });
    cluster.ledger.onChange(() => {
      const rng = this.#pendingRng;
      this.#pendingRng = null;
      if (rng !== null) sim.time.after(0, () => this.#start(rng));
    });
  }

  applying(_node: SimNode, { index, term }: Entry): void {
    this.#terms[index] = term;
  }

  delaysHealing(): boolean {
    const { time, verdict } = this.#cluster.sim;
    if (this.#startedMs !== null && time.nowMs > this.#startedMs + WORKS_WITHIN_MS) {
      throw verdict.violate("liveness", "a recovery completes", "the operator still waits");
    }
    return this.#startedMs !== null;
  }

  #start(rng: Prng): void {
    const old = this.#cluster;
    const active = this.#active;
    const { sim, ledger } = old;
    const isBusy =
      this.#startedMs !== null || sim.phase !== "faults" || active.actors.some((actor) => actor.delaysHealing?.());
    const recover = isBusy || ledger.revision === FIRST_REVISION ? null : this.#chooseRecovery(rng);
    if (recover === null) return;
    sim.trace.line("", () => `DISASTER at revision ${ledger.revision}: all other faults heal`);
    this.#startedMs = sim.time.nowMs;
    active.sim = sim.forNextCluster();
    for (const actor of active.actors) actor.heal?.();
    active.actors = [this];
    sim.time.wantMicrotasks();
    recover({ old, sim: active.sim, rng, revisionHeldBy: (node) => this.#revisionHeldBy(node) })
      .then((recovered) => sim.time.after(0, () => this.#begin(recovered)))
      .catch((cause) => sim.verdict.violate("no-failure", "a recovery succeeds", `${cause}`, { cause }));
  }

  /** Chooses a recovery method at random. Returns null if the chosen method is not possible at the moment. */
  #chooseRecovery(rng: Prng): RecoveryMethod | null {
    const cluster = this.#cluster;
    const { saved } = this.#backups;
    const candidates = cluster.runningMembers().filter((node) => canSurvive(cluster, node));
    const survivor = rng.pickIfAny(candidates);
    // Favor --force-new-cluster if there is a learner: learners are rare, and a forced start must remove them too.
    const hasLearner = cluster.operator.history.latest.members.some(({ isLearner }) => isLearner);
    const isRestore = rng.below(hasLearner ? 7 : 5) < 2;
    if (isRestore) return saved.length === 0 ? null : (recovery) => restore(recovery, saved);
    // The server rejects --force-new-cluster if the WAL contains the member's own removal.
    if (survivor === null || cluster.operator.requests.mayBeRemoved(survivor.id)) return null;
    return (recovery) => forceNewCluster(recovery, survivor);
  }

  #begin({ next, actors }: Recovered): void {
    next.operator.nameCount = Math.max(next.operator.nameCount, this.#cluster.operator.nameCount);
    next.sim.trace.line("", () => `A NEW CLUSTER of ${next.nodes.map(({ name }) => name).join(" ")} begins`);
    this.#active.serviceManager = next.serviceManager;
    const oldObservers = new OldObservers(this.#cluster, next);
    this.#active.actors = [next.serviceManager, next.invariants, ...actors, oldObservers, ...this.#createActors(next)];
    for (const node of next.live()) node.start();
  }

  #revisionHeldBy({ id }: SimNode): number {
    const { ledger, durability } = this.#cluster;
    const log = durability.logOf(id)!;
    let revision = ledger.revision;
    for (let change = ledger.change(revision); change !== undefined; change = ledger.change(--revision)) {
      if (revision <= this.#firstRevision || log.holds(change.index, this.#terms[change.index]!)) break;
    }
    return revision;
  }
}

/** True if an operator would recover from this machine: it is a current member, and no fault has destroyed its data. */
function canSurvive({ operator, durability }: Cluster, node: SimNode): boolean {
  const { id } = node;
  const { state } = node.member;
  if ((durability.logOf(id)?.lastIndex ?? 0) === 0 || operator.history.member(id) === undefined) return false;
  if (operator.isWrittenOff(id) || hasCorruptDatabase(node)) return false;
  return state.corruption.text === null && (state.membership.member(id)?.clientUrls.length ?? 0) > 0;
}
