/** Text for a person, which may quote names and errors from the cluster. */
import { printable } from "@quorate/platform/terminal-text";

/** One line of output, or several. A newline inside a line is shown as `\n`. */
export type Lines = string | readonly string[];

/** Makes each line {@link printable}, and joins them without a final newline. */
export function printableLines(lines: Lines): string {
  return [lines].flat().map(printable).join("\n");
}

/** Formats the steps of a plan as a numbered list. */
export function stepLines(steps: readonly string[]): string[] {
  return steps.map((step, i) => `  ${i + 1}. ${step}`);
}
