/** Finds a Node for child processes, also after an upgrade has removed the directory of the one that runs this process. */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";

const PROBE_MS = 5000;

/**
 * The program to pass to `spawn`: process.execPath, or else the first of these that starts:
 *  - /proc/self/exe, by which Linux runs this very Node although it has no name any more. That fails if its libraries are gone too;
 *  - `node` on the PATH.
 *
 * Blocks for the start of a process if process.execPath is gone. Null if none starts.
 */
export function nodeProgram(): string | null {
  if (existsSync(process.execPath)) return process.execPath;
  const env = { ...process.env, ELECTRON_RUN_AS_NODE: "1" };
  const found = ["/proc/self/exe", "node"].find(
    (program) => spawnSync(program, ["--version"], { env, stdio: "ignore", timeout: PROBE_MS }).status === 0,
  );
  return found ?? null;
}
