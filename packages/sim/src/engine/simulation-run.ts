/**
 * The state that all components of one run share: time, PRNGs, the trace, the verdict, and the actors' steps.
 *
 * An actor is a client, the operator or a fault injector. Each action that it initiates is a *step*, whose number, time
 * and random choices depend on no other step. A run spec can therefore omit steps without changing the remaining ones.
 *
 *   load   high ─ low ─ high ─ idle ─ … │ healing │ stopped
 *                       spec.seconds ───┘
 *
 * Steps are frequent under high load and rare under low load. Idle periods have none, which exposes anything that makes
 * progress only on the next write.
 */
import { Verdict } from "../oracles/verdict.ts";
import { Coverage } from "../search/coverage.ts";
import { type Prng, PrngRegistry } from "./prng.ts";
import { type RunConfig, runConfigOf } from "./run-config.ts";
import type { RunSpec } from "./run-spec.ts";
import { SimTime } from "./simulated-time.ts";
import { Trace, type TraceListener } from "./trace.ts";

/**
 * The phase of a simulation run. Faults are injected only during "faults". Clients keep calling during "healing". Once
 * the phase is "stopped", they start no new calls.
 */
export type Phase = "faults" | "healing" | "stopped";

/** One executed step: a numbered action of a client, the operator or a fault injector. */
export interface Step {
  readonly actor: string;
  readonly number: number;
}

/** The actors' actions are this many times further apart under low load than under high load. */
const LOW_LOAD_FACTOR = 12;

export class SimRun {
  readonly time: SimTime;
  readonly verdict: Verdict;
  readonly coverage: Coverage;
  readonly prngs: PrngRegistry;
  readonly config: RunConfig;
  readonly trace: Trace;
  /** Event counters by name. Tests check them to confirm that runs reach the intended situations. */
  readonly counts: Record<string, number>;
  readonly steps: Step[];
  phase: Phase = "faults";
  /**
   * A stand-in for the history ID. Members and observers store that ID to distinguish the data history before a
   * disaster recovery from the history after it. The production code that maintains the real ID runs only in the
   * simulations under lifecycle/.
   */
  historyId = 1n;
  #load: "high" | "low" | "idle" = "high";
  #areActorsPaused = false;
  #stage = 0;
  readonly #only: ReadonlyMap<string, ReadonlySet<number>> | null;
  readonly #numbers: Map<string, number>;
  readonly spec: RunSpec;

  /**
   * Creates the shared state of a simulation run. After a simulated disaster, `before` is the state that belonged to
   * the destroyed cluster; see {@link forNextCluster}. By default the seed determines `config`.
   */
  constructor(spec: RunSpec, listener: TraceListener | null, before: SimRun | null = null, config?: RunConfig) {
    this.spec = spec;
    this.time = before?.time ?? new SimTime();
    this.verdict = before?.verdict ?? new Verdict();
    this.coverage = before?.coverage ?? new Coverage(this.time);
    this.counts = before?.counts ?? {};
    this.steps = before?.steps ?? [];
    this.#numbers = before === null ? new Map() : before.#numbers;
    this.prngs = before?.prngs ?? new PrngRegistry(spec.seed);
    this.config = config ?? runConfigOf(this.prngs, spec.profile);
    this.trace = before?.trace ?? new Trace(this.time, listener);
    this.#only = spec.only && new Map([...spec.only].map(([actor, numbers]) => [actor, new Set(numbers)]));
    for (const { atMs, seed } of before === null ? spec.branches : [])
      this.time.after(atMs, () => this.prngs.branch(seed));
    this.#changeLoadLater();
  }

  get hasObservers(): boolean {
    return this.spec.hasObservers || this.config.features.has("observers");
  }

  get isHighLoad(): boolean {
    return this.#load === "high" && this.phase === "faults";
  }

  /**
   * Stops this cluster's actors, and returns the run state for the cluster that replaces it, with its own phase and
   * load pattern.
   */
  forNextCluster(): SimRun {
    this.phase = "stopped";
    return new SimRun(this.spec, null, this);
  }

  /** Stops the periodic actions so far for good, and begins another fault phase on the same machines. */
  beginStage(): void {
    this.#stage++;
    this.phase = "faults";
  }

  /**
   * Keeps the actors from starting their periodic actions during the fault phase, until the returned function is
   * called.
   */
  pauseActors(): () => void {
    this.#areActorsPaused = true;
    return () => {
      this.#areActorsPaused = false;
    };
  }

  count(name: string, by = 1): void {
    this.counts[name] = (this.counts[name] ?? 0) + by;
  }

  /**
   * Calls `act` periodically, once for each step (action) of the actor, until the run has stopped or `act` returns
   * false. Under high load, steps are `meanMs` apart on average, whether or not the previous step has completed. The
   * actor's name must consist of letters and digits.
   */
  every(actor: string, meanMs: number, act: (rng: Prng) => unknown): void {
    const timing = this.prngs.get(`timing of ${actor}`);
    const stage = this.#stage;
    const tick = (): void => {
      if (this.phase === "stopped" || this.#stage !== stage) return;
      const isIdle = (this.#load === "idle" || this.#areActorsPaused) && this.phase === "faults";
      const rng = (this.isHighLoad || timing.oneIn(LOW_LOAD_FACTOR)) && !isIdle ? this.step(actor) : null;
      if (rng === null || act(rng) !== false) this.time.after(timing.between(0, 2 * meanMs), tick);
    };
    this.time.after(timing.between(0, 2 * meanMs), tick);
  }

  /**
   * Begins the actor's next step (action). Returns the PRNG for the step's random choices, or null if the run spec
   * omits the step.
   */
  step(actor: string): Prng | null {
    const number = (this.#numbers.get(actor) ?? 0) + 1;
    this.#numbers.set(actor, number);
    if (this.#only !== null && this.#only.get(actor)?.has(number) !== true) return null;
    this.steps.push({ actor, number });
    return this.prngs.forStep(actor, number);
  }

  #changeLoadLater(): void {
    const rng = this.prngs.get("weather");
    const timeouts = rng.between(3, this.#load === "low" ? 25 : 15);
    this.time.after(timeouts * this.config.electionMs, () => {
      this.#load = this.#load === "high" ? rng.pick(["low", "idle"]) : "high";
      this.#changeLoadLater();
    });
  }
}
