/**
 * Sets V8 flags that move work from background threads to the main thread.
 *
 * - A young-generation collection takes a fraction of a millisecond. V8 waits for its helper threads, which on a busy
 *   host first have to wait for a CPU. During module loading they use several times the CPU time that they save the
 *   main thread.
 * - A compiler thread that needs a garbage collection waits for the main thread, and an exiting main thread waits for
 *   the compiler threads, so the two can deadlock (nodejs/node#54918).
 */

// Load node:v8 through getBuiltinModule, because an ES import would evaluate every export of the module.
const { setFlagsFromString } = process.getBuiltinModule("node:v8");

/** Sets the flags. Call it before the program's modules are loaded, if possible. */
export function disableV8HelperThreads(): void {
  setFlagsFromString("--no-parallel-scavenge");
  setFlagsFromString("--no-concurrent-sparkplug");
  const major = Number.parseInt(process.versions.node, 10);
  if (major >= 24) stopBackgroundCodeBuilds();
  // Node 20 has no Maglev compiler, and Node 22 disables it from 22.9 on. On these versions, setting the flags of
  // `stopBackgroundCodeBuilds` would make Node recompile its own modules, which takes as long as starting Node.
  else if (major > 20) setFlagsFromString("--no-maglev");
}

/**
 * Stops V8's Maglev compiler from building code on background threads. V8 reads --maglev-build-code-on-background twice
 * per function: on the background thread, and when the main thread takes the result. If the flag has changed in
 * between, V8 aborts ("Check failed: !deopt_data.is_null()"). Pending compilations are therefore finished first, with a
 * V8 intrinsic.
 */
function stopBackgroundCodeBuilds(): void {
  const { Script } = process.getBuiltinModule("node:vm");
  setFlagsFromString("--allow-natives-syntax");
  try {
    const finishing = new Script("%FinalizeOptimization()");
    finishing.runInThisContext();
    setFlagsFromString("--no-maglev-build-code-on-background");
  } catch {
    // Ignore the error: a later V8 may lack the intrinsic that finishes pending compilations. V8 then keeps building
    // code in the background.
  } finally {
    setFlagsFromString("--no-allow-natives-syntax");
  }
}
