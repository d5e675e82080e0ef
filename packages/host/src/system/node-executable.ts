/** Finds a Node executable for child processes, even if an upgrade has removed the one that runs this process. */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";

const PROBE_MS = 5000;

/**
 * Returns the executable to pass to `spawn`: process.execPath if it exists, otherwise the first of these that starts:
 * - /proc/self/exe, through which Linux can run the deleted executable, unless its libraries are gone too;
 * - `node` on the PATH.
 *
 * If process.execPath is gone, this blocks while it tries to start a process. Returns null if none starts.
 */
export function nodeProgram(): string | null {
  // A file that cannot be seen cannot be run either.
  if (existsSync(process.execPath)) return process.execPath;
  const env = { ...process.env, ELECTRON_RUN_AS_NODE: "1" };
  const found = ["/proc/self/exe", "node"].find(
    (program) => spawnSync(program, ["--version"], { env, stdio: "ignore", timeout: PROBE_MS }).status === 0,
  );
  return found ?? null;
}
