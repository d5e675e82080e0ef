/**
 * Looks for a world in which a promise is broken. Blind chance seldom brings several rare things together, so the search remembers
 * which situations (coverage.ts) its worlds have been in, and how often. Besides trying new worlds, it replays one up to a situation
 * that few have reached, and goes on from there with another seed.
 *
 * Work is counted in events, and every theme gets the same share: dear worlds must not crowd out cheap ones. No clock is asked, so
 * the same seed gives the same sequence of worlds on every machine.
 */

import { hashOf, Prng, PrngRegistry } from "../engine/prng.ts";
import { FAULT_PROFILES, type FaultProfile, runConfigOf } from "../engine/run-config.ts";
import { lifecycleRunSpecOf, type RunSpec, runSpecOf } from "../engine/run-spec.ts";
import { type Outcome, simulate } from "../simulation.ts";

interface Situation {
  /** The world that reached it soonest, and when (ms). */
  spec: RunSpec;
  atMs: number;
  /** How many worlds have reached it by themselves, and how many were made to go on from it. */
  visits: number;
}

/** Lengths are in election timeouts. A world begins with a storm, so short ones waste least; some faults take a long one. */
const NEW_RUN_TIMEOUTS = [12, 12, 15, 15, 20, 30, 60];
/** One incident begins in this time, and is seen through however long it takes. */
const LIFECYCLE_SECONDS = 1;
const BRANCH_TIMEOUTS = [4, 8, 12];
/** Later situations cost too much to get back to. */
const BRANCH_UNTIL_TIMEOUTS = 20;
/** The share of the work that goes on from rare situations. */
const BRANCH_SHARE = 1 / 3;
/** The rarest of so many random situations is gone on from. */
const TOURNAMENT = 12;

export class Search {
  readonly #profiles: readonly ProfileSearch[];

  /** Without `isSteered` it tries only new worlds, which shows what the steering is worth. */
  constructor(
    seed: number,
    isSteered = true,
    profiles: readonly FaultProfile[] = FAULT_PROFILES,
    hasObservers = false,
  ) {
    this.#profiles = profiles
      .filter((profile) => profile !== "lifecycle" || !hasObservers)
      .map(
        (profile) =>
          new ProfileSearch(profile, new Prng(hashOf(seed, profile)), isSteered ? BRANCH_SHARE : 0, hasObservers),
      );
  }

  /** How many situations the worlds so far have been in. */
  get situations(): number {
    return new Set(this.#profiles.flatMap((profile) => [...profile.known.keys()])).size;
  }

  /** Simulates the next world. */
  next(): Promise<Outcome> {
    return this.#profiles.reduce((least, each) => (each.events < least.events ? each : least)).next();
  }
}

class ProfileSearch {
  events = 0;
  readonly known = new Map<number, Situation>();
  readonly #profile: FaultProfile;
  readonly #rng: Prng;
  readonly #branchShare: number;
  readonly #hasObservers: boolean;
  readonly #candidates: Situation[] = [];
  #branchEvents = 0;

  constructor(profile: FaultProfile, rng: Prng, branchShare: number, hasObservers: boolean) {
    this.#hasObservers = hasObservers;
    this.#profile = profile;
    this.#rng = rng;
    this.#branchShare = branchShare;
  }

  async next(): Promise<Outcome> {
    const isBranch = this.#candidates.length > 0 && this.#branchEvents < this.#branchShare * this.events;
    const outcome = await simulate(isBranch ? this.#branch() : this.#newRun());
    this.events += outcome.events;
    if (isBranch) this.#branchEvents += outcome.events;
    this.#learn(outcome);
    return outcome;
  }

  #newRun(): RunSpec {
    let seed = this.#rng.below(1e6);
    if (this.#profile === "lifecycle") return lifecycleRunSpecOf(seed, LIFECYCLE_SECONDS);
    while (runConfigOf(new PrngRegistry(seed)).profile !== this.#profile) seed++;
    return runSpecOf(
      seed,
      Math.ceil((this.#rng.pick(NEW_RUN_TIMEOUTS) * electionMsOf(seed)) / 1000),
      this.#hasObservers,
    );
  }

  #branch(): RunSpec {
    const rng = this.#rng;
    let rarest = rng.pick(this.#candidates);
    for (let i = 1; i < TOURNAMENT; i++) {
      const other = rng.pick(this.#candidates);
      if (other.visits < rarest.visits) rarest = other;
    }
    rarest.visits++;
    const { seed, branches } = rarest.spec;
    const atMs = Math.floor(rarest.atMs) + 1;
    const seconds = Math.ceil((atMs + rng.pick(BRANCH_TIMEOUTS) * electionMsOf(seed)) / 1000);
    const earlier = branches.filter((each) => each.atMs < atMs);
    return { ...rarest.spec, seconds, branches: [...earlier, { atMs, seed: rng.below(1000) }], only: null };
  }

  #learn({ spec, reached }: Outcome): void {
    const replayedMs = spec.branches.at(-1)?.atMs ?? 0;
    const untilMs = Math.min(BRANCH_UNTIL_TIMEOUTS * electionMsOf(spec.seed), spec.seconds * 1000 - 1);
    for (const [hash, atMs] of reached) {
      if (atMs < replayedMs) continue;
      let known = this.known.get(hash);
      if (known === undefined) {
        known = { spec, atMs: Number.POSITIVE_INFINITY, visits: 0 };
        this.known.set(hash, known);
      }
      known.visits++;
      if (atMs > untilMs || atMs >= known.atMs) continue;
      if (known.atMs === Number.POSITIVE_INFINITY) this.#candidates.push(known);
      Object.assign(known, { spec, atMs });
    }
  }
}

function electionMsOf(seed: number): number {
  return runConfigOf(new PrngRegistry(seed)).electionMs;
}
