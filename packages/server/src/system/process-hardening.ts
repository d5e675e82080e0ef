/**
 * Turns off Node's tools for developers where they would open a process that holds a cluster's keys to others on the machine:
 *
 *   debugger ........ SIGUSR1 opens it on port 9229, where anybody can run code in the process. The signal is ignored, as in etcd.
 *                     A debugger that --inspect asked for stays open on the loopback, and is closed on any other address.
 *   core dumps ...... would hold all memory with keys and private keys; they are made without it
 *   reports ......... would hold the environment with passwords; they are made without it, or not at all
 */
import { readFileSync, writeFileSync } from "node:fs";
import type { Log } from "@quorate/platform";

/** Says which memory a core dump holds, see core(5): by default nearly all; here only the headers of ELF files. */
const COREDUMP_FILTER = "/proc/self/coredump_filter";
const COREDUMP_DEFAULT = 0x33;
const COREDUMP_WITHOUT_MEMORY = 0x10;

/** Has its effect until the process ends. */
export function hardenProcess(log: Log): void {
  if (process.listenerCount("SIGUSR1") === 0) process.on("SIGUSR1", () => {});
  limitDebugger(log);
  leaveMemoryOutOfCoreDumps();
  leaveEnvironmentOutOfReports();
}

/** Only the part about the debugger, for commands that run for long and hold no keys. */
export function limitDebugger(log: Log): void {
  const options = `${process.execArgv.join(" ")} ${process.env.NODE_OPTIONS ?? ""}`;
  if (!/--inspect(?!-port)/.test(options)) {
    keepDebuggerClosed();
    return;
  }
  const inspector = process.getBuiltinModule("node:inspector");
  const address = inspector.url();
  if (address === undefined) return;
  const { hostname } = new URL(address);
  if (isLoopback(hostname)) {
    log.warn("Node's debugger is open; whoever can connect to it can read its memory and run code in this process", {
      address,
    });
    return;
  }
  log.error("closing Node's debugger, because others than this machine could reach it; use --inspect=127.0.0.1", {
    address,
  });
  inspector.close();
}

/**
 * SIGUSR1 may have come before it was ignored, and Node opens the debugger up to three times for one signal, some of them turns
 * later. Each time Node emits an "internalMessage", which is meant for its module for clusters of processes. The documented way to
 * close the debugger would load 3 MB of it first.
 */
function keepDebuggerClosed(): void {
  const { _debugEnd: close } = process as { _debugEnd?(): void };
  if (close === undefined) return;
  const events: NodeJS.EventEmitter = process;
  events.on("internalMessage", (message: { cmd?: string }) => {
    if (message.cmd === "NODE_DEBUG_ENABLED") close();
  });
  close();
}

function isLoopback(hostname: string): boolean {
  return hostname === "localhost" || hostname === "[::1]" || hostname.startsWith("127.");
}

/** An operator who looks for a fault may have set another filter, which stays. */
function leaveMemoryOutOfCoreDumps(): void {
  try {
    const filter = Number.parseInt(readFileSync(COREDUMP_FILTER, "latin1"), 16);
    if (filter === COREDUMP_DEFAULT) writeFileSync(COREDUMP_FILTER, String(COREDUMP_WITHOUT_MEMORY));
  } catch {
    // Not Linux, or /proc is read-only.
  }
}

function leaveEnvironmentOutOfReports(): void {
  const { report } = process;
  const canExclude = Reflect.has(report, "excludeEnv");
  report.excludeEnv = true;
  if (canExclude) return;
  // Node 20 always writes the environment, so an operator who asked for reports gets none.
  report.reportOnFatalError = false;
  report.reportOnSignal = false;
  report.reportOnUncaughtException = false;
}
