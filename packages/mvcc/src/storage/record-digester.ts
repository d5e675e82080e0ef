/**
 * The writer thread's part of a compaction (Storage.digestRecords): reads and verifies the stored records, and computes
 * their CRCs for the compaction hash. It changes nothing. Hot path: see bench/pods.ts.
 */
import { crc32 } from "node:zlib";
import { crc32c } from "@quorate/crc32c";
import { throwIfBroken } from "@quorate/platform";
import { comparePositions, type DigestRequest } from "../backend/storage.ts";
import type { BlockCursor } from "./block.ts";
import type { Decompressor } from "./compression.ts";
import { CACHED_RECORD_BYTES_MIN, CrcCache } from "./crc-cache.ts";
import type { Catalog } from "./file-catalog.ts";
import type { RecordReader } from "./record-reader.ts";
import type { RevisionFile } from "./revision-file.ts";
import type { StorageDisk } from "./thread-protocol.ts";

/** Apart from its bytes, a record takes as long to digest as this many bytes. */
export const DIGEST_OVERHEAD_BYTES = 512;

export class RecordDigester {
  readonly #platform: StorageDisk;
  readonly #catalog: Catalog;
  readonly #reader: RecordReader;
  /** The CRCs from the previous compaction, and those for the next one, which end with the record `#lastCached`. */
  #earlierCrcs = new CrcCache();
  #crcs = new CrcCache();
  readonly #lastCached = { main: -1, sub: 0 };

  constructor(platform: StorageDisk, catalog: Catalog, reader: RecordReader) {
    this.#platform = platform;
    this.#catalog = catalog;
    this.#reader = reader;
  }

  /** Digests about `budgetBytes` of records. Stops before a record that is corrupt or cannot be read. */
  digest({ from, lastMain, needsCrcs }: DigestRequest, budgetBytes: number): Float64Array {
    // A request that goes back belongs to the next compaction.
    if (needsCrcs && comparePositions(from, this.#lastCached) <= 0) {
      this.#earlierCrcs = this.#crcs;
      this.#crcs = new CrcCache();
      this.#lastCached.main = -1;
    }
    // Blocks that the previous compaction has read ahead may have become corrupt on the disk since.
    this.#reader.discardReadAhead();
    const digests: number[] = [];
    let leftBytes = budgetBytes;
    const visit = (file: RevisionFile, record: BlockCursor): boolean => {
      if (record.main > lastMain) return false;
      // Getting the decompressor verifies the file's dictionary, whether or not the record is then decompressed.
      const decompressor = record.isCompressed ? this.#reader.decompressorOf(file) : null;
      const crc = needsCrcs ? this.#cachedCrcOf(file, record, decompressor) : 0;
      if (crc < 0) return false;
      digests.push(record.main, record.sub * 2 + (record.isTombstone ? 1 : 0), record.sizeBytes, crc);
      this.#platform.worked?.(DIGEST_OVERHEAD_BYTES + record.end - record.start);
      leftBytes -= DIGEST_OVERHEAD_BYTES + record.sizeBytes;
      return leftBytes > 0;
    };
    try {
      for (const file of this.#catalog.files.slice(this.#catalog.find(from.main, from.sub))) {
        if (!this.#reader.scanStored(file, from.main, from.sub, (record) => visit(file, record))) break;
      }
    } catch (error) {
      // The compaction reads the next record itself, and deals with the error then.
      throwIfBroken(error);
    }
    return new Float64Array(digests);
  }

  #cachedCrcOf(file: RevisionFile, record: BlockCursor, decompressor: Decompressor | null): number {
    const { main, sub, bytes, start, end } = record;
    if (record.sizeBytes < CACHED_RECORD_BYTES_MIN) return this.#crcOf(record, decompressor);
    const fingerprint = crc32(bytes.subarray(start, end), decompressor === null ? 0 : file.dictionaryChecksum);
    let crc = this.#earlierCrcs.find(main, sub, fingerprint);
    if (crc < 0) crc = this.#crcOf(record, decompressor);
    if (crc < 0) return crc;
    this.#crcs.add(main, sub, fingerprint, crc);
    this.#lastCached.main = main;
    this.#lastCached.sub = sub;
    return crc;
  }

  /** Returns the CRC-32C of the uncompressed record, or -1 if it cannot be decompressed. */
  #crcOf({ bytes, start, end, sizeBytes }: BlockCursor, decompressor: Decompressor | null): number {
    if (decompressor === null) return crc32c(bytes, 0, start, end);
    const { recordStart } = decompressor;
    const record = decompressor.decompress(bytes, start, end, sizeBytes);
    return record === null ? -1 : crc32c(record, 0, recordStart, recordStart + sizeBytes);
  }
}
