/** Two kinds of errors that mean opposite things: a broken invariant ends the process, a refusal answers a request. */

/**
 * Checks a claim about the program's own state, also in production. A false claim is a bug, never bad input. Nothing
 * may catch the error and carry on: the process ends, because a member whose state is in doubt must not answer.
 *
 * `claim` is a constant text, so that an assertion that holds builds no string.
 */
export function assert(condition: boolean, claim: string): asserts condition {
  if (!condition) throw new BrokenInvariant(claim);
}

/**
 * Call this first in a `catch` that takes any error and goes on, such as one of the disk: it throws a broken invariant on, after
 * which nothing may go on.
 */
export function throwIfBroken(error: unknown): void {
  if (error instanceof BrokenInvariant) throw error;
}

/** Thrown by {@link assert}. Only the handler that ends the process may catch it. */
export class BrokenInvariant extends Error {
  readonly kind = "BrokenInvariant";
  constructor(claim: string) {
    super(`broken invariant: ${claim}`);
    this.name = "BrokenInvariant";
  }
}

/**
 * An error for a refused request, which has no stack trace. Clients can cause any number of refusals, and the message says
 * what was wrong; recording the stack would take four times as long as the rest of the refusal.
 */
export abstract class Rejection extends Error {
  constructor(message: string, options?: ErrorOptions) {
    const { stackTraceLimit } = Error;
    Error.stackTraceLimit = 0;
    super(message, options);
    Error.stackTraceLimit = stackTraceLimit;
  }
}

/** Whether the system has rejected a call because the volume is full, has no inodes left, or the user's disk quota is used up. */
export function isNoSpace(error: unknown): boolean {
  if (!(error instanceof Error) || !("code" in error)) return false;
  return error.code === "ENOSPC" || error.code === "EDQUOT";
}

/** Whether {@link isNoSpace} holds for the error or for one of its causes. */
export function lacksSpace(error: unknown): boolean {
  return error instanceof Error && (isNoSpace(error) || lacksSpace(error.cause));
}
