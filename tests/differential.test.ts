/**
 * The same random requests go to etcd and to Quorate, and every answer must be the same, field by field. differential-runner.ts in
 * differential/ says how, known-differences.ts there where etcds before 3.7 answer otherwise than 3.7.
 *
 * DIFFERENTIAL_SEED chooses the seed, or several (1,2,3), DIFFERENTIAL_OPS the number of steps, ETCD the etcd; default: the one on
 * PATH.
 */
import test, { describe } from "node:test";
import { AuthDifferentialRunner } from "./differential/auth-runner.ts";
import { DifferentialRunner } from "./differential/differential-runner.ts";
import { without } from "./harness/programs.ts";

const SEEDS = process.env.DIFFERENTIAL_SEED?.split(",").map(Number);
const STEPS = Number(process.env.DIFFERENTIAL_OPS ?? 1500);

describe("Quorate answers as etcd does", { skip: without("etcd") }, () => {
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
