/**
 * Sets V8 flags that move work from background threads to the main thread. A young-generation collection takes only a
 * fraction of a millisecond, but V8 waits for its helper threads. On a busy host, those first have to wait for a CPU.
 * During module loading, the helpers use several times more CPU time than they save.
 */

// Load node:v8 through getBuiltinModule, because an ES import would evaluate every export of the module.
const { setFlagsFromString } = process.getBuiltinModule("node:v8");

/** Sets the flags. Call it before the program's modules are loaded, if possible. */
export function disableV8HelperThreads(): void {
  setFlagsFromString("--no-parallel-scavenge");
  setFlagsFromString("--no-concurrent-sparkplug");
}
