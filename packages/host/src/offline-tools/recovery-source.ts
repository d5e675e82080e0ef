/**
 * Reads a copy of a cluster's data as a source for disaster recovery, to determine how recent it is and to bootstrap a
 * new cluster from it. A copy is a snapshot file, or the data directory of a Quorate or etcd member. The original is
 * never modified.
 *
 *   directory ─▶ copied to a scratch directory ─▶ all WAL entries are applied (wal-replay.ts) ─▶ snapshot file
 */

import { cpSync, readdirSync, rmSync, statSync } from "node:fs";
import { basename, join } from "node:path";
import { NoTokens } from "@quorate/auth";
import { backupOf } from "@quorate/backups/format/backup-names";
import type { MemberPaths } from "@quorate/lifecycle";
import { type CachedMemberList, cachedMemberListOf } from "@quorate/lifecycle/directory/member-list-cache";
import type { Candidate } from "@quorate/lifecycle/disaster-recovery/recovery-plan";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import { applyWholeLog, type CopyContents, knownOf } from "@quorate/lifecycle/disaster-recovery/wal-replay";
import { AppliedState, type Platform } from "@quorate/member";
import { BboltStorage, readTrailerSection } from "@quorate/mvcc";
import { sleep, throwIfBroken } from "@quorate/platform";
import { Wal } from "@quorate/wal";
import { type Config, memberOptionsOf } from "../config/config.ts";
import { hasDatabase } from "../data-directory/database-directories.ts";
import { type OpenedMember, openDataDirectory } from "../data-directory/open-data-directory.ts";
import { formatAdvice } from "../data-directory/salvage-advice.ts";
import { isLockName } from "../system/directory-lock.ts";
import { exists } from "../system/file-lookup.ts";
import { decryptCa, type ExportedCa } from "./encrypted-snapshot.ts";
import { importEtcd } from "./import-etcd.ts";
import type { SnapshotFile } from "./snapshot-file.ts";
import { configOfDirectory } from "./staging-directory.ts";

export interface Copy extends Candidate {
  /** Only for a salvage: true if the WAL is intact, so that another member's database would repair the directory. */
  readonly isLogIntact?: boolean;
  /** Only for a salvage that had to reset it: the root user's new password. */
  readonly rootPassword?: string | null;
  /** The built-in CA that an encrypted backup carries. Absent if there is none, or no identity was given. */
  readonly ca?: ExportedCa;
}

/**
 * The number of attempts to copy the files of a running member without any of them changing. A few are enough, because
 * a member stops writing shortly after it loses quorum.
 */
const COPY_ATTEMPTS = 5;
const PAUSE_MS = 500;

/**
 * Reads a data directory. `scratch` must not exist yet. It receives the resulting snapshot, and the caller must remove
 * it. Rejects with RefusedError, or with an error that describes the problem with the files.
 */
export async function readDirectory(paths: MemberPaths, scratch: string, platform: Platform): Promise<Copy> {
  const { dataDirectory: path, walDirectory } = paths;
  if (!exists(walDirectory)) {
    const isMembers = exists(`${path}/member`);
    throw new RefusedError(
      isMembers ? "it has no WAL in member/wal" : "it is no data directory: there is no member/ in it",
    );
  }
  const writtenMs = lastWrittenMs(walDirectory);
  if (Wal.exists({ disk: platform.disk, directory: walDirectory }))
    await copyAtRest(path, walDirectory, scratch, platform);
  else if (hasDatabase(`${path}/member`)) throw new RefusedError(`its WAL directory ${walDirectory} has no files`);
  else await importEtcd({ from: path, fromWalDirectory: walDirectory, to: scratch, log: platform.log });
  const contents = await applyAll(configOfDirectory(scratch), platform).catch((error: Error) => {
    throwIfBroken(error);
    const advice = formatAdvice(error, paths);
    throw new RefusedError(`${error.message.replaceAll(scratch, path)}${advice === null ? "" : `; ${advice}`}`, {
      cause: error,
    });
  });
  return { path, writtenMs, ...contents };
}

