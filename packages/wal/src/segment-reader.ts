/**
 * Reads one segment during WAL recovery: its valid batches in order, then the remaining sectors.
 *
 * Using the rules in `format.ts`, it distinguishes a valid batch, the absence of a complete batch (end of the WAL, or a
 * torn write), and corruption, for which it throws. Lengths are validated before any allocation. Bytes beyond the end
 * of the file read as zeroes.
 */
import { crc32 } from "node:zlib";
import type { DiskFile } from "@quorate/platform";
import { diskError, WalCorruptError, WalVersionError } from "./errors.ts";
import {
  BATCH_HEADER_BYTES,
  CORRUPT,
  classify,
  FORMAT_VERSION,
  IDENTITY_OFFSET,
  LABEL,
  MAGIC_BYTES,
  mix,
  PAGE_BYTES,
  PAYLOAD_BYTES,
  SECTOR_BYTES,
  sectorsFor,
  sectorsToPageEnd,
  UNWRITTEN,
} from "./format.ts";
import { isChunkedBatch } from "./records.ts";

const WINDOW_BYTES = 131_072;

/** A valid batch read from the WAL. Its records are `bytes[recordsAt, bytes.length)`. The caller owns `bytes`. */
export interface Batch {
  readonly bytes: Buffer;
  readonly recordsAt: number;
  readonly sectorCount: number;
  readonly chain: number;
}

/** A read buffer for part of a segment. All segment readers of a WAL share one, since only one reads at a time. */
export class ReadWindow {
  readonly buffer: Buffer = Buffer.allocUnsafeSlow(WINDOW_BYTES);
  owner: SegmentReader | null = null;
  firstSector = 0;
}

export class SegmentReader {
  readonly path: string;
  readonly sequence: number;
  readonly sectorCount: number;
  /** The segment's file. The caller closes it. */
  readonly file: DiskFile;
  readonly #sizeBytes: number;
  readonly #shared: ReadWindow;
  readonly #window: Buffer;
  #salt = 0;

