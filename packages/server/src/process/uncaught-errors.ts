/** Exits on the first uncaught error, because a member whose state may be inconsistent must not respond to requests. */

import type { ZapLog } from "@quorate/host/log/zap-log";
import { exitProcess } from "@quorate/host/system/process-exit";
import { fenceAround } from "@quorate/host/system/write-fence";
import { BrokenInvariant } from "@quorate/platform";

/**
 * Installs handlers that log an uncaught error and exit the process, or the worker thread, with code 2. `notify` is
 * called before the exit and must not throw.
 */
export function exitOnUncaught(log: ZapLog, notify: (error: unknown) => void = () => {}): void {
  const end = (error: unknown): void => {
    // A member whose files are gone stops by itself, and an exit would lose what only its process still has.
    const { code, path } = (error ?? {}) as NodeJS.ErrnoException;
    if (code === "ENOENT" && path !== undefined && fenceAround(path)?.areGone()) return;
    log.log("panic", error instanceof BrokenInvariant ? error.message : "unexpected error", {
      error,
      stacktrace: error instanceof Error ? error.stack : undefined,
    });
    notify(error);
    exitProcess(2);
  };
  process.on("uncaughtException", end);
  process.on("unhandledRejection", end);
}

/** Returns an error whose message is the advice that `error` carries, or `error` itself if it carries none. */
export function withAdvice(error: Error): Error {
  const { advice } = error as { advice?: string };
  return advice === undefined ? error : new Error(advice, { cause: error });
}
