/**
 * `npm start` and `npm run quorate -- ...`: runs a checkout's `quorate` command, after installing and compiling if
 * necessary. The command runs in this process, so that a signal to npm reaches the member, which then shuts down
 * gracefully.
 */
import "./node-version.js";
import { spawnSync } from "node:child_process";
import { fileURLToPath, pathToFileURL } from "node:url";
import { isCompiled } from "./compiled-from.js";
import { install } from "./install.js";

install({ tools: "none" });
if (!isCompiled({ isWhole: false })) {
  // Build in a child process, so that the build's memory is freed before the member runs.
  const build = fileURLToPath(new URL("build.js", import.meta.url));
  const { status } = spawnSync(process.execPath, [build, "--to-run"], { stdio: ["ignore", "inherit", "inherit"] });
  if (status !== 0) process.exit(1);
}
const command = fileURLToPath(new URL("../dist/quorate.js", import.meta.url));
process.argv[1] = command;
await import(pathToFileURL(command).href);
