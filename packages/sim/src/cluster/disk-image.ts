/** Copies and restores everything that a member has on its disk, bypassing the injected disk faults. */
import { MEMBER_DIRECTORY } from "@quorate/member/testing";
import type { SimDisk } from "@quorate/wal/testing";

/** File contents by path, with parents before their children. A directory's value is null. */
export type DiskImage = ReadonlyMap<string, Uint8Array | null>;

/** Returns the disk's contents as a killed process would leave them. */
export function imageOf(disk: SimDisk): DiskImage {
  const image = new Map<string, Uint8Array | null>();
  const copy = (directory: string): void => {
    for (const name of disk.readDirectory(directory)) {
      const path = `${directory}/${name}`;
      const isDirectory = isDirectoryAt(disk, path);
      image.set(path, isDirectory ? null : disk.contents(path));
      if (isDirectory) copy(path);
    }
  };
  withoutFaults(disk, () => copy(MEMBER_DIRECTORY));
  return image;
}

/** Durably replaces the disk's contents with an image. No process may be running on the disk. */
export function restoreImage(disk: SimDisk, image: DiskImage): void {
  const present = [...imageOf(disk).keys()];
  withoutFaults(disk, () => {
    for (const path of present.reverse()) disk.remove(path);
    for (const [path, bytes] of image) {
      if (bytes === null) disk.makeDirectory(path);
      else {
        disk.open(path, "create").close();
        disk.replace(path, bytes);
      }
    }
    disk.syncDirectory(MEMBER_DIRECTORY);
    for (const [path, bytes] of image) if (bytes === null) disk.syncDirectory(path);
  });
}

/** Returns the first path at which two images differ, or null if they are equal. */
export function differenceOf(a: DiskImage, b: DiskImage): string | null {
  const isSame = (x: Uint8Array | null | undefined, y: Uint8Array | null | undefined): boolean =>
    x && y ? Buffer.compare(x, y) === 0 : x === y;
  return [...a.keys(), ...b.keys()].find((path) => !isSame(a.get(path), b.get(path))) ?? null;
}

function isDirectoryAt(disk: SimDisk, path: string): boolean {
  try {
    disk.readDirectory(path);
    return true;
  } catch {
    return false;
  }
}

function withoutFaults(disk: SimDisk, work: () => void): void {
  const { onCall, capacityBytes } = disk;
  Object.assign(disk, { onCall: null, capacityBytes: Number.POSITIVE_INFINITY });
  work();
  Object.assign(disk, { onCall, capacityBytes });
}
