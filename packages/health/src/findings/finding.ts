/**
 * The Finding type (one problem or note in the output of `cluster status`), and shared text helpers. Every other file
 * in this directory checks one topic, as a function from a report to a list of findings. diagnosis.ts calls them all.
 */
import { FINDINGS, type FindingKind, type SeverityOf } from "../finding-table.ts";
import { type Alarm, type ClusterReport, nameOf, type ReportedMember, type SelfReport } from "../report.ts";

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
  /** States the problem, usually in one sentence. */
  readonly title: string;
  /** Further sentences: the consequences, and what to do. */
  readonly advice?: string;
  /** What a terminal shows instead. It is required if the title can have several sentences, or the advice more than two. */
  readonly brief?: Brief | undefined;
  /**
   * The ID of the affected member or observer, if exactly one is affected. Log output uses this ID to avoid repetition:
   * a problem is not logged again if one with the same `memberId` and `kind` was already logged.
   */
  readonly memberId?: string;
  /**
   * True if the problem affects only an observer. Such a problem does not make it less safe to restart or replace
   * members.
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

/** The short form of a finding. It leaves out causes and rare cases, but no warning that its commands need. */
export interface Brief {
  /** One sentence. Default: the finding's title. */
  readonly title?: string;
  /** One or two sentences. */
  readonly advice: string;
  /** A `quorate` command that the full advice quotes. It is for another machine, so it gets no connection flags. */
  readonly remoteCommand?: string;
}

/** What a check knows about a finding, besides its kind and title. */
export interface Details<Kind extends FindingKind> extends Omit<Finding, "kind" | "severity" | "title"> {
  /** Default: the kind's usual severity. */
  readonly severity?: SeverityOf<Kind>;
  /** Sentences about the consequences. Unless `advice` is given, the advice is these and the kind's remedy. */
  readonly effect?: string;
}

/** Creates a finding from its row in {@link FINDINGS}. */
export function finding<Kind extends FindingKind>(kind: Kind, title: string, details: Details<Kind> = {}): Finding {
  const [[usual], remedy] = FINDINGS[kind];
  const { severity = usual, effect = "", advice = `${effect} ${remedy}`.trim(), ...more } = details;
  return { kind, severity, title, advice, ...more };
}

/** Returns the kind's remedy as the short form of a finding, for one whose effect would be a third sentence. */
export function remedyOf(kind: FindingKind): Brief {
  return { advice: FINDINGS[kind][1] };
}

/** True if this {@link Finding.clusterCommand} finds its cluster by the local data directory, and takes no endpoints. */
export function isLocalCommand(clusterCommand: string): boolean {
  return /^(start|rescue|restore .+|certificates --(rotate-ca|drop-old-clients))$/.test(clusterCommand);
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

export function replaceCommand(member: ReportedMember | undefined, { members }: ClusterReport): string {
  return `replace ${member === undefined ? "NAME" : memberWord(member, members)}`;
}

/**
 * Returns the `ctl` command that transfers the leadership. It names the leader's own URL, because only the leader accepts
 * it, and the operator's usual endpoints may not include the leader.
 */
export function moveLeaderCommand(leader: ReportedMember, successorId: string): string {
  return `move-leader ${successorId} --endpoints=${asWord(leader.clientUrls[0], "URL")}`;
}

/** Returns the words of the command that suspends a holder, or undefined if it is no user that can be suspended. */
export function suspendCommand({ kind, name }: { readonly kind: string; readonly name: string }): string | undefined {
  if (kind !== "user" || name === "" || name === "root") return undefined;
  return `access suspend ${name.startsWith("-") ? "USER" : asWord(name, "USER")}`;
}

type Named = Pick<ReportedMember, "id" | "name">;

/** Returns a member's name for a command, or its ID if the name is not one shell word, looks like a flag, or is not unique. */
export function memberWord({ id, name }: Named, members: readonly Named[]): string {
  const isClear = !name.startsWith("-") && members.every((each) => each.id === id || each.name !== name);
  return isClear ? asWord(name, id) : id;
}

/** Returns `text` if it is safe as one unquoted shell word, and otherwise the placeholder `otherwise`. */
export function asWord(text = "", otherwise: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : otherwise;
}

export function failures(count: number): string {
  return count === 0 ? "no failure" : count === 1 ? "1 failure" : `${count} failures`;
}

/** Returns the median (the lower of the two middle values for an even count); undefined if there are no values. */
export function medianOf(values: readonly number[]): number | undefined {
  return [...values].sort((a, b) => a - b)[(values.length - 1) >> 1];
}
