/**
 * What a finding is, and the words that several of them share. Each other file of this folder has the findings of one topic, as a
 * function from a report to a list; diagnosis.ts calls them all.
 */
import { type Alarm, type ClusterReport, nameOf, type ReportedMember, type SelfReport } from "../report.ts";

export type FindingKind =
  | "alarm"
  | "backup-fails"
  | "backup-overdue"
  | "backups-kept"
  | "backups-pile-up"
  | "backups-stopped"
  | "backups-shared"
  | "behind"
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
  | "volume-nearly-full";

/** In commands, words in capitals are for the operator to fill in. Whoever shows a command adds what it takes to reach the cluster. */
export interface Finding {
  readonly kind: FindingKind;
  /** "note": nothing is wrong; worth knowing. "degraded": the cluster works, but less safely than it could. */
  readonly severity: "note" | "degraded" | "unknown" | "down";
  /** A sentence that says what is wrong. */
  readonly title: string;
  /** More sentences: what follows from it, and what to do. */
  readonly advice?: string;
  /** The member or observer at which the trouble is, if it is one. With the kind it tells the log that a finding is the same as before. */
  readonly memberId?: string;
  /** The trouble is an observer's, so it makes nothing less safe that is done to the members. */
  readonly isAboutObserver?: boolean;
  /** Commands of `quorate` itself that help, in order, as in "top --since 5m". They take the flags of `quorate ctl`. */
  readonly ownCommands?: readonly string[];
  /** Commands of `quorate ctl` that help, in order, as in "defrag --cluster". */
  readonly commands?: readonly string[];
  /** A command of `quorate cluster` that helps, as in "replace m2". If there are `commands` too, they are the same by hand. */
  readonly clusterCommand?: string;
  /** The finding is about this alarm, which can be disarmed when the rest is done. */
  readonly alarm?: Alarm;
}

/** `more`: the advice, the commands, the member and the alarm. */
export function finding(
  severity: Finding["severity"],
  kind: FindingKind,
  title: string,
  more: Omit<Finding, "severity" | "kind" | "title"> = {},
): Finding {
  return { kind, severity, title, ...more };
}

/** The title and the advice as one text. */
export function sentencesOf({ title, advice = "" }: Finding): string {
  return `${title} ${advice}`.trimEnd();
}

export function isReachable({ kind }: ReportedMember): boolean {
  return kind === "reported" || kind === "foreign";
}

/** What a member has told of itself, with its name. */
export type NamedReport = SelfReport & { readonly name: string };

export function namedReportsOf(members: readonly ReportedMember[]): readonly NamedReport[] {
  return members.flatMap((member) => (member.report === null ? [] : { ...member.report, name: nameOf(member) }));
}

/** The command that shows which clients have kept members busy. */
export const RECENT_LOAD = "top --since 5m";
/** The command that restarts all members, one after the other. */
export const ROLL = "roll --run COMMAND";

/** The command that replaces a member. It names the member by its id if its name is not one word, could be a flag, or is another's too. */
export function replaceCommand(member: ReportedMember | undefined, { members }: ClusterReport): string {
  if (member === undefined) return "replace NAME";
  const { id, name } = member;
  const isClear = !name.startsWith("-") && members.every((each) => each.id === id || each.name !== name);
  return `replace ${isClear ? asWord(name, id) : id}`;
}

/** The text, if a shell takes it as one word as it is; `otherwise` is for the operator to fill in. */
export function asWord(text = "", otherwise: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : otherwise;
}

export function failures(count: number): string {
  return count === 0 ? "no failure" : count === 1 ? "1 failure" : `${count} failures`;
}

/** "0.4 ms", "120 ms", "1.5 s", "12 min" or "3 h". */
export function durationText(ms: number): string {
  if (ms < 9.95) return `${ms.toFixed(1)} ms`;
  if (ms < 999.5) return `${Math.round(ms)} ms`;
  if (ms < 120_000) return `${(ms / 1000).toFixed(1)} s`;
  return ms < 7_200_000 ? `${Math.round(ms / 60_000)} min` : `${Math.round(ms / 3_600_000)} h`;
}

/** The middle value; of two in the middle, the lower. undefined if there are none. */
export function medianOf(values: readonly number[]): number | undefined {
  return [...values].sort((a, b) => a - b)[(values.length - 1) >> 1];
}
