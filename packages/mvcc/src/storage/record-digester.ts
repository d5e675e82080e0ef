/**
 * The writer thread's part of a compaction (Storage.digestRecords): reads and verifies the stored records, and computes
 * their CRCs for the compaction hash. It changes no record. Hot path: see bench/pods.ts.
 */
import { crc32 } from "node:zlib";
import { crc32c } from "@quorate/crc32c";
import { throwIfBroken } from "@quorate/platform";
import { comparePositions, type DigestRequest } from "../backend/storage.ts";
import type { BlockCursor } from "./block.ts";
import type { Decompressor } from "./compression.ts";
import { CACHED_RECORD_BYTES_MIN, CRC_CACHE, CrcCache, CrcCacheBuilder } from "./crc-cache.ts";
import type { Catalog } from "./file-catalog.ts";
import type { RecordReader } from "./record-reader.ts";
import type { RevisionFile } from "./revision-file.ts";
import type { StorageDisk, WriterSetup } from "./thread-protocol.ts";

/** Apart from its bytes, a record takes as long to digest as this many bytes. */
export const DIGEST_OVERHEAD_BYTES = 512;
/**
 * The CRC cache is saved only if the live records and the free space both exceed this fraction of a full revision file:
 * 32 MiB by default. A smaller database is quickly hashed again, and a nearly full volume needs its space.
 */
const SAVED_CACHE_SHARE = 1 / 4;

type DigesterSetup = Pick<WriterSetup, "directory" | "fileBytes">;

export class RecordDigester {
  readonly #platform: StorageDisk;
  readonly #catalog: Catalog;
  readonly #reader: RecordReader;
  readonly #setup: DigesterSetup;
  readonly #cachePath: string;
  /** The CRCs from the previous compaction, and those for the next one. */
  #earlierCrcs: CrcCache;
  #crcs = new CrcCacheBuilder();

  constructor(platform: StorageDisk, setup: DigesterSetup, catalog: Catalog, reader: RecordReader) {
    this.#platform = platform;
    this.#catalog = catalog;
    this.#reader = reader;
    this.#setup = setup;
    this.#cachePath = `${setup.directory}/${CRC_CACHE}`;
    this.#earlierCrcs = CrcCache.load(platform.disk, this.#cachePath);
  }

  /** Digests about `budgetBytes` of records. Stops before a record that is corrupt or cannot be read. */
  digest({ from, lastMain, needsCrcs }: DigestRequest, budgetBytes: number): Float64Array {
    // A request that goes back belongs to the next compaction.
    if (needsCrcs && comparePositions(from, this.#crcs.last) <= 0) {
      this.#earlierCrcs = this.#crcs.finish();
      this.#crcs = new CrcCacheBuilder();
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

  /** Leaves the CRCs for the next writer thread. No request may follow. Throws the system's error. */
  saveCache(): void {
    const { disk, freeBytes } = this.#platform;
    const { directory, fileBytes } = this.#setup;
    if (disk.exists(this.#cachePath)) disk.remove(this.#cachePath);

    const liveBytes = this.#catalog.total("liveBytes");
    const isWorthwhile = this.#crcs.sizeBytes > 0 && liveBytes > fileBytes * SAVED_CACHE_SHARE;
    const hasSpace = freeBytes(directory) > fileBytes * SAVED_CACHE_SHARE;
    if (isWorthwhile && hasSpace) this.#crcs.save(disk, this.#cachePath);
  }

  #cachedCrcOf(file: RevisionFile, record: BlockCursor, decompressor: Decompressor | null): number {
    const { main, sub, bytes, start, end } = record;
    if (record.sizeBytes < CACHED_RECORD_BYTES_MIN) return this.#crcOf(record, decompressor);
    const fingerprint = crc32(bytes.subarray(start, end), decompressor === null ? 0 : file.dictionaryChecksum);
    let crc = this.#earlierCrcs.find(main, sub, fingerprint);
    if (crc < 0) crc = this.#crcOf(record, decompressor);
    if (crc < 0) return crc;
    this.#crcs.add(main, sub, fingerprint, crc);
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
