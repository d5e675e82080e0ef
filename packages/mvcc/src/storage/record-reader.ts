/**
 * Reads records from a database's revision files. Every block is verified against its checksum before use. A corrupt or
 * unreadable block causes a StorageCorruptError that names the affected revisions.
 *
 * A point read costs one block read, unless the block is cached. The cache is a ring buffer of verified,
 * still-compressed blocks with FIFO eviction. Scans bypass it (read-ahead.ts), so that a compaction does not flush it.
 *
 * Hot path: see bench/cold-reads.ts.
 */
import { crc32 } from "node:zlib";
import { type Clock, type Disk, type DiskFile, isLostBytesError, NO_BYTES } from "@quorate/platform";
import { type RecordSpan, type RecordVisitor, StorageCorruptError } from "../backend/storage.ts";
import { BlockCursor, isIntact } from "./block.ts";
import { Decompressor } from "./compression.ts";
import type { Catalog } from "./file-catalog.ts";
import { NEAR_BYTES, ReadAhead } from "./read-ahead.ts";
import { RecordHeadDecoder } from "./record-head.ts";
import type { RevisionFile } from "./revision-file.ts";
import { SlowReadDetector } from "./slow-read-detector.ts";

export type ReadableFile = Pick<DiskFile, "read" | "close">;

export interface RecordReaderOptions {
  readonly disk: Disk;
  readonly directory: string;
  readonly catalog: Catalog;
  /** Opens a revision file. Default: the file of that name in `directory`. */
  readonly open?: (file: RevisionFile) => ReadableFile;
  /** The size of the block cache, in bytes. Default: no cache. */
  readonly cacheBytes?: number;
  /** The maximum number of open files. Default 2. */
  readonly openFilesMax?: number;
  /**
   * The maximum number of files whose dictionary and cached blocks are kept in memory, whether or not the file is open.
   * Default 2.
   */
  readonly cachedFilesMax?: number;
  /** The clock that times block reads for {@link RecordReader.slowReads}. Default: reads take no time. */
  readonly clock?: Pick<Clock, "monotonicMs">;
}

/**
 * After point reads have loaded this many blocks in ascending order, each near the one before, further point reads are
 * treated as a sequential scan.
 */
const RUN_BLOCKS = 4;
/** A block larger than this fraction of the cache is not cached. */
const CACHED_SHARE_MAX = 1 / 16;
/** How much longer than the previous record's head the next one may be, without decompressing the record twice. */
const HEAD_SLACK_BYTES = 12;

/** What is cached of a file. It outlives the file's descriptor, because reopening is far cheaper than rebuilding it. */
interface CachedFile {
  decompressor: Decompressor | null;
  /**
   * For each of the file's blocks, its location in the ring-buffer cache, or 0 if the block was never cached. A
   * location is the value of the cache's running count of bytes written, taken just after the block was added.
   */
  cachedUntil: Float64Array;
}

export class RecordReader {
  readonly slowReads: SlowReadDetector = new SlowReadDetector();
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #openFile: (file: RevisionFile) => ReadableFile;
  readonly #directory: string;
  readonly #catalog: Catalog;
  readonly #cacheBytes: number;
  readonly #openFilesMax: number;
  readonly #cachedFilesMax: number;
  /** The open files, in the order in which they were opened. */
  readonly #open = new Map<RevisionFile, ReadableFile>();
  readonly #cachedFiles = new Map<RevisionFile, CachedFile>();
  /** The offset at which the most recently decompressed record starts in its buffer. */
  #decompressedStart = 0;
  #lastDecompressor: Decompressor | null = null;

  #cache: Buffer = NO_BYTES;
  #cacheEnd = 0;
  /**
   * The location of the record found by the last point read. It is remembered because the next read is often for the
   * following record.
   */
  #foundFile: RevisionFile | null = null;
  #foundBlock = 0;
  readonly #found = new BlockCursor();

  /** The number of blocks that point reads have loaded in ascending order, each near the one before. */
  #followedBlocks = 0;
  readonly #run = new ReadAhead((file, into, block) => this.#fill(file, into, file.offsetOf(block), block));

  /** Scans have a separate read-ahead buffer, because a scan's visitor may do point reads. */
  readonly #ahead = new ReadAhead((file, into, block) => this.#fill(file, into, file.offsetOf(block), block));
  readonly #scanned = new BlockCursor();
  readonly #head = new RecordHeadDecoder();
  /** The size of the last record's head (record-head.ts), which predicts the next; -1 if the whole record was needed. */
  #headBytes = -1;

