/**
 * Seeded property tests. A property runs in rounds, and a round's seed determines all of its cases. `npm test` runs the
 * round with seed 1. `npm run fuzz` (tests/fuzz/run.ts) requests more through these environment variables:
 *
 *   FUZZ_SEED      the seed of the first round; later rounds increment it
 *   FUZZ_SECONDS   the time that the properties of a file share; they start new rounds until it is used up
 *   FUZZ_REPORT    a file that gets one JSON line when a round starts, and another when it has passed
 */
import assert from "node:assert/strict";
import { appendFileSync } from "node:fs";
import { test } from "node:test";
import { getHeapStatistics } from "node:v8";
import { FuzzRandom } from "./fuzz-random.ts";

const FIRST_SEED = Number(process.env.FUZZ_SEED ?? 1);
const FILE_MS = 1000 * Number(process.env.FUZZ_SECONDS ?? 0);
const REPORT = process.env.FUZZ_REPORT;
/**
 * The most buffer memory that a parser may allocate for one input. No test input is anywhere near this size, so a
 * parser that allocates more has trusted a length field.
 */
const ALLOCATED_BYTES_MAX = 32 * 1024 * 1024;

/** A line of FUZZ_REPORT. */
export interface RoundReport {
  readonly claim: string;
  readonly seed: number;
  /**
   * The numbers of cases and of rejected inputs in a round that has passed; null on the line that reports the start of
   * a round.
   */
  readonly passed: { readonly caseCount: number; readonly refusalCount: number } | null;
}

/** An expected error: an error class, or a pattern for "name: message" if the parser has no class of its own. */
type Rejection = (abstract new (...parameters: never[]) => Error) | RegExp;

let propertyCount = 0;

/**
 * Defines a test that `npm run fuzz` repeats with other seeds. Rounds must not depend on state left by earlier rounds.
 */
export function property(claim: string, tryRound: (round: Round) => void | Promise<void>): void {
  propertyCount++;
  // Omit the `only` option instead of setting it to false: with `only: false`, Node would skip the test when its file
  // is run without `--test`.
  test(claim, REPORT === undefined ? {} : { only: true }, async () => {
    const untilMs = performance.now() + FILE_MS / propertyCount;
    let seed = FIRST_SEED;
    do {
      const round = new Round(seed++);
      report({ claim, seed: round.seed, passed: null });
      try {
        await tryRound(round);
      } catch (cause) {
        throw new Error(round.describe(), { cause });
      }
      report({ claim, seed: round.seed, passed: { caseCount: round.caseCount, refusalCount: round.refusalCount } });
    } while (performance.now() < untilMs);
  });
}

export class Round {
  readonly seed: number;
  caseCount = 0;
  refusalCount = 0;
  #current: FuzzRandom | null = null;

  constructor(seed: number) {
    this.seed = seed;
  }

  /** Yields a PRNG for each case. Round 1 uses the seeds 1 to `count`, and each later round the next `count` seeds. */
  *cases(count: number): Generator<FuzzRandom> {
    for (let i = 1; i <= count; i++) {
      this.caseCount++;
      this.#current = new FuzzRandom(((this.seed - 1) * count + i) >>> 0);
      yield this.#current;
    }
    this.#current = null;
  }

  /** Returns the parameters with which fast-check's `assert` runs `count` cases. */
  runs(count: number): { seed: number; numRuns: number } {
    this.caseCount += count;
    return { seed: this.seed, numRuns: count };
  }

  /**
   * Returns the result of `read`, or undefined if it rejects its input with one of these errors. Rethrows any other
   * error, and fails if `read` has allocated excessive buffer memory. Buffers that were garbage-collected before it
   * returned escape that check.
   */
  attempt<Value>(read: () => Value, ...rejections: readonly Rejection[]): Value | undefined {
    const beforeBytes = getHeapStatistics().external_memory;
    let value: Value | undefined;
    try {
      value = read();
    } catch (error) {
      const fits = (rejection: Rejection): boolean =>
        rejection instanceof RegExp ? rejection.test(String(error)) : error instanceof rejection;
      if (!rejections.some(fits)) throw error;
      this.refusalCount++;
    }
    const allocatedBytes = getHeapStatistics().external_memory - beforeBytes;
    if (allocatedBytes > ALLOCATED_BYTES_MAX) assert.fail(`the reader has allocated ${allocatedBytes} bytes`);
    return value;
  }

  /** Describes the seed and the current case, for a failure message. */
  describe(): string {
    const where = `the property fails with FUZZ_SEED=${this.seed}`;
    return this.#current === null ? where : `${where}, in case ${this.caseCount}${this.#current.describeInput()}`;
  }
}

function report(line: RoundReport): void {
  if (REPORT !== undefined) appendFileSync(REPORT, `${JSON.stringify(line)}\n`);
}
