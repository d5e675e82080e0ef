/**
 * Node prints a warning at the first use of an experimental API, which would be a stray line in a member's JSON log, and
 * which no operator can act on. Its only switch is an option of the `node` command. A library cannot set that, and it
 * would also hide the warnings that the host program should get. So the warning is dropped for one synchronous call.
 */

/** Returns the result of `run`. Other kinds of warnings are emitted as usual. */
export function withoutExperimentalWarning<T>(run: () => T): T {
  const { emitWarning } = process;
  process.emitWarning = (...given: unknown[]) => {
    if (given[1] !== "ExperimentalWarning") Reflect.apply(emitWarning, process, given);
  };
  try {
    return run();
  } finally {
    process.emitWarning = emitWarning;
  }
}
