/**
 * The log's format on disk: file names, sizes and offsets.
 *
 * A log is a directory of segments, `0000000000000001.wal`, `0000000000000002.wal`, ... without gaps. A segment is a
 * file whose blocks were written once before use, so that a durable write changes no file system metadata.
 *
 *   segment   ┌────────┬────────┬────────┬────────┬────────┬─── ─ ─ ─┬────────┐
 *   (sectors) │ batch 0         │ batch 2│ batch 3                   │ unwritten: zeroes, or sectors of the
 *             └────────┴────────┴────────┴────────┴────────┴─── ─ ─ ─┴────────┘ segment this file was before
 *
 *   sector    ┌──────────────────────────────────────────────────┬─────────────┐
 *   512 bytes │ payload, 500 bytes                               │ stamp, 12   │
 *             └──────────────────────────────────────────────────┴─────────────┘
 *   stamp       u32 sequence number of the segment · u32 sector where the batch starts · u32 check over both, the
 *               sector's own number and the log's identity
 *
 *   batch     the payloads of its sectors, joined:
 *             [label, 16 bytes, only in the batch at sector 0]
 *             u32 checksum   CRC-32 of all that follows, seeded with the previous batch's checksum (the chain)
 *             u32 byteLength of the batch from `checksum` on
 *             u32 check over byteLength and the batch's place
 *             records; then zeroes up to the end of the sector
 *
 *   record    u32 kind, then
 *     head      u32 previousChain · u64 identity · u32 sequence · u32 sectorCount · u32 previousEndSector · u64 lastIndex
 *               · u32 metadataLength · u32 hasHardState (u64 term · u64 vote · u64 commit)
 *               · u32 hasMark (u64 index · u64 term · u32 confStateLength) · metadata · confState
 *     entries   u32 count · u64 firstIndex · then count × (u64 term · u32 length · u32 type · data)
 *               If the first record after any head has count 0, the batch was written in pieces, its first page last.
 *     hardState u64 term · u64 vote · u64 commit
 *     mark      u32 replacesLog · u64 index · u64 term · u32 length · confState
 *
 * One durable write is one batch, and the next begins only after the previous is durable. So after a crash at most the
 * last batch is incomplete, and the stamps say which of its sectors arrived. That gives the rule of the tail:
 *
 *   - every sector of a batch bears its stamp, checksum right           → the batch is valid
 *   - some of its sectors are unwritten, no sector of a later batch     → torn by a crash, never acknowledged: cut off
 *   - anything else (all sectors there but the checksum wrong, a stamp  → corruption: refused, with file and offset
 *     that is neither ours nor an earlier segment's, a later batch, the
 *     first page of a batch in pieces without all of the rest)
 *
 * A recycled file still holds the sectors of the segment it was before. Their stamps bear a smaller sequence number, which
 * tells them from those of the present segment, and a valid check, which tells them from damage.
 *
 * All integers are little-endian. u64 terms and indexes are below 2^53.
 */

export const SECTOR_BYTES = 512;
const STAMP_BYTES = 12;
export const PAYLOAD_BYTES: number = SECTOR_BYTES - STAMP_BYTES;

/**
 * Every write is padded with zeroes to this boundary: a partial overwrite of a page that is not in memory makes the
 * system read it from disk first, which would double the latency of a recycled segment.
 */
export const PAGE_BYTES = 4096;
const PAGE_SECTORS: number = PAGE_BYTES / SECTOR_BYTES;

const MAGIC = "quorate wal ";
export const FORMAT_VERSION = "001";
/** The first bytes of every segment in use. */
export const LABEL: Buffer = Buffer.from(`${MAGIC}${FORMAT_VERSION}\n`, "latin1");
export const MAGIC_BYTES: number = MAGIC.length;

export const BATCH_HEADER_BYTES = 12;

export const RecordKind = { Head: 1, Entries: 2, HardState: 3, Mark: 4 } as const;

export const HEAD_FIXED_BYTES: number = 4 + 4 + 8 + 4 + 4 + 4 + 8 + 4 + (4 + 24) + (4 + 20);
export const ENTRIES_FIXED_BYTES: number = 4 + 4 + 8;
export const ENTRY_FIXED_BYTES: number = 8 + 4 + 4;
export const HARD_STATE_BYTES: number = 4 + 24;
export const MARK_FIXED_BYTES: number = 4 + 4 + 8 + 8 + 4;

