/**
 * Renders the tables of `quorate cluster status`: one for the members, and one each for the witness and the observers
 * if there are any.
 */

import {
  conditionText,
  entriesBehind,
  fullnessOf,
  isObserverMember,
  nameOf,
  type Observer,
  observersOf,
  observersText,
  type SelfReport,
  shortened,
  unlistedCount,
  witnessAccessText,
  witnessStatusOf,
  zoneOf,
} from "@quorate/health";
import { sizeText } from "@quorate/platform/formats";
import { printable, wrapped } from "@quorate/platform/terminal-text";
import type { MemberStatus, StatusReport } from "./status-report.ts";
import { borderedTable, fittedTable } from "./table-layout.ts";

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
  "RECLAIMABLE",
  "QUOTA USED",
  "ERRORS",
] as const;
/** The columns that follow ROLE, each only if some member has a value. */
const PLACEMENT_COLUMNS = [
  { title: "ZONE", of: zoneOf, unset: "" },
  { title: "PRIORITY", of: ({ report }: MemberStatus) => report?.leaderPriority, unset: "0" },
] as const;
const WITNESS_COLUMNS = ["WITNESS", "ID", "STATE", "ACCESS"] as const;
const OBSERVER_COLUMNS = ["OBSERVER", "ID", "ENDPOINT", "VERSION", "FOLLOWS", "APPLIED", "LAG", "STATE"] as const;
/**
 * The maximum number of rows in the table of observers. If there are more observers, only unhealthy ones are listed.
 */
const OBSERVER_ROWS_MAX = 10;

/** Returns the lines of the tables, followed by an empty line. `width` is that of a terminal, or null for a pipe. */
export function tablesOf(report: StatusReport, width: number | null = null): string[] {
  const shown = PLACEMENT_COLUMNS.filter(({ of }) =>
    report.members.some((each) => of(each, report.members) !== undefined),
  );
  const titles = shown.map(({ title }) => title);
  const cellsOf = (member: MemberStatus): string[] =>
    shown
      .map(({ of, unset }) => of(member, report.members) ?? (member.report === null ? "" : unset))
      .map((value) => shortened(String(value)));
  const at = COLUMNS.indexOf("ROLE") + 1;
  const members = tableText(
    [...COLUMNS.slice(0, at), ...titles, ...COLUMNS.slice(at)],
    report.members.map((member) => rowOf(member, report, width === null).toSpliced(at, 0, ...cellsOf(member))),
    width,
  );
  return [members, "", ...witnessLines(report, width), ...observerLines(report, width)];
}

function tableText(columns: readonly string[], rows: readonly string[][], width: number | null): string {
  return width === null ? borderedTable(columns, rows) : fittedTable(columns, rows, width);
}

function witnessLines({ members }: StatusReport, width: number | null): string[] {
  const witness = witnessStatusOf(members);
  if (witness === undefined) return [];
  const row = [witness.location, witness.id, witness.state, witnessAccessText(witness)];
  return [tableText(WITNESS_COLUMNS, [row], width), ""];
}

function observerLines(report: StatusReport, width: number | null): string[] {
  const all = observersOf(report);
  const isMany = all.length > OBSERVER_ROWS_MAX;
  const shown = isMany ? all.filter(({ condition }) => condition !== "well").slice(0, OBSERVER_ROWS_MAX) : all;
  const unlisted = unlistedCount(report, all);
  const rest = unlisted === 0 ? "-w json lists all." : `${unlisted} more are connected, which a member would list.`;
  const rows = shown.map((each) => observerRowOf(each, report));
  const lines = rows.length === 0 ? [] : [tableText(OBSERVER_COLUMNS, rows, width)];
  if (isMany || unlisted > 0) {
    const summary = `${observersText(all, report)} ${rest}`;
    lines.push(...(width === null ? [printable(summary)] : wrapped(summary, width)));
  }
  return lines.length === 0 ? [] : [...lines, ""];
}

function observerRowOf(observer: Observer, { members }: StatusReport): string[] {
  const { name, id, clientUrls, version, source, appliedIndex, entriesBehind: lag } = observer;
  const followed =
    source === null ? "" : nameOf(members.find((each) => each.id === source) ?? { id: source, name: "" });
  const endpoint = (clientUrls[0] ?? "").replace(/^https?:\/\//, "");
  return [name, id, endpoint, version, followed, `${appliedIndex}`, `${lag}`, conditionText(observer)].map(shortened);
}

/** Without `showsProblem`, an alarm and the reason why a member does not answer are left to their findings. */
function rowOf(member: MemberStatus, cluster: StatusReport, showsProblem: boolean): string[] {
  const { report } = member;
  const start = [member.name || "(not started)", member.id, member.endpoint];
  const release = shortened(member.release);
  const problem = showsProblem ? (member.problem ?? "") : "";
  if (report === null) return [...start, release, roleOf(member), "", "", "", "", "", "", "", problem];
  const { databaseBytes, databaseBytesInUse } = report;
  return [
    ...start,
    release,
    roleOf(member),
    String(report.term),
    String(report.committedIndex),
    String(report.appliedIndex),
    String(entriesBehind(member, cluster)),
    sizeText(databaseBytes),
    sizeText(Math.max(0, databaseBytes - databaseBytesInUse)),
    quotaUsedText(report),
    member.errors.filter((text) => showsProblem || !text.includes("alarm:")).join("; "),
  ];
}

/**
 * Returns how close the member is to rejecting writes, as a percentage; "" if it reports no limit. Quorate has separate
 * limits for live keys and for history, and the higher percentage is returned. For etcd, the percentage is the size of
 * the whole database file relative to its quota.
 */
function quotaUsedText({ space, databaseBytes, quotaBytes }: SelfReport): string {
  if (space === undefined && quotaBytes <= 0) return "";
  const share = space === undefined ? databaseBytes / quotaBytes : Math.max(...Object.values(fullnessOf(space)));
  return `${Math.floor(100 * share)} %`;
}

export function roleOf(member: MemberStatus): string {
  const { id, clientUrls, kind, isLearner, report } = member;
  if (kind === "foreign") return isLearner ? "learner" : "voter";
  const trouble = clientUrls.length === 0 ? "never started" : kind === "refusing" ? "refuses us" : "unreachable";
  if (report === null) return isLearner ? `learner, ${trouble}` : trouble;
  if (isLearner) return isObserverMember(member) ? "observer" : "learner";
  return report.leader === id ? "leader" : "follower";
}
