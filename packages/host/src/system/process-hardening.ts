/**
 * Disables the Node debugging features that would expose the cluster's data and private keys to other users of the
 * host:
 *
 *   debugger ........ SIGUSR1 opens it on port 9229, where anyone can run code in the process. The signal is ignored, as in etcd.
 *                     A debugger opened by --inspect stays open on loopback, and is closed on any other address.
 *   core dumps ...... would contain all data and private keys in memory; they are written without memory contents
 *   reports ......... would contain the environment with passwords; they are written without it
 */
import { readFileSync, writeFileSync } from "node:fs";
import type { Log } from "@quorate/platform";

/**
 * Selects the memory that a core dump contains, see core(5). The default is nearly all memory; Quorate keeps only ELF
 * headers.
 */
const COREDUMP_FILTER = "/proc/self/coredump_filter";
const COREDUMP_DEFAULT = 0x33;
const COREDUMP_WITHOUT_MEMORY = 0x10;

/**
 * Restricts Node's debugger, core dumps and diagnostic reports, as described at the top of this file, for the lifetime
 * of the process.
 */
export function hardenProcess(log: Log): void {
  if (process.listenerCount("SIGUSR1") === 0) process.on("SIGUSR1", () => {});
  limitDebugger(log);
  leaveMemoryOutOfCoreDumps();
  process.report.excludeEnv = true;
}

/** Applies only the debugger restriction, for long-running commands that hold no keys. */
export function limitDebugger(log: Log): void {
  if (!isDebuggerRequested()) {
    keepDebuggerClosed();
    return;
  }
  const inspector = process.getBuiltinModule("node:inspector");
  const address = inspector.url();
  if (address === undefined) return;
  const { hostname } = new URL(address);
  if (isLoopback(hostname)) {
    log.warn("Node's debugger is open; anyone who can connect to it can read its memory and run code in this process", {
      address,
    });
    return;
  }
  log.error("closing Node's debugger, because others than this machine could reach it; use --inspect=127.0.0.1", {
    address,
  });
  inspector.close();
}

/** Returns the URL of Node's debugger, or undefined if the debugger is closed. */
export function debuggerAddress(): string | undefined {
  return isDebuggerRequested() ? process.getBuiltinModule("node:inspector").url() : undefined;
}

function isDebuggerRequested(): boolean {
  return /--inspect(?!-port)/.test(`${process.execArgv.join(" ")} ${process.env.NODE_OPTIONS ?? ""}`);
}

/**
 * Closes Node's debugger now and whenever it reopens. SIGUSR1, which opens the debugger, may have arrived before this
 * process began to ignore it. Node opens the debugger up to three times per signal, sometimes in later event-loop
 * turns. Each opening can be detected by the "internalMessage" event that Node emits for its cluster module. The
 * documented API for closing the debugger is avoided, because it would load 3 MB of code.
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

/** Excludes memory from core dumps, unless the operator has set a non-default filter for debugging. */
function leaveMemoryOutOfCoreDumps(): void {
  try {
    const filter = Number.parseInt(readFileSync(COREDUMP_FILTER, "latin1"), 16);
    if (filter === COREDUMP_DEFAULT) writeFileSync(COREDUMP_FILTER, String(COREDUMP_WITHOUT_MEMORY));
  } catch {
    // The core dump filter cannot be set, because the system is not Linux or /proc is read-only.
  }
}
