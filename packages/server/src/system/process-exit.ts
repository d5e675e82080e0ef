/**
 * Exits the process without waiting for Node's other threads.
 *
 * `process.exit` waits for the work in Node's thread pool, such as a DNS lookup that gets no answer, and can deadlock
 * with V8's compiler threads (nodejs/node#54918). Meanwhile a stopped member would look alive to its service manager.
 *
 * cli/src/main.ts imports this file before it checks Node's version, so it uses no syntax that Node 20 lacks.
 */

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

/** Exits with `process.exitCode`. A command needs Node's own exit for the compile cache, unless that would hang. */
export function exitCommand(): never {
  const isLookingUp = process.getActiveResourcesInfo().includes("GetAddrInfoReqWrap");
  if (isLookingUp) exitProcess(Number(process.exitCode ?? 0));

  process.exit();
}

/**
 * Node makes the pipes of its standard streams non-blocking, for all processes that share them, and undoes that only
 * in its own exit. The next command of a script would then fail on a full pipe. Call before any other exit.
 */
export function restoreBlockingPipes(): void {
  for (const name of ["stdin", "stdout", "stderr"] as const) {
    try {
      const { _handle: handle } = process[name] as { _handle?: { setBlocking?(isBlocking: boolean): void } };
      handle?.setBlocking?.(true);
    } catch {
      // The descriptor is closed, or of a kind that Node cannot open.
    }
  }
}

/** Does not use libc.ts, which cannot be loaded synchronously. */
function callLibcExit(code: number): void {
  try {
    const { dlopen } = process.getBuiltinModule("node:ffi");
    const { functions } = dlopen(null, { _exit: { arguments: ["int32"], return: "void" } });

    restoreBlockingPipes();
    functions._exit(code);
  } catch {
    // This build of Node lacks the module, or an option forbids it. Node then exits in its own way.
  }
}
