/**
 * Owner markers: an empty file beside each backup, whose name says which series (backup-ownership.ts) wrote the backup. The backup's own name is
 * part of our interface, and has no room for that.
 *
 *   quorate-20261224T180000Z-rev4711-cdf818194e3a8c32.db
 *    .owner-20261224T180000Z-rev4711-cdf818194e3a8c32-3fa9c27b-90b1c4e7a2d35f68
 *                                                     series   the start of the SHA-256 that ends the backup
 *
 * Invariants:
 *  - a marker is written before its backup and deleted after it, so no crash leaves a backup without its marker;
 *  - a writer lists a name's markers after it has written its own, and goes on only if there is no other, so two never share a name;
 *  - a backup with no marker, or with markers of several series, has no series and is never deleted;
 *  - a backup is deleted only if it has the digest in its marker: an earlier release ignores markers, and may have replaced the file.
 * backup-ownership.ts asserts the third. The others are about a destination that other writers change, so owner-markers.test.ts checks them.
 */
import { type Backup, backupOf } from "../config/backup-names.ts";
import type { BackupDestination } from "./destination.ts";

/** A snapshot ends with its SHA-256. */
export const DIGEST_BYTES = 32;

const PREFIX = ".owner-";
const MARKER = /^\.owner-(.+)-([0-9a-f]{8})-([0-9a-f]{16})$/;
/** A marker without a backup may belong to an upload that is under way, until it has this age. */
const ORPHANED_MS = 24 * 3_600_000;
/** One call of {@link prepareAndList} deletes at most so many markers, because it has a time limit. */
const ORPHANS_MAX = 50;

interface Marker {
  readonly name: string;
  /** With the marker's series, and without a size. */
  readonly backup: Backup;
  readonly digest: string;
}

/** Like `destination.list()`, with the series of each backup. Rejects with the destination's error. */
export async function listWithSeries(destination: BackupDestination): Promise<Backup[]> {
  // In this order every listed backup has its marker already.
  const listed = await destination.list();
  const seriesOf = seriesLookup(await markersIn(destination, PREFIX));
  return listed.map((backup) => ({ ...backup, series: seriesOf(backup) }));
}

/**
 * Prepares the destination (see {@link Place.prepare}), and deletes the cluster's markers whose backups are gone. `isOwn` says whether
 * the cluster has recorded a backup with its id. Resolves like {@link listWithSeries}.
 */
export async function prepareAndList(
  destination: BackupDestination,
  clusterId: string,
  nowMs: number,
  isOwn: (backup: Backup) => boolean,
): Promise<Backup[]> {
  const listed = await destination.list().catch(noneIfMissing);
  const markers = await markersIn(destination, PREFIX).catch(noneIfMissing);
  const seriesOf = seriesLookup(markers);
  await destination.prepare(clusterId, nowMs, (backup) => isOwn({ ...backup, series: seriesOf(backup) }));
  const names = new Set(listed.map(({ name }) => name));
  const orphans = markers.filter(
    ({ backup }) =>
      !names.has(backup.name) && backup.clusterId === clusterId && isOwn(backup) && nowMs - backup.timeMs > ORPHANED_MS,
  );
  await removeMarkers(destination, orphans.slice(0, ORPHANS_MAX));
  return listed.map((backup) => ({ ...backup, series: seriesOf(backup) }));
}

/**
 * Reserves the name of `backup` for its series. `digest`: the last {@link DIGEST_BYTES} of the file that will be stored. Resolves with
 * false if another writer has the name or wants it too; both may then get false. Rejects with the destination's error.
 */
export async function claim(destination: BackupDestination, backup: Backup, digest: Buffer): Promise<boolean> {
  const prefix = prefixOf(backup);
  if ((await destination.names(prefix)).length > 0 || (await exists(destination, backup))) return false;
  const name = `${prefix}${backup.series}-${shortened(digest)}`;
  await destination.putEmpty(name);
  if ((await destination.names(prefix)).every((each) => each === name)) return true;
  await removeMarkers(destination, [{ name }]);
  return false;
}

/**
 * Deletes a listed backup and its marker. Resolves with false, and deletes only the marker, if the file is not the one that the marker
 * was written for. Rejects with the destination's error.
 */
export async function expire(destination: BackupDestination, backup: Backup): Promise<boolean> {
  const markers = await markersIn(destination, `${prefixOf(backup)}${backup.series}-`);
  let isMarked = true;
  try {
    const digest = await destination.tail(backup, DIGEST_BYTES);
    isMarked = markers.some((marker) => digest === null || marker.digest === shortened(digest));
    if (isMarked) await destination.remove(backup.name);
  } catch (error) {
    // Another member may have deleted the backup since the listing.
    if (await exists(destination, backup)) throw error;
  }
  await removeMarkers(destination, markers);
  return isMarked;
}

async function markersIn(destination: BackupDestination, prefix: string): Promise<Marker[]> {
  return (await destination.names(prefix)).flatMap((name) => {
    const [, stem, series = "", digest = ""] = MARKER.exec(name) ?? [];
    const backup = backupOf(`quorate-${stem}.db`);
    return backup === null ? [] : [{ name, backup: { ...backup, series }, digest }];
  });
}

function seriesLookup(markers: readonly Marker[]): (backup: Backup) => string {
  const byName = new Map<string, string>();
  for (const { name, series } of markers.map(({ backup }) => backup)) {
    byName.set(name, (byName.get(name) ?? series) === series ? series : "");
  }
  return ({ name }) => byName.get(name) ?? "";
}

/** Stops at the first failure, and never rejects. */
async function removeMarkers(destination: BackupDestination, markers: readonly Pick<Marker, "name">[]): Promise<void> {
  try {
    for (const { name } of markers) await destination.remove(name);
  } catch {
    // A later attempt deletes the markers that have no backup.
  }
}

async function exists(destination: BackupDestination, { name }: Backup): Promise<boolean> {
  return (await destination.names(name)).includes(name);
}

function prefixOf({ name }: Backup): string {
  return `${PREFIX}${name.slice("quorate-".length, -".db".length)}-`;
}

function shortened(digest: Buffer): string {
  return digest.toString("hex", 0, 8);
}

/** `prepare` creates the folder, or says what is in its way. */
function noneIfMissing(error: NodeJS.ErrnoException): never[] {
  if (error.code !== "ENOENT" && error.code !== "ENOTDIR") throw error;
  return [];
}