/** Returns the latest modification time of the WAL segments, in milliseconds since 1970, or 0 if there are none. */
export function lastWrittenMs(walDirectory: string): number {
  const segments = readdirSync(walDirectory).filter((name) => name.endsWith(".wal"));
  return Math.max(0, ...segments.map((name) => statSync(join(walDirectory, name)).mtimeMs));
}

/** Like {@link readSnapshot}, but also decrypts the CA that the snapshot carries, if there are age `keys`. */
export async function readSnapshotWithCa(
  source: SnapshotFile,
  keys: readonly string[],
  platform: Platform,
): Promise<Copy> {
  const copy = readSnapshot(source, platform);
  const payload = keys.length === 0 ? null : readTrailerSection(source.path, source, "ca");
  return payload === null ? copy : { ...copy, ca: await decryptCa(source.path, payload, keys) };
}

/**
 * Reads a snapshot file. `owner` identifies the member that the data came from, which a snapshot does not record. The
 * result has a member list only if `owner` is given. Its `snapshotPath` may be valid only while `source` is open.
 */
export function readSnapshot(
  source: SnapshotFile,
  { clock, log }: Platform,
  owner: Pick<CachedMemberList, "clusterId" | "memberId"> | null = null,
): Copy {
  const { path, plainPath: snapshotPath } = source;
  // Verify the digest if there is one. A missing digest is an error only for a backup, because a plain copy of etcd's
  // database file never has one.
  if (source.hasDigest) source.checkDigest();
  else if (backupOf(basename(path, ".gz")) !== null) {
    throw new RefusedError(`the backup ${path} is incomplete: it lacks its digest`);
  }
  const options = { ...configOfDirectory(path), clusterId: owner?.clusterId ?? 0n, clock, log };
  const state = AppliedState.open(new BboltStorage(path, source), options);
  const { appliedTerm: term, appliedIndex: index } = state.backend;
  const known = { ...knownOf(state), lastEntry: { term, index } };
  const memberList = owner && cachedMemberListOf({ id: owner.memberId, state });
  state.release();
  return { path, snapshotPath, roster: memberList, writtenMs: statSync(path).mtimeMs, ...known };
}

/**
 * Copies the files of a member that may be running. The copy is valid only if no file changed while it was made, and is
 * retried otherwise.
 */
async function copyAtRest(path: string, walDirectory: string, to: string, { timers }: Platform): Promise<void> {
  const databases = (): string[] => readdirSync(`${path}/member`).filter((name) => /^db(\.|$)/.test(name));
  const isWanted = (file: string): boolean => !isLockName(basename(file));
  const fingerprint = (): string =>
    [walDirectory, ...databases().map((name) => `${path}/member/${name}`)]
      .flatMap((directory) => readdirSync(directory).map((name) => join(directory, name)))
      .filter(isWanted)
      .map((file) => `${file} ${statSync(file, { throwIfNoEntry: false })?.mtimeMs}`)
      .join();
  const options = { recursive: true, dereference: true, filter: isWanted };
  for (let attempt = 1; attempt <= COPY_ATTEMPTS; attempt++) {
    const before = fingerprint();
    for (const name of databases()) cpSync(`${path}/member/${name}`, `${to}/member/${name}`, options);
    cpSync(walDirectory, `${to}/member/wal`, options);
    if (fingerprint() === before) return;
    rmSync(to, { recursive: true });
    await sleep(timers, PAUSE_MS);
  }
  throw new RefusedError("its member keeps writing to it: stop that first");
}

function applyAll(config: Config, platform: Platform): Promise<CopyContents> {
  const open = (): Promise<OpenedMember> =>
    openDataDirectory({ ...config, isSynced: false }, platform, () => {
      throw new RefusedError("it has no entries: its member had not got the data yet");
    });
  const nothing = (): void => {};
  const credentials = { tokens: new NoTokens(), passwords: { hash: nothing, verify: nothing, dropUser: nothing } };
  return applyWholeLog(open, memberOptionsOf(config, platform, credentials), `${config.dataDirectory}/snapshot.db`);
}
