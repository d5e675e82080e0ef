/**
 * The Finding type (one problem or note in the output of `cluster status`), and shared text helpers. Every other file
 * in this directory checks one topic, as a function from a report to a list of findings. diagnosis.ts calls them all.
 */
import { type Alarm, type ClusterReport, nameOf, type ReportedMember, type SelfReport } from "../report.ts";

export type FindingKind =
  | "alarm"
  | "audit-log"
  | "audit-log-gap"
  | "backup-fails"
  | "backup-lacks-ca"
  | "backup-overdue"
  | "backup-recipients-differ"
  | "backup-unencrypted"
  | "backups-kept"
  | "backups-on-own-disk"
  | "backups-pile-up"
  | "backups-stopped"
  | "backups-shared"
  | "behind"
  | "ca-key-left"
  | "ca-key-missing"
  | "ca-old-clients"
  | "ca-rotation"
  | "certificate"
  | "clock"
  | "connections"
  | "cut-off"
  | "database-damaged"
  | "database-nearly-full"
  | "descriptors"
  | "different-data"
  | "disagreement"
  | "disk-hangs"
  | "even-voters"
  | "foreign-endpoint"
  | "greedy-client"
  | "history-nearly-full"
  | "large-revision"
  | "learner"
  | "membership-differs"
  | "memory"
  | "no-answer"
  | "no-leader"
  | "no-margin"
  | "no-quorum"
  | "not-admitted"
  | "observer-behind"
  | "observer-cut-off"
  | "observer-follows-nobody"
  | "observer-gone"
  | "observer-silent"
  | "peer-url-differs"
  | "registry-lost"
  | "registry-unsynced"
  | "relayed"
  | "round-trip"
  | "silent-endpoint"
  | "slow"
  | "slow-disk"
  | "split"
  | "unmerged-writes"
  | "unreachable"
  | "unsynced"
  | "version-skew"
  | "election-timeout-skew"
  | "volume-nearly-full"
  | "witness-engaged"
  | "witness-rejects"
  | "witness-surplus"
  | "witness-unavailable"
  | "zone-quorum";

/**
 * One problem or note that the health diagnosis reports, with advice and suggested commands. Uppercase words in the
 * commands are placeholders for the operator to fill in. The code that displays a command adds the connection flags.
 */
export interface Finding {
  readonly kind: FindingKind;
  /**
   * How serious the finding is. "note": nothing is wrong, but the finding is worth knowing. "degraded": the cluster
   * works, but with reduced safety.
   */
  readonly severity: "note" | "degraded" | "unknown" | "down";
  /** One sentence that states the problem. */
  readonly title: string;
  /** Further sentences: the consequences, and what to do. */
  readonly advice?: string;
  /**
   * The ID of the affected member or observer (read replica), if exactly one is affected. Log output uses this ID to
   * avoid repetition: a problem is not logged again if one with the same `memberId` and `kind` was already logged.
   */
  readonly memberId?: string;
  /**
   * True if the problem affects only an observer (read replica). Such a problem does not make it less safe to restart
   * or replace members.
   */
  readonly isAboutObserver?: boolean;
  /** Suggested `quorate` commands, in order, such as "top --since 5m". They accept the flags of `quorate ctl`. */
  readonly ownCommands?: readonly string[];
  /** Suggested `quorate ctl` commands, in order, such as "defrag --cluster". */
  readonly commands?: readonly string[];
  /**
   * A suggested `quorate cluster` subcommand, such as "replace m2". If the `commands` field is also set, that field
   * lists the equivalent manual steps.
   */
  readonly clusterCommand?: string;
  /** The alarm that the finding is about. The alarm can be disarmed after the other suggested commands have run. */
  readonly alarm?: Alarm;
}

/** Creates a finding. `more` holds the optional fields: advice, commands, member and alarm. */
export function finding(
  severity: Finding["severity"],
  kind: FindingKind,
  title: string,
  more: Omit<Finding, "severity" | "kind" | "title"> = {},
): Finding {
  return { kind, severity, title, ...more };
}

/** True if this {@link Finding.clusterCommand} finds its cluster by the local data directory, and takes no endpoints. */
export function isLocalCommand(clusterCommand: string): boolean {
  return /^(rescue|certificates --(rotate-ca|drop-old-clients))$/.test(clusterCommand);
}

/** Joins the title and the advice into one text. */
export function sentencesOf({ title, advice = "" }: Finding): string {
  return `${title} ${advice}`.trimEnd();
}

export function isReachable({ kind }: ReportedMember): boolean {
  return kind === "reported" || kind === "foreign";
}

/** A member's own health report, together with its name. */
export type NamedReport = SelfReport & { readonly name: string };

export function namedReportsOf(members: readonly ReportedMember[]): readonly NamedReport[] {
  return members.flatMap((member) => (member.report === null ? [] : { ...member.report, name: nameOf(member) }));
}

/** The command that shows which clients caused the recent load. */
export const RECENT_LOAD = "top --since 5m";
/** The command for a rolling restart of all members. */
export const ROLL = "roll --run COMMAND";

/**
 * Returns the command that replaces a member. It uses the member's ID if the name is not a single shell word, looks
 * like a flag, or is not unique.
 */
export function replaceCommand(member: ReportedMember | undefined, { members }: ClusterReport): string {
  if (member === undefined) return "replace NAME";
  const { id, name } = member;
  const isClear = !name.startsWith("-") && members.every((each) => each.id === id || each.name !== name);
  return `replace ${isClear ? asWord(name, id) : id}`;
}

/** Returns `text` if it is safe as one unquoted shell word, and otherwise the placeholder `otherwise`. */
export function asWord(text = "", otherwise: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : otherwise;
}

export function failures(count: number): string {
  return count === 0 ? "no failure" : count === 1 ? "1 failure" : `${count} failures`;
}

/** Formats a duration like "0.4 ms", "120 ms", "1.5 s", "12 min" or "3 h". */
export function durationText(ms: number): string {
  if (ms < 9.95) return `${ms.toFixed(1)} ms`;
  if (ms < 999.5) return `${Math.round(ms)} ms`;
  if (ms < 120_000) return `${(ms / 1000).toFixed(1)} s`;
  return ms < 7_200_000 ? `${Math.round(ms / 60_000)} min` : `${Math.round(ms / 3_600_000)} h`;
}

/** Returns the median (the lower of the two middle values for an even count); undefined if there are no values. */
export function medianOf(values: readonly number[]): number | undefined {
  return [...values].sort((a, b) => a - b)[(values.length - 1) >> 1];
}
