/**
 * Salvages a corrupt data directory: extracts the data that is still readable (member/src/salvage). The result is a
 * copy of the data from which disaster recovery can bootstrap a new cluster. The directory is never modified.
 */

import { randomBytes } from "node:crypto";
import { mkdirSync, rmSync } from "node:fs";
import type { MemberPaths } from "@quorate/lifecycle";
import type { CachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import { decodeIdentity } from "@quorate/member";
import {
  type MemberFiles,
  RECREATED_TTL_SECONDS,
  readMemberFiles,
  type Salvage,
  salvage,
} from "@quorate/member/salvage";
import { idText } from "@quorate/membership";
import type { Corruption } from "@quorate/platform";
import { isLostBytesError, silentLog } from "@quorate/platform";
import { genSaltSync, hashSync } from "bcryptjs";
import { readCachedMemberList } from "../data-directory/member-list-cache.ts";
import { storageDisk } from "../storage/storage-disk.ts";
import { NodeDisk } from "../system/disk.ts";
import { type Copy, lastWrittenMs, readSnapshot } from "./recovery-source.ts";
import { SnapshotFile } from "./snapshot-file.ts";
import { machinePlatform } from "./staging-directory.ts";

export interface SalvagedCopy extends Omit<Copy, "loss">, Omit<Salvage, "lastEntry"> {
  readonly corruptions: readonly Corruption[];
  /**
   * The TTL of the leases that had to be granted again, because their records in the corrupt data directory were lost
   * (`Loss.recreatedLeases`).
   */
  readonly recreatedTtlSeconds: number;
}

/** Other sources that may contain the data which a corrupt directory has lost. */
export interface SalvageSources {
  /** The paths of snapshot files. */
  readonly backupPaths: readonly string[];
  /** The files of other corrupt data directories, by their paths. Default: none. */
  readonly donors?: ReadonlyMap<string, MemberFiles>;
}

/** The default of --bcrypt-cost. */
const BCRYPT_COST = 10;

/**
 * Extracts the readable data of a corrupt data directory into a snapshot in `scratch`. `scratch` must not exist yet,
 * and the caller must remove it. Throws SnapshotCorruptError for a corrupt backup, and file system errors.
 */
export function salvageCopy(
  paths: MemberPaths,
  { scratch, files, ...sources }: SalvageSources & { scratch: string; files: MemberFiles },
): SalvagedCopy {
  const platform = machinePlatform(silentLog);
  const cached = readCachedMemberList(paths.dataDirectory);
  const identity = files.log.metadata === null ? cached : decodeIdentity(files.log.metadata);
  const memberIds = [...(identity === null ? [] : [identity.memberId]), ...(cached?.members.map(({ id }) => id) ?? [])];
  const snapshotPath = `${scratch}/snapshot.db`;
  const password = randomBytes(18).toString("hex");
  const scratchDirectory = `${scratch}/databases`;
  for (const directory of [scratch, scratchDirectory]) mkdirSync(directory, { mode: 0o700 });
  const salvaged = salvage({
    disk: storageDisk(false).disk,
    clock: platform.clock,
    files,
    ...sources,
    memberIds: memberIds.map(idText),
    scratchDirectory,
    snapshotPath,
    // Replace the bcrypt hash prefix $2b$ with $2a$, which etcd's password hashes use.
    newRootPasswordHash: () => Buffer.from(hashSync(password, genSaltSync(BCRYPT_COST).replace("$2b$", "$2a$"))),
  });
  rmSync(scratchDirectory, { recursive: true });
  const copy = new SnapshotFile(snapshotPath).use((source) => readSnapshot(source, platform, identity));
  const stored: CachedMemberList | null = copy.roster?.members.length ? copy.roster : null;
  const memberList = salvaged.loss?.areRowsLost === true ? (cached ?? stored) : stored;
  return {
    ...copy,
    ...salvaged,
    path: paths.dataDirectory,
    writtenMs: lastWrittenMs(paths.walDirectory),
    roster: memberList,
    isObservers: identity !== null && "kind" in identity && identity.kind === "observer",
    memberIds: [...new Set([...copy.memberIds, ...memberIds])],
    corruptions: files.corruptions,
    isLogIntact: files.corruptions.every(({ path }) => !path.startsWith(paths.walDirectory)),
    rootPassword: salvaged.loss?.revokedRoles ? password : null,
    recreatedTtlSeconds: RECREATED_TTL_SECONDS,
  };
}

/**
 * Reads and verifies a member's files. Throws StorageVersionError or WalVersionError for files of another release, and
 * file system errors.
 */
export function readFiles({ dataDirectory, walDirectory }: MemberPaths): MemberFiles {
  return readMemberFiles(new SalvageDisk(), { memberDirectory: `${dataDirectory}/member`, walDirectory });
}

/** Takes a file with a corrupt inode for missing, so that a salvage reports its loss and still reads the other files. */
class SalvageDisk extends NodeDisk {
  override exists(path: string): boolean {
    try {
      return super.exists(path);
    } catch (error) {
      if (isLostBytesError(error)) return false;
      throw error;
    }
  }
}
