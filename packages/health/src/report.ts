/**
 * The cluster report: the state of a cluster, as collected from all its members. Two programs collect it. A member
 * queries the other members' peer ports, for its log output and for the web console at /ui/. `quorate cluster status`
 * queries each member's client port. IDs are hexadecimal, and sizes are in bytes.
 */

import type { BackupSettings, BackupsReport } from "./backup-reports.ts";
import type { FitnessReport } from "./fitness-report.ts";
import type { LimitsReport } from "./holdings.ts";
import type { CallingObserver, ObserversReport, UpstreamReport } from "./observer-reports.ts";
import type { CaReport, RegistryProblem, SecurityReport } from "./security-reports.ts";
import type { SharedSettings } from "./shell-quoting.ts";
import type { SpaceReport, VolumeReport } from "./space-usage.ts";
import type { WitnessReport } from "./witness-report.ts";

export interface ClusterReport {
  /** The ID of the member that supplied the member list. */
  readonly askedId: string;
  /** The store revision of the member that supplied the member list. */
  readonly revision: number;
  readonly members: readonly ReportedMember[];
  readonly alarms: readonly Alarm[];
  /** The reports of the observers that were queried directly. All other observers appear in the members' reports. */
  readonly askedObservers?: readonly SelfReport[];
  /** True if all information about the members came through an observer, which may itself be partitioned. */
  readonly isSeenByObserver?: boolean;
  /** See {@link SelfReport.clearance}. */
  readonly clearance?: "none" | "observe";
}

export interface ReportedMember {
  readonly id: string;
  /** The member's name; "" until it has started for the first time. */
  readonly name: string;
  readonly isLearner: boolean;
  readonly peerUrls: readonly string[];
  /** The member's client URLs; empty until it has started for the first time. */
  readonly clientUrls: readonly string[];
  /**
   * How the member responded to the status query.
   * - "reported": it sent its health report.
   * - "foreign": it is reachable, but has no health report because it does not run Quorate.
   * - "silent": it is unreachable.
   * - "refusing": it is reachable, but denies access for lack of a certificate or password.
   */
  readonly kind: "reported" | "foreign" | "silent" | "refusing";
  readonly report: SelfReport | null;
  /** The etcd version of a member that is not Quorate (kind "foreign"). */
  readonly etcdVersion: string | null;
  /**
   * The response time of the query, which includes connecting and building the report; null if it was not measured.
   * {@link Link.roundTripMs} has the network's round-trip time.
   */
  readonly roundTripMs: number | null;
  /**
   * The error that explains why a member has no report, if the member is unreachable ("silent") or denies access
   * ("refusing").
   */
  readonly problem: string | null;
  /** Why a linearizable test read failed at this member. Absent if it succeeded, or was not needed. */
  readonly readProblem?: string;
  /** True if the member refused the login because it is unfit. */
  readonly hasRedirected?: boolean;
}

/**
 * A member's own health report. Members exchange it as JSON, also across releases, so every new field must be optional.
 * Sensitive data (key names, and clients' user names and addresses) must be nested under a property named `forRoot`,
 * which only root and those who may observe receive: see `reportText` in clearance.ts.
 */
