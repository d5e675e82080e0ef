/**
 * Packages receive clocks, timers, randomness and connections through their constructors; biome.json denies the
 * globals.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { it } from "node:test";

const ROOT = join(import.meta.dirname, "..");
const RULES = ["--only=style/noRestrictedGlobals", "--only=nursery/noJsRestrictedProperties"];

/** The lines of a file at `path` in which our Biome configuration denies a global. */
function deniedLines(path: string, lines: readonly string[]): number[] {
  const directory = mkdtempSync(join(tmpdir(), "globals-"));
  try {
    copyFileSync(join(ROOT, "biome.json"), join(directory, "biome.json"));
    mkdirSync(join(directory, dirname(path)), { recursive: true });
    writeFileSync(join(directory, path), lines.join("\n"));
    const args = ["lint", "--vcs-enabled=false", "--reporter=github", ...RULES];
    const { stdout, error } = spawnSync(join(ROOT, "node_modules/.bin/biome"), args, {
      cwd: directory,
      encoding: "utf8",
    });
    assert.ifError(error);
    return [...stdout.matchAll(/^::error .*?,line=(\d+)/gm)].map(([, line]) => Number(line)).sort((a, b) => a - b);
  } finally {
    rmSync(directory, { recursive: true });
  }
}

it("a package below the server cannot use a global for clocks, timers, randomness or connections", () => {
  const lines = [
    "export const now = Date.now();",
    "export const sameNow = global.Date.now();",
    "export const elapsed = performance.now();",
    "export const chance = Math.random();",
    "export const soon = setTimeout(now, 1);",
    "export const later = AbortSignal.timeout(5);",
    "export const turn = new MessageChannel();",
    'export const answer = fetch("http://localhost");',
    "export const woken = Atomics.waitAsync(new Int32Array(now), 0, 0, 5);",
    "export const today = new Intl.DateTimeFormat().format();",
  ];
  assert.deepEqual(deniedLines("packages/raft/src/a.ts", lines), [1, 2, 3, 4, 5, 6, 7, 8, 9, 10]);
  assert.deepEqual(deniedLines("packages/raft/src/a.test.ts", lines), []);
  assert.deepEqual(deniedLines("packages/server/src/a.ts", lines), []);
});
