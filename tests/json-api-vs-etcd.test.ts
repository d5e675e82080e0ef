/**
 * The same random requests as in differential.test.ts go to etcd and to Quorate as JSON over HTTP. Every answer must be the same:
 * its status, the headers that say something, and every field of its JSON.
 *
 * DIFFERENTIAL_SEED chooses the seed, DIFFERENTIAL_OPS the number of steps, ETCD the etcd; default: the one on PATH.
 */
import test, { describe } from "node:test";
import { AuthDifferentialRunner } from "./differential/auth-runner.ts";
import { DifferentialRunner } from "./differential/differential-runner.ts";
import { JsonConnection } from "./differential/json-connection.ts";
import { without } from "./harness/programs.ts";

const seed = Number(process.env.DIFFERENTIAL_SEED ?? 2);
const steps = Number(process.env.DIFFERENTIAL_OPS ?? 1000);
const connect = (endpoint: string): JsonConnection => new JsonConnection(endpoint);

describe("the JSON API answers as etcd's does", { skip: without("etcd 3.7") }, () => {
  test(`to the random requests of seed ${seed}`, () => DifferentialRunner.run({ seed, steps, connect }));
  test(`to users with and without permission, seed ${seed}`, () =>
    AuthDifferentialRunner.run({ seed, steps: steps / 2, connect }));
});
