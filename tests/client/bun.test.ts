/** Runs the client's unit tests, and those of its data and watches, on Bun. The members run on Node. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { globSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { NODE, RunningCommand } from "../harness/processes.ts";
import { pathOf, without } from "../harness/programs.ts";

const ROOT = join(import.meta.dirname, "../..");
const FILES = ["packages/{client,etcd3-api}/src/**/*.test.ts", "tests/client/{data,plain-data,watch}.test.ts"];

test("the client's tests pass on Bun", { skip: without("bun 1.5") }, async () => {
  // With QUORATE_TEST_NODE, the members run from the build.
  if (process.env.QUORATE_TEST_NODE === undefined) execFileSync(NODE, ["build/build.js"], { cwd: ROOT });
  const files = globSync(FILES, { cwd: ROOT }).map((path) => `./${path}`);
  // Without etcd, each test runs once.
  const env = { ...process.env, QUORATE_TEST_NODE: NODE, ETCD: "none" };
  using bun = new RunningCommand(pathOf("bun"), ["test", "--timeout=120000", ...files], { cwd: ROOT, env });
  const { code, stderr } = await bun.end();
  assert.equal(code, 0, stderr.replaceAll(/^\(pass\).*\n/gm, ""));
  assert.match(stderr, new RegExp(`tests across ${files.length} files`));
});

test("Bun takes no certificate for one that it quotes", { skip: without("bun 1.5") }, async () => {
  const words = ["test", "./packages/certificates/src/machine/presented-chain.test.ts", "-t", "only quotes"];
  using bun = new RunningCommand(pathOf("bun"), words, { cwd: ROOT });
  const { code, stderr } = await bun.end();
  assert.equal(code, 0, stderr);
  assert.match(stderr, /\b2 pass/);
});

test("a TestCluster injects faults under bun test", { skip: without("bun 1.5") }, async () => {
  const words = ["test", "--timeout=80000", "./tests/client/bun-test-cluster.ts"];
  using bun = new RunningCommand(pathOf("bun"), words, { cwd: ROOT });
  const { code, stderr } = await bun.end();
  assert.equal(code, 0, stderr);
  assert.match(stderr, /\b1 pass/);
});

test("Bun waits for a TestCluster to start, and exits although it is not closed", {
  skip: without("bun 1.5"),
}, async () => {
  const program = `import("./packages/library/src/testing.ts")
    .then(({ TestCluster }) => TestCluster.start({ members: 1 }))
    .then(() => console.log("started"))`;
  using bun = new RunningCommand(pathOf("bun"), ["-e", program], { cwd: ROOT });
  const { code, stdout, stderr } = await bun.end();
  assert.equal(code, 0, stderr);
  assert.equal(stdout, "started\n");
});