export interface SelfReport {
  readonly id: string;
  readonly version: string;
  /** The name of the member's history (api/src/history-name.ts). Absent for etcd and 1.3.0. */
  readonly history?: string;
  /** The leader's ID; null if the member knows no leader. */
  readonly leader: string | null;
  readonly term: number;
  readonly committedIndex: number;
  readonly appliedIndex: number;
  /** The store revision after the last applied entry. Absent for etcd. */
  readonly revision?: number;
  /** The last entry of the member's Raft log, committed or not. Absent for etcd. */
  readonly lastEntry?: LogEnd;
  /** Absent for etcd. */
  readonly configuration?: ConfigurationReport;
  /** The member's role by its own account, from the Status RPC. Only `quorate cluster status` sets it. */
  readonly isLearner?: boolean;
  readonly databaseBytes: number;
  /** The size that the database would have after a defragmentation. */
  readonly databaseBytesInUse: number;
  /** The database quota; 0 if unknown. */
  readonly quotaBytes: number;
  /**
   * The space used by live keys and by old revisions, which have separate limits. Absent for members that have a single
   * limit for the whole database.
   */
  readonly space?: SpaceReport;
  /**
   * The file systems of the data directory and the WAL, if their size is known. Absent if the member runs an older
   * Quorate release.
   */
  readonly volumes?: readonly VolumeReport[];
  readonly isDefragmenting: boolean;
  /** Present if the member runs with --backup-to. */
  readonly backups?: BackupsReport;
  /**
   * If disaster recovery created this cluster from an old cluster: the old cluster's backup settings. Present only if
   * this member runs without --backup-to.
   */
  readonly predecessorBackups?: BackupSettings | undefined;
  /**
   * Present if the member's database is known to be corrupt: a location like "at revisions 2 to 9", or "" if the
   * location is unknown.
   */
  readonly damage?: string;
  /** The IDs of other members that hold committed entries which this member lacks. Absent if none are known. */
  readonly divergedPeers?: readonly string[];
  readonly certificates: readonly Certificate[];
  /** The followers' replication progress. Empty unless this member is the leader. */
  readonly followers: readonly FollowerProgress[];
  readonly writes?: Readonly<Record<"log" | "database", WriteTimes>>;
  readonly electionTimeoutMs?: number;
  /** The member's --zone; absent if it has none. */
  readonly zone?: string;
  /** The zones that other members last reported to this process, by member ID; absent if there are none. */
  readonly peerZones?: Readonly<Record<string, string>>;
  /** The member's --leader-priority; absent if it is 0. */
  readonly leaderPriority?: number;
  /** Present if the cluster has a witness. */
  readonly witness?: WitnessReport;
  /** Absent for observers and for etcd. */
  readonly fitness?: FitnessReport;
  /** Present while requests keep timing out. */
  readonly timeouts?: RequestTimeoutsReport | undefined;
  /** The time since the member was opened. Absent for etcd. */
  readonly uptimeMs?: number;
  readonly greedyClients?: readonly HeavyHitter[];
  /** Absent for etcd and 1.3.0. */
  readonly limits?: LimitsReport;
  /** What the client that has asked for this report may do (clearance.ts). Absent if that is everything. */
  readonly clearance?: "none" | "observe";
  /**
   * The peer URLs that the member advertises. Absent if none were configured.
   */
  readonly peerUrls?: readonly string[];
  /** The results of this member's probes of the other members. */
  readonly links?: readonly Link[];
  /** The open file descriptors. Absent if there is no limit, or the operating system does not report it. */
  readonly descriptors?: ResourceUse;
  /** The open client connections and their limit. */
  readonly connections?: ResourceUse;
  /** The resident memory (on Linux, without the pages of files) and the memory limit of the machine or container, in bytes. */
  readonly memory?: ResourceUse & { readonly limitedBy: "machine" | "container" | "address space" };
  /** An estimate of the memory that Node has leaked by reading the certificates of others. Absent if none. */
  readonly leakedCertificateBytes?: number;
  /** The state of the audit log; absent without --audit-log. */
  readonly audit?: AuditReport;
  /** True if the member runs with --unsafe-no-fsync. */
  readonly isUnsynced?: boolean;
  /** The member's insecure settings. Absent for etcd. */
  readonly security?: SecurityReport;
  /** Absent for etcd. */
  readonly settings?: { readonly forRoot?: SharedSettings };
  /** The state of the built-in CA. Absent without one, and on an observer. */
  readonly ca?: CaReport;
  /** Present only while the certificate registry keeps this process from admitting client certificates. */
  readonly registryProblem?: RegistryProblem;
  /**
   * True if the reporting process is an observer. An observer runs either outside the member list, or in it as a
   * learner that must not be promoted.
   */
  readonly isObserver?: boolean;
  /**
   * The replication state of the reporting process, if it is an observer outside the member list. Absent for every
   * process in the member list, even an observer that runs there as a learner.
   */
  readonly upstream?: UpstreamReport;
  /**
   * The observers outside the member list that are connected to this member. Present for every member
   * that observers can replicate from.
   */
  readonly observers?: ObserversReport;
  /** The most advanced observers that wait because the member cannot check certificates for revocation yet. */
  readonly waitingObservers?: readonly CallingObserver[];
  /**
   * Writes that this cluster lacks. When disaster recovery replaces an old cluster with this one, the old cluster may
   * keep accepting writes. Each element describes a member of the old cluster that holds such writes and has contacted
   * this member. Absent if there are none.
   */
  readonly unmerged?: readonly UnmergedWrites[];
  /**
   * The records from `unmerged` (writes that only an old cluster held) that are resolved, because an operator has
   * copied the writes into this cluster or dismissed them. A member that was down at the time learns of that from this
   * list, and stops warning about those writes.
   */
  readonly dismissedWrites?: readonly UnmergedWrites[];
  /** The files without which other fields of this report may be incomplete. Absent if there are none. */
  readonly unreadableFiles?: readonly UnreadableFile[];
  /** The other clusters that claim the address of one of this cluster's members; absent if there are none. */
  readonly foreignClusters?: readonly ForeignCluster[];
  /** Present if the member runs with a join secret. */
  readonly hasJoinSecret?: true;
  /**
   * If `cluster rescue` (recovery from quorum loss) created this cluster from an old cluster's data: the point in the
   * old cluster's Raft log at which that happened. Absent otherwise.
   */
  readonly rescuedFrom?: RescuePoint | undefined;
  /** After a restore or rescue: the IDs of members of the replaced cluster, by which its snapshots are recognized. */
  readonly replacedMemberIds?: readonly string[] | undefined;
  /** The IDs of the removed members, by which snapshots from their time are recognized. 1.3.0 does not send them. */
  readonly removedMemberIds?: readonly string[] | undefined;
}

