/** Tells whether a database directory is of format 1. Every start asks this; the rest of this folder is loaded only if one is. */
import { FORMAT, formatOf } from "@quorate/mvcc/storage-thread";
import type { Disk } from "@quorate/platform";

export const FORMAT_1 = "quorate-storage 1";
export const OLD_DATABASE = "db";

export function isOfFormat1(name: string): boolean {
  return /^(db(\.new|\.defragmented)?(-lock)?|space\.new)$/.test(name);
}

/** True also if a conversion has ended before it had removed the old files. A format that we do not know is left alone. */
export function needsConversion(disk: Disk, directory: string): boolean {
  const format = formatOf(disk, directory);
  return format === FORMAT_1 || (format === FORMAT && disk.readDirectory(directory).some(isOfFormat1));
}