  constructor(file: DiskFile, sequence: number, window: ReadWindow) {
    this.file = file;
    this.path = file.path;
    this.sequence = sequence;
    this.#sizeBytes = file.sizeBytes();
    this.sectorCount = Math.floor(this.#sizeBytes / SECTOR_BYTES);
    this.#shared = window;
    this.#window = window.buffer;
  }

  /** Returns the WAL's identity from the first sector. The value is unverified until the first batch has been read. */
  readIdentity(): bigint {
    const at = this.#locate(0);
    this.#checkLabel(at);
    return this.#window.readBigUInt64LE(at + IDENTITY_OFFSET);
  }

  /**
   * Sets the salt (the per-WAL number that is mixed into every hash), which is needed to verify the hashes. Must be
   * called before any batch or sector is read.
   */
  setSalt(salt: number): void {
    this.#salt = salt;
  }

  get salt(): number {
    return this.#salt;
  }

  /**
   * Returns the batch that starts at sector `start`, or null if no complete batch starts there. Throws WalCorruptError.
   */
  readBatch(start: number, chain: number): Batch | null {
    if (start >= this.sectorCount || !this.#belongs(start, start)) return null;
    const at = this.#locate(start);
    let recordsAt = BATCH_HEADER_BYTES;
    if (start === 0) {
      this.#checkLabel(at);
      recordsAt += LABEL.length;
    }
    const header = recordsAt - BATCH_HEADER_BYTES;
    const checksum = this.#window.readUInt32LE(at + header);
    const byteLength = this.#window.readUInt32LE(at + header + 4);
    const check = this.#window.readUInt32LE(at + header + 8);
    if (check !== mix(this.#salt, this.sequence, start, byteLength))
      throw this.corrupt(start, "batch header is corrupt");
    const length = header + byteLength;
    const sectorCount = sectorsFor(length);
    if (byteLength < BATCH_HEADER_BYTES || sectorCount > this.sectorCount - start) {
      throw this.corrupt(start, `batch length ${byteLength} does not fit the segment`);
    }
    const firstPage = sectorsToPageEnd(start);
    for (let i = 1; i < sectorCount; i++) {
      if (this.#belongs(start + i, start)) continue;
      if (i < firstPage) return null;
      const beginning = this.#payload(start, firstPage * PAYLOAD_BYTES);
      if (!isChunkedBatch(beginning, recordsAt, beginning.length)) return null;
      throw this.corrupt(start + i, "a sector is missing in a batch that was written completely");
    }
    const bytes = this.#payload(start, length);
    const actual = crc32(bytes.subarray(header + 4), chain);
    if (actual !== checksum) throw this.corrupt(start, "checksum mismatch in a batch that was written completely");
    return { bytes, recordsAt, sectorCount, chain: actual };
  }

  /**
   * Returns the number of sectors that a torn write at sector `start` spans, or 0 if nothing was written there. Call
   * only if no complete batch starts at `start`. Scans to the end of the segment, and throws WalCorruptError if a later
   * batch was started. A later batch proves that the incomplete batch had been acknowledged.
   */
  tornSectors(start: number): number {
    // Only a preallocated segment that is still being zero-filled may have an irregular size. Any other file of such a
    // size was truncated or had its bytes shifted. That destroys the sector trailers, and would make acknowledged
    // writes look as if they had never happened.
    const isOfOddSize = this.#sizeBytes < PAGE_BYTES || this.#sizeBytes % SECTOR_BYTES !== 0;
    if (isOfOddSize && !isZero(this.#window.subarray(this.#locate(0)))) {
      throw this.corrupt(0, `no segment has ${this.#sizeBytes} bytes`);
    }
    let reach = 0;
    for (let sector = start; sector < this.sectorCount; sector++) {
      const at = this.#locate(sector);
      if ((at === 0 || sector === start) && isZero(this.#window.subarray(at))) {
        sector += (WINDOW_BYTES - at) / SECTOR_BYTES - 1;
        continue;
      }
      const owner = classify(this.#window, at, this.#salt, this.sequence, sector);
      if (owner === UNWRITTEN) continue;
      if (owner === CORRUPT) throw this.corrupt(sector, "sector is corrupt");
      if (owner !== start)
        throw this.corrupt(start, `batch is missing, but a later one is at offset ${sector * SECTOR_BYTES}`);
      reach = sector - start + 1;
    }
    return reach;
  }

  corrupt(sector: number, reason: string): WalCorruptError {
    return new WalCorruptError(this.path, sector * SECTOR_BYTES, reason);
  }

  /** The first `length` bytes of the batch at `start`. */
  #payload(start: number, length: number): Buffer {
    const bytes = Buffer.allocUnsafeSlow(length);
    for (let to = 0, sector = start; to < length; to += PAYLOAD_BYTES, sector++) {
      const at = this.#locate(sector);
      this.#window.copy(bytes, to, at, at + Math.min(PAYLOAD_BYTES, length - to));
    }
    return bytes;
  }

  /**
   * Returns true if the sector was written as part of the batch at `start`, and false if the sector was never written.
   * Throws if the sector is corrupt or belongs to another batch.
   */
  #belongs(sector: number, start: number): boolean {
    const owner = classify(this.#window, this.#locate(sector), this.#salt, this.sequence, sector);
    if (owner === start) return true;
    if (owner === UNWRITTEN) return false;
    throw this.corrupt(
      sector,
      owner === CORRUPT ? "sector is corrupt" : `sector belongs to the batch at sector ${owner}`,
    );
  }

  #checkLabel(at: number): void {
    const label = this.#window.subarray(at, at + LABEL.length);
    if (label.equals(LABEL)) return;
    if (label.subarray(0, MAGIC_BYTES).equals(LABEL.subarray(0, MAGIC_BYTES))) {
      throw new WalVersionError(this.path, label.toString("latin1", MAGIC_BYTES, LABEL.length - 1), FORMAT_VERSION);
    }
    throw this.corrupt(0, "segment label is corrupt");
  }

  /**
   * Returns the sector's offset in the shared read buffer. If the buffer does not hold the sector, first refills the
   * buffer from the file, starting at that sector.
   */
  #locate(sector: number): number {
    const shared = this.#shared;
    const ahead = sector - shared.firstSector;
    if (shared.owner === this && ahead >= 0 && ahead < WINDOW_BYTES / SECTOR_BYTES) return ahead * SECTOR_BYTES;
    const position = sector * SECTOR_BYTES;
    const wanted = Math.max(0, Math.min(WINDOW_BYTES, this.#sizeBytes - position));
    let read = 0;
    try {
      if (wanted > 0) read = this.file.read(this.#window, wanted, position);
    } catch (error) {
      throw diskError("read", this.path, error);
    }
    this.#window.fill(0, read);
    shared.owner = this;
    shared.firstSector = sector;
    return 0;
  }
}

/**
 * True if all bytes are zero. Most of a segment is unwritten, and this native comparison is a hundred times faster than
 * checking each sector.
 */
function isZero(bytes: Buffer): boolean {
  // The buffer is all zeroes if its first byte is zero and every byte equals the next byte.
  return bytes[0] === 0 && bytes.subarray(1).equals(bytes.subarray(0, -1));
}
