import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";

/** Stops a child of its own, waits until it has itself been paused and resumed, and prints the child's state. */
const COMMAND = `
  const child = require("node:child_process").spawn("sleep", ["60"]);
  child.kill("SIGSTOP");
  const waiting = setInterval(() => {}, 1000);
  process.once("SIGCONT", () => {
    console.log(/State:\\s+(\\w)/.exec(require("node:fs").readFileSync("/proc/" + child.pid + "/status", "latin1"))[1]);
    child.kill("SIGKILL");
    clearInterval(waiting);
    process.exitCode = 7;
  });`;

test("a command's descendants are paused and resumed, but a process that it has stopped stays stopped", {
  skip: process.platform !== "linux" && "it needs Linux's /proc",
}, () => {
  const command = ["sh", "-c", '"$0" -e "$1"; exit $?', process.execPath, COMMAND];
  const program = join(import.meta.dirname, "with-pauses.ts");
  const { status, stdout, stderr } = spawnSync(process.execPath, [program, "--every", "3", ...command], {
    encoding: "utf8",
  });
  assert.deepEqual([status, stdout], [7, "T\n"]);
  assert.match(stderr, /paused \d+ times/);
});
