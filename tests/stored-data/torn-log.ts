/**
 * Simulates a torn write in a format 1 WAL (packages/wal/src/format.ts): a power failure during its last large write.
 */
import { closeSync, openSync, readFileSync, writeSync } from "node:fs";

const SECTOR_BYTES = 512;
/** In the last 12 bytes of a sector: the segment, then the sector where the batch starts. */
const BATCH_START = SECTOR_BYTES - 8;

/**
 * Clears one sector in the middle of the last batch that has three or more, and everything behind that batch. The segment must not
 * have been another one before.
 */
export function tearLog(path: string): void {
  const bytes = readFileSync(path);
  const clear: number[] = [];
  let last = bytes.length / SECTOR_BYTES - 1;
  const startAt = (sector: number): number => bytes.readUInt32LE(sector * SECTOR_BYTES + BATCH_START);
  const isUnwritten = (sector: number): boolean => bytes.readUInt32LE(sector * SECTOR_BYTES + BATCH_START - 4) === 0;
  while (isUnwritten(last)) last--;
  while (last - startAt(last) < 2) {
    const start = startAt(last);
    for (let sector = start; sector <= last; sector++) clear.push(sector);
    last = start - 1;
  }
  clear.push(last - 1);
  const file = openSync(path, "r+");
  for (const sector of clear) writeSync(file, Buffer.alloc(SECTOR_BYTES), 0, SECTOR_BYTES, sector * SECTOR_BYTES);
  closeSync(file);
}
