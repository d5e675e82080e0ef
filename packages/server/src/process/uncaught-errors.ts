/** Ends a member at the first error that nothing has caught: a member that doubts its own state must not answer. */
import { BrokenInvariant } from "@quorate/platform";
import type { ZapLog } from "../log/zap-log.ts";

/**
 * Ends the process, or the thread if this is not the main one, with the code 2. `notify` is called before that, and must not throw.
 */
export function exitOnUncaught(log: ZapLog, notify: (error: unknown) => void = () => {}): void {
  const end = (error: unknown): void => {
    log.log("panic", error instanceof BrokenInvariant ? error.message : "unexpected error", {
      error,
      stacktrace: error instanceof Error ? error.stack : undefined,
    });
    notify(error);
    process.exit(2);
  };
  process.on("uncaughtException", end);
  process.on("unhandledRejection", end);
}

/** Returns an error whose message is the advice that `error` carries, or `error` itself if it carries none. */
export function withAdvice(error: Error): Error {
  const { advice } = error as { advice?: string };
  return advice === undefined ? error : new Error(advice, { cause: error });
}
