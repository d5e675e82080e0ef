/** Runs the commands shown in the simulator's documentation. A range of seeds becomes one seed with short runs. */
import assert from "node:assert/strict";
import { type SpawnSyncReturns, spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

const ROOT = join(import.meta.dirname, "../../..");
const textOf = (path: string): string => readFileSync(join(ROOT, path), "utf8");
const SHOWN = ["packages/sim/README.md", "docs/internals/simulation.md"].flatMap(
  (page) => textOf(page).match(/^npm run sim.*?(?= {2}|$)/gm) ?? [],
);

function run(command: string): SpawnSyncReturns<string> {
  const [, , script, , ...words] = command.split(" ");
  const [, ...args] = JSON.parse(textOf("package.json")).scripts[script!].split(" ");
  return spawnSync(process.execPath, [...args, ...words], { cwd: ROOT, encoding: "utf8" });
}

function shortened(command: string): string {
  return command.replace(/ --seconds \d+/, "").replace(/--seeds \d+\.\.\d+/, "--seeds 4..4 --seconds 1");
}

test("the documented simulator commands succeed", () => {
  const commands = SHOWN.filter((command) => command.startsWith("npm run sim --"));
  assert.equal(commands.length, 16);
  for (const command of commands) {
    const { status, stdout, stderr } = run(shortened(command));
    assert.equal(status, 0, `${command}\n${stdout}${stderr}`);
    assert.match(stdout, /no guarantee was violated|runs, 0 failed|^usage/);
  }
});

test("a mutant is found, its run shrinks to a short trace, and the command printed after the trace replays it", () => {
  const found = run("npm run sim:mutants -- vote-without-comparing-logs");
  assert.equal(found.status, 0, found.stdout + found.stderr);
  const [, spec] = /^vote\S+ +found +(\S+)/m.exec(found.stdout)!;
  const shrunk = run(SHOWN.find((command) => command.includes("SPEC"))!.replace("SPEC", spec!));
  const [, before, after] = /shrunk from (\d+) steps to (\d+)/.exec(shrunk.stdout)!;
  assert.ok(Number(after) * 3 < Number(before), shrunk.stdout);
  const again = run(/^repeat it with: (.+)$/m.exec(shrunk.stdout)![1]!);
  assert.deepEqual([again.status, shrunk.stdout.endsWith(again.stdout)], [1, true]);
});

test("invalid arguments are rejected with the usage text", () => {
  const malformed = ["x", "1 2", "--seeds 5..1", "--search soon", "--seeds 1..2 --theme none", "--steps 5"];
  for (const args of [...malformed, "42 --seconds 5"]) {
    const { status, stderr } = run(`npm run sim -- ${args}`);
    assert.deepEqual([status, /\n\nusage: /.test(stderr)], [2, true], args);
  }
});
