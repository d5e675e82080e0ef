/**
 * Converts a data directory in place: from etcd's format at startup with --import-etcd, and back for `quorate utl
 * export-etcd --in-place`. import-etcd.ts and export-etcd.ts build the new files, and
 * lifecycle/src/directory/etcd-conversion.ts swaps them in. This file adds the locking, the checks and the progress logging.
 *
 * A rejected conversion leaves the directory unchanged.
 */

import { lchownSync, readdirSync, rmSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import {
  beginConversion,
  commitConversion,
  conversionPath,
  type Files,
  finishConversion,
  hasEtcdSnapshot,
  hasEtcdWal,
  inspect,
  isConversionUnfinished,
  type MemberPaths,
} from "@quorate/lifecycle";
import { closeFiles } from "@quorate/lifecycle/disaster-recovery/database-steps";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import type { Platform } from "@quorate/member";
import { idText } from "@quorate/membership";
import { Intervals, type Log, lacksSpace, silentLog } from "@quorate/platform";
import type { Config } from "../config/config.ts";
import { etcdLeftover } from "../data-directory/open-data-directory.ts";
import { bytesOf, type FileStatus, filesBelow, filesOf } from "../data-directory/staging-and-quarantine.ts";
import { DirectoryLock, isLockName } from "../system/directory-lock.ts";
import { exists } from "../system/file-lookup.ts";
import { convertInThread, type ImportSettings } from "./conversion-thread.ts";
import { retryWhileBusy } from "./defrag-and-migrate.ts";
import { EtcdRunningError, withSalvageAdvice, withSystemErrors } from "./errors.ts";
import { openForExport, writeEtcdMember } from "./export-etcd.ts";
import {
  etcdDirectoryOf,
  type MigrationOptions,
  type MigrationSummary,
  readSource,
  requireNotInUse,
  writeMember,
} from "./import-etcd.ts";
import { configOfDirectory, machinePlatform } from "./staging-directory.ts";

const REPORT_MS = 5000;
/** The free disk space that must remain for the member to start after the conversion. */
const START_BYTES = 20e6;

/**
 * Checks that an import is possible. Call it before {@link importInPlace} and before binding any port, which a running
 * etcd would still hold. Throws RefusedError.
 */
export function checkImport(config: Config, log: Log): void {
  if (config.observes || config.builtInCa !== null) {
    throw new RefusedError(
      `${config.dataDirectory} is the data directory of an etcd member: it was not touched; convert it with the flags that etcd had, without --address, --join and --observer`,
    );
  }
  requireNotInUse(etcdDirectoryOf(config.dataDirectory, config.walDirectory), log);
}

/**
 * Converts etcd's files to Quorate's format, in a worker thread. `onProgress` receives a status line at the start and
 * every few seconds. Rejects with the messages of `importEtcd`, or with DirectoryLockError.
 */
export async function importInPlace(
  paths: ImportSettings,
  log: Log,
  onProgress: (text: string) => void,
): Promise<void> {
  const platform = machinePlatform(log);
  const { dataDirectory, walDirectory } = paths;
  const etcd = etcdDirectoryOf(dataDirectory, walDirectory);
  const hasBegun = hasEtcdMemberBegun(paths, platform);
  await whileLocked(paths, platform, async () => {
    // Another process may have converted the directory before this one got the lock.
    if (inspect(platform.disk, paths).kind !== "etcd") return;
    if (!hasBegun) {
      rmSync(etcd.databasePath);
      return log.info("removed the empty database of an etcd that never became a member", { path: etcd.databasePath });
    }
    const took = stopwatch(platform);
    const size = megabytes(bytesOf(filesBelow(etcd.snapDirectory)));
    log.info("converting etcd's data directory in place", {
      "data-dir": dataDirectory,
      "wal-dir": walDirectory,
      "db-size": size,
    });
    onProgress(`converting etcd's database of ${size}`);
    const reports = new Intervals(platform.timers);
    reports.every(REPORT_MS, () => {
      const written = megabytes(bytesOf(filesBelow(conversionPath(dataDirectory))));
      log.info("converting etcd's database", { "db-size": size, written, took: took() });
      onProgress(`converting etcd's database of ${size}: ${written} written`);
    });
    await convertInThread({ kind: "import", dataDirectory, walDirectory, maxLearners: paths.maxLearners }, log).finally(
      () => reports.stop(),
    );
  });
}

/** The part of {@link importInPlace} that runs in its thread. The process holds the lock. Rejects as `importEtcd` does. */
export async function importLocked(paths: ImportSettings, log: Log): Promise<void> {
  const platform = machinePlatform(log);
  const { dataDirectory, walDirectory } = paths;
  const etcd = etcdDirectoryOf(dataDirectory, walDirectory);
  const etcdFiles = (): FileStatus[] => [...filesBelow(etcd.snapDirectory), ...segmentsIn(walDirectory)];
  const before = etcdFiles();
  const took = stopwatch(platform);
  const build = (directory: string): Promise<MigrationSummary> => {
    const source = readSource(etcd, platform.disk, log, paths.maxLearners);
    log.info("checked etcd's WAL and database", { "last-index": source.lastIndex, took: took() });
    return writeMember(source, directory, `${directory}/wal`, platform);
  };
  const { summary, aside } = await convert(paths, "etcd", filesOf(platform), build, () => {
    requireNotInUse(etcd, silentLog);
    if (JSON.stringify(etcdFiles()) === JSON.stringify(before)) return;
    throw new EtcdRunningError(`an etcd has written to ${dataDirectory} during the conversion: stop it first`);
  });
  log.info("converted etcd's data directory; etcd's files were moved aside, and can be deleted", {
    "local-member-id": idText(summary.memberId),
    revision: summary.revision,
    aside,
    took: took(),
    "to-go-back": "quorate utl export-etcd --in-place DATA-DIR, with --wal-dir if the member has one",
  });
}

/** Returns a function that formats the time elapsed since this call, such as "1.5s". */
function stopwatch({ clock }: Platform): () => string {
  const startMs = clock.monotonicMs();
  return () => `${((clock.monotonicMs() - startMs) / 1000).toFixed(1)}s`;
}

/**
 * Returns false if etcd failed before creating its WAL and left only an empty database. Throws RefusedError if the WAL
 * is missing for any other reason.
 */
function hasEtcdMemberBegun({ dataDirectory, walDirectory }: MemberPaths, { disk }: Platform): boolean {
  const memberDirectory = `${dataDirectory}/member`;
  if (!exists(`${memberDirectory}/snap`)) {
    throw new RefusedError(
      `${walDirectory} has the WAL of an etcd member, but ${dataDirectory} lacks its database: nothing was touched; check --data-dir`,
    );
  }
  if (hasEtcdWal(disk, walDirectory)) return true;
  const isEmpty =
    !hasEtcdSnapshot(disk, memberDirectory) && etcdLeftover({ memberDirectory, walDirectory, disk }) !== null;
  if (isEmpty && !hasEtcdWal(disk, `${memberDirectory}/wal`)) return false;
  throw new RefusedError(
    `${dataDirectory} has the database of an etcd member, but ${walDirectory} lacks its WAL: nothing was touched; give the same --wal-dir as etcd had`,
  );
}

/**
 * Completes or rolls back an interrupted conversion. The work runs in the calling thread if `files` is given, and
 * otherwise in a worker thread. Rejects with DirectoryLockError, or with an error that has the message of a
 * RefusedError or of a file system error.
 */
export function finishInPlace(paths: MemberPaths, log: Log, files?: Files): Promise<void> {
  const { dataDirectory, walDirectory } = paths;
  return whileLocked(paths, machinePlatform(log), async () => {
    if (files === undefined) await convertInThread({ kind: "finish", dataDirectory, walDirectory }, log);
    else finishConversion(paths, files);
    log.info("cleaned up after an interrupted conversion", { "data-dir": dataDirectory });
  });
}

export interface ExportInPlaceOptions extends Pick<MigrationOptions, "log" | "timeoutMs" | "walDirectory"> {
  readonly dataDirectory: string;
}

/**
 * Converts Quorate's files to etcd's format, with the same file owner as member/. Safe to rerun after a crash. Resolves
 * with null if the directory is already in etcd's format. Rejects like `exportEtcd`.
 */
export function exportInPlace(options: ExportInPlaceOptions): Promise<Converted | null> {
  const config = configOfDirectory(options.dataDirectory, options.walDirectory);
  return withSystemErrors(() => withSalvageAdvice(config, () => exportMember(config, options)));
}

async function exportMember(config: Config, { timeoutMs, log }: ExportInPlaceOptions): Promise<Converted | null> {
  const platform = machinePlatform(log);
  const { dataDirectory } = config;
  const giveToOwner = (path: string): void => chownLike(path, `${dataDirectory}/member`);
  const files = ownedFiles(filesOf(platform), giveToOwner);
  if (isConversionUnfinished(platform.disk, dataDirectory)) {
    await retryWhileBusy(timeoutMs, () => finishInPlace(config, log, files));
  }
  const { kind } = inspect(platform.disk, config);
  if (kind === "etcd" && hasEtcdMemberBegun(config, platform)) return null;
  if (kind === "databaseWithoutWal") {
    throw new RefusedError(`there is no WAL in ${config.walDirectory}: give the same --wal-dir as the member had`);
  }
  const member = await openForExport(config, timeoutMs, platform);
  let closed: Promise<void> | null = null;
  try {
    // The old files cannot change, because the member's directory locks are held throughout the export.
    return await convert(config, "quorate", files, async (directory) => {
      const summary = await writeEtcdMember(member, directory, `${directory}/wal`, platform.disk);
      closed = closeFiles(member.parts);
      await closed;
      for (const name of readdirSync(directory, { recursive: true })) giveToOwner(join(directory, String(name)));
      return summary;
    });
  } finally {
    await (closed ?? closeFiles(member.parts));
    release(member.locks, config, platform);
  }
}

export interface Converted {
  readonly summary: MigrationSummary;
  /** The directory to which the old files were moved. */
  readonly aside: string;
}

/**
 * Builds the new files and swaps them in. `build` durably writes the new contents of member/, and `verify` is as for
 * `commitConversion`. The caller must hold the directory lock.
 */
async function convert(
  paths: MemberPaths,
  from: "etcd" | "quorate",
  files: Files,
  build: (directory: string) => Promise<MigrationSummary>,
  verify: () => void = () => {},
): Promise<Converted> {
  let converted: Converted;
  try {
    const built = beginConversion(paths, files);
    const summary = await build(built);
    checkSpaceToFinish(paths, built, files);
    converted = { summary, aside: commitConversion(paths, from, files, verify) };
  } catch (error) {
    finishConversion(paths, files);
    throw lacksSpace(error) ? noSpaceError(paths, files, error) : error;
  }
  finishConversion(paths, files);
  return converted;
}

/**
 * Throws ENOSPC if there is not enough space to finish the conversion and start the member. Finishing needs space
 * because files that move between volumes are copied, after the conversion can no longer be rolled back.
 */
function checkSpaceToFinish({ dataDirectory, walDirectory }: MemberPaths, built: string, { disk }: Files): void {
  const [data, member] = [disk.spaceOf(dataDirectory), disk.spaceOf(built)];
  const wal = exists(walDirectory) ? disk.spaceOf(walDirectory) : member;
  const oldWalBytes = wal.device === data.device ? 0 : bytesOf(segmentsIn(walDirectory));
  const isOldDatabase = ({ path }: FileStatus): boolean => !path.startsWith(join(built)) && !path.endsWith(".wal");
  const oldDatabaseBytes =
    member.device === data.device ? 0 : bytesOf(filesBelow(dirname(dirname(built))).filter(isOldDatabase));
  const newWalBytes = wal.device === member.device ? 0 : bytesOf(segmentsIn(`${built}/wal`));
  const fits =
    data.writableBytes >= oldWalBytes + oldDatabaseBytes + (member.device === data.device ? START_BYTES : 0) &&
    member.writableBytes + oldDatabaseBytes >= START_BYTES &&
    wal.writableBytes + oldWalBytes >= newWalBytes;
  if (!fits) throw Object.assign(new Error("no space left on device"), { code: "ENOSPC" });
}

/**
 * Creates the error for a conversion that has run out of disk space. The error has no `cause`: with ENOSPC as its
 * cause, the message would get the advice for a running member's full volume, which does not apply here.
 */
function noSpaceError({ dataDirectory, walDirectory }: MemberPaths, { disk }: Files, error: unknown): RefusedError {
  const directories = [dataDirectory, `${dataDirectory}/member`, walDirectory].filter((each) => exists(each));
  const volumes = new Map(directories.reverse().map((each) => [disk.spaceOf(each).device, each]));
  const free = [...volumes.values()].map((each) => `${megabytes(disk.spaceOf(each).writableBytes)} in ${each}`);
  const database = filesBelow(`${dataDirectory}/member`).filter(({ path }) => !WAL_NAME.test(path));
  const neededBytes = bytesOf(database) + bytesOf(segmentsIn(walDirectory)) + START_BYTES;
  return new RefusedError(
    `there is too little space to convert ${dataDirectory} (${(error as Error).message}). The new files are written beside the old ones, and take about ` +
      `${megabytes(neededBytes)}; free are ${free.join(" and ")}. Nothing was changed: enlarge the volume or make room on it, and try again`,
  );
}

async function whileLocked(paths: MemberPaths, platform: Platform, work: () => Promise<void>): Promise<void> {
  const member = `${paths.dataDirectory}/member`;
  const lock = await DirectoryLock.acquire(member).catch((error: unknown) => {
    throw lacksSpace(error) ? noSpaceError(paths, filesOf(platform), error) : error;
  });
  try {
    await work();
  } finally {
    release([lock], paths, platform);
  }
}

/** Releases the locks. If the directory is in etcd's format, also removes Quorate's lock files from it. */
function release(locks: readonly DirectoryLock[], paths: MemberPaths, { disk }: Platform): void {
  const locked = [paths.walDirectory, `${paths.dataDirectory}/member`].filter((each) => disk.exists(each));
  try {
    for (const directory of inspect(disk, paths).kind === "etcd" ? locked : []) {
      // Remove the lock files in reverse order, so that the main lock file is removed last.
      for (const name of disk.readDirectory(directory).filter(isLockName).reverse()) rmSync(`${directory}/${name}`);
    }
  } finally {
    for (const lock of locks) lock.release();
  }
}

/** Wraps `files` so that `created` is called for each directory and file copy that it creates. */
function ownedFiles(files: Files, created: (path: string) => void): Files {
  const makeDurably = (directory: string): void => {
    if (!exists(dirname(directory))) makeDurably(dirname(directory));
    const isNew = !exists(directory);
    files.makeDurably(directory);
    if (isNew) created(directory);
  };
  const copyFile = (from: string, to: string): void => {
    files.copyFile(from, to);
    created(to);
  };
  return { ...files, makeDurably, copyFile };
}

/**
 * Gives `path` the owner of `model` when running as root. The command is often run with sudo, while etcd runs as its
 * own user.
 */
function chownLike(path: string, model: string): void {
  if (process.geteuid?.() !== 0) return;
  const { uid, gid } = statSync(model);
  try {
    lchownSync(path, uid, gid);
  } catch (error) {
    // Ignore EPERM. If root lacks CAP_CHOWN, as in a container, root is also the user that ran the member, so no chown
    // is needed.
    if ((error as NodeJS.ErrnoException).code !== "EPERM") throw error;
  }
}

const WAL_NAME = /\.(wal|tmp)$/;

function segmentsIn(walDirectory: string): FileStatus[] {
  return filesBelow(walDirectory, WAL_NAME);
}

function megabytes(bytes: number): string {
  return `${(bytes / 1e6).toFixed(1)} MB`;
}
