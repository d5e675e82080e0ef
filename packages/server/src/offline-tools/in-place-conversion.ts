/**
 * Converts a data directory in place: from etcd's format at a start with --import-etcd, and back for `quorate utl export-etcd
 * --in-place`. import-etcd.ts and export-etcd.ts build the new files, and lifecycle/src/directory/conversion.ts swaps them in. This file
 * adds the locks, the checks, and the progress in the log.
 *
 * A conversion that is refused leaves the directory as it found it.
 */
import { existsSync, lchownSync, readdirSync, rmSync, statSync } from "node:fs";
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
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import type { Platform } from "@quorate/member";
import { idText } from "@quorate/membership";
import { Intervals, type Log, lacksSpace, silentLog } from "@quorate/platform";
import type { Config } from "../config/config.ts";
import { etcdLeftover } from "../data-directory/open-data-directory.ts";
import { filesOf } from "../data-directory/staging-and-quarantine.ts";
import { DirectoryLock, isLockName } from "../system/directory-lock.ts";
import { convertInThread } from "./conversion-thread.ts";
import { isInUse, retryWhileBusy } from "./defrag-and-migrate.ts";
import { EtcdRunningError, withSalvageAdvice, withSystemErrors } from "./errors.ts";
import { closeFiles, openForExport, writeEtcdMember } from "./export-etcd.ts";
import { etcdDirectoryOf, type MigrationSummary, readSource, requireNotInUse, writeMember } from "./import-etcd.ts";
import { configOfDirectory, machinePlatform } from "./staging-directory.ts";

const REPORT_MS = 5000;
/** What has to stay free, so that the member can start afterwards. */
const START_BYTES = 20e6;

/** Call before {@link importInPlace}, and before any port is bound: a running etcd holds those too. Throws RefusedError. */
export function checkImport(config: Config, log: Log): void {
  if (config.observes || config.builtInCa !== null) {
    throw new RefusedError(
      `${config.dataDirectory} is the data directory of an etcd member: it was not touched; convert it with the flags that etcd had, without --address, --join and --observer`,
    );
  }
  requireNotInUse(etcdDirectoryOf(config.dataDirectory, config.walDirectory), log);
}

/**
 * Converts etcd's files to ours, in a thread. `onProgress` gets a line for people at the beginning and every few seconds. Rejects with the
 * messages of `importEtcd`, or with DirectoryLockError.
 */
export async function importInPlace(paths: MemberPaths, log: Log, onProgress: (text: string) => void): Promise<void> {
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
    await convertInThread({ kind: "import", dataDirectory, walDirectory }, log).finally(() => reports.stop());
  });
}

/** The part of {@link importInPlace} that runs in its thread. The process holds the lock. Rejects as `importEtcd` does. */
export async function importLocked(paths: MemberPaths, log: Log): Promise<void> {
  const platform = machinePlatform(log);
  const { dataDirectory, walDirectory } = paths;
  const etcd = etcdDirectoryOf(dataDirectory, walDirectory);
  const etcdFiles = (): FileStatus[] => [...filesBelow(etcd.snapDirectory), ...segmentsIn(walDirectory)];
  const before = etcdFiles();
  const took = stopwatch(platform);
  const { summary, aside } = await convert(paths, "etcd", filesOf(platform), {
    async build(directory) {
      const source = readSource(etcd, platform.disk, log);
      log.info("checked etcd's WAL and database", { "last-index": source.lastIndex, took: took() });
      return writeMember(source, directory, `${directory}/wal`, platform);
    },
    verify() {
      requireNotInUse(etcd, silentLog);
      if (JSON.stringify(etcdFiles()) === JSON.stringify(before)) return;
      throw new EtcdRunningError(`an etcd has written to ${dataDirectory} during the conversion: stop it first`);
    },
  });
  log.info("converted etcd's data directory; etcd's files were moved aside, and can be deleted", {
    "local-member-id": idText(summary.memberId),
    revision: summary.revision,
    aside,
    took: took(),
    "to-go-back": "quorate utl export-etcd --in-place DATA-DIR, with --wal-dir if the member has one",
  });
}

