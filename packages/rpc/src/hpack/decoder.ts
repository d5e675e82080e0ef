/**
 * Decodes the header blocks that one connection receives (HPACK, RFC 7541). The decoder must be given every block, in
 * order. It passes each decoded field to a callback object, the sink.
 *
 * The dynamic table holds {@link HeaderField} objects, so an indexed field costs one array read. Two optimizations
 * matter for grpc-go and grpc-js clients:
 * - `tableVersion` lets the caller cache entire blocks (see server/request-head.ts).
 * - `:path` literals are cached by their encoded bytes, because grpc-js sends one, Huffman-coded, in every request.
 *   Other literals are not cached: that made requests with a deadline slower.
 *
 * Invariants: the table never exceeds the size that the peer has set, and that size never exceeds the limit that this
 * side announced. After an HpackError the table is out of sync with the peer's, so the connection must close with
 * COMPRESSION_ERROR.
 */
import { assert } from "@quorate/platform";
import { FieldKind, HeaderField, STATIC_FIELDS, STATIC_TABLE_SIZE } from "./header-field.ts";
import { huffmanDecode } from "./huffman.ts";

export interface FieldSink {
  /**
   * Receives one decoded header field. `listBytes` is the size of the header list up to this field, as
   * SETTINGS_MAX_HEADER_LIST_SIZE counts it.
   */
  field(field: HeaderField, listBytes: number): void;
}

/** A header block that violates RFC 7541. Always fatal to the connection. */
export class HpackError extends Error {
  readonly kind = "HpackError";
  constructor(problem: string) {
    super(`hpack: ${problem}`);
    this.name = "HpackError";
  }
}

export class HpackDecoder {
  /** The SETTINGS_HEADER_TABLE_SIZE that this side announced to the peer. */
  readonly #announcedBytes: number;
  #limitBytes: number;
  /** The HPACK dynamic table, as a ring buffer. Entry i (0 is the newest) is at index (#newest + i) & #mask. */
  readonly #ring: (HeaderField | undefined)[];
  readonly #mask: number;
  #newest = 0;
  #count = 0;
  #sizeBytes = 0;
  /**
   * Incremented whenever the dynamic table changes. Two header blocks with the same bytes and the same table version
   * decode to the same fields.
   */
  tableVersion = 0;
  /**
   * The buffer offset just after the last integer or string that was read. The read methods set it as their second
   * result.
   */
  #at = 0;
  readonly #paths: PathMemo[] = [];
  #nextPath = 0;

  /** Throws a RangeError if `announcedBytes` is not in 0..2^20. */
  constructor(announcedBytes = 4096) {
    if (!(announcedBytes >= 0 && announcedBytes <= 1 << 20)) throw new RangeError("hpack table: 0 to 1048576 bytes");
    this.#announcedBytes = announcedBytes;
    this.#limitBytes = announcedBytes;
    let slots = 1;
    while (slots <= announcedBytes / 32) slots *= 2;
    this.#ring = new Array<HeaderField | undefined>(slots).fill(undefined);
    this.#mask = slots - 1;
  }

  /** Size of the dynamic table, as RFC 7541 counts it. */
  get tableSizeBytes(): number {
    return this.#sizeBytes;
  }
  get tableEntries(): number {
    return this.#count;
  }

