/**
 * A child process for `directory-lock.test.ts`. It tries to lock a directory, prints the result, and holds the lock
 * until it is killed or its stdin closes.
 *
 *   node lock-holder.ts DIRECTORY [earlier]     with the lock of earlier releases
 */
import { DirectoryLock } from "../directory-lock.ts";
import { EarlierLock } from "./earlier-lock.ts";

const directory = process.argv[2]!;
const Lock = process.argv[3] === "earlier" ? EarlierLock : DirectoryLock;
process.stdout.write("ready\n");
// Wait for a line on stdin, so that the test can start all competing processes at the same moment.
process.stdin.once("data", async () => {
  try {
    await Lock.acquire(directory);
    process.stdout.write("held\n");
  } catch (error) {
    process.stdout.write(`refused: ${error instanceof Error ? error.message : error}\n`);
    process.exitCode = 1;
    process.stdin.destroy();
  }
});
