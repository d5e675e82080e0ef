/** Finds and signals the processes that a process has started, directly or not. It reads Linux's /proc. */
import { readdirSync, readFileSync } from "node:fs";

/** Returns the children of all threads of a process, or none if it has exited or the system has no /proc. */
export function childrenOf(pid: number): number[] {
  const childrenOfThread = (thread: string): number[] =>
    orElse(() => readFileSync(`/proc/${pid}/task/${thread}/children`, "latin1"), "")
      .split(" ")
      .filter(Boolean)
      .map(Number);
  return orElse(() => readdirSync(`/proc/${pid}/task`), []).flatMap(childrenOfThread);
}

/** Kills a process and its descendants. */
export function killTree(pid: number): void {
  // A stopped process starts no further child.
  signal(pid, "SIGSTOP");
  for (const child of childrenOf(pid)) killTree(child);
  signal(pid, "SIGKILL");
}

/** Sends a signal, unless the process has exited. */
export function signal(pid: number, name: NodeJS.Signals): void {
  orElse(() => process.kill(pid, name), true);
}

/** Returns the text of /proc/PID/status, which is empty if the process has exited. */
export function statusOf(pid: number): string {
  return orElse(() => readFileSync(`/proc/${pid}/status`, "latin1"), "");
}

/** Returns the CPU time of this process's children that have exited, and of theirs. NaN without /proc. */
export function exitedChildrenCpuSeconds(): number {
  const stat = orElse(() => readFileSync("/proc/self/stat", "latin1"), "");
  const [user, system] = stat.slice(stat.lastIndexOf(")")).split(" ").slice(14, 16);
  return (Number(user) + Number(system)) / 100;
}

function orElse<Value>(read: () => Value, fallback: Value): Value {
  try {
    return read();
  } catch {
    return fallback;
  }
}
