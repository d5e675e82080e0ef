/**
 * Reads a closed LMDB file without the LMDB library. It keeps one page per tree level in memory, plus a few more.
 *
 * The layout is that of the npm package's LMDB fork (MDB_page_header, MDB_meta, MDB_db and MDB_node in mdb.c), on
 * 64-bit little-endian machines. Numbers are byte offsets:
 *
 *     page     0 number u64 | 8 txnid u64 | 16 pad u16 | 18 flags u16 | 20 lower u16 | 22 upper u16 | 24 node offsets u16;
 *              lower and node offsets are relative to byte 24
 *     meta     24 magic u32 | 28 version u32 | 32 address | 40 mapsize | 48 free tree | 96 main tree | 144 last page u64
 *              | 152 txnid u64; the page size is the pad of the free tree. Pages 0 and 1 are meta pages, written alternately
 *     tree     0 pad u32 | 4 flags u16 | 6 depth u16 | 8 branch u64 | 16 leaf u64 | 24 overflow u64 | 32 entries u64
 *              | 40 root u64
 *     node     of a leaf     0 data size u32 | 4 flags u16 | 6 key size u16 | 8 key, then data: for a named database its tree
 *              of a branch   0 page of the child, bits 0..31 | 4 bits 32..47 | 6 key size u16 | 8 key
 *     large    the data of a node with the large flag is a page number u64, ...; the value starts at byte 24 of that page
 *
 * LMDB has no checksums. Structural corruption is detected, because each page stores its own number, keys ascend, and
 * each tree stores its key count. Corruption inside a value goes undetected.
 */
import { StorageCorruptError } from "@quorate/mvcc/storage-thread";
import { compareBytes, type DiskFile } from "@quorate/platform";

const MAGIC = 0xbeefc0de;
const VERSION = 2;

// The layout of a meta page.
const META_BYTES = 168;
const PAGE_SIZE = 48;
const MAIN_TREE = 96;
const TXNID = 152;

// The layout of a page header.
const HEADER_BYTES = 24;
const PAGE_FLAGS = 18;
const LOWER = 20;
const BRANCH_FLAG = 0x01;
const LEAF_FLAG = 0x02;
const OVERFLOW_FLAG = 0x04;

// The layout of a tree descriptor.
const TREE_BYTES = 48;
const PAGE_COUNTS = [8, 16, 24];
const ENTRIES = 32;
const ROOT = 40;
/** The root page number of an empty tree. */
const NO_PAGE = 0xffff_ffff_ffff_ffffn;

// The layout of a node.
const NODE_BYTES = 8;
const LARGE_FLAG = 0x01;

const PAGE_BYTES_MAX = 65536;
/** The maximum depth of a tree, as in LMDB. */
const DEPTH_MAX = 32;
/**
 * The number of pages to read ahead on sequential access. Leaves that were written in key order are adjacent in the
 * file.
 */
const RUN_PAGES = 16;

/**
 * Receives one key-value pair of an LMDB tree. The key is `key[keyStart, keyEnd)` and the value `value[valueStart,
 * valueEnd)`; both are borrowed until the visitor returns.
 */
type PairVisitor = (
  key: Buffer,
  keyStart: number,
  keyEnd: number,
  value: Buffer,
  valueStart: number,
  valueEnd: number,
) => void;

interface Tree {
  /** The root page number, or null if the tree is empty. */
  readonly root: number | null;
  readonly pairCount: number;
  readonly pageCount: number;
}

/** An LMDB file opened for scanning. The constructor and `scan` throw StorageCorruptError or a disk error. */
export class LmdbFile {
  readonly #file: DiskFile;
  readonly #fileBytes: number;
  readonly #pageBytes: number;
  readonly #trees = new Map<string, Tree>();
  /** The current page at each level of the tree. */
  readonly #levels: Buffer[] = [];
  readonly #run: Buffer;
  #runFirst = -1;
  #runCount = 0;
  #lastPage = -1;
  #large = Buffer.alloc(0);
  /**
   * The total size of the pages scanned so far. It equals {@link usedBytes} after every tree has been scanned exactly
   * once.
   */
  scannedBytes = 0;

