/**
 * What one compaction has learned about the large records that it kept, for the next compaction. Most records that a
 * compaction visits were kept by the previous one too. With the key's slot and the record's CRC-32C at hand, the
 * compaction can hash, keep or drop such a record without decompressing it.
 *
 * An entry describes one stored copy of a record, identified by its file. The copy is immutable, and storage verifies
 * its block checksum on every scan, so the cached CRC is the CRC of what is on disk. A record that a file rewrite has
 * moved misses the cache, and is decompressed and hashed again.
 *
 * Entries are added, and later looked up, in ascending revision order.
 */

/** Reading a smaller record again costs little more than a cache lookup, so it is not worth an entry's memory. */
export const CACHED_RECORD_BYTES_MIN = 1024;

/** An entry's fields, in this order: main revision, sub revision, file ID, slot, CRC-32C. */
const FIELDS = 5;
/** Entries are stored in chunks, so that the cache grows without copying. */
const CHUNK_ENTRIES = 256;
/** The limit of the cache: about half a million entries, in 20 MiB. Further records are read by every compaction. */
const CHUNKS_MAX = 2048;

export class KeptRecordCache {
  /** The slot (the key's ID in the key index) and the CRC-32C of the record that {@link find} has last found. */
  slot = 0;
  crc = 0;
  /** The chunks that lookups have not passed yet. The last is filled up to `#endAt`. */
  readonly #chunks: Float64Array[] = [];
  #endAt = CHUNK_ENTRIES * FIELDS;
  /** The offset in the first chunk at which the next lookup starts. */
  #nextAt = 0;

  /** Adds a record that is newer than all records added before. Does nothing if the cache is full. */
  add(main: number, sub: number, fileId: number, slot: number, crc: number): void {
    const chunks = this.#chunks;
    if (this.#endAt === CHUNK_ENTRIES * FIELDS) {
      if (chunks.length === CHUNKS_MAX) return;
      chunks.push(new Float64Array(CHUNK_ENTRIES * FIELDS));
      this.#endAt = 0;
    }
    const chunk = chunks[chunks.length - 1]!;
    const at = this.#endAt;
    chunk[at] = main;
    chunk[at + 1] = sub;
    chunk[at + 2] = fileId;
    chunk[at + 3] = slot;
    chunk[at + 4] = crc;
    this.#endAt += FIELDS;
  }

  /**
   * Looks up the copy of a record in one file, and sets {@link slot} and {@link crc} if it is cached. Discards the
   * entries of older records. Nothing may be added after the first lookup.
   */
  find(main: number, sub: number, fileId: number): boolean {
    const chunks = this.#chunks;
    for (; chunks.length > 0; chunks.shift(), this.#nextAt = 0) {
      const chunk = chunks[0]!;
      const endAt = chunks.length === 1 ? this.#endAt : chunk.length;
      let at = this.#nextAt;
      while (at < endAt && (chunk[at]! < main || (chunk[at] === main && chunk[at + 1]! < sub))) at += FIELDS;
      if (at === endAt) continue;
      this.#nextAt = at;
      this.slot = chunk[at + 3]!;
      this.crc = chunk[at + 4]!;
      return chunk[at] === main && chunk[at + 1] === sub && chunk[at + 2] === fileId;
    }
    return false;
  }
}
