/**
 * Executes one run: a cluster of real members on simulated machines, with its clients, operator and faults. Events
 * happen one at a time, in an order that the run spec determines, and the oracles check after each event. A run spec
 * therefore replays exactly.
 *
 *   calls and faults ──▶ faults heal ──▶ every voter serves ──▶ the clients stop ──▶ quiescent ──▶ final checks
 *     spec.seconds                       SERVES_WITHIN_MS                            QUIESCES_WITHIN_MS
 *
 * A run with servers may go through these phases twice (lifecycle/lifecycle-actors.ts).
 *
 * Only the opening of a member is asynchronous. It continues in the microtasks between two events.
 */
import type { ActiveCluster, Actor, PendingCondition } from "./actor.ts";
import { BackupRun } from "./backups/backup-run.ts";
import { Cluster } from "./cluster/cluster.ts";
import { ProcessEnded } from "./cluster/process.ts";
import { createActors } from "./cluster-actors.ts";
import { describeRunConfig } from "./engine/run-config.ts";
import { formatRunSpec, type RunSpec } from "./engine/run-spec.ts";
import { runMicrotasks } from "./engine/simulated-time.ts";
import { SimRun, type Step } from "./engine/simulation-run.ts";
import type { TraceListener } from "./engine/trace.ts";
import { Deployment } from "./lifecycle/deployment.ts";
import { stagesOf } from "./lifecycle/lifecycle-actors.ts";
import type { Violation } from "./oracles/verdict.ts";

export interface Outcome {
  readonly spec: RunSpec;
  /** The first violation, or null if the run passed. */
  readonly violation: Violation | null;
  readonly events: number;
  /** The simulated time until the end of the run or the violation. */
  readonly simulatedMs: number;
  /** The time from the end of the faults until every voter had served, or null if the run failed earlier. */
  readonly servedAfterMs: number | null;
  readonly steps: readonly Step[];
  readonly counts: Readonly<Record<string, number>>;
  /** The situations (coverage points) that the run reached; see Coverage. */
  readonly reached: ReadonlyMap<number, number>;
}

const SERVES_WITHIN_MS = 60_000;
const QUIESCES_WITHIN_MS = 60_000;
/** The interval at which the actors are polled for pending conditions. */
const POLL_EVERY_MS = 50;
/** This many events within one simulated millisecond are reported as an infinite loop. */
const EVENTS_PER_MS_MAX = 20_000;

export async function simulate(spec: RunSpec, listener: TraceListener | null = null): Promise<Outcome> {
  const sim = new SimRun(spec, listener);
  const backupRun = spec.profile === "backups" ? new BackupRun(sim) : null;
  listener?.write(`run ${formatRunSpec(spec)}: ${backupRun?.describe() ?? describeRunConfig(sim.config)}`);
  const simulation = backupRun ?? new Simulation(sim);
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
  actors: readonly Actor[] = [];
  serviceManager: ActiveCluster["serviceManager"];
  readonly #cluster: Cluster;

  constructor(sim: SimRun) {
    this.sim = sim;
    this.#cluster = sim.config.hasServers ? new Deployment(sim) : new Cluster(sim);
    this.serviceManager = this.#cluster.serviceManager;
  }

  async run(faultsMs: number): Promise<void> {
    const { verdict, trace } = this.sim;
    const cluster = this.#cluster;
    const workloads = (): Actor[] => [cluster.invariants, ...createActors(cluster, this)];
    try {
      for (const stage of cluster instanceof Deployment ? stagesOf(cluster, workloads) : [workloads]) {
        this.actors = [cluster.serviceManager, ...stage()];
        for (const node of cluster.machines) if (node.state === "down") node.start();
        await this.#runStage(faultsMs);
      }
    } catch (error) {
      if (verdict.violation === null) verdict.violate("no-failure", "nothing is thrown", `${error}`, { cause: error });
    }
    if (verdict.violation !== null) trace.line("", () => `VIOLATION of ${verdict.violation?.message}`);
  }

  async #runStage(faultsMs: number): Promise<void> {
    const { trace, time } = this.sim;
    await this.#advance(faultsMs);
    while (this.actors.some((actor) => actor.delaysHealing?.())) await this.#advance(POLL_EVERY_MS);
    const healedMs = time.nowMs;
    trace.line("", () => "ALL FAULTS HEAL");
    this.sim.phase = "healing";
    for (const actor of this.actors) actor.heal?.();
    await this.#waitFor(SERVES_WITHIN_MS, (actor) => actor.pendingForService?.());
    this.servedAfterMs = time.nowMs - healedMs;
    this.sim.phase = "stopped";
    await this.#waitFor(QUIESCES_WITHIN_MS, (actor) => actor.pendingForQuiescence?.());
    for (const actor of this.actors) actor.verify?.();
    for (const actor of this.actors) if (actor.verifyLater !== undefined) await actor.verifyLater();
  }

  async #waitFor(limitMs: number, ask: (actor: Actor) => PendingCondition | null | undefined): Promise<void> {
    const { time, verdict } = this.sim;
    const untilMs = time.nowMs + limitMs;
    let extendedMs = 0;
    for (;;) {
      // Poll every actor, because polling can have side effects, such as sending a probe.
      const conditions = this.actors.flatMap((actor) => ask(actor) ?? []);
      const [pending] = conditions;
      if (pending === undefined) return;
      if (conditions.some(({ extensionMs = 0 }) => extendedMs < extensionMs)) extendedMs += POLL_EVERY_MS;
      if (time.nowMs > untilMs + extendedMs) throw verdict.violate(pending.oracle, pending.rule, pending.detail);
      await this.#advance(POLL_EVERY_MS);
    }
  }

  /** Runs all events of the next `forMs` of simulated time. */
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
      while (time.takeMicrotasks()) await runMicrotasks();
      if (verdict.violation !== null) throw verdict.violation;
      if (++this.events % EVENTS_PER_MS_MAX > 0) continue;
      if (time.nowMs < checkedMs + 1)
        throw verdict.violate("liveness", "time passes", "events repeat without time advancing");
      checkedMs = time.nowMs;
    }
  }
}
