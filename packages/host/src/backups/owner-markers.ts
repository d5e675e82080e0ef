/**
 * Writes and deletes the markers of backups in a destination (backups/src/format/markers.ts).
 *
 * Guarantees:
 * - markers are written before their backup and deleted after it, so a crash never leaves a backup without them;
 * - after writing its owner marker, a writer lists the markers for that name and proceeds only if there is no other, so
 *   two writers never share a name;
 * - a backup with no owner marker, or with those of several series, has no series and is never deleted;
 * - a backup is deleted only if its digest matches its owner marker, because another program may have replaced
 *   the file.
 * backups/src/catalog/expiry.ts asserts the third. The others concern a destination with concurrent writers, so
 * owner-markers.test.ts checks them.
 */
import type { Backup } from "@quorate/backups/format/backup-names";
import { chainPrefix, incrementOf } from "@quorate/backups/format/increment-names";
import {
  MARKER_PREFIX,
  type Marker,
  markerLookup,
  markerName,
  markerOf,
  markerPrefixOf,
} from "@quorate/backups/format/markers";
import { isAbsence } from "../system/file-lookup.ts";
import type { BackupDestination } from "./destinations/destination.ts";

/** The size of the SHA-256 digest at the end of a snapshot file. */
export const DIGEST_BYTES = 32;

/** A marker counts as orphaned if its backup is still missing after this time. Until then, the upload may go on. */
const ORPHANED_MS = 24 * 3_600_000;
/** The most orphaned markers that one call of {@link prepareAndList} deletes, because the call has a timeout. */
const ORPHANS_MAX = 50;
const RELEASE_MS_MAX = 10_000;

/** Like `destination.list()`, but adds what each backup's markers say. Rejects with the destination's error. */
export async function listWithMarkers(destination: BackupDestination): Promise<Backup[]> {
  // A marker is written before its backup, so this order finds the markers of every listed backup.
  const listed = await destination.list();
  return listed.map(markerLookup(await markersIn(destination, MARKER_PREFIX)));
}

/**
 * Prepares the destination (see {@link BackupDestination.prepare}), and deletes this cluster's markers whose backup is
 * missing. `isOwn` decides whether this cluster wrote a given backup. The backup's cluster ID does not prove that,
 * because a cloned cluster has the same ID. Resolves like {@link listWithMarkers}.
 */
export async function prepareAndList(
  destination: BackupDestination,
  clusterId: string,
  nowMs: number,
  isOwn: (backup: Backup) => boolean,
): Promise<Backup[]> {
  const listed = await destination.list().catch(noneIfMissing);
  const markers = await markersIn(destination, MARKER_PREFIX).catch(noneIfMissing);
  const marked = markerLookup(markers);
  await destination.prepare(clusterId, nowMs, (backup) => isOwn(marked(backup)));

  const names = new Set(listed.map(({ name }) => name));
  const orphans = markers.filter(
    ({ backup }) => !names.has(backup.name) && backup.clusterId === clusterId && nowMs - backup.timeMs > ORPHANED_MS,
  );
  const owners = orphans.filter((each) => each.kind === "owner" && isOwn({ ...each.backup, series: each.series }));
  // Release 1.2.0 deletes a backup and its owner marker, but leaves the origin marker.
  const origins = orphans.filter(({ kind, backup }) => kind === "origin" && marked(backup).series === "");

  // The increments of a backup that was never stored, or was deleted by hand, go before the marker that proves them ours.
  const isHeld = ({ backup }: Marker): boolean => marked(backup).link !== undefined;
  const removable = [...owners, ...origins].filter((marker) => !isHeld(marker));
  const held = owners.filter(isHeld).map(({ backup }) => marked(backup));
  await removeMarkers(destination, removable.slice(0, ORPHANS_MAX));
  await releaseOrphans(destination, held);

  return listed.map(marked);
}

/**
 * Deletes the increments of a backup's chain that no other backup needs, and then its hold marker. Rejects with the
 * destination's error.
 */