  constructor(options: RecordReaderOptions) {
    this.#clock = options.clock ?? { monotonicMs: () => 0 };
    this.#openFile = options.open ?? ((file) => options.disk.open(`${options.directory}/${file.name}`, "read"));
    this.#directory = options.directory;
    this.#catalog = options.catalog;
    this.#cacheBytes = options.cacheBytes ?? 0;
    this.#openFilesMax = options.openFilesMax ?? 2;
    this.#cachedFilesMax = options.cachedFilesMax ?? 2;
  }

  /** Implements Storage.readRecord. */
  read(main: number, sub: number, isTombstone: boolean, span: RecordSpan): boolean {
    const file = this.#find(main, sub, isTombstone);
    if (file === null) return false;
    const found = this.#found;
    span.buffer = found.isCompressed ? this.#decompress(file, this.#foundBlock, found) : found.bytes;
    span.start = found.isCompressed ? this.#decompressedStart : found.start;
    span.end = span.start + found.sizeBytes;
    span.position = -1;
    return true;
  }

  /** Marks a record as dropped and returns its file, or null if the record does not exist. */
  drop(main: number, sub: number, isTombstone: boolean): RevisionFile | null {
    const file = this.#find(main, sub, isTombstone);
    file?.drop(this.#found.ordinal, this.#found.sizeBytes);
    return file;
  }

  /** Implements Storage.scanRecords. */
  scan(main: number, sub: number, visitor: RecordVisitor): void {
    const { files } = this.#catalog;
    // A scan of all records also checks them for bit rot, which a copy in memory would hide.
    if (main === 0) this.discardReadAhead();
    for (let i = this.#catalog.find(main, sub); i < files.length; i++) {
      if (!this.scanFile(files[i]!, main, sub, visitor)) return;
    }
  }

  /** Like {@link scan}, within one file. Returns false if the visitor stopped the scan. */
  scanFile(file: RevisionFile, main: number, sub: number, visitor: RecordVisitor): boolean {
    const cursor = this.#scanned;
    const wantsHeads = visitor.visitHead !== undefined;
    for (let block = file.blockOf(main, sub); block < file.blockCount; block++) {
      if (file.isDead(block)) continue;
      const bytes = this.scannedBlock(file, block);
      cursor.open(bytes, 0, bytes.length, file.firstOrdinalOf(block));
      while (cursor.next()) {
        if (cursor.isBefore(main, sub) || file.isDropped(cursor.ordinal)) continue;
        const triesHead = wantsHeads && !cursor.isTombstone;
        let record = bytes;
        if (triesHead) record = this.#readHead(file, block, cursor);
        else if (cursor.isCompressed) record = this.#decompress(file, block, cursor);
        if (triesHead && this.#headBytes >= 0) {
          if (visitor.visitHead!(cursor.main, cursor.sub, this.#head)) continue;
          return false;
        }
        const start = cursor.isCompressed ? this.#decompressedStart : cursor.start;
        if (!visitor.visit(cursor.main, cursor.sub, cursor.isTombstone, record, start, start + cursor.sizeBytes)) {
          return false;
        }
      }
    }
    return true;
  }

  /** Like {@link scanFile}, but visits the records as they are stored. The cursor is borrowed until `visit` returns. */
  scanStored(file: RevisionFile, main: number, sub: number, visit: (record: BlockCursor) => boolean): boolean {
    const cursor = this.#scanned;
    for (let block = file.blockOf(main, sub); block < file.blockCount; block++) {
      if (file.isDead(block)) continue;
      const bytes = this.scannedBlock(file, block);
      cursor.open(bytes, 0, bytes.length, file.firstOrdinalOf(block));
      while (cursor.next()) {
        if (!cursor.isBefore(main, sub) && !file.isDropped(cursor.ordinal) && !visit(cursor)) return false;
      }
    }
    return true;
  }

  /** Makes the next scan read its blocks from the disk, even if an earlier scan has read them ahead. */
  discardReadAhead(): void {
    this.#ahead.discard();
  }

  /** Returns the file's decompressor, after reading and verifying its dictionary if that is not cached. */
  decompressorOf(file: RevisionFile): Decompressor {
    const cached = this.#cachedFile(file);
    // Reload the dictionary if it has grown, which happens while the last file is being appended to.
    if (cached.decompressor?.recordStart !== file.dictionaryBytes)
      cached.decompressor = new Decompressor(this.dictionaryOf(file));
    if (cached.decompressor !== this.#lastDecompressor) {
      this.#lastDecompressor?.keepLargeWindow(false);
      this.#lastDecompressor = cached.decompressor;
      cached.decompressor.keepLargeWindow(true);
    }
    return cached.decompressor;
  }

  /** Returns a verified block, with read-ahead for sequential access. The bytes are borrowed until the next call. */
  scannedBlock(file: RevisionFile, block: number): Uint8Array {
    return this.#checked(file, block, this.#ahead.bytesOf(file, block));
  }

  /** Reads the blocks [first, end) into `into`, which must have exactly their size, and verifies them. */
  readBlocks(file: RevisionFile, first: number, end: number, into: Uint8Array): void {
    const origin = file.offsetOf(first);
    let isRead = true;
    try {
      this.#fill(file, into, origin, first);
    } catch (error) {
      if (!(error instanceof StorageCorruptError)) throw error;
      // Read each block by itself, so that an unreadable sector is reported for its own block.
      isRead = false;
    }
    for (let block = first; block < end; block++) {
      const bytes = into.subarray(file.offsetOf(block) - origin, file.offsetOf(block + 1) - origin);
      if (!isRead) this.#fill(file, bytes, file.offsetOf(block), block);
      this.#checked(file, block, bytes);
    }
  }

  /** Reads and verifies the file's compression dictionary. */
  dictionaryOf(file: RevisionFile): Uint8Array {
    const dictionary = Buffer.allocUnsafe(file.dictionaryBytes);
    this.#fill(file, dictionary, 0);
    if (crc32(dictionary) === file.dictionaryChecksum) return dictionary;
    throw file.corruptionError(this.#directory, "the dictionary fails its checksum");
  }

  isCached(file: RevisionFile, block: number): boolean {
    const position =
      (this.#cachedFiles.get(file)?.cachedUntil[block] ?? 0) - (file.offsetOf(block + 1) - file.offsetOf(block));
    return position >= 0 && position >= this.#cacheEnd - this.#cacheBytes;
  }

  /** Closes a file if it is open, and forgets what is cached of it. */
  release(file: RevisionFile): void {
    this.#closeFile(file);
    this.#cachedFiles.delete(file);
  }

  close(): void {
    for (const file of this.#open.keys()) this.#closeFile(file);
    this.#cachedFiles.clear();
  }

  /** Positions the cursor `#found` at a live record and returns its file, or null if there is no such record. */
  #find(main: number, sub: number, isTombstone: boolean): RevisionFile | null {
    const file = this.#catalog.files[this.#catalog.find(main, sub)];
    if (file === undefined) return null;
    const found = this.#found;
    const next = this.#foundBlock + 1;
    const isInCurrentBlock =
      file === this.#foundFile &&
      (found.isBefore(main, sub) || (found.main === main && found.sub === sub)) &&
      (next === file.blockCount || file.beginsAfter(next, main, sub));
    if (!isInCurrentBlock) {
      const block = file.blockOf(main, sub);
      if (file.isDead(block)) return null;
      this.#load(file, block);
    }
    while (found.isBefore(main, sub)) if (!found.next()) return null;
    const isFound = found.main === main && found.sub === sub && found.isTombstone === isTombstone;
    return isFound && !file.isDropped(found.ordinal) ? file : null;
  }

  #load(file: RevisionFile, block: number): void {
    const gapBytes = file === this.#foundFile ? file.offsetOf(block) - file.offsetOf(this.#foundBlock + 1) : -1;
    const isNear = gapBytes >= 0 && (gapBytes <= NEAR_BYTES || this.#run.has(file, block));
    this.#followedBlocks = isNear ? this.#followedBlocks + 1 : 0;
    this.#foundFile = null;
    const sizeBytes = file.offsetOf(block + 1) - file.offsetOf(block);
    if (this.#followedBlocks >= RUN_BLOCKS || sizeBytes > this.#cacheBytes * CACHED_SHARE_MAX) {
      const bytes = this.#checked(file, block, this.#run.bytesOf(file, block));
      this.#found.open(bytes, 0, sizeBytes, file.firstOrdinalOf(block));
    } else {
      const start = this.#cached(file, block, sizeBytes);
      this.#found.open(this.#cache, start, start + sizeBytes, file.firstOrdinalOf(block));
    }
    this.#foundFile = file;
    this.#foundBlock = block;
  }

  /** Returns the block's offset in the cache, reading the block from disk on a miss. */
  #cached(file: RevisionFile, block: number, sizeBytes: number): number {
    const cacheBytes = this.#cacheBytes;
    const cached = this.#cachedFile(file);
    if (block >= cached.cachedUntil.length) {
      const known = cached.cachedUntil;
      cached.cachedUntil = new Float64Array(Math.max(file.blockCount, 2 * known.length));
      cached.cachedUntil.set(known);
    }
    if (this.isCached(file, block)) return (cached.cachedUntil[block]! - sizeBytes) % cacheBytes;
    // Allocating the whole cache at once is cheap, because the OS commits the memory only as it is written.
    if (this.#cache.length === 0) this.#cache = Buffer.allocUnsafeSlow(cacheBytes);
    const capacityBytes = cacheBytes - (this.#cacheEnd % cacheBytes);
    if (sizeBytes > capacityBytes) this.#cacheEnd += capacityBytes;
    const start = this.#cacheEnd % cacheBytes;
    this.#cacheEnd += sizeBytes;
    const bytes = this.#cache.subarray(start, start + sizeBytes);
    const startedMs = this.#clock.monotonicMs();
    this.#fill(file, bytes, file.offsetOf(block), block);
    this.slowReads.read(sizeBytes, this.#clock.monotonicMs() - startedMs);
    this.#checked(file, block, bytes);
    cached.cachedUntil[block] = this.#cacheEnd;
    return start;
  }

  #checked(file: RevisionFile, block: number, bytes: Uint8Array): Uint8Array {
    if (isIntact(bytes, file.id, file.offsetOf(block))) return bytes;
    throw file.corruptionError(this.#directory, "a block fails its checksum", block);
  }

  #fill(file: RevisionFile, into: Uint8Array, offset: number, block?: number): void {
    let readBytes: number;
    try {
      readBytes = this.#opened(file).read(into, into.length, offset);
    } catch (error) {
      throw this.#asCorruption(error, file, block);
    }
    if (readBytes < into.length) throw file.corruptionError(this.#directory, "the file is truncated", block);
  }

  /**
   * Decodes a record's head into `#head` and sets `#headBytes`. If that is then -1, the returned buffer holds the whole
   * record. Hot path: see bench/cluster-catch-up.ts.
   */
  #readHead(file: RevisionFile, block: number, cursor: BlockCursor): Uint8Array {
    const { sizeBytes } = cursor;
    if (!cursor.isCompressed) {
      this.#headBytes = this.#head.decode(cursor.bytes, cursor.start, cursor.end, cursor.end);
      return cursor.bytes;
    }
    let neededBytes = this.#headBytes < 0 ? sizeBytes : Math.min(this.#headBytes + HEAD_SLACK_BYTES, sizeBytes);
    for (; ; neededBytes = sizeBytes) {
      const record = this.#decompress(file, block, cursor, neededBytes);
      const start = this.#decompressedStart;
      this.#headBytes = this.#head.decode(record, start, start + neededBytes, start + sizeBytes);
      if (this.#headBytes >= 0 || neededBytes === sizeBytes) return record;
    }
  }

  #decompress(file: RevisionFile, block: number, cursor: BlockCursor, neededBytes = cursor.sizeBytes): Uint8Array {
    const { bytes, start, end, sizeBytes } = cursor;
    const decompressor = this.decompressorOf(file);
    this.#decompressedStart = decompressor.recordStart;
    const record = decompressor.decompress(bytes, start, end, sizeBytes, neededBytes);
    if (record === null) throw file.corruptionError(this.#directory, "a record cannot be decompressed", block);
    return record;
  }

  #cachedFile(file: RevisionFile): CachedFile {
    const files = this.#cachedFiles;
    let cached = files.get(file);
    if (cached !== undefined) return cached;
    if (files.size >= this.#cachedFilesMax) files.delete(files.keys().next().value!);
    cached = { decompressor: null, cachedUntil: new Float64Array(0) };
    files.set(file, cached);
    return cached;
  }

  #opened(file: RevisionFile): ReadableFile {
    let handle = this.#open.get(file);
    if (handle !== undefined) return handle;
    if (this.#open.size >= this.#openFilesMax) this.#closeFile(this.#open.keys().next().value!);
    try {
      handle = this.#openFile(file);
    } catch (error) {
      throw this.#asCorruption(error, file);
    }
    this.#open.set(file, handle);
    return handle;
  }

  #closeFile(file: RevisionFile): void {
    this.#open.get(file)?.close();
    this.#open.delete(file);
  }

  #asCorruption(error: unknown, file: RevisionFile, block?: number): unknown {
    const { code, message } = error as { code?: unknown; message: string };
    return isLostBytesError(error) || code === "ENOENT" ? file.corruptionError(this.#directory, message, block) : error;
  }
}
