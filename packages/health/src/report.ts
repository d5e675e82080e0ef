/**
 * How a cluster is, as far as whoever asked could find out. Two make such a report: a member, which asks the others at their peer ports
 * for its log and the page at /ui/, and `quorate cluster status`, which asks each at its client port. Ids are hexadecimal, sizes in bytes.
 */

import type { BackupSettings, BackupsReport } from "./backup-reports.ts";
import type { ObserversReport, UpstreamReport } from "./observer-reports.ts";
import type { SpaceReport, VolumeReport } from "./space-usage.ts";

export interface ClusterReport {
  /** The member that was asked for the list of members. */
  readonly askedId: string;
  /** The revision of the keys there. */
  readonly revision: number;
  readonly members: readonly ReportedMember[];
  readonly alarms: readonly Alarm[];
  /** The reports of the observers that were asked themselves. Members tell of all others. */
  readonly askedObservers?: readonly SelfReport[];
  /** All that is known of the members has come through an observer, which may be the one that is cut off. */
  readonly isSeenByObserver?: boolean;
}

export interface ReportedMember {
  readonly id: string;
  /** "" until it has started for the first time. */
  readonly name: string;
  readonly isLearner: boolean;
  readonly peerUrls: readonly string[];
  /** None until it has started for the first time. */
  readonly clientUrls: readonly string[];
  /**
   * "foreign": it answers, but is no Quorate and says nothing of itself. "refusing": it answers, but not us, for lack of a
   * certificate or a password.
   */
  readonly kind: "reported" | "foreign" | "silent" | "refusing";
  readonly report: SelfReport | null;
  /** The version that a foreign member tells. */
  readonly etcdVersion: string | null;
  /** How long its answer took. null if that was not measured. */
  readonly roundTripMs: number | null;
  /** Why there is no report of a silent or a refusing member. */
  readonly problem: string | null;
}

/**
 * What a member says of itself. Members send it to each other, also to those of earlier and later versions, so each field that is
 * added is optional. Keys, and clients' users and addresses, belong below a property named `forRoot`: see {@link reportText}.
 */
export interface SelfReport {
  readonly id: string;
  readonly version: string;
  /** null: it knows none. */
  readonly leader: string | null;
  readonly term: number;
  readonly committedIndex: number;
  readonly appliedIndex: number;
  /** The revision of its keys after the last applied entry. Earlier versions do not tell it. */
  readonly revision?: number;
  /** The end of its log, committed or not. Earlier versions do not tell it. */
  readonly lastEntry?: LogEnd;
  readonly databaseBytes: number;
  /** What is left after a defragmentation. */
  readonly databaseBytesInUse: number;
  /** 0: unknown. */
  readonly quotaBytes: number;
  /** Absent at members that have one limit for the whole database. */
  readonly space?: SpaceReport;
  /** The file systems of its data directory and its WAL, if they have a size. Earlier versions do not tell them. */
  readonly volumes?: readonly VolumeReport[];
  readonly isDefragmenting: boolean;
  /** Present if it runs with --backup-to. */
  readonly backups?: BackupsReport;
  /** Present if it runs without --backup-to, and a restore or rescue has made its cluster of one that made backups. */
  readonly predecessorBackups?: BackupSettings | undefined;
  /** Present if it knows of damage in its database. "at revisions 2 to 9", or "" if it cannot say where. */
  readonly damage?: string;
  /** The ids of other members that hold committed entries which this member lacks. Absent if it knows of none. */
  readonly divergedPeers?: readonly string[];
  readonly certificates: readonly Certificate[];
  /** Only the leader knows the others' progress. */
  readonly followers: readonly FollowerProgress[];
  readonly writes?: Readonly<Record<"log" | "database", WriteTimes>>;
  readonly electionTimeoutMs?: number;
  readonly greedyClients?: readonly HeavyHitter[];
  /** The peer URLs that it advertises. Absent if it was given none, and in earlier versions. */
  readonly peerUrls?: readonly string[];
  /** The other members that it has probed. */
  readonly links?: readonly Link[];
  /** Open files and sockets. Absent if there is no limit, or the system does not tell. */
  readonly descriptors?: ResourceUse;
  /** Clients' connections. */
  readonly connections?: ResourceUse;
  /** Resident bytes, and those of the machine or the container. */
  readonly memory?: ResourceUse & { readonly limitedBy: "machine" | "container" };
  /** It runs with --unsafe-no-fsync. */
  readonly isUnsynced?: boolean;
  /** It only serves. If it is in the list of members, it is a learner that must not get a vote. */
  readonly isObserver?: boolean;
  /** Present at an observer that is no member. */
  readonly upstream?: UpstreamReport;
  /** Present at every member that observers can follow. */
  readonly observers?: ObserversReport;
  /** Present if old members have called it after a rescue, and hold writes that this cluster lacks. */
  readonly unmerged?: readonly UnmergedWrites[];
  /** Present if an operator has merged or dismissed such writes. It ends the finding at members that were down then. */
  readonly dismissedWrites?: readonly UnmergedWrites[];
  /** Present if other clusters claim the address of a member of this one. */
  readonly foreignClusters?: readonly ForeignCluster[];
  /** Present if it runs with a join secret. */
  readonly hasJoinSecret?: true;
  /** Present if a rescue has made this cluster. */
  readonly rescuedFrom?: RescuePoint | undefined;
}

