/** Works out what a command could not see, by comparing what it has listed with what the members say. */
import { type Backup, backupOf, byTime } from "../format/backup-names.ts";
import {
  type Archive,
  furthestOf,
  type Position,
  type Source,
  type StoredBackup,
  type UnreadableSource,
} from "./archive.ts";
import type { History } from "./history.ts";
import { isCurrent, lastBackupOf, type OwnCluster, type ReportingMember, seriesOf } from "./own-cluster.ts";

/** A member, and its destination as its own machine sees it. */
export interface Holder {
  readonly member: string;
  readonly place: string;
}

export type Unseen =
  /** A source could not be listed. */
  | ({ readonly kind: "unreadable" } & UnreadableSource)
  /** The members have stored more than was listed. `holder` is null if no other machine is known to have it. */
  | { readonly kind: "newer"; readonly revision: number; readonly holder: Holder | null }
  /** A directory on a member's machine has these backups of the cluster, and perhaps increments after them. */
  | { readonly kind: "elsewhere"; readonly holder: Holder; readonly backups: readonly Backup[] }
  /** These members could not tell what the directories on their machines have. */
  | { readonly kind: "silent"; readonly members: readonly string[] }
  /** The cluster has begun a backup of this revision that was not listed. The attempt may have failed. */
  | { readonly kind: "attempted"; readonly revision: number };

export function unreadableAmong(sources: readonly Source[], cluster: OwnCluster | null): Unseen[] {
  const hasListed = sources.some((source) => "files" in source);
  const isKnownEmpty = (place: string): boolean => {
    const users = cluster?.members.filter(({ report }) => report.place === place) ?? [];
    return users.length > 0 && users.every(({ listed }) => listed?.length === 0);
  };

  return sources
    .filter((source) => "problem" in source)
    .filter(({ place }) => !(hasListed && isKnownEmpty(place)))
    .map((source) => ({ kind: "unreadable", ...source }));
}

/** Returns what the cluster has stored, or may have, that `own`, its history in the archive, lacks. */
export function unseenOf(
  cluster: OwnCluster,
  own: History | null,
  archive: Archive,
  places: readonly string[],
): Unseen[] {
  const unseen: Unseen[] = [];
  const withDirectory = cluster.members.filter(({ report }) => !cluster.isSharedByAll(report.place));

  const elsewhere = withDirectory.flatMap((member) => {
    const backups = heldBy(member).filter(({ name }) => archive.find(name) === undefined);
    const holder = { member: member.name, place: member.report.place };
    return backups.length === 0 ? [] : { kind: "elsewhere" as const, holder, backups };
  });

  const revision = newerRevision(cluster, own);
  const attempted = seriesOf(cluster)
    .map((each) => ({ revision: each.lastRevision, timeMs: each.lastTimeMs }))
    .at(-1);
  if (revision !== null) {
    const lastName = lastBackupOf(cluster)?.name;
    const withLast = elsewhere.find(({ backups }) => backups.some(({ name }) => name === lastName));
    unseen.push({ kind: "newer", revision, holder: withLast?.holder ?? null });
  } else if (!isCurrent(cluster) && attempted !== undefined && isBeyond(attempted, own?.backups ?? [])) {
    unseen.push({ kind: "attempted", revision: attempted.revision });
  }
  unseen.push(...elsewhere);

  const mayBeLocal = places.some((place) => !cluster.isSharedByAll(place));
  if (mayBeLocal && cluster.silent.length > 0) unseen.push({ kind: "silent", members: cluster.silent });

  return unseen;
}

/** Returns the newest backup of a replaced cluster that a member's directory has beyond `history`, if there is one. */
export function unseenOfReplaced({ members }: OwnCluster, history: History, archive: Archive): Unseen[] {
  const held = members.flatMap(({ name: member, report: { place, heldEarlier = [] } }) => {
    const backups = heldEarlier.flatMap((name) => backupOf(name) ?? []);
    return backups.map((backup) => ({ ...backup, holder: { member, place } }));
  });

  const unlisted = held.filter(
    ({ clusterId, name }) => clusterId === history.clusterId && archive.find(name) === undefined,
  );
  const newest = unlisted
    .filter((backup) => isBeyond(backup, history.backups))
    .sort(byTime)
    .at(-1);
  return newest === undefined ? [] : [{ kind: "newer", revision: newest.revision, holder: newest.holder }];
}

/** Returns the backups of the cluster that are known to be in a member's destination. */
function heldBy({ listed, report }: ReportingMember): Backup[] {
  if (listed !== undefined) return listed.filter(({ isOwn }) => isOwn);

  const newest = backupOf(report.held?.newest ?? "");
  return newest === null ? [] : [newest];
}

/** Returns the newest revision that the members have stored, if `own` lacks any of what they have stored last. */
function newerRevision(cluster: OwnCluster, own: History | null): number | null {
  const last = lastBackupOf(cluster);
  const stored = cluster.members.map(({ report }) => report.continuous?.stored?.revision ?? 0);
  const revision = Math.max(last?.revision ?? 0, ...stored);

  // An older backup without markers may be from before a wipe, and must not stand in for the last one.
  const vouching = own?.backups.filter(({ series, timeMs }) => series !== "" || timeMs >= (last?.timeMs ?? 0)) ?? [];
  const listedRevision = furthestOf(vouching.map(({ end }) => end)).revision;
  if (revision > listedRevision) return revision;

  return last !== undefined && isBeyond(last, vouching) ? revision : null;
}

/**
 * True if `listed` have neither a backup nor anything later. It counts even if it adds no revision, because its chain may,
 * and because leases and users change without one.
 */
function isBeyond(backup: Position, listed: readonly StoredBackup[]): boolean {
  const isPassed = listed.some(({ end }) => end.revision > backup.revision);
  const isListed = listed.some(({ revision, timeMs }) => revision >= backup.revision && timeMs >= backup.timeMs);
  return !isPassed && !isListed;
}
