/**
 * What everything in one simulation shares: time, chance, the trace, the verdict, and the steps of the actors.
 *
 * An actor is a client, the operator or the source of faults. Whatever it begins by itself is a *step*, with a number, a time
 * and random choices that depend on no other step. So a recipe can leave steps out, and the others stay what they were.
 *
 *   weather   storm ─ calm ─ storm ─ still ─ … │ healing │ stopped
 *                            recipe.seconds ───┘
 *
 * Steps are dense in a storm and sparse in a calm. While it is still there are none, so that what waits for the next write shows.
 */
import { Verdict } from "../oracles/verdict.ts";
import { Coverage } from "../search/coverage.ts";
import { type Prng, PrngRegistry } from "./prng.ts";
import { type RunConfig, runConfigOf } from "./run-config.ts";
import type { RunSpec } from "./run-spec.ts";
import { SimTime } from "./simulated-time.ts";
import { Trace, type TraceListener } from "./trace.ts";

/** Faults strike in the first phase alone. Clients go on calling in the second, and begin nothing in the third. */
export type Phase = "faults" | "healing" | "stopped";

/** A step that was taken. */
export interface Step {
  readonly actor: string;
  readonly number: number;
}

/** Steps are this many times as far apart in a calm as in a storm. */
const LOW_LOAD_FACTOR = 12;

export class SimRun {
  readonly time: SimTime;
  readonly verdict: Verdict;
  readonly coverage: Coverage;
  readonly prngs: PrngRegistry;
  readonly config: RunConfig;
  readonly trace: Trace;
  /** How often things have happened, by name. Tests look here to see that worlds get as far as they should. */
  readonly counts: Record<string, number>;
  readonly steps: Step[];
  phase: Phase = "faults";
  /** Stands for the history ID that members and observers store. Only life-cycle worlds run the code that keeps it. */
  historyId = 1n;
  #load: "storm" | "calm" | "still" = "storm";
  #areActorsPaused = false;
  readonly #only: ReadonlyMap<string, ReadonlySet<number>> | null;
  readonly #numbers: Map<string, number>;
  readonly #spec: RunSpec;

  /** `before` is for {@link forNextCluster}. */
  constructor(spec: RunSpec, listener: TraceListener | null, before: SimRun | null = null) {
    this.#spec = spec;
    this.time = before?.time ?? new SimTime();
    this.verdict = before?.verdict ?? new Verdict();
    this.coverage = before?.coverage ?? new Coverage(this.time);
    this.counts = before?.counts ?? {};
    this.steps = before?.steps ?? [];
    this.#numbers = before === null ? new Map() : before.#numbers;
    this.prngs = before?.prngs ?? new PrngRegistry(spec.seed);
    this.config = runConfigOf(this.prngs, spec.isLifecycle);
    this.trace = before?.trace ?? new Trace(this.time, listener);
    this.#only = spec.only && new Map([...spec.only].map(([actor, numbers]) => [actor, new Set(numbers)]));
    for (const { atMs, seed } of before === null ? spec.branches : [])
      this.time.after(atMs, () => this.prngs.branch(seed));
    this.#changeLoadLater();
  }

  get hasObservers(): boolean {
    return this.#spec.hasObservers;
  }

  get isHighLoad(): boolean {
    return this.#load === "storm" && this.phase === "faults";
  }

  /** Stops this world for its cluster's actors. Returns the world of the cluster that takes its place, with a phase and weather of its own. */
  forNextCluster(): SimRun {
    this.phase = "stopped";
    return new SimRun(this.#spec, null, this);
  }

  /** Makes the world still until the returned function is called. */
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
   * Calls `act` for each step of the actor until the world has stopped, or until `act` returns false. The steps come `meanMs` apart
   * in a storm, whether or not the one before has ended. The actor's name consists of letters and digits.
   */
  every(actor: string, meanMs: number, act: (rng: Prng) => unknown): void {
    const timing = this.prngs.get(`timing of ${actor}`);
    const tick = (): void => {
      if (this.phase === "stopped") return;
      const isIdle = (this.#load === "still" || this.#areActorsPaused) && this.phase === "faults";
      const rng = (this.isHighLoad || timing.oneIn(LOW_LOAD_FACTOR)) && !isIdle ? this.step(actor) : null;
      if (rng === null || act(rng) !== false) this.time.after(timing.between(0, 2 * meanMs), tick);
    };
    this.time.after(timing.between(0, 2 * meanMs), tick);
  }

  /** Begins the actor's next step, and returns the generator for its choices; null if the recipe leaves the step out. */
  step(actor: string): Prng | null {
    const number = (this.#numbers.get(actor) ?? 0) + 1;
    this.#numbers.set(actor, number);
    if (this.#only !== null && this.#only.get(actor)?.has(number) !== true) return null;
    this.steps.push({ actor, number });
    return this.prngs.forStep(actor, number);
  }

  #changeLoadLater(): void {
    const rng = this.prngs.get("weather");
    const timeouts = rng.between(3, this.#load === "calm" ? 25 : 15);
    this.time.after(timeouts * this.config.electionMs, () => {
      this.#load = this.#load === "storm" ? rng.pick(["calm", "still"]) : "storm";
      this.#changeLoadLater();
    });
  }
}
