/**
 * `node tests/runner/with-pauses.ts COMMAND…` runs a command, and stops all its processes for 2 s every 12 s, as a shared virtual
 * machine does at times. A test that fails only then depends on the speed of the machine. It needs Linux.
 *
 * `--every SECONDS` before the command changes the period, so that a short test is certain to meet a pause.
 */
import { spawn } from "node:child_process";
import { childrenOf, signal, statusOf } from "./process-tree.ts";

const PAUSE_MS = 2000;
const SIGSTOP_BIT = 1n << 18n;

const words = process.argv.slice(2);
const periodMs = 1000 * (words[0] === "--every" ? Number(words.splice(0, 2)[1]) : 12);
const [program, ...args] = words;
if (program === undefined || !(periodMs > PAUSE_MS)) {
  process.stderr.write("usage: with-pauses.ts [--every SECONDS] COMMAND…, with more than 2 seconds\n");
  process.exit(2);
}

const command = spawn(program, args, { stdio: "inherit" });
/** Parents come before their children. */
const stopped: number[] = [];
let pauseCount = 0;
setInterval(() => {
  pauseCount++;
  stop(command.pid!);
  setTimeout(resume, PAUSE_MS);
}, periodMs);
for (const name of ["SIGINT", "SIGTERM"] as const) process.on(name, () => command.kill(name));
command.once("exit", (code) => {
  resume();
  process.stderr.write(`The command was paused ${pauseCount} times.\n`);
  process.exit(code ?? 1);
});

/** Stops parents first and resumes them last, so that no shell sees a stopped child. What a test has stopped stays so. */
function stop(pid: number): void {
  if (!isStopped(pid)) {
    signal(pid, "SIGSTOP");
    stopped.push(pid);
    // The process runs on until the signal is delivered, and may meanwhile signal or start a child.
    const deadlineMs = performance.now() + 100;
    while (/^State:\s+[RS]/m.test(statusOf(pid)) && performance.now() < deadlineMs)
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1);
  }
  for (const child of childrenOf(pid)) stop(child);
}

function resume(): void {
  for (const pid of stopped.splice(0).reverse()) signal(pid, "SIGCONT");
}

function isStopped(pid: number): boolean {
  const status = statusOf(pid);
  const pending = BigInt(`0x${/^ShdPnd:\s+(\w+)/m.exec(status)?.[1] ?? 0}`);
  return /^State:\s+T/m.test(status) || (pending & SIGSTOP_BIT) !== 0n;
}
