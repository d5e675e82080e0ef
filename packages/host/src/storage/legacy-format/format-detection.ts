/**
 * Detects database directories in the legacy LMDB format (format 1). Every start runs this check; the conversion code
 * is loaded only when it is needed.
 */
import { FORMAT, formatOf } from "@quorate/mvcc/storage-thread";
import type { Disk } from "@quorate/platform";

export const FORMAT_1 = "quorate-storage 1";
export const OLD_DATABASE = "db";

export function isOfFormat1(name: string): boolean {
  return /^(db(\.new|\.defragmented)?(-lock)?|space\.new)$/.test(name);
}

/**
 * True if the directory is in format 1, or if an interrupted conversion has left old files in it. False for unknown
 * formats.
 */
export function needsConversion(disk: Disk, directory: string): boolean {
  const format = formatOf(disk, directory);
  return format === FORMAT_1 || (format === FORMAT && disk.readDirectory(directory).some(isOfFormat1));
}
