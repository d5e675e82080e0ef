import assert from "node:assert/strict";
import { type SpawnSyncReturns, spawnSync } from "node:child_process";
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
  assert.match(stdout, /✖ packages\/one\/src\/2-bad\.test\.ts › bad\n {2}at \S+2-bad\.test\.ts:1\n {2}Error: planted/);
  assert.match(stdout, /﹣ 1 skipped: no Moon/);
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
  assert.match(stdout, / › last\n.*\n {2}Error: planted/);
});

test("a run that passes prints one line for each process, and ends with the counts", (context) => {
  const noisy = `${GOOD} test("noisy", () => console.log("noise"));`;
  const files = { "packages/one/src/a.test.ts": noisy, "packages/one/src/b.test.ts": GOOD };
  const { status, stdout } = runTests(context, files);
  assert.equal(status, 0);
  assert.match(stdout, /^✔ packages\/one \(3 passed; .*\)\nℹ tests 3\n(ℹ \w+ \d+\n)+$/);
});

test("the command that a failure prints runs that test again, in the same mode, and no other", (context) => {
  const bad = `${GOOD} test.suite("all", () => {
    test("good", () => {});
    test("it's (very) bad?", () => { throw new Error("mode " + process.env.QUORATE_TEST_THOROUGH); });
  });`;
  const directory = repositoryWith(context, { "packages/one/src/a.test.ts": bad, "tests/b.test.ts": bad });
  const repeats = [...run(directory, "--all").stdout.matchAll(/Repeat it with: npm test -- (.*)/g)];
  assert.equal(repeats.length, 2);
  for (const [, words] of repeats) {
    const { status, stdout } = run(directory, words!);
    assert.equal(status, 1);
    assert.match(stdout, /Error: mode 1\n.*ℹ pass 0\nℹ fail 1\n/s);
  }
});

test("a failure prints commands with the run's seed, one of them for a test that needs the one before it", (context) => {
  const ordered = `${GOOD} let seed = "unset";
    test("first", () => { seed = process.env.QUORATE_TEST_SEED; });
    test("second " + process.env.QUORATE_TEST_SEED, () => { throw new Error("seed " + seed); });`;
  const directory = repositoryWith(context, { "tests/b.test.ts": ordered });
  const { stdout } = run(directory, "--all");
  const [error] = /Error: seed \d+\n/.exec(stdout)!;
  assert.match(run(directory, /Repeat it with: npm test -- (.*)/.exec(stdout)![1]!).stdout, /Error: seed unset/);
  assert.ok(run(directory, /before it: npm test -- (.*)/.exec(stdout)![1]!).stdout.includes(error));
});

test("a file that does not load is counted as a failure", (context) => {
  const { status, stdout } = runTests(context, { "packages/one/src/a.test.ts": "const a, a;" });
  assert.deepEqual([status, /ℹ fail (\d+)/.exec(stdout)?.[1]], [1, "1"]);
});

test("a run fails if it selects no test, or if a file exits with 0 before its end", (context) => {
  const early = `${GOOD} test("exit", () => process.exit(0)); test("never", () => {});`;
  const directory = repositoryWith(context, { "tests/a.test.ts": GOOD, "tests/b.test.ts": early, "docs/a.md": "" });
  const selections = ["tests/a.test.ts --name goo", "tests/a.test.ts --name gone", "docs", "tests/b.test.ts"];
  assert.deepEqual(
    selections.map((words) => run(directory, words).status),
    [0, 2, 2, 1],
  );
});

test("the shards run every file once", (context) => {
  const names = ["a", "b", "c"].map((name) => `tests/${name}.test.ts`);
  const directory = repositoryWith(context, Object.fromEntries(names.map((name) => [name, GOOD])));
  const shards = ["1/2", "2/2"].map((shard) => run(directory, `--all --shard ${shard}`).stdout.match(/tests\/\S+/g)!);
  assert.deepEqual(shards.flat().sort(), names);
  assert.equal(run(directory, "--shard 3/2").status, 2);
});

test("every file runs at the runner's priority, and --bare hides the programs", (context) => {
  const reporting = `${GOOD}
    const { error } = process.getBuiltinModule("child_process").spawnSync("ls");
    const hasFind = process.getBuiltinModule("child_process").spawnSync("find", ["/dev/null"]).error === undefined;
    console.log("priority", process.getBuiltinModule("os").getPriority(), "ls", error === undefined, "find", hasFind);`;
  const directory = repositoryWith(context, {
    "packages/sim/src/a.test.ts": reporting,
    "tests/kill.test.ts": reporting,
  });
  const said = (words: string): string[] | null => run(directory, `--verbose ${words}`).stdout.match(/priority .*/g);
  assert.deepEqual(said(""), Array(2).fill(`priority ${getPriority()} ls true find true`));
  assert.deepEqual(said("--bare"), [`priority ${getPriority()} ls true find false`]);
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
      new RegExp(`✖ tests/${name}\\.test\\.ts\\n.*\\n +Error: the file did not end within 0.15 minutes`),
    );
  }
});

type Files = Readonly<Record<string, string>>;

/** Runs the runner of `npm run test:all` in a temporary repository with these files. */
function runTests(context: TestContext, files: Files, variables: NodeJS.ProcessEnv = {}): SpawnSyncReturns<string> {
  return run(repositoryWith(context, files), "--all", variables);
}

function repositoryWith(context: TestContext, files: Files): string {
  const directory = mkdtempSync(join(tmpdir(), "quorate-test-"));
  context.after(() => rmSync(directory, { recursive: true }));
  for (const [path, text] of Object.entries({ "package.json": '{ "type": "module" }', ...files })) {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    writeFileSync(join(directory, path), text);
  }
  return directory;
}

/** `words`: the runner's arguments, as typed in a shell. */
function run(directory: string, words: string, variables: NodeJS.ProcessEnv = {}): SpawnSyncReturns<string> {
  const { NODE_TEST_CONTEXT: _context, QUORATE_TEST_THOROUGH: _thorough, ...env } = process.env;
  return spawnSync("sh", ["-c", `exec "$0" "$1" ${words}`, process.execPath, join(import.meta.dirname, "../run.ts")], {
    cwd: directory,
    env: { ...env, ...variables },
    encoding: "utf8",
  });
}
