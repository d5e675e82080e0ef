/**
 * Exits the process without waiting for Node's other threads.
 *
 * `process.exit` waits for the work in Node's thread pool, such as a DNS lookup that gets no answer, and can deadlock
 * with V8's compiler threads (nodejs/node#54918). Meanwhile a stopped member would look alive to its service manager.
 *
 * cli/src/main.ts imports this file before it checks Node's version, so it uses no syntax that Node 20 lacks.
 */
import { libc } from "./libc.ts";

/**
 * Like `process.exit`: runs the listeners of "exit", and in a worker thread ends only that thread. But as with a
 * signal, writes that nobody has awaited may be dropped, and Node saves neither profiles nor its compile cache.
 */
export function exitProcess(code: number): never {
  const { isMainThread } = process.getBuiltinModule("node:worker_threads");

  // Added now, this is the last listener.
  if (isMainThread) process.once("exit", () => callLibcExit(code));

  process.exit(code);
}

/** Exits a command by `process.exit`, which saves the compile cache, or by {@link exitProcess} during a DNS lookup. */
export function exitCommand(code: number): never {
  const isLookingUp = process.getActiveResourcesInfo().includes("GetAddrInfoReqWrap");
  if (isLookingUp) exitProcess(code);

  process.exit(code);
}

/** Returns if Node has no FFI. */
function callLibcExit(code: number): void {
  try {
    const { _exit } = libc({ _exit: { arguments: ["int32"], return: "void" } });

    try {
      resetStandardStreams();
    } finally {
      _exit(code);
    }
  } catch {
    // This build of Node lacks the module, or an option forbids it. Node then exits in its own way.
  }
}

/**
 * Does what Node's own exit would do for the processes that share a terminal or a pipe with this one. Node makes pipes
 * non-blocking, so the next command of a script would fail on a full one. The earlier mode is taken to be blocking.
 */
function resetStandardStreams(): void {
  if (process.stdin.isRaw) process.stdin.setRawMode(false);

  for (const stream of [process.stdin, process.stdout, process.stderr]) {
    const { _handle: handle } = stream as { _handle?: { setBlocking?(isBlocking: boolean): void } };
    handle?.setBlocking?.(true);
  }
}
