/** Reads what a data directory holds as one value, by which the state machine decides what a start does. Nothing is changed. */
import { databasesIn, isRepairUnfinished } from "@quorate/member";
import { type Disk, throwIfBroken } from "@quorate/platform";
import { Wal } from "@quorate/wal";
import { hasEtcdSnapshot, hasEtcdWal, isConversionUnfinished } from "./etcd-conversion.ts";
import { type Marker, type MemberPaths, markerPath, observerFilePath } from "./layout.ts";
import { readMarker } from "./markers.ts";
import { type StagedKind, stagedIn } from "./staging.ts";

/** If several kinds apply, the one that is listed first wins. */
export type Contents =
  /** The data directory does not exist. */
  | { readonly kind: "absent" }
  /** A conversion from or to etcd's format was interrupted, or another process is at it. */
  | { readonly kind: "conversionUnfinished" }
  | { readonly kind: "staged"; readonly staged: StagedKind }
  /** The member holds committed entries that its cluster has lost. */
  | { readonly kind: "diverged"; readonly text: string; readonly isMerged: boolean }
  | { readonly kind: "superseded"; readonly text: string }
  | { readonly kind: "removed" }
  | { readonly kind: "rolledBack"; readonly markerPath: string }
  /** An operator has asked the member to leave its cluster for another (join/cluster-switch.ts). */
  | { readonly kind: "switchRequested" }
  | { readonly kind: "databaseWithoutWal" }
  /** A crash has interrupted the repair of the database. */
  | { readonly kind: "repairUnfinished" }
  /** There is a WAL, which says who the member is. */
  | { readonly kind: "member" }
  /** There are files of etcd, and none of ours. */
  | { readonly kind: "etcd" }
  /** No member has started here. */
  | { readonly kind: "empty" }
  /** Reading has failed, for example for lack of permission. Opening the member names the cause. */
  | { readonly kind: "unreadable" };

export type Inspection = Contents & { readonly isObserver: boolean };

/** Takes no lock, and does not throw. */
export function inspect(disk: Disk, paths: MemberPaths): Inspection {
  try {
    return { ...contentsOf(disk, paths), isObserver: disk.exists(observerFilePath(paths.dataDirectory)) };
  } catch (error) {
    throwIfBroken(error);
    return { kind: "unreadable", isObserver: false };
  }
}

/**
 * Why the member must not be exported to etcd, with advice; null if nothing is known against it. etcd would not see a marker or a staged
 * directory, and would serve and vote with a stale history.
 */
export function exportObstacle({ kind }: Contents): string | null {
  const start = 'start "quorate serve" on it, which repairs it or says why';
  const merge = 'Keep the directory: "quorate cluster merge" lists its writes that the cluster lacks';
  switch (kind) {
    case "diverged":
      return `its history differs from its cluster's. ${merge}`;
    case "superseded":
      return `another cluster has replaced its own. ${merge}`;
    case "removed":
      return `it was removed from its cluster; ${start}`;
    case "rolledBack":
      return `its WAL lacks entries that it had acknowledged; ${start}`;
    case "staged":
      return `a rescue or a restore has left newer data beside it; ${start}`;
    case "switchRequested":
      return `"quorate cluster rejoin" has told it to leave its cluster; ${start}`;
    case "repairUnfinished":
      return `the repair of its database was interrupted; ${start}`;
    default:
      return null;
  }
}

function contentsOf(disk: Disk, { dataDirectory, walDirectory }: MemberPaths): Contents {
  if (!disk.exists(dataDirectory)) return { kind: "absent" };
  if (isConversionUnfinished(disk, dataDirectory)) return { kind: "conversionUnfinished" };
  const staged = stagedIn(dataDirectory, disk);
  if (staged !== null) return { kind: "staged", staged };
  if (disk.exists(markerPath(dataDirectory, "diverged"))) {
    const text = markerText(
      disk,
      dataDirectory,
      "diverged",
      "this member holds committed entries that the leader lacks",
    );
    return { kind: "diverged", text, isMerged: disk.exists(markerPath(dataDirectory, "merged")) };
  }
  if (disk.exists(markerPath(dataDirectory, "superseded")))
    return {
      kind: "superseded",
      text: markerText(disk, dataDirectory, "superseded", "another cluster has replaced this member's"),
    };
  if (disk.exists(markerPath(dataDirectory, "removed"))) return { kind: "removed" };
  const rolledBack = markerPath(dataDirectory, "rolledBack");
  if (disk.exists(rolledBack)) return { kind: "rolledBack", markerPath: rolledBack };
  if (disk.exists(markerPath(dataDirectory, "switchRequested"))) return { kind: "switchRequested" };
  const memberDirectory = `${dataDirectory}/member`;
  if (Wal.exists({ disk, directory: walDirectory })) {
    return { kind: isRepairUnfinished(disk, memberDirectory) ? "repairUnfinished" : "member" };
  }
  const hasDatabase = databasesIn(disk, memberDirectory).some((each) => disk.readDirectory(each).length > 0);
  if (hasDatabase) return { kind: "databaseWithoutWal" };
  const hasEtcdState = disk.exists(`${memberDirectory}/snap/db`) || hasEtcdSnapshot(disk, memberDirectory);
  return { kind: hasEtcdState || hasEtcdWal(disk, walDirectory) ? "etcd" : "empty" };
}

/** The marker counts even if its text cannot be read: a superseded or diverged member must not start. */
function markerText(disk: Disk, dataDirectory: string, marker: Marker, meaning: string): string {
  try {
    return readMarker(dataDirectory, marker, disk) ?? "";
  } catch (error) {
    throwIfBroken(error);
    return `${meaning}, as ${markerPath(dataDirectory, marker)} says`;
  }
}