/** How many of a member's recent reads and writes failed after they had waited for over an election timeout. */
export interface RequestTimeoutsReport {
  readonly count: number;
  /** All reads and writes that ended in the same time. */
  readonly requestCount: number;
}

/** A file that a running member cannot read or parse. */
export interface UnreadableFile {
  readonly holds: "ca-key" | "unmerged-writes" | "dismissed-writes" | "backup-timelines";
  readonly path: string;
  readonly problem: string;
}

/** The Raft configuration of a member. The IDs are sorted, and a witness is among the voters. */
export interface ConfigurationReport {
  readonly voters: readonly string[];
  readonly learners: readonly string[];
  /** The configuration is in force at least from this applied index to `toIndex`, both inclusive. */
  readonly fromIndex: number;
  readonly toIndex: number;
  /** Present if the member's own member list has other voters. */
  readonly isListedOtherwise?: true;
}

/**
 * The other cluster in a split brain: a cluster that has a member at the same address as this cluster. The fields are
 * that cluster's own claims, and are not authenticated.
 */
export interface ForeignCluster {
  /** The other cluster's ID; "" if it does not report one. */
  readonly clusterId: string;
  /** The peer URL at which both clusters have a member. */
  readonly claimedUrl: string;
  /**
   * How the other cluster was discovered. True if it connected to the reporting member. False if it responded at the
   * address of one of the reporting member's peers.
   */
  readonly isCaller: boolean;
  /**
   * Present if `claimedUrl` is instead the address of a member that a recovery has left out, and the server there either
   * runs under the old cluster's ID or cannot be verified.
   */
  readonly isFormer?: true;
  /** Present if the caller has the cluster ID of the leader at `claimedUrl`, which has never had it as a member. */
  readonly isUnknownMember?: true;
  /** Present if the other cluster has this cluster's ID, and began with another bootstrap or restore. */
  readonly isOtherHistory?: true;
  /** The peer URL of one of the other cluster's members. */
  readonly peerUrl: string;
  /**
   * The number of members in the other cluster. This field and `hasWrites` are absent if the other cluster runs etcd.
   */
  readonly memberCount?: number;
  readonly hasWrites?: boolean;
  /**
   * How the two clusters are related, if disaster recovery created one to replace the other. Absent otherwise.
   * - "predecessor": this cluster was recovered, and the other cluster may be the old one.
   * - "successor": this cluster is the old one, and the other cluster replaces it.
   */
  readonly lineage?: "predecessor" | "successor";
}

/**
 * The point in an old cluster's Raft log from which `cluster rescue` (recovery from quorum loss) created a new cluster.
 */
export interface RescuePoint {
  /** The old cluster's ID. */
  readonly clusterId: string;
  /** The last entry of the old cluster's Raft log that the new cluster's data includes. */
  readonly upTo: LogEnd;
  readonly rescue: RescueRevisions;
}

/**
 * A record of writes that this cluster lacks. Typically, disaster recovery created this cluster to replace an old
 * cluster, but the old cluster kept accepting writes. The record describes one member of the old cluster that holds
 * those writes.
 */
