/**
 * A child process for `file-lock.test.ts`. It tries to lock a file with one of the two lockers. It prints "held" if it
 * got the lock, and "taken" if another process has the lock. It then runs until it is killed or its stdin closes.
 *
 *   node file-locker.ts sqlite|description FILE
 */
import { descriptionLocker, sqliteLocker } from "../file-lock.ts";

const [way, file] = process.argv.slice(2) as [string, string];
const lockFile = way === "sqlite" ? sqliteLocker() : descriptionLocker();
process.stdout.write(lockFile(file) === null ? "taken" : "held");
process.stdin.resume();
