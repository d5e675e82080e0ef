/**
 * Runs one backup attempt. Only the second step runs in the member's process.
 *
 *   prepare the destination ─▶ snapshot and hash the database ─▶ test restore ─▶ claim a name ─▶ upload, read back ─▶ delete expired backups
 *
 * An encrypted backup is verified in place instead of test-restored (backup-encryption.ts), and so is any other if memory
 * is short (memory-guard.ts).
 *
 * The destination is prepared first, so that no snapshot is wasted on an unusable one. Expired backups are also deleted
 * at that point, so that shortening --backup-keep frees space in a full destination. A volume may be unmounted at any
 * time, so it is checked before the first write, again after the snapshot, and before the backup counts as made.
 */
import { mkdir, mkdtemp, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import type { Review } from "@quorate/backups/catalog/expiry";
import type { ClusterPosition } from "@quorate/backups/catalog/retention";
import type { Backup } from "@quorate/backups/format/backup-names";
import type { ContinuousBackup } from "@quorate/backups/writing/continuous-backup";
import type { BackupSeries } from "@quorate/health";
import type { BackupConfig } from "@quorate/host/config/backups";
import { checkWritableInBackground } from "@quorate/host/system/write-fence";
import { type Log, throwIfBroken } from "@quorate/platform";
import { type CarriedCa, NO_CA } from "./carried-ca.ts";
import type { Verdict } from "./restore-verification.ts";
import type { Capture } from "./snapshot-capture.ts";
import type { CallWorker } from "./worker-process.ts";

export interface AttemptDeps {
  readonly config: BackupConfig;
  /** A directory on the member's disk that only backups use. It is created if it is missing. */
  readonly scratch: string;
  readonly callWorker: CallWorker;
  readonly log: Log;
  /** The records of the backups that this cluster has written, from the member's `backup-ledger` file. */
  readonly records: readonly BackupSeries[];
  position(): ClusterPosition;
  /** Rejects if the destination's volume is not mounted. */
  checkVolume(): Promise<void>;
  /** Returns the listed backups that should be deleted, and those whose increments should be. */
  review(listed: readonly Backup[]): Pick<Review, "expired" | "released">;
  /** The writer of the increments that continue the backup. Default: there are none. */
  readonly chain?: Pick<ContinuousBackup, "link" | "claimed"> | undefined;
  /**
   * Assigns a backup name to a snapshot that is about to be stored. Also adds the backup to the ledger (the member's
   * record of which backups this cluster wrote).
   */
  record(snapshot: Omit<Backup, "name" | "series">, listed: readonly Backup[]): Promise<Backup>;
  /**
   * Takes a snapshot into `path`. For an encrypted backup, takes it into the file that the worker inherited instead.
   */
  capture(path: string): Promise<Capture>;
  /** Resolves with false if a plain backup has to be verified in place, for lack of memory. */
  fitsTestRestore(): Promise<boolean>;
  /** Returns the current state of the built-in CA. */
  carriedCa(): CarriedCa;
}

export interface AttemptResult {
  readonly backup: Backup;
  /** The backups in the destination after the attempt. */
  readonly listed: readonly Backup[];
  /** The error that prevented deleting expired backups, or null if they were deleted. */
  readonly removalProblem: string | null;
  /** Why the backup lacks the built-in CA that it should carry, or null. */
  readonly caProblem: string | null;
}

/** The timeout for listing or deleting backups. */
export const SHORT_TIMEOUT_MS = 60_000;
/**
 * The base timeout for the test restore and for the upload. One second is added for every
 * {@link SLOWEST_BYTES_PER_SECOND} bytes of the backup. For S3 the timeout restarts whenever the transfer makes
 * progress.
 */
const LONG_TIMEOUT_MS = 5 * 60_000;
const SLOWEST_BYTES_PER_SECOND = 256 * 1024;
const CAPTURES_MAX = 5;
const CLAIMS_MAX = 20;

/** Makes one backup. Rejects with an Error that names the failed step and the cause. */
export async function attemptBackup(deps: AttemptDeps): Promise<AttemptResult> {
  const { config, scratch, callWorker } = deps;
  await deps.checkVolume();
  const listed = await callWorker(
    SHORT_TIMEOUT_MS,
    "prepare",
    config.destination,
    deps.position().clusterId,
    deps.records,
  );
  const { left } = await removeExpired(deps, listed);
  await checkWritableInBackground(scratch);
  await mkdir(scratch, { recursive: true, mode: 0o700 });
  const directory = await mkdtemp(join(scratch, "attempt-"));
  try {
    const { path, snapshot, timeoutMs, caProblem } = await verifiedSnapshot(deps, directory);
    await deps.checkVolume();
    const backup = await claimedBackup(deps, path, snapshot, left);
    if (backup.link !== undefined) deps.chain!.claimed(backup.link);
    await callWorker(timeoutMs, "put", config.destination, path, backup.name, config.serverSideEncryption);
    await deps.checkVolume();
    const after = await removeExpired(deps, [...left.filter(({ name }) => name !== backup.name), backup]);
    return { backup, listed: after.left, removalProblem: after.problem, caProblem };
  } finally {
    // A failure to remove the directory is ignored, because the whole scratch directory is removed when the member
    // stops or starts.
    await rm(directory, { recursive: true, force: true }).catch(() => {});
  }
}

async function verifiedSnapshot(
  deps: AttemptDeps,
  directory: string,
): Promise<{ path: string; snapshot: Omit<Backup, "name" | "series">; timeoutMs: number; caProblem: string | null }> {
  const { encryption } = deps.config;
  const path = join(directory, encryption === null ? "snapshot.db" : "snapshot.db.age");
  for (let count = 0; count < CAPTURES_MAX; count++) {
    const { clusterId, nowMs } = deps.position();
    const link = deps.chain?.link();
    const { revision, sizeBytes, expected } = await deps.capture(path).catch(failedAt("no snapshot could be taken"));
    const timeoutMs = LONG_TIMEOUT_MS + 1000 * Math.ceil(sizeBytes / SLOWEST_BYTES_PER_SECOND);
    const { state: ca, problem: caProblem } = encryption?.carriesCa ? deps.carriedCa() : NO_CA;
    const verdict = await (encryption === null
      ? verifyPlain(deps, { path, expected, link, timeoutMs })
      : deps
          .callWorker(timeoutMs, "encrypt", { to: path, recipients: encryption.recipients, ca, expected, link })
          .catch(failedAt("the snapshot could not be verified and encrypted")));
    if (verdict === "same") {
      const { size } = await stat(path);
      const snapshot = { timeMs: nowMs, revision, clusterId, sizeBytes: size, ...(link && { link }) };
      return { path, snapshot, timeoutMs, caProblem };
    }
    await rm(path, { force: true });
  }
  throw new Error(`compactions came between the snapshot and its hash ${CAPTURES_MAX} times in a row`);
}

interface PlainSnapshot {
  readonly path: string;
  readonly expected: Capture["expected"];
  readonly link: Backup["link"];
  readonly timeoutMs: number;
}

async function verifyPlain(deps: AttemptDeps, { path, expected, link, timeoutMs }: PlainSnapshot): Promise<Verdict> {
  if (await deps.fitsTestRestore()) {
    const restore = deps.callWorker(timeoutMs, "try", path, expected, link);
    return restore.catch(failedAt("the test restore of the snapshot failed"));
  }

  const reading = deps.callWorker(timeoutMs, "verify", path, expected, link);
  return reading.catch(failedAt("the snapshot could not be verified"));
}

/**
 * Reserves a unique name for the backup. A name contains the time, the revision and the cluster ID, so a clone of this
 * cluster may have taken it in the same second. In that case, a later timestamp is used.
 */
async function claimedBackup(
  deps: AttemptDeps,
  path: string,
  snapshot: Omit<Backup, "name" | "series">,
  listed: readonly Backup[],
): Promise<Backup> {
  const { destination, serverSideEncryption } = deps.config;
  for (let count = 0; count < CLAIMS_MAX; count++) {
    const backup = await deps.record({ ...snapshot, timeMs: snapshot.timeMs + 1000 * count }, listed);
    if (await deps.callWorker(SHORT_TIMEOUT_MS, "claim", destination, path, backup, serverSideEncryption))
      return backup;
  }
  throw new Error(
    `another cluster with the same id has taken ${CLAIMS_MAX} names in a row: give each its own --backup-to`,
  );
}

/**
 * Deletes expired backups. Continues after a failure, so that one locked backup does not block the deletion of all
 * later ones.
 */
async function removeExpired(
  deps: AttemptDeps,
  backups: readonly Backup[],
): Promise<{ left: Backup[]; problem: string | null }> {
  const { config, callWorker, log } = deps;
  const left = new Set(backups);
  let problem: string | null = null;
  const { expired, released } = deps.review(backups);
  for (const backup of new Set([...released, ...expired])) {
    // Each attempt lists a whole chain, and would fail as the last one did.
    if (problem !== null && released.includes(backup)) continue;
    try {
      if (released.includes(backup)) {
        await callWorker(SHORT_TIMEOUT_MS, "release", config.destination, backup);
        log.info("removed the expired increments of a backup", { place: config.destination, name: backup.name });
      }
      if (!expired.includes(backup)) {
        left.delete(backup);
        left.add({ ...backup, link: undefined });
        continue;
      }
      const isRemoved = await callWorker(SHORT_TIMEOUT_MS, "expire", config.destination, backup);
      left.delete(backup);
      const fields = { place: config.destination, name: backup.name };
      if (isRemoved) log.info("removed an expired backup", fields);
      else log.warn("left an expired backup alone, because it does not match its owner marker", fields);
    } catch (error) {
      problem ??= (error as Error).message;
    }
  }
  return { left: [...left], problem };
}

function failedAt(step: string): (error: Error) => never {
  return (error) => {
    throwIfBroken(error);
    throw new Error(`${step}: ${error.message}`, { cause: error });
  };
}