/** Offset of the log's identity in sector 0. It is read first, because every check depends on it. */
export const IDENTITY_OFFSET: number = LABEL.length + BATCH_HEADER_BYTES + 8;

/** A log takes a few segments of disk however little it holds, and a start reads all of them. */
export const DEFAULT_SEGMENT_BYTES = 16_777_216;
const MIN_SEGMENT_BYTES = 16_384;
const SEGMENT_BYTES_MAX = 1_073_741_824;

/** The largest entry. A message between members has the same limit; the server keeps proposals well below it. */
export const ENTRY_BYTES_MAX = 536_870_912;

/**
 * The limits of metadata and configuration, as shares of a segment. With them, a head with the largest metadata and
 * mark and an entry of half a segment always fit into one segment: 1/16 + 1/16 + 1/2, and an eightieth for stamps and
 * headers. A larger entry may need a segment of its own, which is made as long as necessary; a segment's head says how
 * long it is.
 */
export function maxMetadataBytes(segmentBytes: number): number {
  return segmentBytes / 16;
}
export function maxConfStateBytes(segmentBytes: number): number {
  return segmentBytes / 16;
}
/** A save of more than this is written as several batches, so that the buffer and the waste at a cut stay bounded. */
export function batchGoalBytes(segmentBytes: number): number {
  return segmentBytes / 8;
}
/** A single entry larger than {@link batchGoalBytes} is encoded and written in pieces that take this many bytes on disk. */
export function chunkBytes(segmentBytes: number): number {
  return Math.max(PAGE_BYTES, segmentBytes / 16 - ((segmentBytes / 16) % PAGE_BYTES));
}

/** The size of a new segment whose first batch has `logicalBytes`. */
export function segmentBytesFor(logicalBytes: number, usualBytes: number): number {
  return Math.max(usualBytes, Math.ceil((sectorsFor(logicalBytes) * SECTOR_BYTES) / PAGE_BYTES) * PAGE_BYTES);
}

/** The number of sectors from this one to the end of its page. A batch written in pieces has these written last. */
export function sectorsToPageEnd(sector: number): number {
  return PAGE_SECTORS - (sector % PAGE_SECTORS);
}

/** The number of sectors that hold `logicalBytes` of payload. */
export function sectorsFor(logicalBytes: number): number {
  return Math.ceil(logicalBytes / PAYLOAD_BYTES);
}

const SEGMENT_NAME = /^[0-9a-f]{16}\.wal$/;
/** How the names of lock files begin, which the log's owner may put into its directory. */
export const LOCK_PREFIX = "lock";
export const CREATING_SUFFIX = ".creating";
export const BROKEN_SUFFIX = ".broken";

export function segmentName(sequence: number): string {
  return `${sequence.toString(16).padStart(16, "0")}.wal`;
}

/** The sequence number in a segment's name, or 0 if the name is not a segment's. */
export function segmentSequence(name: string): number {
  if (!SEGMENT_NAME.test(name)) return 0;
  const sequence = Number.parseInt(name.slice(0, 16), 16);
  return sequence <= 0xffff_ffff ? sequence : 0;
}

/** Throws a RangeError for a segment size that the format does not allow. */
export function checkSegmentBytes(segmentBytes: number): void {
  if (segmentBytes % PAGE_BYTES === 0 && segmentBytes >= MIN_SEGMENT_BYTES && segmentBytes <= SEGMENT_BYTES_MAX) return;
  throw new RangeError(
    `log segment size ${segmentBytes} is not a multiple of ${PAGE_BYTES} from ${MIN_SEGMENT_BYTES} to ${SEGMENT_BYTES_MAX}`,
  );
}

/** Returned by {@link classify} for a sector that this segment never wrote. */
export const UNWRITTEN = -1;
/** Returned by {@link classify} for a sector that was written and then damaged. */
export const CORRUPT = -2;

/**
 * A 32-bit check over four numbers. If one of them differs, so does the result, because each step is a bijection of the
 * number it takes in; if several differ, the result differs with probability 1 - 2^-32.
 */
