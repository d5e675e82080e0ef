/**
 * Reads facts that may be unavailable without that being an error: /proc may be missing, a process may have exited or
 * belong to another user, and an optional file may not exist.
 */
import { readFileSync } from "node:fs";
import { nullOnError } from "@quorate/platform";

/** Returns the text of a file, or "" if it cannot be read. */
export function textOrEmpty(path: string, encoding: "utf8" | "latin1" = "utf8"): string {
  return nullOnError(() => readFileSync(path, encoding)) ?? "";
}
