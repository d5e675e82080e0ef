/** `quorate cluster status`: reads the flags, and prints the survey and its diagnosis. */

import { type Diagnosis, entriesBehind, type Finding, type Health, leaderOf } from "@quorate/health";
import { sizeText } from "../commands/printer.ts";
import { ACCESS_OPTIONS, ASKING, accessOf } from "./access.ts";
import { accessFlags, followUp, ownCommand } from "./own-command.ts";
import { diagnoseSurvey, type SurveyedMember, type SurveyReport, survey } from "./survey.ts";
import { type OptionTable, type OptionValues, optionsText, readOptions, textOf, UsageError } from "./usage.ts";

export const STATUS_OPTIONS: OptionTable = {
  ...ACCESS_OPTIONS,
  "write-out": { type: "string", short: "w", value: "table", help: "table or json.", choices: ["table", "json"] },
  help: { type: "boolean", short: "h" },
};

const HELP = `Usage:

  quorate cluster status [flags]
    Show every member of a running cluster, Quorate's or etcd's, and say what is wrong with it.

Flags:
${optionsText(STATUS_OPTIONS)}
Each member has two seconds to answer, and two to log the user in.

Exit codes: 0 everything is well; 1 the cluster works but something is wrong; 2 nothing can be written, or nobody
answers or tells us anything, or arguments that make no sense.
`;

const EXIT_CODES: Readonly<Record<Health, number>> = { healthy: 0, degraded: 1, unknown: 2, down: 2 };

/** Resolves with the exit code. Throws {@link UsageError}. */
export async function statusCommand(args: readonly string[]): Promise<number> {
  const values = readOptions(args, STATUS_OPTIONS);
  if (values.help === true) {
    process.stdout.write(HELP);
    return 0;
  }
  const format = textOf(values, "write-out") ?? "table";
  if (format !== "table" && format !== "json") {
    throw new UsageError(`--write-out must be table or json, not ${JSON.stringify(format)}`);
  }
  const { addresses, credentials, local } = await accessOf(values);
  const seen = await survey({ addresses, credentials, ...ASKING });
  const diagnosis = diagnoseSurvey(seen, Date.now());
  const typed: Typed = {
    ctl: (words) => followUp(words, values, local),
    cluster: (words) => clusterFollowUp(words, values),
  };
  process.stdout.write((format === "json" ? jsonText : text)(seen.report, diagnosis, typed));
  return EXIT_CODES[diagnosis.health];
}

/** What has to be typed for a command of `quorate ctl`, and for one of `quorate cluster`. */
type Typed = Readonly<Record<"ctl" | "cluster", (words: string) => string>>;

/** A rescue works on the files of its machine, and takes no endpoints. The commands of `quorate cluster` ask for no password. */
function clusterFollowUp(words: string, values: OptionValues): string {
  const flags = words === "rescue" ? [] : accessFlags(values, null);
  const lacksPassword = flags.some((flag) => flag.startsWith("--user=")) && !process.env.ETCDCTL_PASSWORD;
  return [ownCommand(), "cluster", words, ...flags, ...(lacksPassword ? ["--password=PASSWORD"] : [])].join(" ");
}

function text(report: SurveyReport | null, { health, findings, leadership }: Diagnosis, typed: Typed): string {
  const lines = report === null ? [] : [tableText(report), ""];
  for (const [i, finding] of findings.entries()) {
    const { severity, commands = [], clusterCommand } = finding;
    lines.push(`${SEVERITIES[severity]}: ${sentencesOf(finding)}`);
    if (clusterCommand !== undefined) lines.push(`  ${typed.cluster(clusterCommand)}`);
    // What helps several members is said once, after the last of them.
    const isSaidNext = String(commands) === String(findings[i + 1]?.commands);
    if (isSaidNext) continue;
    if (clusterCommand !== undefined && commands.length > 0) lines.push("Or by hand:");
    lines.push(...commands.map((command) => `  ${typed.ctl(command)}`));
  }
  if (health === "healthy") lines.push(`Everything is well: ${leadership}`);
  return `${lines.join("\n")}\n`;
}

