/** Errors that only fail one request or operation, unlike a broken invariant (assert.ts). */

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
