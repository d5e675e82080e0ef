/**
 * Manages owner markers. An owner marker is an empty file next to a backup, and its name shows which cluster wrote the
 * backup. The cluster is identified by a series ID, a random ID that it uses for a sequence of backups
 * (backup-ownership.ts). The backup's own name is a public format and cannot carry that ID.
 *
 *   quorate-20261224T180000Z-rev4711-cdf818194e3a8c32.db
 *    .owner-20261224T180000Z-rev4711-cdf818194e3a8c32-3fa9c27b-90b1c4e7a2d35f68
 *                                                     series   prefix of the SHA-256 at the end of the backup
 *
 * The marker of an encrypted backup has `.age` after the cluster ID, and the first bytes of the file's last 32 in place
 * of the digest. Earlier releases ignore such a marker, and so do not delete it as an orphan.
 *
 * Guarantees:
 * - a marker is written before its backup and deleted after it, so a crash never leaves a backup without its marker;
 * - after writing its marker, a writer lists the markers for that name and proceeds only if there is no other, so two
 *   writers never share a name;
 * - a backup with no marker, or with markers of several series, has no series and is never deleted;
 * - a backup is deleted only if its digest matches its marker, because an earlier release ignores markers and may have
 *   replaced the file.
 * backup-ownership.ts asserts the third. The others concern a destination with concurrent writers, so
 * owner-markers.test.ts checks them.
 */
import { type Backup, backupOf } from "../config/backup-names.ts";
import type { BackupDestination } from "./destination.ts";

/** The size of the SHA-256 digest at the end of a snapshot file. */
export const DIGEST_BYTES = 32;

const PREFIX = ".owner-";
const MARKER = /^\.owner-(.+)-([0-9a-f]{8})-([0-9a-f]{16})$/;
/**
 * An owner marker (an empty file that shows which cluster wrote a backup) counts as orphaned if its backup is still
 * missing after this time. Until then, the backup's upload may still be in progress.
 */
const ORPHANED_MS = 24 * 3_600_000;
/**
 * The maximum number of orphaned marker files (those whose backup is missing) that one call of {@link prepareAndList}
 * deletes. The number is limited because the call has a timeout.
 */
const ORPHANS_MAX = 50;

interface Marker {
  readonly name: string;
  /** The backup that this marker file belongs to, as parsed from the marker's name. The backup's size is unknown. */
  readonly backup: Backup;
  readonly digest: string;
}

/**
 * Like `destination.list()`, but adds each backup's series ID, which identifies the cluster that wrote it. Rejects with
 * the destination's error.
 */
export async function listWithSeries(destination: BackupDestination): Promise<Backup[]> {
  // List the backups first, and then the marker files that show which cluster wrote each. A marker is written before
  // its backup, so this order finds the marker of every listed backup.
  const listed = await destination.list();
  const seriesOf = seriesLookup(await markersIn(destination, PREFIX));
  return listed.map((backup) => ({ ...backup, series: seriesOf(backup) }));
}

/**
 * Prepares the destination (see {@link BackupDestination.prepare}), and deletes this cluster's marker files whose
 * backup is missing. `isOwn` decides whether this cluster wrote a given backup. The backup's cluster ID does not prove
 * that, because a cloned cluster has the same ID. Resolves like {@link listWithSeries}.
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
 * Reserves the name of `backup` by writing an owner marker (an empty file that shows which cluster wrote the backup).
 * `digest` is the last {@link DIGEST_BYTES} of the file to be stored. Resolves with false if another writer has
 * reserved the name or is doing so concurrently. Two concurrent writers may both get false. Rejects with the
 * destination's error.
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
 * Deletes a backup and its owner marker (an empty file whose name holds the backup's writer and digest). If the
 * backup's digest does not match the marker, deletes only the marker and resolves with false. Rejects with the
 * destination's error.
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
    const [, stem = "", series = "", digest = ""] = MARKER.exec(name) ?? [];
    const backup = backupOf(`quorate-${stem.replace(/(\.age)?$/, ".db$1")}`);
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

/** Deletes the markers, up to the first failure. Never rejects. */
async function removeMarkers(destination: BackupDestination, markers: readonly Pick<Marker, "name">[]): Promise<void> {
  try {
    for (const { name } of markers) await destination.remove(name);
  } catch {
    // Ignore the error: a later backup attempt deletes the remaining marker files as orphans.
  }
}

async function exists(destination: BackupDestination, { name }: Backup): Promise<boolean> {
  return (await destination.names(name)).includes(name);
}

function prefixOf({ name }: Backup): string {
  return `${PREFIX}${name.slice("quorate-".length).replace(".db", "")}-`;
}

function shortened(digest: Buffer): string {
  return digest.toString("hex", 0, 8);
}

/** Treats a missing directory as empty. `prepare` later creates it, or reports why it cannot. */
function noneIfMissing(error: NodeJS.ErrnoException): never[] {
  if (error.code !== "ENOENT" && error.code !== "ENOTDIR") throw error;
  return [];
}
