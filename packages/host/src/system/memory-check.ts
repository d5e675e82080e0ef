/**
 * Lets the memory watch of a command (cli/src/memory) act while the event loop is blocked. In a member nobody listens,
 * and these calls do nothing. They go through channels, because the build gives each bundle its own copy of this file.
 */
const { channel } = process.getBuiltinModule("node:diagnostics_channel");

const checks = channel("quorate:memory-check");
const threadStarts = channel("quorate:thread-start");

/**
 * May collect garbage, or exit a command that is about to use up the memory. Each read of a database, WAL or snapshot
 * calls it, and so must any other loop that allocates for long. It is cheap enough for each key.
 */
export function checkMemory(): void {
  checks.publish(null);
}

export function onMemoryCheck(listener: () => void): void {
  checks.subscribe(listener);
}

/** Call before a worker thread starts. It maps half a gigabyte at once, which it hardly fills. */
export function announceThread(): void {
  threadStarts.publish(null);
}

export function onThreadStart(listener: () => void): void {
  threadStarts.subscribe(listener);
}
