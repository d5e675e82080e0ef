/**
 * The markers: small files in member/ that each record one fact about the member across restarts.
 *
 *   diverged         the member holds committed entries that its cluster has lost; the text has the proof
 *   merged           an operator has merged or dismissed those writes, so the member may rejoin
 *   superseded       another cluster has replaced this member's cluster; the text says when and which
 *   removed          the member has learned that it was removed
 *   forgetful        the WAL was rolled back, and lacks entries that the member had acknowledged
 *   rejoin           an operator asks the member to switch to another cluster; the text says which
 *   damaged          the database is corrupt; the text says where. The member serves until it is repaired
 *   diverged-peers   the IDs of other members that have diverged, for `cluster status`
 *   identity         the history ID, and the incarnations of members that have moved (identity/member-identity.ts)
 *
 * The first six decide whether the member may start, which {@link holdIn} sums up.
 */
import type { Platform } from "@quorate/member";
import { type Disk, readSmallFile, throwIfBroken, writeFileDurably } from "@quorate/platform";

export const MARKER_FILES = {
  superseded: "superseded",
  removed: "removed",
  rolledBack: "forgetful",
  diverged: "diverged",
  merged: "merged",
  divergedPeers: "diverged-peers",
  corrupt: "damaged",
  switchRequested: "rejoin",
  identity: "identity",
} as const;

/** The name of a marker file, which persists a fact about the member across restarts. */
export type Marker = keyof typeof MARKER_FILES;

export function markerPath(dataDirectory: string, marker: Marker): string {
  return `${dataDirectory}/member/${MARKER_FILES[marker]}`;
}

/** Why the markers keep a member from starting as it is. If several kinds apply, the first one listed wins. */
export type Hold =
  | { readonly kind: "diverged"; readonly text: string; readonly isMerged: boolean }
  | { readonly kind: "superseded"; readonly text: string }
  | { readonly kind: "removed" }
  | { readonly kind: "rolledBack"; readonly markerPath: string }
  | { readonly kind: "switchRequested" };

/** Returns null if no marker keeps the member from starting. A marker counts even if its text is unreadable. */
export function holdIn(dataDirectory: string, disk: Disk): Hold | null {
  const has = (marker: Marker): boolean => disk.exists(markerPath(dataDirectory, marker));
  const textOf = (marker: Marker, meaning: string): string => {
    try {
      return readMarker(dataDirectory, marker, disk) ?? "";
    } catch (error) {
      throwIfBroken(error);
      return `${meaning}, as ${markerPath(dataDirectory, marker)} says`;
    }
  };
  if (has("diverged")) {
    const text = textOf("diverged", "this member holds committed entries that the leader lacks");
    return { kind: "diverged", text, isMerged: has("merged") };
  }
  if (has("superseded"))
    return { kind: "superseded", text: textOf("superseded", "another cluster has replaced this member's") };
  if (has("removed")) return { kind: "removed" };
  if (has("rolledBack")) return { kind: "rolledBack", markerPath: markerPath(dataDirectory, "rolledBack") };
  return has("switchRequested") ? { kind: "switchRequested" } : null;
}

type MarkerDeps = Pick<Platform, "disk" | "log">;

/** The size limit of a marker file, which holds a few sentences or a short record per member. */
const MARKER_BYTES_MAX = 64 * 1024;

/**
 * Writes a marker file atomically and durably. On failure it logs a warning and returns false, because the member is
 * about to exit anyway, or will detect the condition again.
 */
export function writeMarker(dataDirectory: string, marker: Marker, text: string, { disk, log }: MarkerDeps): boolean {
  try {
    writeFileDurably(disk, markerPath(dataDirectory, marker), text);
    return true;
  } catch (error) {
    throwIfBroken(error);
    log.warn("cannot write a marker file", { marker, error });
    return false;
  }
}

/** Returns the text of a marker; null if the file does not exist. Throws the system's error. */
export function readMarker(dataDirectory: string, marker: Marker, disk: Disk): string | null {
  return readSmallFile(disk, markerPath(dataDirectory, marker), MARKER_BYTES_MAX);
}

/** Removes a marker file if it exists. A failure only logs a warning, and the next start then acts on the marker. */
export function removeMarker(dataDirectory: string, marker: Marker, { disk, log }: MarkerDeps): void {
  const path = markerPath(dataDirectory, marker);
  try {
    if (disk.exists(path)) disk.remove(path);
  } catch (error) {
    throwIfBroken(error);
    log.warn("cannot remove a marker file", { marker, error });
  }
}
