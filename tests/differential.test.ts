/**
 * Sends the same random requests to etcd and Quorate, and requires identical responses, field by field. See
 * differential/differential-runner.ts for the method, and differential/known-differences.ts for older etcd versions.
 *
 * DIFFERENTIAL_SEED sets one or more seeds (1,2,3), DIFFERENTIAL_OPS the number of steps, and ETCD the etcd binary
 * (default: from PATH).
 */
import test, { describe } from "node:test";
import { AuthDifferentialRunner } from "./differential/auth-runner.ts";
import { DifferentialRunner } from "./differential/differential-runner.ts";
import { without } from "./harness/programs.ts";

const SEEDS = process.env.DIFFERENTIAL_SEED?.split(",").map(Number);
const STEPS = Number(process.env.DIFFERENTIAL_OPS ?? 1500);

describe("Quorate responds as etcd does", { skip: without("etcd") }, () => {
  // As JSON the requests of seed 2 are sent by json-api-vs-etcd.test.ts.
  for (const seed of SEEDS ?? [1]) {
    test(`to the random requests of seed ${seed}`, () => DifferentialRunner.run({ seed, steps: STEPS }));
  }

  for (const seed of SEEDS ?? [1, 2]) {
    test(`to users with and without permission, seed ${seed}`, () =>
      AuthDifferentialRunner.run({ seed, steps: STEPS / 2 }));
  }

  test("after Quorate was killed and started again, over and over", () =>
    DifferentialRunner.run({ seed: (SEEDS?.[0] ?? 1) + 100, steps: STEPS / 2, restartEvery: Math.ceil(STEPS / 8) }));
});
