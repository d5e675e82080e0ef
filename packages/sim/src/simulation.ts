/**
 * Runs one world: a cluster of real members on simulated machines, with its clients, its operator and its faults. One event happens
 * at a time, in an order that the recipe decides, and the oracles look after each. So a recipe replays exactly.
 *
 *   calls and faults ──▶ all heals ──▶ every voter serves ──▶ the clients stop ──▶ at rest ──▶ the whole run is judged
 *     recipe.seconds                   SERVES_WITHIN_MS                            RESTS_WITHIN_MS
 *
 * Only the opening of a member is asynchronous; it continues in the microtasks between two events.
 */
import type { ActiveCluster, Actor, PendingCondition } from "./actor.ts";
import { Cluster } from "./cluster/cluster.ts";
import { ProcessEnded } from "./cluster/process.ts";
import { createActors } from "./cluster-actors.ts";
import { describeRunConfig } from "./engine/run-config.ts";
import { formatRunSpec, type RunSpec } from "./engine/run-spec.ts";
import { SimRun, type Step } from "./engine/simulation-run.ts";
import type { TraceListener } from "./engine/trace.ts";
import { Deployment } from "./lifecycle/deployment.ts";
import { createLifecycleActors } from "./lifecycle/lifecycle-actors.ts";
import type { Violation } from "./oracles/verdict.ts";

export interface Outcome {
  readonly spec: RunSpec;
  /** Null: every promise was kept. */
  readonly violation: Violation | null;
  readonly events: number;
  /** Until the end or the violation. */
  readonly simulatedMs: number;
  /** How long after the last fault every voter had served; null if the run did not get there. */
  readonly servedAfterMs: number | null;
  readonly steps: readonly Step[];
  readonly counts: Readonly<Record<string, number>>;
  /** See Coverage. */
  readonly reached: ReadonlyMap<number, number>;
}

const SERVES_WITHIN_MS = 60_000;
const QUIESCES_WITHIN_MS = 60_000;
/** How often the actors are asked whether they still wait. */
const POLL_EVERY_MS = 50;
/** More than an opening needs before it waits for an event. */
const OPENING_MICROTASKS = 50;
/** So many events without time passing are taken for a loop without end. */
const EVENTS_PER_MS_MAX = 20_000;

export async function simulate(spec: RunSpec, listener: TraceListener | null = null): Promise<Outcome> {
  const sim = new SimRun(spec, listener);
  listener?.write(`world ${formatRunSpec(spec)}: ${describeRunConfig(sim.config)}`);
  const simulation = new Simulation(sim);
  await simulation.run(spec.seconds * 1000);
  return {
    spec,
    violation: sim.verdict.violation,
    events: simulation.events,
    simulatedMs: sim.time.nowMs,
    servedAfterMs: simulation.servedAfterMs,
    steps: sim.steps,
    counts: sim.counts,
    reached: sim.coverage.reached,
  };
}

class Simulation implements ActiveCluster {
  events = 0;
  servedAfterMs: number | null = null;
  sim: SimRun;
  readonly #nodes: readonly { start(): void }[];
  actors: readonly Actor[];
  serviceManager: ActiveCluster["serviceManager"];

  constructor(sim: SimRun) {
    this.sim = sim;
    const cluster = sim.config.profile === "lifecycle" ? new Deployment(sim) : new Cluster(sim);
    const actors =
      cluster instanceof Cluster
        ? [cluster.invariants, ...createActors(cluster, this)]
        : createLifecycleActors(cluster);
    this.#nodes = cluster.nodes;
    this.serviceManager = cluster.serviceManager;
    this.actors = [cluster.serviceManager, ...actors];
  }

  async run(faultsMs: number): Promise<void> {
    const { verdict, trace, time } = this.sim;
    try {
      for (const node of this.#nodes) node.start();
      await this.#advance(faultsMs);
      while (this.actors.some((actor) => actor.delaysHealing?.())) await this.#advance(POLL_EVERY_MS);
      const healedMs = time.nowMs;
      trace.line("", () => "ALL HEALS");
      this.sim.phase = "healing";
      for (const actor of this.actors) actor.heal?.();
      await this.#waitFor(SERVES_WITHIN_MS, (actor) => actor.pendingForService?.());
      this.servedAfterMs = time.nowMs - healedMs;
      this.sim.phase = "stopped";
      await this.#waitFor(QUIESCES_WITHIN_MS, (actor) => actor.pendingForQuiescence?.());
      for (const actor of this.actors) actor.verify?.();
    } catch (error) {
      if (verdict.violation === null) verdict.violate("no-failure", "nothing is thrown", `${error}`, { cause: error });
    }
    if (verdict.violation !== null) trace.line("", () => `VIOLATION of ${verdict.violation?.message}`);
  }

  async #waitFor(limitMs: number, ask: (actor: Actor) => PendingCondition | null | undefined): Promise<void> {
    const { time, verdict } = this.sim;
    const untilMs = time.nowMs + limitMs;
    for (;;) {
      // All are asked, because asking may set something going.
      const [pending] = this.actors.flatMap((actor) => ask(actor) ?? []);
      if (pending === undefined) return;
      if (time.nowMs > untilMs) throw verdict.violate(pending.oracle, pending.rule, pending.detail);
      await this.#advance(POLL_EVERY_MS);
    }
  }

  /** Lets the events of so much time happen. */
  async #advance(forMs: number): Promise<void> {
    const { time, verdict } = this.sim;
    let isOver = false;
    time.after(forMs, () => {
      isOver = true;
    });
    let checkedMs = time.nowMs - 1;
    while (!isOver) {
      try {
        time.step();
      } catch (error) {
        if (!(error instanceof ProcessEnded)) this.serviceManager.uncaught(error);
      }
      while (time.takeMicrotasks()) for (let i = 0; i < OPENING_MICROTASKS; i++) await null;
      if (verdict.violation !== null) throw verdict.violation;
      if (++this.events % EVENTS_PER_MS_MAX > 0) continue;
      if (time.nowMs < checkedMs + 1) throw verdict.violate("liveness", "time passes", "events follow without end");
      checkedMs = time.nowMs;
    }
  }
}
