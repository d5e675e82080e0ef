/**
 * Removes a directory as soon as this process has exited, even by SIGKILL. This is for secrets in files that need
 * names, and so cannot be unlinked in advance (unlinked-file.ts).
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { nodeProgram } from "./node-executable.ts";

/** The child's standard input is a pipe from this process, which the kernel closes when this process exits. */
const SCRIPT = `process.stdin.resume().on("close", () => require("node:fs").rmSync(process.env.REMOVED_PATH, { recursive: true, force: true, maxRetries: 3 }))`;

/**
 * Starts the process that removes the absolute `path`, which nothing else may ever use. That process has its own
 * session, so that a signal to this process group spares it. Rejects if it cannot be started.
 */
export async function removeAtExit(path: string): Promise<void> {
  const child = spawn(nodeProgram() ?? process.execPath, ["-e", SCRIPT], {
    detached: true,
    cwd: "/",
    stdio: ["pipe", "ignore", "ignore"],
    env: { ...process.env, NODE_OPTIONS: "", REMOVED_PATH: path },
  });
  await once(child, "spawn");
  child.unref();
}
