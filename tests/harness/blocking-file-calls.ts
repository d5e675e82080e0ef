/**
 * Preloaded into a member with --import. Prints a line to stderr for each synchronous call of the main thread that
 * writes, fsyncs or changes a directory below $QUORATE_WATCHED_DIRECTORY. Linux only.
 */
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { isMainThread } from "node:worker_threads";

const CALLS =
  "appendFile chmod copyFile cp fdatasync fsync ftruncate link mkdir open rename rm rmdir truncate unlink write writeFile writev";

const directory = process.env.QUORATE_WATCHED_DIRECTORY!;
const { writeSync } = fs;
const functions = fs as unknown as Record<string, (...args: unknown[]) => unknown>;

function creates(flags: unknown): boolean {
  return typeof flags === "number" ? (flags & fs.constants.O_CREAT) !== 0 : /[aw]/.test(String(flags ?? "r"));
}

function pathOf(target: unknown): string {
  return typeof target === "number" ? fs.readlinkSync(`/proc/self/fd/${target}`) : String(target);
}

for (const call of isMainThread ? CALLS.split(" ") : []) {
  const original = functions[`${call}Sync`]!;
  functions[`${call}Sync`] = (...args) => {
    const path = pathOf(args[0]);
    if (path.startsWith(directory) && (call !== "open" || creates(args[1]))) {
      writeSync(2, `${JSON.stringify({ msg: "blocking file call", call, path })}\n`);
    }
    return original(...args);
  };
}
syncBuiltinESMExports();