  /** Reads the meta page of the latest commit. The caller must close the file. */
  constructor(file: DiskFile) {
    this.#file = file;
    this.#fileBytes = file.sizeBytes();
    const first = this.#readMeta(0);
    this.#pageBytes = first.readUInt32LE(PAGE_SIZE);
    const second = this.#readMeta(this.#pageBytes);
    const meta = first.readBigUInt64LE(TXNID) >= second.readBigUInt64LE(TXNID) ? first : second;
    this.#run = Buffer.allocUnsafeSlow(RUN_PAGES * this.#pageBytes);
    this.#scan(treeAt(meta, MAIN_TREE), (key, keyStart, keyEnd, value, start, end) => {
      if (end - start !== TREE_BYTES) this.#failIn(key, keyStart, "a name without a tree");
      // Some versions of the LMDB npm package store tree names with a trailing NUL.
      this.#trees.set(key.toString("latin1", keyStart, keyEnd).replace(/\0$/, ""), treeAt(value, start));
    });
    this.scannedBytes = 0;
    if (this.usedBytes > this.#fileBytes) {
      this.#fail(this.#fileBytes, `the file ends here, but ${this.usedBytes} bytes of it are in use`);
    }
  }

  /** The total size of the pages of all named trees. */
  get usedBytes(): number {
    return [...this.#trees.values()].reduce((total, tree) => total + tree.pageCount, 0) * this.#pageBytes;
  }

  /** Visits all pairs of a named tree, in ascending order of keys. */
  scan(name: string, visit: PairVisitor): void {
    this.#scan(this.#trees.get(name) ?? this.#fail(0, `there is no table ${JSON.stringify(name)}`), visit);
  }

  #readMeta(at: number): Buffer {
    const meta = Buffer.alloc(META_BYTES);
    this.#read(meta, at, META_BYTES);
    const magic = meta.readUInt32LE(HEADER_BYTES);
    if (magic !== MAGIC) this.#fail(at + HEADER_BYTES, `0x${magic.toString(16)} is not LMDB's magic number`);
    // Only the lower 16 bits hold the format version.
    const version = meta.readUInt16LE(HEADER_BYTES + 4);
    if (version !== VERSION) this.#fail(at + HEADER_BYTES + 4, `format ${version} of LMDB instead of ${VERSION}`);
    const pageBytes = meta.readUInt32LE(PAGE_SIZE);
    const isPossible = pageBytes >= 512 && pageBytes <= PAGE_BYTES_MAX && (pageBytes & (pageBytes - 1)) === 0;
    if (!isPossible || (at > 0 && pageBytes !== at)) this.#fail(at + PAGE_SIZE, `pages of ${pageBytes} bytes`);
    return meta;
  }

  #scan({ root, pairCount }: Tree, visit: PairVisitor): void {
    const lastKey = Buffer.allocUnsafeSlow(this.#pageBytes);
    let lastKeyBytes = 0;
    let count = 0;
    const visitNode = (page: Buffer, node: number): void => {
      const keyStart = node + NODE_BYTES;
      const keyEnd = keyStart + page.readUInt16LE(node + 6);
      const sizeBytes = page.readUInt32LE(node);
      const isLarge = (page.readUInt16LE(node + 4) & LARGE_FLAG) !== 0;
      if (keyEnd + (isLarge ? 8 : sizeBytes) > this.#pageBytes) this.#failIn(page, node, "a node longer than its page");
      // Keys must be strictly ascending. This check also stops the scan of a corrupt tree that reaches the same leaf
      // twice.
      if (compareBytes(lastKey, 0, lastKeyBytes, page, keyStart, keyEnd) >= 0) {
        this.#failIn(page, node, "a key that is not greater than the one before");
      }
      lastKeyBytes = keyEnd - keyStart;
      for (let i = 0; i < lastKeyBytes; i++) lastKey[i] = page[keyStart + i]!;
      count++;
      if (!isLarge) return visit(page, keyStart, keyEnd, page, keyEnd, keyEnd + sizeBytes);
      const large = this.#readLarge(numberAt(page, keyEnd), sizeBytes);
      visit(page, keyStart, keyEnd, large, HEADER_BYTES, HEADER_BYTES + sizeBytes);
    };
    if (root !== null) this.#walk(root, 0, visitNode);
    if (count !== pairCount) this.#fail((root ?? 0) * this.#pageBytes, `a tree has ${count} of its ${pairCount} keys`);
  }

  /** Visits the nodes of the leaves. */
  #walk(id: number, depth: number, visit: (page: Buffer, node: number) => void): void {
    const page = this.#load(id, depth);
    const flags = page.readUInt16LE(PAGE_FLAGS);
    if ((flags & (BRANCH_FLAG | LEAF_FLAG)) === 0) this.#failIn(page, PAGE_FLAGS, `a page of kind ${flags} in a tree`);
    const slotsEnd = HEADER_BYTES + page.readUInt16LE(LOWER);
    if (slotsEnd > this.#pageBytes) this.#failIn(page, LOWER, `node offsets up to ${slotsEnd} of the page`);
    for (let slot = HEADER_BYTES; slot + 1 < slotsEnd; slot += 2) {
      const node = HEADER_BYTES + page.readUInt16LE(slot);
      if (node + NODE_BYTES > this.#pageBytes) this.#failIn(page, slot, `a node at ${node} of its page`);
      if ((flags & BRANCH_FLAG) !== 0) this.#walk(page.readUIntLE(node, 6), depth + 1, visit);
      else visit(page, node);
    }
  }

  #load(id: number, depth: number): Buffer {
    const position = id * this.#pageBytes;
    if (depth > DEPTH_MAX) this.#fail(position, "a tree without an end");
    if (id < this.#runFirst || id >= this.#runFirst + this.#runCount) {
      const wantedBytes = (id === this.#lastPage + 1 ? RUN_PAGES : 1) * this.#pageBytes;
      this.#runCount = Math.floor(this.#read(this.#run, position, this.#pageBytes, wantedBytes) / this.#pageBytes);
      this.#runFirst = id;
    }
    this.#lastPage = id;
    this.scannedBytes += this.#pageBytes;
    if (depth === this.#levels.length) this.#levels.push(Buffer.allocUnsafeSlow(this.#pageBytes));
    const page = this.#levels[depth]!;
    const at = (id - this.#runFirst) * this.#pageBytes;
    this.#run.copy(page, 0, at, at + this.#pageBytes);
    if (numberAt(page, 0) !== id) this.#fail(position, `page ${id} is marked as another`);
    return page;
  }

  #readLarge(id: number, sizeBytes: number): Buffer {
    const position = id * this.#pageBytes;
    const wholeBytes = HEADER_BYTES + sizeBytes;
    this.#checkInside(position + wholeBytes);
    if (this.#large.length < wholeBytes) this.#large = Buffer.allocUnsafeSlow(wholeBytes);
    this.#read(this.#large, position, wholeBytes);
    const isRight = numberAt(this.#large, 0) === id && (this.#large.readUInt16LE(PAGE_FLAGS) & OVERFLOW_FLAG) !== 0;
    if (!isRight) this.#fail(position, `page ${id} holds no large value`);
    this.scannedBytes += Math.ceil(wholeBytes / this.#pageBytes) * this.#pageBytes;
    return this.#large;
  }

  /** Reads at least `leastBytes` and at most `mostBytes`, and returns the number of bytes read. */
  #read(into: Buffer, position: number, leastBytes: number, mostBytes: number = leastBytes): number {
    this.#checkInside(position + leastBytes);
    const readBytes = this.#file.read(into, mostBytes, position);
    if (readBytes < leastBytes) this.#fail(position + readBytes, "the file was cut short while it was read");
    return readBytes;
  }

  #checkInside(end: number): void {
    if (end > this.#fileBytes) this.#fail(this.#fileBytes, `the file ends here, and data is expected up to ${end}`);
  }

  #failIn(page: Buffer, at: number, detail: string): never {
    this.#fail(numberAt(page, 0) * this.#pageBytes + at, detail);
  }

  #fail(offset: number, detail: string): never {
    throw new StorageCorruptError(this.#file.path, offset, detail);
  }
}

function treeAt(bytes: Buffer, at: number): Tree {
  return {
    root: bytes.readBigUInt64LE(at + ROOT) === NO_PAGE ? null : numberAt(bytes, at + ROOT),
    pairCount: numberAt(bytes, at + ENTRIES),
    pageCount: PAGE_COUNTS.reduce((total, count) => total + numberAt(bytes, at + count), 0),
  };
}

/** Reads a u64. A value above 2^53, which only corruption produces, is rounded. */
function numberAt(bytes: Buffer, at: number): number {
  return bytes.readUInt32LE(at) + bytes.readUInt32LE(at + 4) * 2 ** 32;
}
