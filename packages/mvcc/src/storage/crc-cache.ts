/**
 * The CRC-32C of the large records that one compaction has visited, for the next compaction (record-digester.ts). Most
 * records that a compaction visits were kept by the previous one.
 *
 * An entry is used only if the record still has the same fingerprint: a checksum of its stored bytes and of their
 * dictionary. So the cached CRC is the CRC of what is on disk, also after a file rewrite has moved the record.
 *
 * Entries are added, and later looked up, in ascending revision order.
 */

/** Hashing a smaller record again costs little more than a cache lookup, so it is not worth an entry's memory. */
export const CACHED_RECORD_BYTES_MIN = 1024;

/** An entry's fields, in this order: main revision, sub revision, fingerprint, CRC-32C. */
const FIELDS = 4;
/** Entries are stored in chunks, so that the cache grows without copying. */
const CHUNK_ENTRIES = 256;
/** The limit of the cache: about half a million entries, in 16 MiB. Further records are hashed by every compaction. */
const CHUNKS_MAX = 2048;

export class CrcCache {
  /** The chunks that lookups have not passed yet. The last is filled up to `#endAt`. */
  readonly #chunks: Float64Array[] = [];
  #endAt = CHUNK_ENTRIES * FIELDS;
  /** The offset in the first chunk at which the next lookup starts. */
  #nextAt = 0;

  /** Adds a record that is newer than all records added before. Does nothing if the cache is full. */
  add(main: number, sub: number, fingerprint: number, crc: number): void {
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
    chunk[at + 2] = fingerprint;
    chunk[at + 3] = crc;
    this.#endAt += FIELDS;
  }

  /**
   * Returns the CRC of a record with this fingerprint, or -1 if it is not cached. Discards the entries of older
   * records. Nothing may be added after the first lookup.
   */
  find(main: number, sub: number, fingerprint: number): number {
    const chunks = this.#chunks;
    for (; chunks.length > 0; chunks.shift(), this.#nextAt = 0) {
      const chunk = chunks[0]!;
      const endAt = chunks.length === 1 ? this.#endAt : chunk.length;
      let at = this.#nextAt;
      while (at < endAt && (chunk[at]! < main || (chunk[at] === main && chunk[at + 1]! < sub))) at += FIELDS;
      if (at === endAt) continue;
      this.#nextAt = at;
      return chunk[at] === main && chunk[at + 1] === sub && chunk[at + 2] === fingerprint ? chunk[at + 3]! : -1;
    }
    return -1;
  }
}
