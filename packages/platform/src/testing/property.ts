/**
 * Seeded property tests. A property is tried in rounds, and the seed of a round decides all of its cases. `npm test` tries the round
 * with seed 1. `npm run fuzz` (tests/fuzz/run.ts) asks for more by these variables:
 *
 *   FUZZ_SEED      the seed of the first round; further rounds count on from it
 *   FUZZ_SECONDS   the properties of a file share this time, and begin rounds until it is over
 *   FUZZ_REPORT    a file that gets a line of JSON when a round begins, and another when it has passed
 */
import assert from "node:assert/strict";
import { appendFileSync } from "node:fs";
import { test } from "node:test";
import { getHeapStatistics } from "node:v8";
import { FuzzRandom } from "./fuzz-random.ts";

const FIRST_SEED = Number(process.env.FUZZ_SEED ?? 1);
const FILE_MS = 1000 * Number(process.env.FUZZ_SECONDS ?? 0);
const REPORT = process.env.FUZZ_REPORT;
/** No case has an input near this size, so a reader that takes more has believed a length in it. */
const ALLOCATED_BYTES_MAX = 32 * 1024 * 1024;

/** A line of FUZZ_REPORT. */
export interface RoundReport {
  readonly claim: string;
  readonly seed: number;
  /** Null: the round begins. */
  readonly passed: { readonly caseCount: number; readonly refusalCount: number } | null;
}

/** A class of errors, or for a parser that has none of its own a pattern of "name: message". */
type Rejection = (abstract new (...parameters: never[]) => Error) | RegExp;

let propertyCount = 0;

/** A test that `npm run fuzz` repeats with other seeds. No round may depend on what an earlier one has left. */
export function property(claim: string, tryRound: (round: Round) => void | Promise<void>): void {
  propertyCount++;
  // With `only: false` Node would leave the test out when its file is run without `--test`.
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

  /** The chance of each case. Round 1 has the seeds 1 to `count`, and each later round the next ones. */
  *cases(count: number): Generator<FuzzRandom> {
    for (let i = 1; i <= count; i++) {
      this.caseCount++;
      this.#current = new FuzzRandom(((this.seed - 1) * count + i) >>> 0);
      yield this.#current;
    }
    this.#current = null;
  }

  /** The parameters with which fast-check's `assert` tries so many cases. */
  runs(count: number): { seed: number; numRuns: number } {
    this.caseCount += count;
    return { seed: this.seed, numRuns: count };
  }

  /**
   * What `read` returns, or undefined if it refuses its input with one of these errors. Throws any other error, and fails if the
   * reader has taken buffers out of all proportion. Buffers that were collected before it returned escape that check.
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

  /** Where the round stands, for the message of a failure. */
  describe(): string {
    const where = `the property fails with FUZZ_SEED=${this.seed}`;
    return this.#current === null ? where : `${where}, in case ${this.caseCount}${this.#current.describeInput()}`;
  }
}

function report(line: RoundReport): void {
  if (REPORT !== undefined) appendFileSync(REPORT, `${JSON.stringify(line)}\n`);
}
