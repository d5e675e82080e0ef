/** Starts a full garbage collection that does not block. It is a module of its own so that worker threads load little. */
import { measureMemory } from "node:vm";
import { withoutExperimentalWarning } from "./node-warnings.ts";

/**
 * Collects the calling thread's whole heap, and resolves when that has finished. Never rejects: after a failure, the
 * garbage only stays until V8's next collection.
 */
export async function collectInBackground(): Promise<void> {
  // An eager measurement is Node's only way to start a collection that marks in the background. `gc` would block the
  // event loop for the whole collection.
  await withoutExperimentalWarning(() => measureMemory({ execution: "eager" })).catch(() => {});
}
