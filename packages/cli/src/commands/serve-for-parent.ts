/**
 * Runs a member of `quorate cluster up`: like `quorate serve`, but the member shuts down when its parent process exits.
 * The member's standard input is a pipe from the parent, which never writes to it. The kernel closes that pipe when the
 * parent exits, even by kill -9. The member then shuts down as on SIGTERM.
 */
import { serve } from "@quorate/server";

/** An orphaned member kills itself if its graceful shutdown takes longer than this. */
const STOP_TIMEOUT_MS = 20_000;

/** Runs a member until the parent process exits. Resolves as {@link serve} does. */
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
  // Writing a log line fails once the parent has exited. That error must not crash the process before its graceful
  // shutdown.
  process.stderr.on("error", parentGone);
  process.stdout.on("error", parentGone);
  stdin.on("end", parentGone);
  stdin.on("error", parentGone);
  stdin.resume();
  return serve(flags);
}
