import assert from "node:assert/strict";
import { type SpawnSyncReturns, spawnSync } from "node:child_process";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { PARSERS } from "./parsers.ts";

const ROOT = join(import.meta.dirname, "../..");
const textOf = (path: string): string => readFileSync(join(ROOT, path), "utf8");

/** Runs a command that begins with `npm run fuzz --`. `prelude` is code that each of its processes runs first. */
function run(command: string, prelude = ""): SpawnSyncReturns<string> {
  const { fuzz } = JSON.parse(textOf("package.json")).scripts;
  const [, ...args] = command.replace("npm run fuzz --", fuzz).split(" ");
  const env = { ...process.env, NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(prelude)}` };
  return spawnSync(process.execPath, args, { cwd: ROOT, env, encoding: "utf8" });
}

test("the parsers' files are exactly those that have properties", () => {
  const files = globSync("*/src/**/*.test.ts", { cwd: join(ROOT, "packages") });
  const withProperties = files.filter((path) => /^ *property\(/m.test(textOf(`packages/${path}`)));
  assert.deepEqual(Object.values(PARSERS).sort(), withProperties.sort());
});

test("the documented command for one round runs, and reports how many cases it tried", () => {
  const [command] = /npm run fuzz -- .* --minutes 0\b/.exec(textOf("docs/internals/testing.md"))!;
  const { status, stdout } = run(command);
  assert.equal(status, 0, stdout);
  assert.match(stdout, /^urls +[1-9] +[1-9]\d+ +[1-9]\d+\nall properties held$/m);
});

test("a bug found in a later round exits with 1, and the printed command reproduces it", () => {
  // parseUrl() then fails for one port in 4000.
  const fault = `globalThis.Number = new Proxy(Number, { apply: (number, _, [text]) =>
    text % 4000 === 3999 ? text.missing() : number(text) })`;
  const found = run("npm run fuzz -- urls --seed 1 --minutes 1", fault);
  const [command, seed] = /^npm run fuzz -- urls --seed (\d+) --minutes 0$/m.exec(found.stdout)!;
  assert.deepEqual([found.status, Number(seed) > 1], [1, true]);
  const again = run(command, fault);
  assert.equal(again.status, 1);
  assert.match(again.stdout, /TypeError: text\.missing is not a function/);
});

test("an unknown parser name is a usage error", () => {
  const { status, stderr } = run("npm run fuzz -- nothing");
  assert.deepEqual([status, /no parser has "nothing"/.test(stderr)], [2, true]);
});
