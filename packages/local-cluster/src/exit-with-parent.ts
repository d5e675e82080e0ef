/**
 * Runs a member of `quorate cluster up`: like `quorate serve`, but it stops when its parent process has ended. The parent
 * holds the writing end of the member's standard input and never writes to it. The system closes it when the parent ends,
 * even by kill -9, and the member then stops as if by SIGTERM.
 */
import { serve } from "@quorate/server";

/** A member without a parent is killed if it has not stopped by itself after this time. */
const STOP_TIMEOUT_MS = 20_000;

/** Resolves with the exit code; never resolves if a signal ends the process. */
export function serveWhileParentLives(flags: readonly string[]): Promise<number> {
  const { stdin } = process;
  let isOrphaned = false;
  const parentGone = (): void => {
    if (isOrphaned) return;
    isOrphaned = true;
    process.stderr.write("quorate: the command that started this member has exited; stopping\n");
    setTimeout(() => process.kill(process.pid, "SIGKILL"), STOP_TIMEOUT_MS);
    process.kill(process.pid, "SIGTERM");
  };
  // Writing a log line fails once the parent is gone. That must not end the process before it has stopped in order.
  process.stderr.on("error", parentGone);
  process.stdout.on("error", parentGone);
  stdin.on("end", parentGone);
  stdin.on("error", parentGone);
  stdin.resume();
  return serve(flags);
}
