/** Generates docs/reference/findings.md from the table of findings: `npm run docs:findings`. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { FINDINGS, type FindingKind } from "../../packages/health/src/finding-table.ts";

export const REFERENCE_PATH: string = join(import.meta.dirname, "../reference/findings.md");
const TABLE_PATH = join(import.meta.dirname, "../../packages/health/src/finding-table.ts");

const INTRODUCTION = `# Findings of \`cluster status\`

A finding is a problem that \`quorate cluster status\` has found. The command prints its ID, such as \`unreachable\`, which you can look up here.
In \`-w json\` and in the log output, the ID is \`kind\`. The usual severity comes first: \`down\` and \`unknown\` make the exit code 2, and \`degraded\` 1.
A finding's own advice is more exact, and comes with its commands. \`npm run docs:findings\` generates this page.
`;

/** Matches the comment that begins a section, or a row's comment with the row's ID. */
const SECTION_OR_ROW = /^ {2}(?:\/\/ (.+)|\/\*\* (.+) \*\/\n {2}"?([a-z-]+)"?:)/gm;

/** Returns the Markdown of the whole page. The meanings are comments, so that the package does not carry them twice. */
export function findingReference(): string {
  const lines = [...readFileSync(TABLE_PATH, "utf8").matchAll(SECTION_OR_ROW)].map(([, section, meaning, kind]) => {
    if (section !== undefined)
      return `\n## ${section}\n\n| ID | Severity | Meaning | Remedy |\n| --- | --- | --- | --- |\n`;
    const [severities, remedy] = FINDINGS[kind as FindingKind];
    return `| \`${kind}\` | ${severities.join(", ")} | ${cell(meaning!)} | ${cell(remedy)} |\n`;
  });
  return INTRODUCTION + lines.join("");
}

function cell(text: string): string {
  return text.replace(/\.$/, "").replace(/"([^"]+)"|(?<= )(--[a-z-]+)/g, "`$1$2`");
}

if (import.meta.main) writeFileSync(REFERENCE_PATH, findingReference());
