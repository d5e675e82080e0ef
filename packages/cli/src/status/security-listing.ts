/** Renders the section that `quorate cluster status --security` adds to the table. */
import type { SecurityCheck } from "@quorate/health";
import { wrapped } from "@quorate/platform/terminal-text";
import { printableLines } from "../command/lines.ts";

/**
 * Returns the section as complete lines, beginning with an empty one. `checks` is empty if no member responded. `width`
 * is that of a terminal.
 */
export function securityText(checks: readonly SecurityCheck[], width?: number): string {
  const lines = checks.length === 0 ? ["Not checked, because no member responded."] : checks.flatMap(linesOf);
  const fitted = (line: string): string[] =>
    width === undefined ? [line] : wrapped(line, width, /^ */.exec(line)![0], "    ");
  return `\nInsecure settings:\n${printableLines(lines.flatMap(fitted))}\n`;
}

function linesOf(check: SecurityCheck): string[] {
  const name = check.isObserver ? `observer ${check.name}` : check.name;
  if (!check.isChecked) return [`${name}: not checked, because ${check.reason}.`];
  const { insecureSettings } = check;
  return [
    `${name}: ${insecureSettings.length === 0 ? "none" : insecureSettings.length} found.`,
    ...insecureSettings.flatMap(({ id, risk, remedy }) => [`  ${id}: ${risk}`, `    Remedy: ${remedy}`]),
  ];
}