export interface UnmergedWrites extends RescuePoint {
  /**
   * How this cluster became separate from the old cluster, whose member holds the missing writes.
   * - Absent: `cluster rescue` (recovery from quorum loss) created this cluster from the old cluster's data.
   * - "force": a start with --force-new-cluster split one cluster in two. The revisions in `rescue` refer to that
   *   start, and `rescue.shared` may be too low.
   * - "secondRecovery": the two clusters were recovered separately from the same data. They share no revision.
   * - "secondBootstrap": the member lost its disk and began this cluster's ID again, until the two clusters met.
   * - "split": in a split brain, the member ran the old cluster on its own. It then quarantined that data and rejoined
   *   this cluster. `lastEntry.index` is 0 if the data was unreadable.
   */
  readonly cause?: "force" | "secondBootstrap" | "secondRecovery" | "split";
  /** After a second bootstrap: the nonce of that history, which identifies the data directories that hold the writes. */
  readonly nonce?: string;
  /**
   * Set after a split brain (`cause` is "split"), in which a reinstalled machine ran a cluster of its own: the time at
   * which the machine left that cluster to rejoin this one. If the same machine causes several split brains, this time
   * tells them apart. The cluster ID does not, because with etcd's flags the machine bootstraps the same ID each time.
   *
   * After --force-new-cluster it is the time of that start, which keeps the records of two forced starts apart.
   */
  readonly leftAtMs?: number;
  /**
   * Set after a split brain (`cause` is "split"), in which a member ran a cluster of its own: the directory to which
   * the member moved that cluster's data before it rejoined this cluster. Absent if the
   * member crashed during the move.
   */
  readonly forRoot?: { readonly directory: string };
  readonly peerUrl: string;
  /** The hexadecimal ID of the member or observer at `peerUrl`, after a forced start. Release 1.0.0 records none. */
  readonly holderId?: string;
  /** Present if the old member's certificate was revoked or expired, so that the record is only its claim. */
  readonly isUnverified?: true;
  /**
   * The store revision that the old cluster's member had reached when it contacted this cluster. The member's WAL may
   * hold later writes that it had not yet applied.
   */
  readonly revision: number;
  /** The last WAL entry of the old cluster's member when it contacted this cluster. */
  readonly lastEntry: LogEnd;
  /**
   * Present if the old cluster's member holds changes to users or roles that were made after the two clusters diverged.
   */
  readonly hasAuthChanges?: true;
}

/**
 * `cluster rescue` (recovery from quorum loss) creates a new cluster from the data of a surviving member of the old
 * cluster. These revisions mark where the histories of the two clusters diverge.
 */
export interface RescueRevisions {
  /** The last revision up to which both clusters certainly have the same history. */
  readonly shared: number;
  /**
   * The last revision in the surviving member's data, from which the new cluster was built. It includes Raft entries
   * that the surviving member did not know to be committed.
   */
  readonly rescued: number;
  /** The first revision of the new cluster. */
  readonly first: number;
  /**
   * The version of the users and roles at revision `shared`, the last revision that the old and the new cluster have in
   * common. The version counts changes to users and roles: see `authVersionOf` in packages/lifecycle.
   */
  readonly sharedAuthVersion: number;
}

/** The state of a member's audit log. */
export interface AuditReport {
  /** Why lines are not being written; absent if they are. */
  readonly problem?: string;
  /** True while --audit-log-required makes the member refuse requests. */
  readonly isRefusing: boolean;
  /** The number of lines lost since the process started. */
  readonly droppedLines: number;
  /** True if a line was lost in the last ten minutes. */
  readonly hasRecentLoss: boolean;
}

/** The recent latencies of durable writes. */
export interface WriteTimes {
  /** The latencies of the last five writes (fewer after startup), oldest first. */
  readonly lastMs: readonly number[];
  /** The time since the last write completed. */
  readonly idleMs: number;
  /** How long the write in progress has taken so far; 0 if there is none. */
  readonly pendingMs: number;
  /**
   * The latencies of the writes in the last five minutes that took a second or more. Only the 16 most recent are
   * listed.
   */
  readonly stallsMs: readonly number[];
}

/**
 * The result of one member's probes of another. A probe requests the peer's clock on its peer port, every few seconds.
 */
export interface Link {
  readonly id: string;
  /** True if the peer is partitioned: the last probes failed, and no connection carries Raft messages. */
  readonly isCut: boolean;
  /**
   * Present while a connection carries Raft messages.
   */
  readonly isConnected?: true;
  /**
   * The shortest round trip of the last three probes, to filter out load spikes. Absent until three consecutive probes
   * have succeeded.
   */
  readonly roundTripMs?: number;
  /**
   * A lower bound on the peer's clock skew: positive if its clock is ahead, negative if behind. Absent if the last
   * probe failed.
   */
  readonly clockAheadMs?: number;
}

export interface ResourceUse {
  readonly used: number;
  readonly limit: number;
}

