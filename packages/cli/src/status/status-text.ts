/**
 * Renders the report of `quorate cluster status` as text. Scripts read the form for a pipe, which has every column, and
 * one line for each finding. The form for a terminal fits its width, and has the short form of each finding.
 */
import {
  backupsText,
  type Diagnosis,
  type Finding,
  holdingsIn,
  holdingsText,
  namedReportsOf,
  nameOf,
  sentencesOf,
} from "@quorate/health";
import { printable, wrapped } from "@quorate/platform/terminal-text";
import { printableLines } from "../command/lines.ts";
import type { CommandFormatter } from "../connection/suggested-commands.ts";
import type { StatusReport } from "./status-report.ts";
import { tablesOf } from "./status-tables.ts";

const SEVERITIES = { note: "Note", degraded: "Degraded", unknown: "Unknown", down: "DOWN" } as const;
const ALL_WELL = "Everything is well";
const OTHERWISE_WELL = "Otherwise the cluster is healthy";
const STATUS_ONLY_NOTE = "Members of etcd do not report on their disks, memory and clients:";
const FINDING_IDS_LABEL = "IDs in docs/reference/findings.md:";
const FULL_TEXT_HINT = 'For the causes and the rarer cases, add "| cat" or "-w json" to the status command.';
/** The terminal's codes for the color of each severity. */
const COLORS = { note: 36, degraded: 33, unknown: 33, down: 31 } as const;

export interface Screen {
  readonly width: number;
  readonly hasColor: boolean;
  /** False where the reader cannot type a pipe, as in the playground. */
  readonly hasShell: boolean;
}

/** Returns complete lines for a pipe or a file. */
export function statusText(report: StatusReport | null, diagnosis: Diagnosis, formatter: CommandFormatter): string {
  const { health, findings, leadership } = diagnosis;
  const lines = findings.flatMap((finding, i) => [
    `${SEVERITIES[finding.severity]}: ${sentencesOf(finding)}`,
    ...commandLines(finding, findings[i + 1], formatter),
  ]);
  // The IDs have a line of their own, because scripts match both ends of a finding's line.
  const ids = new Set(findings.map(({ kind }) => kind));
  if (ids.size > 0) lines.push(`${FINDING_IDS_LABEL} ${[...ids].join(", ")}`);
  lines.push(...remarksOn(report));

  // Scripts wait for the first of these, so other notes leave it in place.
  const lacksBackup = findings.some(({ kind }) => kind === "backup-pending");
  if (health === "healthy") lines.push(`${lacksBackup ? OTHERWISE_WELL : ALL_WELL}: ${leadership}`);
  return `${[...(report === null ? [] : tablesOf(report)), printableLines(lines)].join("\n")}\n`;
}

/** Returns complete lines for a terminal. Only a command may be wider than the screen, so that it can be copied. */
export function statusScreen(
  report: StatusReport | null,
  { health, findings, leadership }: Diagnosis,
  formatter: CommandFormatter,
  { width, hasColor, hasShell }: Screen,
): string {
  const blocks = findings.map((finding, i) => {
    const { severity, kind } = finding;
    const { title, advice = "", remoteCommand } = { ...finding, ...finding.brief };
    const commands = commandLines(finding, findings[i + 1], formatter);
    if (remoteCommand !== undefined) commands.push(`  quorate ${remoteCommand}`);
    const headline = wrapped(`${SEVERITIES[severity]}: ${title} [${kind}]`, width, "", "  ");
    return [
      ...headline.map((line) => (hasColor ? `\x1b[1;${COLORS[severity]}m${line}\x1b[0m` : line)),
      ...wrapped(advice, width, "  "),
      ...commands.map((line) => `  ${printable(line)}`),
    ];
  });
  const verdict = findings.length === 0 ? ALL_WELL : OTHERWISE_WELL;
  const last = [...remarksOn(report), ...(health === "healthy" ? [`${verdict}: ${leadership}`] : [])];
  const isShortened = findings.some((each) => sentencesOf({ ...each, ...each.brief }) !== sentencesOf(each));
  if (isShortened && hasShell) last.push(FULL_TEXT_HINT);
  if (last.length > 0) blocks.push(last.flatMap((text) => wrapped(text, width)));
  const tables = report === null ? [] : tablesOf(report, width);
  return `${[...tables, blocks.map((lines) => lines.join("\n")).join("\n\n")].join("\n")}\n`;
}

/** If the `next` finding suggests the same commands, they are left to it. */
function commandLines(finding: Finding, next: Finding | undefined, formatter: CommandFormatter): string[] {
  const { ownCommands = [], commands = [], clusterCommand } = finding;
  const lines: string[] = [];
  if (String(ownCommands) !== String(next?.ownCommands))
    lines.push(...ownCommands.map((words) => `  ${formatter.own(words)}`));
  if (clusterCommand !== undefined) lines.push(`  ${formatter.cluster(clusterCommand)}`);
  if (String(commands) === String(next?.commands)) return lines;
  if (clusterCommand !== undefined && commands.length > 0) lines.push("Or by hand:");
  return [...lines, ...commands.map((command) => `  ${formatter.ctl(command)}`)];
}

function remarksOn(report: StatusReport | null): string[] {
  const members = report?.members ?? [];
  const statusOnly = members.filter(({ isStatusOnly }) => isStatusOnly).map(nameOf);
  const unchecked = statusOnly.length === 0 ? "" : `${STATUS_ONLY_NOTE} ${statusOnly.join(", ")}.`;
  return [unchecked, holdingsText(holdingsIn(namedReportsOf(members))), backupsText(members)].filter(
    (text) => text !== "",
  );
}
