import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { getPriority, tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { type TestContext, test } from "node:test";

/** Blocks its thread for ever, as an endless loop does, but without using CPU time. */
const BLOCKING = "Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);";
const GOOD = 'import { test } from "node:test"; test("good", () => {});';

test("a failing test is reported with its file, as is a file that exits its process or leaves something running", (context) => {
  const { status, stdout } = runTests(context, {
    "packages/one/src/1-good.test.ts": GOOD,
    "packages/one/src/2-bad.test.ts":
      'import { test } from "node:test"; test("bad", () => { throw new Error("planted"); });',
    "packages/one/src/3-skipped.test.ts":
      'import { test } from "node:test"; test("one day", { skip: "no Moon" }, () => {});',
    "packages/one/src/4-leak.test.ts":
      'import { test } from "node:test"; test("leak", () => { setInterval(() => {}, 1000); setTimeout(() => { throw new Error("late"); }, 10); });',
    "packages/one/src/5-good.test.ts":
      'import { test } from "node:test"; test("slow", () => new Promise((resolve) => setTimeout(resolve, 100)));',
    "packages/two/src/exit.test.ts": 'import { test } from "node:test"; test("exit", () => process.exit(7));',
    "tests/exit.test.ts": "process.exit(7);",
    "tests/good.test.ts": GOOD,
  });
  assert.equal(status, 1);
  assert.match(stdout, /test at packages\/one\/src\/2-bad\.test\.ts:1:\d+\n✖ bad .*\n {2}Error: planted/);
  assert.match(stdout, /﹣ one day .* # no Moon/);
  assert.match(
    stdout,
    /Test "leak" at packages\/one\/src\/4-leak\.test\.ts:1:\d+ generated asynchronous activity after the test ended/,
  );
  assert.match(stdout, /Error: packages\/two\/src\/exit\.test\.ts ended its process with exit code 7/);
  assert.match(stdout, /✖ tests\/exit\.test\.ts/);
  assert.match(stdout, /ℹ pass 4\n/);
  assert.match(stdout, /ℹ skipped 1\n/);
});

test("all results are reported even if the runner is not reading when their process exits", (context) => {
  // The runner is paused for a second, in which more results are written than its pipe holds.
  const many = `
    import { test } from "node:test";
    const { spawn } = process.getBuiltinModule("child_process");
    spawn("sh", ["-c", "sleep 1; kill -CONT " + process.ppid], { stdio: "ignore" });
    process.kill(process.ppid, "SIGSTOP");
    for (let i = 0; i < 60; i++) test("good", () => {});
    test("last", () => { throw new Error("planted"); });`;
  const { status, stdout } = runTests(context, { "packages/one/src/many.test.ts": many });
  assert.equal(status, 1);
  assert.match(stdout, /ℹ pass 60\n/);
  assert.match(stdout, /✖ last .*\n {2}Error: planted/);
});

test("only the simulator and its like run at low priority, and only the rest without the warm-up", (context) => {
  const reporting = (name: string): string => `
    import { getPriority } from "node:os";
    import { test } from "node:test";
    const isLow = getPriority() >= 10;
    test("${name}: low " + isLow + ", warm-up " + (process.env.QUORATE_WARM_UP !== "0"), () => {});`;
  const { stdout } = runTests(context, {
    "packages/sim/src/a.test.ts": reporting("sim"),
    "packages/server/src/a.test.ts": reporting("server"),
    "tests/kill.test.ts": reporting("main"),
    "tests/other.test.ts": reporting("rest"),
  });
  const isLow = getPriority() >= 10;
  assert.deepEqual(stdout.match(/\w+: low \w+, warm-up \w+/g)?.sort(), [
    `main: low ${isLow}, warm-up true`,
    `rest: low ${isLow}, warm-up false`,
    `server: low ${isLow}, warm-up true`,
    "sim: low true, warm-up true",
  ]);
});

test("hanging files are killed with their child processes, and named", (context) => {
  const { status, stdout } = runTests(
    context,
    {
      "packages/one/src/busy.test.ts": BLOCKING,
      "tests/busy.test.ts": BLOCKING,
      // This file's child process keeps the runner's pipe open.
      "tests/waiting.test.ts":
        'import { execFileSync } from "node:child_process"; execFileSync("sleep", ["1000"], { stdio: "inherit" });',
    },
    { QUORATE_TEST_FILE_MINUTES: "0.15" },
  );
  assert.equal(status, 1);
  assert.match(stdout, /Error: packages\/one\/src\/busy\.test\.ts did not end within 0\.15 minutes/);
  for (const name of ["busy", "waiting"]) {
    assert.match(
      stdout,
      new RegExp(`✖ tests/${name}\\.test\\.ts .*\\n +Error: the file did not end within 0.15 minutes`),
    );
  }
});

/** Runs the `npm run test:all` runner in a temporary repository with these files. */
function runTests(
  context: TestContext,
  files: Readonly<Record<string, string>>,
  variables: Readonly<Record<string, string>> = {},
): { status: number | null; stdout: string } {
  const directory = mkdtempSync(join(tmpdir(), "quorate-test-"));
  context.after(() => rmSync(directory, { recursive: true }));
  for (const [path, text] of Object.entries({ "package.json": '{ "type": "module" }', ...files })) {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    writeFileSync(join(directory, path), text);
  }
  const { NODE_TEST_CONTEXT: _context, QUORATE_WARM_UP: _warmUp, ...env } = process.env;
  const program = join(import.meta.dirname, "run.ts");
  return spawnSync(process.execPath, [program, "--all"], {
    cwd: directory,
    env: { ...env, ...variables },
    encoding: "utf8",
  });
}