/**
 * Extracts the location of database corruption, such as "at revisions 2 to 9", from a member's error message, as for
 * {@link SelfReport.damage}. Returns undefined if `text` is a different error.
 */
export function corruptionIn(text: string): string | undefined {
  return /this member's database is damaged ?(at revisions? \d+(?: to \d+)?|)/.exec(text)?.[1];
}

/** The term and index of the last entry of a Raft log. */
export interface LogEnd {
  readonly term: number;
  readonly index: number;
}

/** Compares two Raft logs of one cluster by term, then by index. Positive if `a` is more up to date. */
export function compareLogEnds(a: LogEnd, b: LogEnd): number {
  return a.term - b.term || a.index - b.index;
}

export interface Certificate {
  readonly shownTo: "clients" | "members";
  /**
   * The Unix time in milliseconds at which the certificate becomes valid. Absent for etcd.
   */
  readonly fromMs?: number;
  readonly untilMs: number;
  /**
   * Who renews the certificate.
   * - "member": the member itself, through the built-in CA.
   * - "auto-tls": a restart with --auto-tls.
   * - "operator" (the default): the operator.
   * - "authority": this is not the member's own certificate, but a CA certificate in its chain.
   */
  readonly renewer?: "member" | "auto-tls" | "operator" | "authority";
}

/** A client that overloads a member. */
export interface HeavyHitter {
  /**
   * Which of the client's rates is above the threshold for a heavy hitter: bytes read, bytes written, keys scanned, or
   * calls. With "queue" it keeps many writes in flight, behind which all others wait; `perSecond` counts those writes.
   */
  readonly excess: "reads" | "writes" | "scans" | "calls" | "queue";
  readonly perSecond: number;
  /** For "queue": the average number of writes in flight. */
  readonly inFlight?: number;
  /**
   * The client, and the method and key prefix that account for most of its load. All values are printable text; "" if
   * unknown.
   */
  readonly forRoot?: Readonly<Record<"user" | "address" | "program" | "method" | "prefix", string>>;
}

export interface FollowerProgress {
  readonly id: string;
  /** The index up to which the follower's Raft log matches the leader's. */
  readonly matchedIndex: number;
  /** True if the follower has responded to the leader recently. */
  readonly isActive: boolean;
}

export interface Alarm {
  /** The ID of the affected member; "0" if it is unknown. */
  readonly memberId: string;
  /** NOSPACE, CORRUPT, or an alarm type of a later release. */
  readonly type: string;
}

/** Returns the member's name for use in messages, or "member ID" if it has no name yet. */
export function nameOf({ id, name }: Pick<ReportedMember, "id" | "name">): string {
  return name === "" ? `member ${id}` : name;
}

/**
 * True if the member is an observer that is in the member list as a learner. The member list shows only a learner, so
 * this check needs the member's own health report.
 */
export function isObserverMember({ isLearner, report }: ReportedMember): boolean {
  return isLearner && report?.isObserver === true;
}

/**
 * Returns the backup settings to suggest for a new member. They are copied from a member that makes backups. If no
 * member does, they are the settings that the cluster had before it was restored.
 */
export function backupSettingsOf(reports: readonly (SelfReport | null)[]): BackupSettings | undefined {
  const all = reports.flatMap((report) => report?.backups ?? []);
  // Prefer a member that encrypts, so that a new member does not get the flags of one that lacks --backup-encrypt-to.
  const backups = all.find(({ settings }) => settings?.encryptTo !== undefined) ?? all[0];
  if (backups !== undefined) return backups.settings ?? { to: backups.place };
  return reports.find((report) => report?.predecessorBackups !== undefined)?.predecessorBackups;
}

/** True if the cluster has a built-in CA, as it does if it was started with --address or --join-secret. */
export function hasOwnCa(members: readonly ReportedMember[]): boolean {
  return members.some(({ report }) => report?.certificates.some(({ renewer }) => renewer === "member"));
}

/**
 * Returns the leader that members report for the highest term; undefined if they know none, or it is not in the member
 * list.
 */
export function leaderOf({ members }: ClusterReport): ReportedMember | undefined {
  const [latest] = members
    .flatMap(({ report }) => (report === null || report.leader === null ? [] : [report]))
    .sort((a, b) => b.term - a.term);
  return members.find(({ id }) => id === latest?.leader);
}

/**
 * Returns a member's replication lag: the number of committed entries that it has yet to apply, or null if unknown. The
 * lag is measured against the leader's commit index in `earlier`, a slightly older report. Entries committed since then
 * are ignored, because in a busy cluster every member would otherwise appear to lag.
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
