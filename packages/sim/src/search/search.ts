/**
 * Looks for a world in which a promise is broken. Blind chance seldom brings several rare things together, so the search remembers
 * which situations (coverage.ts) its worlds have been in, and how often. Half of its work goes into new worlds. The other half
 * replays a world up to a situation that few have reached, and goes on from there with another seed.
 *
 * The same seed gives the same sequence of worlds, on every machine.
 */
import { type Outcome, simulate } from "../simulation.ts";
import { Dice } from "../world/chance.ts";
import { type Recipe, recipeOf } from "../world/recipe.ts";

interface Situation {
  /** The world that reached it soonest, and when (ms). */
  recipe: Recipe;
  atMs: number;
  /** How many worlds have reached it by themselves, and how many were made to go on from it. */
  visits: number;
}

/** Short worlds are cheap to replay, and some faults take a long one. */
const NEW_WORLD_SECONDS = [8, 8, 15, 15, 15, 30, 60];
const BRANCH_SECONDS = [3, 6, 10];
/** Later situations cost too much to get back to. */
const BRANCH_UNTIL_MS = 20_000;
/** The rarest of so many random situations is gone on from. */
const TOURNAMENT = 12;

export class Search {
  readonly #dice: Dice;
  readonly #isSteered: boolean;
  readonly #known = new Map<number, Situation>();
  readonly #candidates: Situation[] = [];
  #newEvents = 0;
  #branchEvents = 0;

  /** Without `isSteered` it tries only new worlds, which shows what the steering is worth. */
  constructor(seed: number, isSteered = true) {
    this.#dice = new Dice(seed);
    this.#isSteered = isSteered;
  }

  /** How many situations the worlds so far have been in. */
  get situations(): number {
    return this.#known.size;
  }

  /** Simulates the next world. */
  async next(): Promise<Outcome> {
    const isBranch = this.#isSteered && this.#candidates.length > 0 && this.#branchEvents < this.#newEvents;
    const recipe = isBranch ? this.#branch() : recipeOf(this.#dice.below(1e6), this.#dice.pick(NEW_WORLD_SECONDS));
    const outcome = await simulate(recipe);
    if (isBranch) this.#branchEvents += outcome.events;
    else this.#newEvents += outcome.events;
    this.#learn(outcome);
    return outcome;
  }

  #branch(): Recipe {
    const dice = this.#dice;
    let rarest = dice.pick(this.#candidates);
    for (let i = 1; i < TOURNAMENT; i++) {
      const other = dice.pick(this.#candidates);
      if (other.visits < rarest.visits) rarest = other;
    }
    rarest.visits++;
    const atMs = Math.floor(rarest.atMs) + 1;
    const earlier = rarest.recipe.branches.filter((each) => each.atMs < atMs);
    const seconds = Math.ceil(atMs / 1000) + dice.pick(BRANCH_SECONDS);
    return { ...rarest.recipe, seconds, branches: [...earlier, { atMs, seed: dice.below(1000) }] };
  }

  #learn({ recipe, reached }: Outcome): void {
    const replayedMs = recipe.branches.at(-1)?.atMs ?? 0;
    const untilMs = Math.min(BRANCH_UNTIL_MS, recipe.seconds * 1000 - 1);
    for (const [hash, atMs] of reached) {
      if (atMs < replayedMs) continue;
      let known = this.#known.get(hash);
      if (known === undefined) {
        known = { recipe, atMs: Number.POSITIVE_INFINITY, visits: 0 };
        this.#known.set(hash, known);
      }
      known.visits++;
      if (atMs > untilMs || atMs >= known.atMs) continue;
      if (known.atMs === Number.POSITIVE_INFINITY) this.#candidates.push(known);
      Object.assign(known, { recipe, atMs });
    }
  }
}