const SEVERITIES = { note: "Note", degraded: "Degraded", unknown: "Unknown", down: "DOWN" } as const;

function sentencesOf({ title, advice = "" }: Finding): string {
  return `${title} ${advice}`.trimEnd();
}

const COLUMNS = [
  "NAME",
  "ID",
  "ENDPOINT",
  "VERSION",
  "ROLE",
  "TERM",
  "INDEX",
  "APPLIED",
  "LAG",
  "DB SIZE",
  "IN USE",
  "ERRORS",
] as const;

/** In plain text, with a frame like that of etcdctl 3.6 and before. Each column is as wide as its widest cell. */
function tableText(report: SurveyReport): string {
  const rows = report.members.map((member) => rowOf(member, report));
  const widths = COLUMNS.map((column, i) => Math.max(column.length, ...rows.map((row) => row[i]!.length)));
  const rule = `+${widths.map((width) => "-".repeat(width + 2)).join("+")}+`;
  const line = (cells: readonly string[]): string =>
    `|${cells.map((cell, i) => ` ${cell.padEnd(widths[i]!)} `).join("|")}|`;
  return [rule, line(COLUMNS), rule, ...rows.map(line), rule].join("\n");
}

function rowOf(member: SurveyedMember, survey: SurveyReport): string[] {
  const { report } = member;
  const start = [member.name || "(not started)", member.id, member.endpoint];
  if (report === null) return [...start, "", roleOf(member), "", "", "", "", "", "", member.problem ?? ""];
  const { databaseBytes, databaseBytesInUse } = report;
  return [
    ...start,
    report.version,
    roleOf(member),
    String(report.term),
    String(report.committedIndex),
    String(report.appliedIndex),
    String(entriesBehind(member, survey)),
    sizeText(databaseBytes),
    databaseBytes === 0 ? "" : `${Math.round((100 * databaseBytesInUse) / databaseBytes)} %`,
    member.errors.join("; "),
  ];
}

function roleOf({ id, clientUrls, kind, isLearner, report }: SurveyedMember): string {
  const trouble = clientUrls.length === 0 ? "never started" : kind === "refusing" ? "refuses us" : "unreachable";
  if (report === null) return isLearner ? `learner, ${trouble}` : trouble;
  if (isLearner) return "learner";
  return report.leader === id ? "leader" : "follower";
}

function jsonText(report: SurveyReport | null, { health, quorum, findings }: Diagnosis, typed: Typed): string {
  const members = report?.members.map((member) => ({
    name: member.name,
    id: member.id,
    endpoint: member.endpoint,
    role: roleOf(member),
    isLearner: member.isLearner,
    isReachable: member.report !== null,
    problem: member.problem,
    lag: entriesBehind(member, report),
    ...(member.report === null
      ? {}
      : {
          version: member.report.version,
          leader: member.report.leader ?? "0",
          raftTerm: member.report.term,
          raftIndex: member.report.committedIndex,
          raftAppliedIndex: member.report.appliedIndex,
          dbSizeBytes: member.report.databaseBytes,
          dbSizeInUseBytes: member.report.databaseBytesInUse,
          dbSizeQuotaBytes: member.report.quotaBytes,
          errors: member.errors,
        }),
  }));
  const shown = {
    health,
    clusterId: report?.clusterId ?? null,
    leader: (report && leaderOf(report)?.id) ?? null,
    quorum,
    members: members ?? [],
    findings: findings.map((finding) => ({
      kind: finding.kind,
      severity: finding.severity,
      text: sentencesOf(finding),
      commands: (finding.commands ?? []).map(typed.ctl),
      clusterCommand: finding.clusterCommand === undefined ? null : typed.cluster(finding.clusterCommand),
    })),
  };
  return `${JSON.stringify(shown, null, 2)}\n`;
}
