/** Text for a person, which may quote names and errors from the cluster. */
import { printable } from "@quorate/platform/terminal-text";
import type { Lines } from "./errors.ts";
import { writeErr, writeOut } from "./output.ts";

/** Makes each line {@link printable}, and joins them without a final newline. */
export function printableLines(lines: Lines): string {
  return [lines].flat().map(printable).join("\n");
}

/** Prints lines to standard output. They may quote the cluster, so they are escaped. Fails like {@link writeOut}. */
export function printLine(lines: Lines): void {
  writeOut(`${printableLines(lines)}\n`);
}

/** Like {@link printLine}, to standard error. */
export function printWarning(lines: Lines): void {
  writeErr(`${printableLines(lines)}\n`);
}

/** Formats the steps of a plan as a numbered list. */
export function stepLines(steps: readonly string[]): string[] {
  return steps.map((step, i) => `  ${i + 1}. ${step}`);
}
