/**
 * Reads facts that may be unavailable without that being an error: /proc may be missing, a process may have exited or
 * belong to another user, and an optional file may not exist.
 */
import { readFileSync } from "node:fs";

/** Returns the result of `read`, or null if it throws. */
export function unlessFailing<T>(read: () => T): T | null {
  try {
    return read();
  } catch {
    return null;
  }
}

/** Returns the text of a file, or "" if it cannot be read. */
export function textOrEmpty(path: string, encoding: "utf8" | "latin1" = "utf8"): string {
  return unlessFailing(() => readFileSync(path, encoding)) ?? "";
}
