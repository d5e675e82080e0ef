/**
 * A child process for `file-lock.test.ts`. It tries to lock a file with one of the two lockers, prints "held" or
 * "taken", and runs until it is killed or its stdin closes.
 *
 *   node file-locker.ts sqlite|description FILE
 */
import { descriptionLocker, sqliteLocker } from "../file-lock.ts";

const [way, file] = process.argv.slice(2) as [string, string];
const lockFile = way === "sqlite" ? sqliteLocker()! : await descriptionLocker();
process.stdout.write(lockFile(file) === null ? "taken" : "held");
process.stdin.resume();