export function mix(salt: number, a: number, b: number, c: number): number {
  let hash = salt | 0;
  hash = Math.imul(hash ^ a, 0x9e37_79b1);
  hash ^= hash >>> 15;
  hash = Math.imul(hash ^ b, 0x85eb_ca77);
  hash ^= hash >>> 13;
  hash = Math.imul(hash ^ c, 0xc2b2_ae3d);
  hash ^= hash >>> 16;
  hash = Math.imul(hash, 0x27d4_eb2f);
  hash ^= hash >>> 15;
  return hash >>> 0;
}

/**
 * Turns `buffer[0, length)`, a batch or a piece of one, into stamped sectors in place. The buffer must have room for
 * `sectorCount` sectors. `startSector` is where the batch begins, `firstSector` where these bytes go.
 *
 * The stamp stands at the end of the sector, so that a sector of which only the first bytes arrived counts as unwritten.
 */
export function spread(
  buffer: Buffer,
  length: number,
  sectorCount: number,
  salt: number,
  sequence: number,
  startSector: number,
  firstSector: number = startSector,
): void {
  const view = new DataView(buffer.buffer, buffer.byteOffset, buffer.length);
  // Backwards, because every payload moves towards the end of the buffer.
  for (let i = sectorCount - 1; i >= 0; i--) {
    const from = i * PAYLOAD_BYTES;
    const until = Math.min(from + PAYLOAD_BYTES, length);
    const at = i * SECTOR_BYTES;
    if (i > 0) buffer.copyWithin(at, from, until);
    const used = at + until - from;
    const stampAt = at + PAYLOAD_BYTES;
    if (used < stampAt) buffer.fill(0, used, stampAt);
    view.setUint32(stampAt, sequence, true);
    view.setUint32(stampAt + 4, startSector, true);
    view.setUint32(stampAt + 8, mix(salt, sequence, startSector, firstSector + i), true);
  }
}

/**
 * Reads the stamp of the sector at `buffer[at]`, which is number `sector` of segment `sequence`. Returns the start
 * sector of its batch if this segment wrote it; {@link UNWRITTEN} if nothing was written there, or only by a segment
 * that this file was before; otherwise {@link CORRUPT}.
 */
export function classify(buffer: Buffer, at: number, salt: number, sequence: number, sector: number): number {
  const stampAt = at + PAYLOAD_BYTES;
  const stampSequence = buffer.readUInt32LE(stampAt);
  const startSector = buffer.readUInt32LE(stampAt + 4);
  const check = buffer.readUInt32LE(stampAt + 8);
  if (stampSequence === 0 && startSector === 0 && check === 0) return UNWRITTEN;
  if (startSector > sector || check !== mix(salt, stampSequence, startSector, sector)) return CORRUPT;
  if (stampSequence === sequence) return startSector;
  return stampSequence < sequence && stampSequence > 0 ? UNWRITTEN : CORRUPT;
}

/** The salt with which the stamp of the sector at `buffer[at]` has the right check: {@link mix} backwards. Null if it has no stamp. */
export function saltOfStamp(buffer: Buffer, at: number, sector: number): number | null {
  const sequence = buffer.readUInt32LE(at + PAYLOAD_BYTES);
  const startSector = buffer.readUInt32LE(at + PAYLOAD_BYTES + 4);
  if (sequence === 0 || startSector > sector) return null;
  const undo = (hash: number, shift: number, factor: number): number => {
    // Newton's iteration gives the inverse of an odd number modulo 2^32.
    let inverse = factor;
    for (let i = 0; i < 4; i++) inverse = Math.imul(inverse, 2 - Math.imul(factor, inverse));
    return Math.imul(hash ^ (hash >>> shift) ^ ((hash >>> shift) >>> shift), inverse);
  };
  let hash = undo(buffer.readUInt32LE(at + PAYLOAD_BYTES + 8), 15, 0x27d4_eb2f);
  hash = undo(hash, 16, 0xc2b2_ae3d) ^ sector;
  hash = undo(hash, 13, 0x85eb_ca77) ^ startSector;
  return (undo(hash, 15, 0x9e37_79b1) ^ sequence) >>> 0;
}

/** The log's identity folded to 32 bits, as {@link mix} takes it. */
export function saltOf(identity: bigint): number {
  return Number((identity ^ (identity >> 32n)) & 0xffff_ffffn);
}

/** The seed for the checksum of a segment's first batch. It differs between segments, so none can pass for another. */
export function chainSeed(salt: number, sequence: number): number {
  return mix(salt, sequence, 0, 0);
}