  /**
   * Decodes header fields and passes them to `sink` in order. Returns the size of the header list in bytes. The buffer
   * is not retained.
   *
   * The input is either a complete block, or some complete fields of a block that spans several frames. In the second
   * case, `listBytesBefore` is the size of the block's earlier fields.
   *
   * Throws {@link HpackError} for a malformed block. Stops as soon as the list exceeds `maxListBytes`, since each byte
   * of a block can be another field. In both cases the connection must close, because the dynamic table is out of sync
   * with the peer's.
   */
  decode(
    buffer: Buffer,
    start: number,
    end: number,
    sink: FieldSink,
    maxListBytes: number = Number.POSITIVE_INFINITY,
    listBytesBefore = 0,
  ): number {
    let at = start;
    let updates = 0;
    let listBytes = listBytesBefore;
    while (at < end) {
      const first = buffer[at]!;
      let field: HeaderField;
      if (first >= 0x80) {
        let index = first & 0x7f;
        if (index === 0x7f) {
          index = this.#integer(buffer, at, end, 0x7f);
          at = this.#at;
        } else at++;
        field = this.#lookup(index);
      } else if (first >= 0x40) {
        field = this.#literal(buffer, at, end, 0x3f);
        at = this.#at;
        this.#insert(field);
      } else if (first >= 0x20) {
        // Dynamic table size updates must come at the start of a header block. An encoder needs at most two updates:
        // the lowest size and the final size (RFC 7541, section 4.2).
        if (listBytes > 0) throw new HpackError("table size update after a field");
        if (++updates > 2) throw new HpackError("more than two table size updates in a block");
        const limit = this.#integer(buffer, at, end, 0x1f);
        at = this.#at;
        if (limit > this.#announcedBytes) throw new HpackError("table size update above the announced size");
        this.#limitBytes = limit;
        this.#evict(limit);
        this.tableVersion++;
        continue;
      } else {
        field = this.#literal(buffer, at, end, 0x0f);
        at = this.#at;
      }
      listBytes += field.sizeBytes;
      if (listBytes > maxListBytes) return listBytes;
      sink.field(field, listBytes);
    }
    return listBytes;
  }

  /**
   * Consumes a literal header field whose value is too large to decode, and returns the field with a placeholder value.
   * The value must be larger than the dynamic table. `buffer[start, end)` holds the field's bytes up to the start of
   * the value. Throws {@link HpackError}.
   */
  skipValue(buffer: Buffer, start: number, end: number): HeaderField {
    const isForTable = buffer[start]! >= 0x40;
    const index = this.#integer(buffer, start, end, isForTable ? 0x3f : 0x0f);
    const named = index === 0 ? null : this.#lookup(index);
    const field = new HeaderField(named?.name ?? this.#string(buffer, this.#at, end), "-", named);
    if (isForTable) {
      this.tableVersion++;
      this.#evict(0);
    }
    return field;
  }

  #lookup(index: number): HeaderField {
    if (index <= STATIC_TABLE_SIZE) {
      if (index === 0) throw new HpackError("index 0");
      return STATIC_FIELDS[index]!;
    }
    const position = index - STATIC_TABLE_SIZE - 1;
    if (position >= this.#count) throw new HpackError("index beyond the table");
    return this.#ring[(this.#newest + position) & this.#mask]!;
  }

  #literal(buffer: Buffer, start: number, end: number, prefixMask: number): HeaderField {
    let index = buffer[start]! & prefixMask;
    if (index === prefixMask) index = this.#integer(buffer, start, end, prefixMask);
    else this.#at = start + 1;
    if (index === 0) {
      const name = this.#string(buffer, this.#at, end);
      const value = this.#string(buffer, this.#at, end);
      return new HeaderField(name, value, null);
    }
    const named = this.#lookup(index);
    if (named.kind === FieldKind.Path) return this.#path(buffer, this.#at, end, named);
    return new HeaderField(named.name, this.#string(buffer, this.#at, end), named);
  }

  /** Reads a `:path` literal. Recently seen paths are cached by their encoded bytes. */
  #path(buffer: Buffer, start: number, end: number, named: HeaderField): HeaderField {
    for (let i = 0; i < this.#paths.length; i++) {
      const memo = this.#paths[i]!;
      const bytes = memo.encoded;
      const length = bytes.length;
      if (end - start < length) continue;
      let same = 0;
      while (same < length && bytes[same] === buffer[start + same]) same++;
      if (same === length) {
        this.#at = start + length;
        return memo.field;
      }
    }
    const field = new HeaderField(named.name, this.#string(buffer, start, end), named);
    if (this.#at - start <= MEMO_PATH_BYTES_MAX) {
      const memo: PathMemo = { encoded: Uint8Array.prototype.slice.call(buffer, start, this.#at), field };
      if (this.#paths.length < MEMO_PATHS_MAX) this.#paths.push(memo);
      else this.#paths[this.#nextPath++ % MEMO_PATHS_MAX] = memo;
    }
    return field;
  }

  #insert(field: HeaderField): void {
    this.tableVersion++;
    // A field that is larger than the dynamic table empties the table and is not stored. This is not an error (RFC
    // 7541, section 4.4).
    if (field.sizeBytes > this.#limitBytes) {
      this.#evict(0);
      return;
    }
    this.#evict(this.#limitBytes - field.sizeBytes);
    this.#newest = (this.#newest - 1) & this.#mask;
    this.#ring[this.#newest] = field;
    this.#count++;
    this.#sizeBytes += field.sizeBytes;
    assert(this.#sizeBytes <= this.#limitBytes, "the HPACK table stays within the size that the peer has set");
  }

  #evict(downToBytes: number): void {
    while (this.#sizeBytes > downToBytes) {
      this.#count--;
      const oldest = (this.#newest + this.#count) & this.#mask;
      this.#sizeBytes -= this.#ring[oldest]!.sizeBytes;
      this.#ring[oldest] = undefined;
    }
  }

  /**
   * Reads an HPACK integer (RFC 7541, section 5.1) and sets `#at` to the offset after it. To prevent overflow, the
   * integer is limited to five continuation bytes and to 2^31-1.
   */
  #integer(buffer: Buffer, start: number, end: number, prefixMask: number): number {
    let value = buffer[start]! & prefixMask;
    let at = start + 1;
    if (value === prefixMask) {
      let scale = 1;
      for (let i = 0; ; i++) {
        if (i === 5) throw new HpackError("integer longer than five bytes");
        if (at >= end) throw new HpackError("integer cut short");
        const byte = buffer[at++]!;
        value += (byte & 0x7f) * scale;
        if (byte < 0x80) break;
        scale *= 128;
      }
      if (value > 0x7fff_ffff) throw new HpackError("integer above 2147483647");
    }
    this.#at = at;
    return value;
  }

  /** Reads an HPACK string (RFC 7541, section 5.2) and sets `#at` to the offset after it. */
  #string(buffer: Buffer, start: number, end: number): string {
    if (start >= end) throw new HpackError("string cut short");
    const first = buffer[start]!;
    let length = first & 0x7f;
    if (length === 0x7f) length = this.#integer(buffer, start, end, 0x7f);
    else this.#at = start + 1;
    const from = this.#at;
    const to = from + length;
    if (to > end) throw new HpackError("string cut short");
    this.#at = to;
    if (first < 0x80) return buffer.toString("latin1", from, to);
    // A Huffman code has at least five bits, so the decoded text is at most 8/5 of the encoded length.
    const text = scratch.take(length * 2);
    const decoded = huffmanDecode(buffer, from, to, text);
    if (decoded < 0) throw new HpackError("broken Huffman code");
    return text.toString("latin1", 0, decoded);
  }
}

/**
 * Caches the parsed form of recent short header blocks. An entry matches if the bytes and the dynamic table version are
 * the same; blocks that modify the table must not be cached.
 */
export class BlockCache<Head> {
  readonly #blocksMax: number;
  readonly #bytesMax: number;
  readonly #seen: CachedBlock<Head>[] = [];
  #next = 0;

  /** Caches up to `blocksMax` blocks of at most `bytesMax` bytes each. */
  constructor(blocksMax: number, bytesMax: number) {
    this.#blocksMax = blocksMax;
    this.#bytesMax = bytesMax;
  }

  find(block: Buffer, start: number, end: number, tableVersion: number): Head | null {
    const length = end - start;
    for (let i = 0; i < this.#seen.length; i++) {
      const seen = this.#seen[i]!;
      if (seen.length !== length || seen.tableVersion !== tableVersion) continue;
      const bytes = seen.bytes;
      let same = 0;
      while (same < length && bytes[same] === block[start + same]) same++;
      if (same === length) return seen.head;
    }
    return null;
  }

  /** Caches a copy of the block. If the cache is full, the oldest entry is replaced. */
  keep(block: Buffer, start: number, end: number, tableVersion: number, head: Head): void {
    const length = end - start;
    if (length > this.#bytesMax) return;
    const seen = { bytes: Uint8Array.prototype.slice.call(block, start, end), length, tableVersion, head };
    if (this.#seen.length < this.#blocksMax) this.#seen.push(seen);
    else this.#seen[this.#next++ % this.#blocksMax] = seen;
  }
}

interface CachedBlock<Head> {
  readonly bytes: Uint8Array;
  readonly length: number;
  readonly tableVersion: number;
  readonly head: Head;
}

interface PathMemo {
  /** The `:path` value as the peer encoded it, including its length prefix. */
  readonly encoded: Uint8Array;
  readonly field: HeaderField;
}

/**
 * The number of `:path` values to cache; most connections call only a few methods. If the cache is full, the oldest
 * entry is replaced.
 */
const MEMO_PATHS_MAX = 8;
const MEMO_PATH_BYTES_MAX = 128;

/** A reusable buffer for temporary bytes that are needed only within one function call. Grows on demand. */
export class Scratch {
  #bytes: Buffer;

  constructor(sizeBytes: number) {
    this.#bytes = Buffer.allocUnsafeSlow(sizeBytes);
  }

  /** A buffer of at least `sizeBytes`, whose contents are undefined. Valid until the next call. */
  take(sizeBytes: number): Buffer {
    if (this.#bytes.length < sizeBytes) this.#bytes = Buffer.allocUnsafeSlow(sizeBytes);
    return this.#bytes;
  }
}

/** Holds Huffman-decoded bytes until they are converted to a string. */
const scratch = new Scratch(1024);