/** Another cluster, as it describes itself. Nothing of this is authenticated. */
export interface ForeignCluster {
  /** "" if it does not tell. */
  readonly clusterId: string;
  /** The peer URL that both clusters have a member at. */
  readonly claimedUrl: string;
  /** True: it has called the reporting member. False: it answers at the address of another member. */
  readonly isCaller: boolean;
  /** One of its members. */
  readonly peerUrl: string;
  /** etcd and earlier releases do not tell these. */
  readonly memberCount?: number;
  readonly hasWrites?: boolean;
  /** Present if a restore or rescue has made one of the two clusters in place of the other: what that cluster is to this one. */
  readonly lineage?: "predecessor" | "successor";
}

/** What a rescue has taken from the cluster that it has replaced. */
export interface RescuePoint {
  /** The old cluster. */
  readonly clusterId: string;
  /** The end of the WAL that was rescued. */
  readonly upTo: LogEnd;
  readonly rescue: RescueRevisions;
}

/** A member of a history that a recovery has replaced, and that went on taking writes. */
export interface UnmergedWrites extends RescuePoint {
  /**
   * Absent after a rescue. "force": the revisions are those of --force-new-cluster, and `rescue.shared` may be too low. "secondRecovery":
   * the member's cluster was made by another rescue or restore of the same cluster, and has no revision in common with this one.
   * "split": the member ran a cluster of its own, and has quarantined that data to rejoin. If it could not read it, `lastEntry.index` is 0.
   */
  readonly cause?: "force" | "secondRecovery" | "split";
  /** With "split": when it left that cluster. With etcd's flags, each cluster that a reinstalled machine starts has the same ID. */
  readonly leftAtMs?: number;
  /** With "split": the quarantined directory. Absent if the member crashed while it moved the data. */
  readonly forRoot?: { readonly directory: string };
  readonly peerUrl: string;
  /** The old member's revision when it called. Its WAL may have later writes, which it had not applied. */
  readonly revision: number;
  /** The end of its WAL when it called. */
  readonly lastEntry: LogEnd;
  /** Present if it has changed users or roles. */
  readonly hasAuthChanges?: true;
}

/** Where a rescued cluster has left the old one. */
export interface RescueRevisions {
  /** Up to this revision both have the same history for certain. */
  readonly shared: number;
  /** The revision of the rescued data, with the entries that its member did not know to be committed. */
  readonly rescued: number;
  /** The first revision of the new cluster. */
  readonly first: number;
  /** How far users and roles had come at `shared`, by `authVersionOf` in packages/lifecycle. */
  readonly sharedAuthVersion: number;
}

/** A member's or a cluster's report as JSON. For anybody but root, every property named `forRoot` is left out, at any depth. */
export function reportText(report: SelfReport | ClusterReport, isForRoot: boolean): string {
  return JSON.stringify(report, (name, value) => (name === "forRoot" && !isForRoot ? undefined : value));
}

/** How long durable writes take. */
export interface WriteTimes {
  /** The last five, or as many as there were; the oldest first. */
  readonly lastMs: readonly number[];
  /** The time since the last one has ended. */
  readonly idleMs: number;
  /** How long the one under way has taken so far; 0 if there is none. */
  readonly pendingMs: number;
  /** Those of the last five minutes that took a second or more; at most the last 16. */
  readonly stallsMs: readonly number[];
}

/** What a member has found out about another by asking it for the time, every few seconds, at its peer port. */
export interface Link {
  readonly id: string;
  /** The last probes have failed, and no connection carries messages either. */
  readonly isCut: boolean;
  /** Present while a connection carries messages. Earlier releases do not tell it. */
  readonly isConnected?: true;
  /** The shortest of the last three, so that a busy moment does not count. Absent until three in a row were answered. */
  readonly roundTripMs?: number;
  /** How far the other's clock is ahead at least; negative if it is behind. Absent if the last probe has failed. */
  readonly clockAheadMs?: number;
}

