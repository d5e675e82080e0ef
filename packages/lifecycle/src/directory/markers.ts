/**
 * Writes, reads and removes marker files, on a real or simulated disk. A marker file is a small file in the data
 * directory that records one fact about the member, such as that it was removed. layout.ts lists them.
 */
import type { Platform } from "@quorate/member";
import { type Disk, throwIfBroken } from "@quorate/platform";
import { type Marker, markerPath } from "./layout.ts";

type MarkerDeps = Pick<Platform, "disk" | "log">;

/** The size limit of a marker file, which holds a few sentences or a short record per member. */
const MARKER_BYTES_MAX = 64 * 1024;

/**
 * Writes a marker file atomically and durably. On failure it logs a warning and returns false, because the member is
 * about to exit anyway, or will detect the condition again.
 */
export function writeMarker(dataDirectory: string, marker: Marker, text: string, { disk, log }: MarkerDeps): boolean {
  const path = markerPath(dataDirectory, marker);
  const temporary = `${path}.new`;
  try {
    if (disk.exists(temporary)) disk.remove(temporary);
    const file = disk.open(temporary, "create");
    try {
      const bytes = new TextEncoder().encode(text);
      file.write(bytes, 0, bytes.length, 0);
      file.sync();
    } finally {
      file.close();
    }
    disk.rename(temporary, path);
    disk.syncDirectory(`${dataDirectory}/member`);
    return true;
  } catch (error) {
    throwIfBroken(error);
    log.warn("cannot write a marker file", { marker, error });
    return false;
  }
}

/**
 * Returns the text of a marker file (a small file that records one fact about the member); null if the file does not
 * exist. Throws the system's error.
 */
export function readMarker(dataDirectory: string, marker: Marker, disk: Disk): string | null {
  const path = markerPath(dataDirectory, marker);
  if (!disk.exists(path)) return null;
  const file = disk.open(path, "read");
  try {
    const bytes = new Uint8Array(MARKER_BYTES_MAX);
    return new TextDecoder().decode(bytes.subarray(0, file.read(bytes, bytes.length, 0)));
  } finally {
    file.close();
  }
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