/** The result gives the time since this call, as "1.5s". */
function stopwatch({ clock }: Platform): () => string {
  const startMs = clock.monotonicMs();
  return () => `${((clock.monotonicMs() - startMs) / 1000).toFixed(1)}s`;
}

/** False for an etcd that failed before it had a WAL, and left an empty database. Throws RefusedError if the WAL is missing otherwise. */
function hasEtcdMemberBegun({ dataDirectory, walDirectory }: MemberPaths, { disk }: Platform): boolean {
  const memberDirectory = `${dataDirectory}/member`;
  if (!existsSync(`${memberDirectory}/snap`)) {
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
 * Completes or undoes an interrupted conversion: with `files` if they are given, and otherwise in a thread. Rejects with
 * DirectoryLockError, or with the message of ConversionPathError or of the system's error.
 */
export function finishInPlace(paths: MemberPaths, log: Log, files?: Files): Promise<void> {
  const { dataDirectory, walDirectory } = paths;
  return whileLocked(paths, machinePlatform(log), async () => {
    if (files === undefined) await convertInThread({ kind: "finish", dataDirectory, walDirectory }, log);
    else finishConversion(paths, files);
    log.info("cleaned up after an interrupted conversion", { "data-dir": dataDirectory });
  });
}

export interface ExportInPlaceOptions {
  readonly dataDirectory: string;
  /** Default: member/wal of the data directory. */
  readonly walDirectory?: string;
  /** How long to wait for a member that uses the directory; 0: for ever. Default: not at all. */
  readonly timeoutMs?: number;
  readonly log: Log;
}

/**
 * Converts our files to etcd's, which belong to the owner of member/. It may be repeated after a crash. Resolves with null if the
 * directory is etcd's already. Rejects as `exportEtcd` does.
 */
export function exportInPlace(options: ExportInPlaceOptions): Promise<Converted<MigrationSummary> | null> {
  const config = configOfDirectory(options.dataDirectory, options.walDirectory);
  return withSystemErrors(() => withSalvageAdvice(config, () => exportMember(config, options)));
}

async function exportMember(
  config: Config,
  { timeoutMs, log }: ExportInPlaceOptions,
): Promise<Converted<MigrationSummary> | null> {
  const platform = machinePlatform(log);
  const { dataDirectory } = config;
  const giveToOwner = (path: string): void => chownLike(path, `${dataDirectory}/member`);
  const files = ownedFiles(filesOf(platform), giveToOwner);
  if (isConversionUnfinished(platform.disk, dataDirectory)) {
    await retryWhileBusy(timeoutMs, isInUse, () => finishInPlace(config, log, files));
  }
  const { kind } = inspect(platform.disk, config);
  if (kind === "etcd" && hasEtcdMemberBegun(config, platform)) return null;
  if (kind === "databaseWithoutWal") {
    throw new RefusedError(`there is no WAL in ${config.walDirectory}: give the same --wal-dir as the member had`);
  }
  const member = await openForExport(config, timeoutMs, platform);
  let closed: Promise<void> | null = null;
  try {
    return await convert(config, "quorate", files, {
      async build(directory) {
        const summary = await writeEtcdMember(member, directory, `${directory}/wal`, platform.disk);
        closed = closeFiles(member);
        await closed;
        for (const name of readdirSync(directory, { recursive: true })) giveToOwner(join(directory, String(name)));
        return summary;
      },
      // The member's locks are held throughout.
      verify: () => {},
    });
  } finally {
    await (closed ?? closeFiles(member));
    release(member.locks, config, platform);
  }
}

interface Conversion<Summary> {
  /** Writes the new contents of member/ into the directory, durably. */
  build(directory: string): Promise<Summary>;
  /** See `commitConversion`. */
  verify(): void;
}

export interface Converted<Summary> {
  readonly summary: Summary;
  /** The directory that has the old files. */
  readonly aside: string;
}

/** The caller holds the lock. */
async function convert<Summary>(
  paths: MemberPaths,
  from: "etcd" | "quorate",
  files: Files,
  conversion: Conversion<Summary>,
): Promise<Converted<Summary>> {
  let converted: Converted<Summary>;
  try {
    const built = beginConversion(paths, files);
    const summary = await conversion.build(built);
    checkSpaceToFinish(paths, built, files);
    converted = { summary, aside: commitConversion(paths, from, files, conversion.verify) };
  } catch (error) {
    finishConversion(paths, files);
    throw lacksSpace(error) ? noSpaceError(paths, files, error) : error;
  }
  finishConversion(paths, files);
  return converted;
}

/** Files that move between two volumes are copied, after the commit. Throws ENOSPC if those or the member's start would not fit. */
function checkSpaceToFinish({ dataDirectory, walDirectory }: MemberPaths, built: string, { disk }: Files): void {
  const [data, member] = [disk.spaceOf(dataDirectory), disk.spaceOf(built)];
  const wal = existsSync(walDirectory) ? disk.spaceOf(walDirectory) : member;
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

/** Has no `cause`, which would bring the advice for a member whose volume is full. */
function noSpaceError({ dataDirectory, walDirectory }: MemberPaths, { disk }: Files, error: unknown): RefusedError {
  const directories = [dataDirectory, `${dataDirectory}/member`, walDirectory].filter((each) => existsSync(each));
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

/** A directory of etcd's keeps no lock files of ours. */
function release(locks: readonly DirectoryLock[], paths: MemberPaths, { disk }: Platform): void {
  const locked = [paths.walDirectory, `${paths.dataDirectory}/member`].filter((each) => disk.exists(each));
  try {
    for (const directory of inspect(disk, paths).kind === "etcd" ? locked : []) {
      // The last of them is the lock itself.
      for (const name of disk.readDirectory(directory).filter(isLockName).reverse()) rmSync(`${directory}/${name}`);
    }
  } finally {
    for (const lock of locks) lock.release();
  }
}

/** Passes each directory and copy that `files` creates to `created`. */
function ownedFiles(files: Files, created: (path: string) => void): Files {
  const makeDurably = (directory: string): void => {
    if (!existsSync(dirname(directory))) makeDurably(dirname(directory));
    const isNew = !existsSync(directory);
    files.makeDurably(directory);
    if (isNew) created(directory);
  };
  const copyFile = (from: string, to: string): void => {
    files.copyFile(from, to);
    created(to);
  };
  return { ...files, makeDurably, copyFile };
}

/** The command is often run with sudo, while etcd runs as a user of its own. */
function chownLike(path: string, model: string): void {
  if (process.geteuid?.() !== 0) return;
  const { uid, gid } = statSync(model);
  try {
    lchownSync(path, uid, gid);
  } catch (error) {
    // Root without CAP_CHOWN, as in a container, is the user that ran the member too.
    if ((error as NodeJS.ErrnoException).code !== "EPERM") throw error;
  }
}

interface FileStatus {
  readonly path: string;
  readonly sizeBytes: number;
  readonly modifiedMs: number;
}

const WAL_NAME = /\.(wal|tmp)$/;

function segmentsIn(walDirectory: string): FileStatus[] {
  return filesBelow(walDirectory).filter(({ path }) => WAL_NAME.test(path));
}

/** Files may come and go meanwhile. */
function filesBelow(directory: string): FileStatus[] {
  return namesIn(directory).flatMap((name) => {
    const path = join(directory, name);
    const status = statSync(path, { throwIfNoEntry: false });
    if (status === undefined || name === "lost+found" || isLockName(name)) return [];
    return status.isDirectory() ? filesBelow(path) : [{ path, sizeBytes: status.size, modifiedMs: status.mtimeMs }];
  });
}

/** None if the directory is missing. The conversion's thread may remove it at any time. */
function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return [];
    throw error;
  }
}

function bytesOf(files: readonly FileStatus[]): number {
  return files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}

function megabytes(bytes: number): string {
  return `${(bytes / 1e6).toFixed(1)} MB`;
}
