/** The advice that error messages give for salvaging data from a corrupt data directory. */

import { shellQuote } from "@quorate/health";
import { hasWalElsewhere, type MemberPaths, stagedIn } from "@quorate/lifecycle";
import { NodeDisk } from "../system/disk.ts";

/**
 * Returns the `quorate cluster rescue` command line (which rebuilds a cluster from one member's data) for these
 * directories, quoted for a shell.
 */
export function rescueCommandFor(paths: MemberPaths): string {
  const wal = hasWalElsewhere(paths) ? ` --wal-dir ${shellQuote(paths.walDirectory)}` : "";
  return `quorate cluster rescue --data-dir ${shellQuote(paths.dataDirectory)}${wal}`;
}

/**
 * Returns the advice that an offline tool prints when it finds a corrupt data directory. The tool knows nothing about
 * the rest of the cluster. The text ends with the command to run, if one is needed.
 */
export function salvageAdvice(paths: MemberPaths): string {
  if (stagedIn(paths.dataDirectory, new NodeDisk()) !== null) {
    return "a rescue or a restore has prepared new data here: start the member once, and it quarantines the corrupt files";
  }
  return (
    "if other members are healthy, start this one, which tells how it gets its data from them. Otherwise salvage the directory, and " +
    `then start its member once: ${rescueCommandFor(paths)}`
  );
}

/**
 * Returns the advice to print with an error about an unsupported file format version. Such an error may also mean
 * corruption, because one flipped bit can change the version number. Returns null for any other error.
 */
export function formatAdvice(error: unknown, paths: MemberPaths): string | null {
  const { kind } = (error ?? {}) as { kind?: unknown };
  if (kind === "WalVersion") return `if no later release has run here, the file is corrupt: ${rescueCommandFor(paths)}`;
  if (kind !== "StorageVersion") return null;
  return `if no other release has run here, the file "version" there is corrupt: delete it, and run ${rescueCommandFor(paths)}`;
}
