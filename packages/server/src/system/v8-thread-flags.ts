/**
 * Has V8 do on a process's main thread what it would by default share with helper threads.
 *
 * - Collecting young objects takes some tenths of a millisecond. V8 waits for its helpers, and on a busy machine those have to wait for
 *   a processor first. While a program is being loaded they take as much processor time as the main thread saves, several times over.
 * - A helper that makes machine code and needs a garbage collection waits for the main thread. A main thread that exits waits for the
 *   helpers, so the two may wait for each other for ever (nodejs/node#54918).
 */

// An ES import would evaluate every export of the module.
const { setFlagsFromString } = process.getBuiltinModule("node:v8");

/** To be called before the program is loaded, if possible. */
export function disableV8HelperThreads(): void {
  setFlagsFromString("--no-parallel-scavenge");
  setFlagsFromString("--no-concurrent-sparkplug");
  const major = Number.parseInt(process.versions.node, 10);
  if (major >= 24) stopBackgroundCodeBuilds();
  // Node 20 has no such compiler, and 22.9 and later ones of its kind do not use theirs. They would take the flag above for a reason to
  // compile their own modules anew, which takes as long as starting Node.
  else if (major > 20) setFlagsFromString("--no-maglev");
}

/**
 * V8 looks at this flag twice for each function: on the helper, and when the main thread takes the result. If it has changed in between,
 * V8 ends the process ("Check failed: !deopt_data.is_null()"). So what the helpers have begun is finished first, by V8's own function.
 */
function stopBackgroundCodeBuilds(): void {
  const { Script } = process.getBuiltinModule("node:vm");
  setFlagsFromString("--allow-natives-syntax");
  try {
    const finishing = new Script("%FinalizeOptimization()");
    finishing.runInThisContext();
    setFlagsFromString("--no-maglev-build-code-on-background");
  } catch {
    // A later V8 has no such function, and keeps its helpers.
  } finally {
    setFlagsFromString("--no-allow-natives-syntax");
  }
}
