/**
 * Sets V8 flags that move work from background threads to the main thread, for two reasons:
 *
 * - A young-generation collection takes only a fraction of a millisecond, but V8 waits for its helper threads. On a
 *   busy host, those first have to wait for a CPU. During module loading, the helpers use several times more CPU time
 *   than they save.
 * - Background compilation can deadlock (nodejs/node#54918). A compiler thread that needs a garbage collection waits
 *   for the main thread, while an exiting main thread waits for the compiler threads.
 */

// Load node:v8 through getBuiltinModule, because an ES import would evaluate every export of the module.
const { setFlagsFromString } = process.getBuiltinModule("node:v8");

/** Sets the flags. Call it before the program's modules are loaded, if possible. */
export function disableV8HelperThreads(): void {
  setFlagsFromString("--no-parallel-scavenge");
  setFlagsFromString("--no-concurrent-sparkplug");

  // Beside other threads, the flags of `stopBackgroundCodeBuilds` could abort V8.
  if (mayHaveOtherThreads()) setFlagsFromString("--no-maglev");
  else stopBackgroundCodeBuilds();
}

/** A module that Node loads before the program may have started a thread, as the loader of Yarn's Plug'n'Play does. */
function mayHaveOtherThreads(): boolean {
  const options = [...process.execArgv, process.env.NODE_OPTIONS ?? ""].join(" ");
  return /(^|[\s"])(-r|--require|--import|--loader|--experimental[-_]loader)\b/.test(options);
}

/**
 * Stops V8's Maglev compiler from building code on background threads. V8 reads --maglev-build-code-on-background twice
 * per function: on the background thread, and when the main thread takes the result. If the flag has changed in
 * between, V8 aborts ("Check failed: !deopt_data.is_null()"). Pending compilations are therefore finished first, with a
 * V8 intrinsic. That reaches only those of the calling thread.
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
