/**
 * A coverage-guided search for a run that violates a guarantee. Random seeds seldom combine several rare events, so the
 * search counts how often its runs reach each situation (coverage.ts). Besides trying new seeds, it replays a run up to
 * a rare situation and branches from there with another seed.
 *
 * Work is measured in events, and every fault profile gets an equal share, so that expensive runs do not crowd out
 * cheap ones. The search reads no clock, so a seed gives the same sequence of runs on every machine.
 */

import { hashOf, Prng, PrngRegistry } from "../engine/prng.ts";
import { DEFAULT_PROFILES, EXTRA_PROFILES, type FaultProfile, runConfigOf } from "../engine/run-config.ts";
import { DEFAULT_SECONDS, type RunSpec, runSpecOf } from "../engine/run-spec.ts";
import { type Outcome, simulate } from "../simulation.ts";

interface Situation {
  /** The run that reached this situation (coverage point) at the earliest simulated time. `atMs` is that time. */
  spec: RunSpec;
  atMs: number;
  /**
   * How often the search has visited this situation (coverage point). Counts the runs that reached it, plus the runs
   * that were replayed up to it and continued with a new seed.
   */
  visits: number;
}

/**
 * The durations of new runs, in election timeouts. A run begins under high load, so short runs are the most efficient,
 * but some faults need a long run.
 */
const NEW_RUN_TIMEOUTS = [12, 12, 15, 15, 20, 30, 60];
/**
 * The time during which faults start in a life-cycle run (a simulation of restores, cloned VMs and similar incidents).
 * One incident starts in this time, and runs to completion however long it takes.
 */
const LIFECYCLE_SECONDS = 1;
/** The duration of a PKI run, which leaves time for a membership change and a few rotations. */
const PKI_SECONDS = 20;
/** The durations of a witness run. A short run spends most of its work on the scenarios that follow the random faults. */
const WITNESS_SECONDS = [2, 2, 2, 25];
/** The duration of the fault in a gray run, which is twice the longest time that a failover may take. */
const GRAY_SECONDS = 30;
const BRANCH_TIMEOUTS = [4, 8, 12];
/**
 * The search branches new runs only from situations (coverage points) that were reached within this many election
 * timeouts. Later situations are too expensive to replay.
 */
const BRANCH_UNTIL_TIMEOUTS = 20;
/**
 * The fraction of the search's work that is spent on replaying a run up to a rare situation (coverage point) and
 * continuing with a new seed.
 */
const BRANCH_SHARE = 1 / 3;
/**
 * To choose where a reseeded run branches off, the search draws this many situations (coverage points) at random and
 * takes the rarest.
 */
const TOURNAMENT = 12;

export class Search {
  readonly #profiles: readonly ProfileSearch[];

  /** If `isSteered` is false, the search tries only new seeds, which gives a baseline for the coverage guidance. */
  constructor(
    seed: number,
    isSteered = true,
    profiles: readonly FaultProfile[] = DEFAULT_PROFILES,
    hasObservers = false,
  ) {
    this.#profiles = profiles
      .filter((profile) => EXTRA_PROFILES.every((extra) => extra !== profile) || !hasObservers)
      .map(
        (profile) =>
          new ProfileSearch(profile, new Prng(hashOf(seed, profile)), isSteered ? BRANCH_SHARE : 0, hasObservers),
      );
  }

  /** The number of distinct situations (coverage points) that the runs have reached so far. */
  get situations(): number {
    return new Set(this.#profiles.flatMap((profile) => [...profile.known.keys()])).size;
  }

  /** Simulates the next run. */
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
    // A gray run has one fault, so it has no rare coincidence to branch from.
    this.#branchShare = profile === "gray" ? 0 : branchShare;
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
    if (this.#profile === "lifecycle") return runSpecOf(seed, LIFECYCLE_SECONDS, "l");
    if (this.#profile === "backups") return runSpecOf(seed, DEFAULT_SECONDS, "b");
    if (this.#profile === "gray") return runSpecOf(seed, GRAY_SECONDS, "g");
    if (this.#profile === "pki") return runSpecOf(seed, PKI_SECONDS, "p");
    if (this.#profile === "witness") return runSpecOf(seed, this.#rng.pick(WITNESS_SECONDS), "w");
    while (runConfigOf(new PrngRegistry(seed)).profile !== this.#profile) seed++;
    const seconds = Math.ceil((this.#rng.pick(NEW_RUN_TIMEOUTS) * electionMsOf(seed)) / 1000);
    return runSpecOf(seed, seconds, this.#hasObservers ? "o" : "");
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
