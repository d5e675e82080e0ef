/**
 * A process that tries to lock a file in one of the two ways, says "held" or "taken", and stays until it is killed or its input
 * ends, for `file-lock.test.ts`.
 *
 *   node file-locker.ts sqlite|description FILE
 */
import { descriptionLocker, sqliteLocker } from "../file-lock.ts";

const [way, file] = process.argv.slice(2) as [string, string];
const lockFile = way === "sqlite" ? sqliteLocker()! : await descriptionLocker();
process.stdout.write(lockFile(file) === null ? "taken" : "held");
process.stdin.resume();
