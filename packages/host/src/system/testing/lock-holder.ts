/**
 * A child process for `directory-lock.long.test.ts`. It tries to lock a directory, prints the result, and holds the lock
 * until it is killed or its stdin closes.
 *
 *   node lock-holder.ts DIRECTORY [COPY]
 *
 * With COPY, it copies the directory there once it holds the lock.
 */
import { cpSync } from "node:fs";
import { DirectoryLock } from "../directory-lock.ts";

const [directory, copy] = process.argv.slice(2) as [string, string?];
process.stdout.write("ready\n");
// Wait for a line on stdin, so that the test can start all competing processes at the same moment.
process.stdin.once("data", async () => {
  try {
    await DirectoryLock.acquire(directory);
    if (copy !== undefined) cpSync(directory, copy, { recursive: true });
    process.stdout.write("held\n");
  } catch (error) {
    process.stdout.write(`refused: ${error instanceof Error ? error.message : error}\n`);
    process.exitCode = 1;
    process.stdin.destroy();
  }
});