export interface ResourceUse {
  readonly used: number;
  readonly limit: number;
}

/** {@link SelfReport.damage} from the words in which a member tells of its damage; undefined if `text` is about something else. */
export function corruptionIn(text: string): string | undefined {
  return /this member's database is damaged ?(at revisions? \d+(?: to \d+)?|)/.exec(text)?.[1];
}

/** The last entry of a log. */
export interface LogEnd {
  readonly term: number;
  readonly index: number;
}

/** Positive if `a` is the newer log of one cluster, by raft's own rule: the later term, then the greater index. */
export function compareLogEnds(a: LogEnd, b: LogEnd): number {
  return a.term - b.term || a.index - b.index;
}

export interface Certificate {
  readonly shownTo: "clients" | "members";
  /** When it becomes valid, in milliseconds since 1970. Members of earlier releases do not report that. */
  readonly fromMs?: number;
  readonly untilMs: number;
  /**
   * Who makes the next one: the member itself by the cluster's own authority, a start with --auto-tls, or the operator, which is the
   * default. "authority": it is not the member's, but that of an authority which vouches for it.
   */
  readonly renewer?: "member" | "auto-tls" | "operator" | "authority";
}

/** A client that asks too much of a member. */
export interface HeavyHitter {
  /** The amount that the client exceeds: bytes that it reads or writes, keys that its ranges go through, or calls. */
  readonly excess: "reads" | "writes" | "scans" | "calls";
  readonly perSecond: number;
  /** The client, and the method and prefix that have most of that amount. Printable text; "" for what is unknown. */
  readonly forRoot?: Readonly<Record<"user" | "address" | "program" | "method" | "prefix", string>>;
}

export interface FollowerProgress {
  readonly id: string;
  /** Its log is the leader's up to here. */
  readonly matchedIndex: number;
  /** The leader has heard of it lately. */
  readonly isActive: boolean;
}

export interface Alarm {
  /** The member that is concerned; "0": nobody knows which. */
  readonly memberId: string;
  /** NOSPACE, CORRUPT, or what later versions may have. */
  readonly type: string;
}

/** For sentences. */
export function nameOf({ id, name }: Pick<ReportedMember, "id" | "name">): string {
  return name === "" ? `member ${id}` : name;
}

/** Whether it is a learner that was started as an observer. Only its own report says so. */
export function isObserverMember({ isLearner, report }: ReportedMember): boolean {
  return isLearner && report?.isObserver === true;
}

/** The settings that a new member should get: those of a member that makes backups, else those from before a restore. */
export function backupSettingsOf(reports: readonly (SelfReport | null)[]): BackupSettings | undefined {
  const backups = reports.find((report) => report?.backups !== undefined)?.backups;
  if (backups !== undefined) return backups.settings ?? { to: backups.place };
  return reports.find((report) => report?.predecessorBackups !== undefined)?.predecessorBackups;
}

/** Whether the cluster has its own CA, as one that began with --address or --join-secret does. */
export function hasOwnCa(members: readonly ReportedMember[]): boolean {
  return members.some(({ report }) => report?.certificates.some(({ renewer }) => renewer === "member"));
}

/** The leader that members name in the highest term. undefined: they know none, or it is not in the list. */
export function leaderOf({ members }: ClusterReport): ReportedMember | undefined {
  const [latest] = members
    .flatMap(({ report }) => (report === null || report.leader === null ? [] : [report]))
    .sort((a, b) => b.term - a.term);
  return members.find(({ id }) => id === latest?.leader);
}

/**
 * How many entries of the log a member has yet to apply. In a busy cluster any two answers differ, so it is compared with what the
 * leader had committed when the `earlier` report was made: what came since is only on its way. null: nobody knows.
 */
export function entriesBehind(
  member: ReportedMember,
  report: ClusterReport,
  earlier: ClusterReport = report,
): number | null {
  const committed = leaderOf(earlier)?.report?.committedIndex ?? highestIndex(earlier);
  const known = leaderOf(report)?.report?.followers.find(({ id }) => id === member.id);
  const reached = member.report?.appliedIndex ?? known?.matchedIndex;
  return reached === undefined ? null : Math.max(0, committed - reached);
}

function highestIndex({ members }: ClusterReport): number {
  return Math.max(...members.map(({ report }) => report?.committedIndex ?? 0));
}
