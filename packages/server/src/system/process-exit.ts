/**
 * Exits the process without waiting for Node's other threads.
 *
 * `process.exit` waits for the work in Node's thread pool, such as a DNS lookup that gets no answer, and can deadlock
 * with V8's compiler threads (nodejs/node#54918). Meanwhile a stopped member would look alive to its service manager.
 */
import { isMainThread } from "node:worker_threads";

/** Like `process.exit`: runs the listeners of "exit", and in a worker thread ends only that thread. */
export function exitProcess(code: number): never {
  // Added now, this is the last listener.
  if (isMainThread) process.once("exit", () => callLibcExit(code));

  process.exit(code);
}

/** Does not use libc.ts, which cannot be loaded synchronously. */
function callLibcExit(code: number): void {
  try {
    const { dlopen } = process.getBuiltinModule("node:ffi");
    const { functions } = dlopen(null, { _exit: { arguments: ["int32"], return: "void" } });
    functions._exit(code);
  } catch {
    // This build of Node lacks the module, or an option forbids it. Node then exits in its own way.
  }
}
