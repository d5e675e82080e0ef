/** Hides Node's warnings about experimental features, which operators need not see. */

/** Returns the result of `run`, and drops the warnings that Node emits while it runs. */
export function withoutWarnings<T>(run: () => T): T {
  const { emitWarning } = process;
  process.emitWarning = () => {};
  try {
    return run();
  } finally {
    process.emitWarning = emitWarning;
  }
}
