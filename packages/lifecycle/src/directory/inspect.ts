/**
 * Classifies the contents of a data directory, without writing to it. The supervisor's state machine uses the result to
 * decide how to start the member.
 */
import { databasesIn, isRepairUnfinished } from "@quorate/member";
import { type Disk, throwIfBroken } from "@quorate/platform";
import { Wal } from "@quorate/wal";
import { hasEtcdSnapshot, hasEtcdWal, isConversionUnfinished } from "./etcd-conversion.ts";
import { type MemberPaths, observerFilePath } from "./layout.ts";
import { type Hold, holdIn } from "./markers.ts";
import { type StagedKind, stagedIn } from "./staging.ts";

/** The state of a data directory. If several kinds apply, the first one listed wins. */
export type Contents =
  /** The data directory does not exist. */
  | { readonly kind: "absent" }
  /** A conversion from or to etcd's format was interrupted, or another process is running it. */
  | { readonly kind: "conversionUnfinished" }
  | { readonly kind: "staged"; readonly staged: StagedKind }
  | Hold
  | { readonly kind: "databaseWithoutWal" }
  /** A crash has interrupted the repair of the database. */
  | { readonly kind: "repairUnfinished" }
  /** There is a WAL, which holds the member's identity. */
  | { readonly kind: "member" }
  /** The directory has etcd's files and none of Quorate's. */
  | { readonly kind: "etcd" }
  /** No member has started here. */
  | { readonly kind: "empty" }
  /** The directory cannot be read, so it may be of any other kind. `error` is the system's. */
  | { readonly kind: "unreadable"; readonly error: Error };

export type Inspection = Contents & { readonly isObserver: boolean };

/** Classifies the data directory. Takes no lock, and does not throw. */
export function inspect(disk: Disk, paths: MemberPaths): Inspection {
  let isObserver = false;
  try {
    isObserver = disk.exists(observerFilePath(paths.dataDirectory));
    return { ...contentsOf(disk, paths), isObserver };
  } catch (error) {
    throwIfBroken(error);
    return { kind: "unreadable", error: error as Error, isObserver };
  }
}

/**
 * Returns why the member's data must not be exported to etcd's format, with advice; null if there is no known reason.
 * When a member's data is stale or about to be replaced, Quorate records that in separate files in the data directory.
 * After an export, etcd would ignore those files, and would serve and vote with the stale data.
 */
export function exportObstacle(contents: Contents): string | null {
  if (contents.kind === "unreadable") return `its directory cannot be read: ${contents.error.message}`;
  const start = 'start "quorate serve" on it, which repairs it or says why';
  const merge = 'Keep the directory: "quorate cluster merge" lists its writes that the cluster lacks';
  const obstacles: Partial<Record<Contents["kind"], string>> = {
    diverged: `its history differs from its cluster's. ${merge}`,
    superseded: `another cluster has replaced its own. ${merge}`,
    removed: `it was removed from its cluster; ${start}`,
    rolledBack: `its WAL lacks entries that it had acknowledged; ${start}`,
    staged: `a rescue or a restore has left newer data beside it; ${start}`,
    switchRequested: `"quorate cluster rejoin" has told it to leave its cluster; ${start}`,
    repairUnfinished: `the repair of its database was interrupted; ${start}`,
  };
  return obstacles[contents.kind] ?? null;
}

function contentsOf(disk: Disk, { dataDirectory, walDirectory }: MemberPaths): Contents {
  if (!disk.exists(dataDirectory)) return { kind: "absent" };
  if (isConversionUnfinished(disk, dataDirectory)) return { kind: "conversionUnfinished" };
  const staged = stagedIn(dataDirectory, disk);
  if (staged !== null) return { kind: "staged", staged };
  const hold = holdIn(dataDirectory, disk);
  if (hold !== null) return hold;
  const memberDirectory = `${dataDirectory}/member`;
  if (Wal.exists({ disk, directory: walDirectory })) {
    return { kind: isRepairUnfinished(disk, memberDirectory) ? "repairUnfinished" : "member" };
  }
  const hasDatabase = databasesIn(disk, memberDirectory).some((each) => disk.readDirectory(each).length > 0);
  if (hasDatabase) return { kind: "databaseWithoutWal" };
  const hasEtcdState = disk.exists(`${memberDirectory}/snap/db`) || hasEtcdSnapshot(disk, memberDirectory);
  return { kind: hasEtcdState || hasEtcdWal(disk, walDirectory) ? "etcd" : "empty" };
}
