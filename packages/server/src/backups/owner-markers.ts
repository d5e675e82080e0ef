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
 * A backup that increments continue also has a *hold marker*: one with the series 00000000, and the link to its chain
 * in place of the digest. Earlier releases see two series, and so never delete a backup that increments need.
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

import { type Backup, backupOf } from "@quorate/backups/format/backup-names";
import { chainPrefix, incrementOf, linkOf, linkText } from "@quorate/backups/format/increment-names";
import type { BackupDestination } from "./destinations/destination.ts";

/** The size of the SHA-256 digest at the end of a snapshot file. */
export const DIGEST_BYTES = 32;

const PREFIX = ".owner-";
const HOLD = "00000000";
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
const RELEASE_MS_MAX = 10_000;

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
  return listed.map(markerLookup(await markersIn(destination, PREFIX)));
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
  const marked = markerLookup(markers);
  await destination.prepare(clusterId, nowMs, (backup) => isOwn(marked(backup)));
  const names = new Set(listed.map(({ name }) => name));
  const orphans = markers.filter(
    ({ backup }) =>
      !names.has(backup.name) && backup.clusterId === clusterId && isOwn(backup) && nowMs - backup.timeMs > ORPHANED_MS,
  );
  // The increments of a backup that was never stored, or was deleted by hand, go before the marker that proves them ours.
  const held = orphans.map(({ backup }) => marked(backup)).filter(({ link }) => link !== undefined);
  await removeMarkers(
    destination,
    orphans.filter(({ backup }) => marked(backup).link === undefined).slice(0, ORPHANS_MAX),
  );
  const deadlineMs = performance.now() + RELEASE_MS_MAX;
  const checkTime = (): void => {
    if (performance.now() > deadlineMs) throw new Error("the next call continues");
  };
  for (const backup of held) await release(destination, backup, checkTime).catch(() => {});
  return listed.map(marked);
}

/**
 * Deletes the increments of a backup's chain that no other backup needs, and then its hold marker. Rejects with the
 * destination's error.
 */
export async function release(destination: BackupDestination, backup: Backup, onProgress?: () => void): Promise<void> {
  const { chain } = backup.link!;
  onProgress?.();
  const isOfChain = ({ backup: { series, clusterId }, digest }: Marker): boolean =>
    series === HOLD && clusterId === backup.clusterId && linkOf(digest)!.chain === chain;
  const holds = (await markersIn(destination, PREFIX)).filter(isOfChain);
  const others = holds.filter((hold) => hold.backup.name !== backup.name);
  // A backup is released only once, because the chain may have got a new base since.
  if (others.length === holds.length) return;
  const neededFrom = Math.min(...others.map(({ digest }) => linkOf(digest)!.sequence));
  for (const name of await destination.names(chainPrefix(backup.clusterId, chain))) {
    const increment = incrementOf(name.replace(/\.[0-9a-f]{8}\.partial$/, ""));
    if (increment !== null && increment.sequence < neededFrom) await destination.remove(name);
    onProgress?.();
  }
  for (const hold of holds) if (!others.includes(hold)) await destination.remove(hold.name);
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
  if ((await destination.names(prefix)).some((each) => each !== name)) {
    await removeMarkers(destination, [{ name }]);
    return false;
  }
  if (backup.link !== undefined) await destination.putEmpty(`${prefix}${HOLD}-${linkText(backup.link)}`);
  return true;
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

/** Returns a function that adds to a backup what its markers say. */
function markerLookup(markers: readonly Marker[]): (backup: Backup) => Backup {
  const [seriesByName, holds] = [new Map<string, string>(), new Map<string, string>()];
  for (const { backup, digest } of markers) {
    const { name, series } = backup;
    if (series === HOLD) holds.set(name, digest);
    else seriesByName.set(name, (seriesByName.get(name) ?? series) === series ? series : "");
  }
  return (backup) => {
    const link = linkOf(holds.get(backup.name) ?? "");
    return { ...backup, series: seriesByName.get(backup.name) ?? "", ...(link && { link }) };
  };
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
