/** Assertions. A broken invariant crashes the process. This file also runs in the console, so it uses nothing of Node. */

/**
 * Checks an invariant of the program's own state, also in production. A failure is a bug, never bad input. No code may
 * catch the error and continue: the process exits, because a member with a possibly inconsistent state must not serve
 * requests.
 *
 * `claim` must be a constant, so that a passing assertion builds no string.
 */
export function assert(condition: boolean, claim: string): asserts condition {
  if (!condition) throw new BrokenInvariant(claim);
}

/**
 * Rethrows the error if it is a failed assertion (BrokenInvariant). A `catch` that handles arbitrary errors, such as
 * disk errors, and then continues must call this first.
 */
export function throwIfBroken(error: unknown): void {
  if (error instanceof BrokenInvariant) throw error;
}

/** Returns the result of `work`, or null if it throws anything but a failed assertion. */
export function nullOnError<T>(work: () => T): T | null {
  try {
    return work();
  } catch (error) {
    throwIfBroken(error);
    return null;
  }
}

/** Thrown by {@link assert}. Only the handler that exits the process may catch it. */
export class BrokenInvariant extends Error {
  readonly kind = "BrokenInvariant";
  constructor(claim: string) {
    super(`broken invariant: ${claim}`);
    this.name = "BrokenInvariant";
  }
}
