/**
 * Builds the program name that a command sends to members as its user agent, and that `quorate top` shows: "quorate get
 * (nightly.sh)".
 */
import { readFileSync } from "node:fs";
import { basename } from "node:path";
import { nullOnError } from "@quorate/platform";

/**
 * Returns the program name to send as the user agent. `words` is the command's name. Operands and flags are never
 * included, because they may contain secrets.
 */
export function programNameOf(words: string, parentLine: string = commandLineOf(process.ppid)): string {
  const [program = "", first = ""] = parentLine.split("\0");
  const isScript = /^((ba|da|k|z|a)?sh|python[\d.]*|perl|ruby)$/.test(basename(program)) && /^[^-]/.test(first);
  return `quorate ${words}${isScript ? ` (${basename(first)})` : ""}`;
}

/** Returns the NUL-separated command line of a process, or "" on systems without Linux's /proc. */
function commandLineOf(pid: number): string {
  return nullOnError(() => readFileSync(`/proc/${pid}/cmdline`, "utf8")) ?? "";
}
