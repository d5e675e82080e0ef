/**
 * Ends a cluster, and lets a new one with a cast of its own take its place: by a restore, by --force-new-cluster, or by a rescue.
 *
 *   old cluster, old cast ──disaster──▶ the operator works ──▶ new cluster, new cast ──▶ … until all heals, or the next disaster
 *
 * The old cast begins nothing more and is not waited for. Its oracles still look at whatever the old members do.
 */
import type { Entry } from "@quorate/raft";
import type { ActiveCluster, Actor } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import { FIRST_REVISION } from "../oracles/revision-ledger.ts";
import type { Backups } from "./backups.ts";
import { forceNewCluster } from "./force-new-cluster.ts";
import { OldObservers } from "./old-observers.ts";
import { isIntact, type Recovered, type RecoveryMethod } from "./recovery.ts";
import { rescue } from "./rescue.ts";
import { restore } from "./restore.ts";

/** The operator's tools end within this time. */
const WORKS_WITHIN_MS = 120_000;

export class Disaster implements Actor {
  readonly #cluster: Cluster;
  readonly #active: ActiveCluster;
  readonly #backups: Backups;
  readonly #createActors: (cluster: Cluster) => Actor[];
  /** By index, the term of each entry that was applied. */
  readonly #terms: number[] = [];
  /** The revision that the cluster began with. Indexes before it are those of another log. */
  readonly #firstRevision: number;
  /** When the disaster struck (ms); null before that. */
  #startedMs: number | null = null;
  /** The dice of a disaster that waits for the next write; null if none does. */
  #pendingRng: Prng | null = null;

  /** `createActors` makes the cast of the new cluster. */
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
    // Just after a write, followers have it in their logs and do not know that it is committed.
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
      throw verdict.violate("liveness", "a restore or a rescue ends", "the operator still waits");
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
    sim.trace.line("", () => `DISASTER at revision ${ledger.revision}: all other faults end`);
    this.#startedMs = sim.time.nowMs;
    active.sim = sim.forNextCluster();
    for (const actor of active.actors) actor.heal?.();
    active.actors = [this];
    sim.time.wantMicrotasks();
    recover({ old, sim: active.sim, rng, revisionHeldBy: (node) => this.#revisionHeldBy(node) })
      .then((recovered) => sim.time.after(0, () => this.#begin(recovered)))
      .catch((cause) => sim.verdict.violate("no-failure", "a restore or a rescue succeeds", `${cause}`, { cause }));
  }

  /** Null if the way that the dice choose is not open at the moment. */
  #chooseRecovery(rng: Prng): RecoveryMethod | null {
    const cluster = this.#cluster;
    const { saved } = this.#backups;
    const candidates = cluster.runningMembers().filter((node) => isIntact(cluster, node) && canSurvive(node));
    const survivor = rng.pickIfAny(candidates);
    // Learners are rare, and a forced start has to remove them too.
    const hasLearner = cluster.operator.history.latest.members.some(({ isLearner }) => isLearner);
    const method = rng.pick([
      "restore",
      "restore",
      "force",
      "rescue",
      "rescue",
      ...(hasLearner ? ["force", "force"] : []),
    ]);
    if (method === "restore") return saved.length === 0 ? null : (recovery) => restore(recovery, saved);
    if (survivor === null) return null;
    // The flag is refused where the log has the member's own removal, and the refusal advises a rescue.
    if (method === "force" && !cluster.operator.requests.mayBeRemoved(survivor.id))
      return (recovery) => forceNewCluster(recovery, survivor);
    const survivorsMax = Math.floor(survivor.member.state.membership.voters().length / 2);
    const survivors = [survivor, ...candidates.filter((node) => node !== survivor && !rng.oneIn(4))].slice(
      0,
      survivorsMax,
    );
    return survivorsMax === 0 ? null : (recovery) => rescue(recovery, survivors);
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

/** An operator would not go on with a member that has no data yet, or that says that its data is damaged. */
function canSurvive({ id, member: { state } }: SimNode): boolean {
  return state.corruption.text === null && (state.membership.member(id)?.clientUrls.length ?? 0) > 0;
}
