/** The name by which a command introduces itself to members, and which `quorate top` shows: "quorate get (nightly.sh)". */
import { readFileSync } from "node:fs";
import { basename } from "node:path";

/** `words` name the command. Its operands and flags are never told: they may be secret. */
export function programNameOf(words: string, parentLine: string = commandLineOf(process.ppid)): string {
  const [program = "", first = ""] = parentLine.split("\0");
  const isScript = /^((ba|da|k|z|a)?sh|python[\d.]*|perl|ruby)$/.test(basename(program)) && /^[^-]/.test(first);
  return `quorate ${words}${isScript ? ` (${basename(first)})` : ""}`;
}

/** The words of a process, each ended by a zero; "" where the system does not show them as Linux does. */
function commandLineOf(pid: number): string {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, "utf8");
  } catch {
    return "";
  }
}
