/**
 * The CRC-32C of the large records that one compaction has visited, for the next compaction (record-digester.ts). Most
 * records that a compaction visits were kept by the previous one.
 *
 * An entry is used only if the record still has the same fingerprint: a checksum of its stored bytes and of their
 * dictionary. So the cached CRC is the CRC of what is on disk, also after a file rewrite has moved the record.
 *
 * The writer thread exits when the member stops or is idle, and leaves the entries in a file. The file needs no fsync: a
 * torn one fails its checksum, and the fingerprints make an outdated one harmless.
 *
 *     file    entry │ entry │ … │ CRC-32, as of a block
 *     entry   main, as a delta from the previous entry │ sub │ fingerprint │ CRC-32C       (varints)
 *
 * Entries are added, and later looked up, in ascending revision order.
 */
import { type Disk, NO_BYTES, nullOnError, withFile } from "@quorate/platform";
import { Reader, Writer } from "@quorate/protobuf";
import { appendChecksum, CHECKSUM_BYTES, isIntact } from "./block.ts";

/** The name of the file in the database's directory. Another encoding needs another name. */
export const CRC_CACHE = "crc-cache";

/** Hashing a smaller record again costs little more than a cache lookup, so it is not worth an entry's memory. */
export const CACHED_RECORD_BYTES_MIN = 1024;

/** The limit of the cache: about 700,000 entries. Further records are hashed by every compaction. */
const CACHE_BYTES_MAX = 8 * 1024 * 1024;
const ENTRY_BYTES_MAX = 32;
/** Seeds the file's checksum, in place of a revision file's ID. */
const FILE_ID = -1;

/** Collects the entries of one compaction. */
export class CrcCacheBuilder {
  /** The last record that was passed to {@link add}; before all records if there is none. */
  readonly last: { main: number; sub: number } = { main: -1, sub: 0 };
  readonly #entries = new Writer();

  get sizeBytes(): number {
    return this.#entries.position;
  }

  /** Adds a record that is newer than {@link last}. Stores nothing once the cache is full. */
  add(main: number, sub: number, fingerprint: number, crc: number): void {
    const mainDelta = main - this.last.main;
    this.last.main = main;
    this.last.sub = sub;
    if (this.sizeBytes + ENTRY_BYTES_MAX + CHECKSUM_BYTES > CACHE_BYTES_MAX) return;

    const entries = this.#entries;
    entries.varint(mainDelta);
    entries.varint(sub);
    entries.varint(fingerprint);
    entries.varint(crc);
  }

  /** Returns the entries for lookups. The builder must not be used afterwards. */
  finish(): CrcCache {
    return new CrcCache(this.#entries.bytes());
  }

  /** Writes the entries to a new file. The builder must not be used afterwards. Throws the system's error. */
  save(disk: Disk, path: string): void {
    const entries = this.#entries;
    appendChecksum(entries, 0, FILE_ID, 0);

    const file = disk.open(path, "create");
    try {
      withFile(file, () => file.write(entries.buffer, 0, entries.position, 0));
    } catch (error) {
      // The written part may have used up a disk quota, which the WAL needs.
      disk.remove(path);
      throw error;
    }
  }
}

export class CrcCache {
  readonly #entries = new Reader();
  /** The entry at which the last lookup has stopped. */
  #main = -1;
  #sub = 0;
  #fingerprint = 0;
  #crc = 0;

  /** @param entries is borrowed for the life of the cache. */
  constructor(entries: Uint8Array) {
    this.#entries.reset(entries, 0, entries.length);
  }

  /** Returns an empty cache if the file is missing, unreadable or corrupt. */
  static load(disk: Disk, path: string): CrcCache {
    const bytes = nullOnError(() => readCacheFile(disk, path));
    const isUsable = bytes !== null && isIntact(bytes, FILE_ID, 0);
    return new CrcCache(isUsable ? bytes.subarray(0, -CHECKSUM_BYTES) : NO_BYTES);
  }

  /** Returns the CRC of a record with this fingerprint, or -1 if it is not cached. Skips all older entries for good. */
  find(main: number, sub: number, fingerprint: number): number {
    const entries = this.#entries;
    while (this.#main < main || (this.#main === main && this.#sub < sub)) {
      if (entries.position === entries.end) return -1;

      this.#main += entries.uint64();
      this.#sub = entries.uint32();
      this.#fingerprint = entries.uint32();
      this.#crc = entries.uint32();
    }

    const isSameRecord = this.#main === main && this.#sub === sub && this.#fingerprint === fingerprint;
    return isSameRecord ? this.#crc : -1;
  }
}

function readCacheFile(disk: Disk, path: string): Uint8Array {
  return withFile(disk.open(path, "read"), (file) => {
    const bytes = Buffer.allocUnsafeSlow(Math.min(file.sizeBytes(), CACHE_BYTES_MAX));
    return bytes.subarray(0, file.read(bytes, bytes.length, 0));
  });
}
