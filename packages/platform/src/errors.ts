/** Two opposite kinds of errors: a broken invariant crashes the process, and a rejection only fails one request. */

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

/**
 * The base class for errors that reject a request. It has no stack trace: clients can cause any number of rejections,
 * the message explains them, and capturing the stack would take four times as long as the rest of the rejection.
 */
export abstract class Rejection extends Error {
  constructor(message: string, options?: ErrorOptions) {
    const { stackTraceLimit } = Error;
    Error.stackTraceLimit = 0;
    super(message, options);
    Error.stackTraceLimit = stackTraceLimit;
  }
}

/**
 * True if a system call failed because the volume is full, has no inodes left, or the user's disk quota is exhausted.
 */
export function isNoSpace(error: unknown): boolean {
  if (!(error instanceof Error) || !("code" in error)) return false;
  return error.code === "ENOSPC" || error.code === "EDQUOT";
}

/** True if {@link isNoSpace} holds for the error or for one of its causes. */
export function lacksSpace(error: unknown): boolean {
  return error instanceof Error && (isNoSpace(error) || lacksSpace(error.cause));
}
