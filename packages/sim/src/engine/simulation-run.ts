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
import { Chance, type Dice } from "./prng.ts";
import { type Scenario, scenarioOf } from "./run-config.ts";
import type { Recipe } from "./run-spec.ts";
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
const CALM_FACTOR = 12;

export class World {
  readonly time: SimTime;
  readonly verdict: Verdict;
  readonly coverage: Coverage;
  readonly chance: Chance;
  readonly scenario: Scenario;
  readonly trace: Trace;
  /** How often things have happened, by name. Tests look here to see that worlds get as far as they should. */
  readonly counts: Record<string, number>;
  readonly steps: Step[];
  phase: Phase = "faults";
  /** Stands for the history ID that members and observers store. Only life-cycle worlds run the code that keeps it. */
  historyId = 1n;
  #weather: "storm" | "calm" | "still" = "storm";
  #isHushed = false;
  readonly #only: ReadonlyMap<string, ReadonlySet<number>> | null;
  readonly #numbers: Map<string, number>;
  readonly #recipe: Recipe;

  /** `before` is for {@link handOver}. */
  constructor(recipe: Recipe, listener: TraceListener | null, before: World | null = null) {
    this.#recipe = recipe;
    this.time = before?.time ?? new SimTime();
    this.verdict = before?.verdict ?? new Verdict();
    this.coverage = before?.coverage ?? new Coverage(this.time);
    this.counts = before?.counts ?? {};
    this.steps = before?.steps ?? [];
    this.#numbers = before === null ? new Map() : before.#numbers;
    this.chance = before?.chance ?? new Chance(recipe.seed);
    this.scenario = scenarioOf(this.chance, recipe.isLifecycle);
    this.trace = before?.trace ?? new Trace(this.time, listener);
    this.#only = recipe.only && new Map([...recipe.only].map(([actor, numbers]) => [actor, new Set(numbers)]));
    for (const { atMs, seed } of before === null ? recipe.branches : [])
      this.time.after(atMs, () => this.chance.branch(seed));
    this.#changeWeatherLater();
  }

  get hasObservers(): boolean {
    return this.#recipe.hasObservers;
  }

  get isStorm(): boolean {
    return this.#weather === "storm" && this.phase === "faults";
  }

  /** Stops this world for its cluster's actors. Returns the world of the cluster that takes its place, with a phase and weather of its own. */
  handOver(): World {
    this.phase = "stopped";
    return new World(this.#recipe, null, this);
  }

  /** Makes the world still until the returned function is called. */
  hush(): () => void {
    this.#isHushed = true;
    return () => {
      this.#isHushed = false;
    };
  }

  count(name: string, by = 1): void {
    this.counts[name] = (this.counts[name] ?? 0) + by;
  }

  /**
   * Calls `act` for each step of the actor until the world has stopped, or until `act` returns false. The steps come `meanMs` apart
   * in a storm, whether or not the one before has ended. The actor's name consists of letters and digits.
   */
  every(actor: string, meanMs: number, act: (dice: Dice) => unknown): void {
    const timing = this.chance.dice(`timing of ${actor}`);
    const tick = (): void => {
      if (this.phase === "stopped") return;
      const isStill = (this.#weather === "still" || this.#isHushed) && this.phase === "faults";
      const dice = (this.isStorm || timing.oneIn(CALM_FACTOR)) && !isStill ? this.step(actor) : null;
      if (dice === null || act(dice) !== false) this.time.after(timing.between(0, 2 * meanMs), tick);
    };
    this.time.after(timing.between(0, 2 * meanMs), tick);
  }

  /** Begins the actor's next step, and returns the generator for its choices; null if the recipe leaves the step out. */
  step(actor: string): Dice | null {
    const number = (this.#numbers.get(actor) ?? 0) + 1;
    this.#numbers.set(actor, number);
    if (this.#only !== null && this.#only.get(actor)?.has(number) !== true) return null;
    this.steps.push({ actor, number });
    return this.chance.diceOfStep(actor, number);
  }

  #changeWeatherLater(): void {
    const dice = this.chance.dice("weather");
    const timeouts = dice.between(3, this.#weather === "calm" ? 25 : 15);
    this.time.after(timeouts * this.scenario.electionMs, () => {
      this.#weather = this.#weather === "storm" ? dice.pick(["calm", "still"]) : "storm";
      this.#changeWeatherLater();
    });
  }
}