export async function release(destination: BackupDestination, backup: Backup, onProgress?: () => void): Promise<void> {
  const { chain } = backup.link!;
  onProgress?.();

  const markers = await markersIn(destination, MARKER_PREFIX);
  const holds = markers
    .filter((marker) => marker.kind === "hold")
    .filter((hold) => hold.backup.clusterId === backup.clusterId && hold.link.chain === chain);
  const own = holds.filter((hold) => hold.backup.name === backup.name);
  const others = holds.filter((hold) => hold.backup.name !== backup.name);
  // A backup is released only once, because the chain may have got a new base since.
  if (own.length === 0) return;

  const neededFrom = Math.min(...others.map(({ link }) => link.sequence));
  for (const name of await destination.names(chainPrefix(backup.clusterId, chain))) {
    const increment = incrementOf(name.replace(/\.[0-9a-f]{8}\.partial$/, ""));
    if (increment !== null && increment.sequence < neededFrom) await destination.remove(name);
    onProgress?.();
  }

  for (const hold of own) await destination.remove(hold.name);
}

/**
 * Reserves the name of `backup` by writing its markers. `digest` is the last {@link DIGEST_BYTES} of the file to be
 * stored. Resolves with false if another writer has reserved the name or is doing so concurrently. Two concurrent writers
 * may both get false. Rejects with the destination's error.
 */
export async function claim(destination: BackupDestination, backup: Backup, digest: Buffer): Promise<boolean> {
  const { series, link, origin } = backup;
  const prefix = markerPrefixOf(backup);
  if ((await destination.names(prefix)).length > 0 || (await exists(destination, backup))) return false;

  const name = markerName(backup, { kind: "owner", series, digest: shortened(digest) });
  await destination.putEmpty(name);
  if ((await destination.names(prefix)).some((each) => each !== name)) {
    await removeMarkers(destination, [{ name }]);
    return false;
  }

  if (link !== undefined) await destination.putEmpty(markerName(backup, { kind: "hold", link }));
  if (origin !== undefined) await destination.putEmpty(markerName(backup, { kind: "origin", origin }));
  return true;
}

/**
 * Deletes a backup and its markers. If the backup's digest does not match its owner marker, deletes only the markers and
 * resolves with false. Rejects with the destination's error.
 */
export async function expire(destination: BackupDestination, backup: Backup): Promise<boolean> {
  const markers = await markersIn(destination, markerPrefixOf(backup));
  const owners = markers.filter((marker) => marker.kind === "owner").filter(({ series }) => series === backup.series);
  const origins = markers.filter(({ kind }) => kind === "origin");

  let isMarked = true;
  try {
    const digest = await destination.tail(backup, DIGEST_BYTES);
    isMarked = owners.some((marker) => digest === null || marker.digest === shortened(digest));
    if (isMarked) await destination.remove(backup.name);
  } catch (error) {
    // Another member may have deleted the backup since the listing.
    if (await exists(destination, backup)) throw error;
  }

  if (owners.length > 0) await removeMarkers(destination, [...origins, ...owners]);
  return isMarked;
}

/** Never rejects, because the next call continues after a failure or a lack of time. */
async function releaseOrphans(destination: BackupDestination, backups: readonly Backup[]): Promise<void> {
  const deadlineMs = performance.now() + RELEASE_MS_MAX;
  const checkTime = (): void => {
    if (performance.now() > deadlineMs) throw new Error("the next call continues");
  };

  for (const backup of backups) await release(destination, backup, checkTime).catch(() => {});
}

async function markersIn(destination: BackupDestination, prefix: string): Promise<Marker[]> {
  return (await destination.names(prefix)).flatMap((name) => markerOf(name) ?? []);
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

function shortened(digest: Buffer): string {
  return digest.toString("hex", 0, 8);
}

/** Treats a missing directory as empty. `prepare` later creates it, or reports why it cannot. */
function noneIfMissing(error: unknown): never[] {
  if (!isAbsence(error)) throw error;
  return [];
}
