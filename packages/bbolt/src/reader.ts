/**
 * Reads a bbolt file that is not modified concurrently: a snapshot, or the database of a stopped member.
 *
 * Even a malicious file cannot make the reader loop, read outside the file, or use more memory than one page per tree
 * level plus one bit per page. A format violation throws a BboltDamagedError with its location. Only the meta pages
 * have checksums, so callers must detect corruption inside keys and values by other means.
 */

import { compareBytes, NO_BYTES } from "@quorate/platform";
import {
  BUCKET_FLAG,
  BUCKET_HEADER_BYTES,
  ELEMENT_BYTES,
  FREELIST_COUNT_ESCAPE,
  KEY_BYTES_MAX,
  PAGE_HEADER_BYTES,
  PageFlag,
  readUint64,
} from "./page.ts";
import { type BboltSource, Page, PageSource } from "./page-source.ts";

/** Receives the key-value pairs of a bucket. */
export interface BboltVisitor {
  /**
   * Receives one key-value pair. The key is `bytes[keyStart, keyEnd)`, and the value is `bytes[keyEnd, valueEnd)`. The
   * bytes are valid only until this method returns. Returns false to end the visit.
   */
  visit(bytes: Uint8Array, keyStart: number, keyEnd: number, valueEnd: number): boolean;
}

/** The maximum nesting depth of buckets. etcd does not nest buckets. */
const NESTING_MAX = 16;

/** The maximum number of buckets: more than any etcd file has, but few enough to hold in memory. */
const BUCKETS_MAX = 10_000;

export class BboltReader {
  readonly #pages: PageSource;
  /** The buckets by the lower-case hex of their names, in order of names. */
  readonly #buckets = new Map<string, BucketLocation>();

  /**
   * Reads the meta pages and the top-level B+tree that lists the buckets.
   * @throws BboltDamagedError if the file is not a bbolt file or those pages are corrupt; any error from `source`.
   */
  constructor(source: BboltSource) {
    this.#pages = new PageSource(source);
    this.#walk(this.#root, (page, isBucket, keyStart, keyEnd, valueEnd) => {
      if (!isBucket) this.#pages.fail(page.id, keyStart - page.start, "a pair where a bucket is expected");
      if (this.#buckets.size === BUCKETS_MAX) this.#pages.fail(page.id, 0, `more than ${BUCKETS_MAX} buckets`);
      this.#buckets.set(hex(page.bytes, keyStart, keyEnd), readBucketLocation(this.#pages, page, keyEnd, valueEnd));
      return true;
    });
  }

  get pageBytes(): number {
    return this.#pages.pageBytes;
  }

  /** The size of the database, in bytes. The file may be longer because of a trailing digest or preallocated space. */
  get sizeBytes(): number {
    return this.#pages.sizeBytes;
  }

  /** Returns the bucket names in ascending order. */
  bucketNames(): Uint8Array[] {
    return [...this.#buckets.keys()].map((name) => Uint8Array.from(Buffer.from(name, "hex")));
  }

  hasBucket(name: Uint8Array): boolean {
    return this.#buckets.has(hex(name, 0, name.length));
  }

  /**
   * Visits a bucket's key-value pairs in ascending key order until the visitor returns false. Does nothing if the
   * bucket does not exist.
   * @throws BboltDamagedError for corruption or a nested bucket; any error from the source or the visitor.
   */
  visit(bucket: Uint8Array, visitor: BboltVisitor): void {
    const location = this.#buckets.get(hex(bucket, 0, bucket.length));
    if (location === undefined) return;
    this.#walk(location, (page, isBucket, keyStart, keyEnd, valueEnd) => {
      if (isBucket) this.#pages.fail(page.id, keyStart - page.start, "a bucket where a pair is expected");
      return visitor.visit(page.bytes, keyStart, keyEnd, valueEnd);
    });
  }

  /**
   * Returns a copy of the key's value, or null if the bucket or key does not exist. Reads only one root-to-leaf path.
   * @throws BboltDamagedError for corruption on that path.
   */
  get(bucket: Uint8Array, key: Uint8Array): Uint8Array | null {
    const location = this.#buckets.get(hex(bucket, 0, bucket.length));
    if (location === undefined) return null;
    let found: Uint8Array | null = null;
    const take: ElementVisitor = (page, isBucket, keyStart, keyEnd, valueEnd) => {
      const isFound = !isBucket && Buffer.compare(page.bytes.subarray(keyStart, keyEnd), key) === 0;
      if (isFound) found = Uint8Array.from(page.bytes.subarray(keyEnd, valueEnd));
      return !isFound;
    };
    this.#walk(location, take, key);
    return found;
  }

  /**
   * Checks the whole file, as bbolt's own check does. Validates every B+tree, including those of nested buckets, and
   * that no page is used twice. If the file has a freelist, also checks that every page is either used or free.
   * @throws BboltDamagedError
   */
  check(): void {
    const { meta, pageCount } = this.#pages;
    const visited = new PageSet(pageCount);
    visited.add(0);
    visited.add(1);
    const free = meta.freelist === null ? null : this.#readFreelist(meta.freelist, visited);
    this.#checkTree(this.#root, visited, 0);
    if (free === null) return;
    for (let id = 0; id < pageCount; id++) {
      if (visited.has(id) && free.has(id)) this.#pages.fail(id, 0, "it is in use and listed as free");
      if (!visited.has(id) && !free.has(id)) this.#pages.fail(id, 0, "it is neither in use nor listed as free");
    }
  }

  get #root(): BucketLocation {
    return { root: this.#pages.meta.root, page: 0, image: null };
  }

  #walk(location: BucketLocation, visit: ElementVisitor, target: Uint8Array | null = null): void {
    new TreeReader(this.#pages, new PageSet(this.#pages.pageCount), visit).walk(location, target);
  }

  #checkTree(location: BucketLocation, visited: PageSet, nesting: number): void {
    if (nesting > NESTING_MAX) this.#pages.fail(location.page, 0, `more than ${NESTING_MAX} buckets inside each other`);
    const isRoot = nesting === 0;
    new TreeReader(this.#pages, visited, (page, isBucket, _keyStart, keyEnd, valueEnd) => {
      if (isBucket) this.#checkTree(readBucketLocation(this.#pages, page, keyEnd, valueEnd), visited, nesting + 1);
      else if (isRoot) this.#pages.fail(page.id, keyEnd - page.start, "a pair where a bucket is expected");
      return true;
    }).walk(location);
  }

  /** Reads the freelist, whose page IDs must be ascending and inside the file. */
  #readFreelist(id: number, visited: PageSet): PageSet {
    const page = new Page();
    this.#pages.load(id, page);
    if (page.flags !== PageFlag.freelist) this.#pages.fail(id, 8, `a page of kind ${page.flags} as list of free pages`);
    for (let i = 0; i <= page.overflow; i++) visited.add(id + i);
    const isEscaped = page.count === FREELIST_COUNT_ESCAPE;
    let at = PAGE_HEADER_BYTES;
    let count = page.count;
    if (isEscaped) {
      count = readUint64(page.view, at);
      at += 8;
    }
    if (at + count * 8 > page.end) this.#pages.fail(id, 10, `${count} free pages are more than the list holds`);
    const free = new PageSet(this.#pages.pageCount);
    let last = 1;
    for (const end = at + count * 8; at < end; at += 8) {
      const next = readUint64(page.view, at);
      if (next <= last || next >= this.#pages.pageCount) this.#pages.fail(id, at, `free page ${next} after ${last}`);
      free.add(next);
      last = next;
    }
    return free;
  }
}

function hex(bytes: Uint8Array, start: number, end: number): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start).toString("hex");
}

/**
 * The maximum depth of a B+tree that the reader accepts. A tree of a million pages is three levels deep; bbolt itself
 * sets no limit.
 */
const DEPTH_MAX = 32;

/**
 * Called for each element of a leaf page. The key is `page.bytes[keyStart, keyEnd)`, and the value is
 * `page.bytes[keyEnd, valueEnd)`. The bytes are valid only until it returns. Returns false to end the walk.
 */
type ElementVisitor = (page: Page, isBucket: boolean, keyStart: number, keyEnd: number, valueEnd: number) => boolean;

/**
 * The location of a bucket's key-value pairs: either the B+tree whose root page is `root` or, for an inline bucket, the
 * single leaf in `image`.
 */
interface BucketLocation {
  /** The tree's root page; 0 for an inline bucket. */
  readonly root: number;
  /** The ID of the page that refers to the bucket, for error messages. */
  readonly page: number;
  /** A copy of an inline bucket's single leaf, which is stored in the bucket's value. */
  readonly image: Uint8Array | null;
}

/** A bit set of page IDs. TreeReader uses it to check that each page is referenced once. */
class PageSet {
  readonly #bits: Uint8Array;

  constructor(pageCount: number) {
    this.#bits = new Uint8Array(Math.ceil(pageCount / 8));
  }

  has(id: number): boolean {
    return (this.#bits[id >>> 3]! & (1 << (id & 7))) !== 0;
  }

  /** Adds a page ID to the set. Returns false if the set already contained the ID. */
  add(id: number): boolean {
    if (this.has(id)) return false;
    this.#bits[id >>> 3]! |= 1 << (id & 7);
    return true;
  }
}

class TreeReader {
  readonly #source: PageSource;
  readonly #visitor: ElementVisitor;
  readonly #visited: PageSet;
  /** The page being read at each level of the B+tree. */
  readonly #pages: Page[] = [];
  /** If set, only the path to this key is read. */
  #target: Uint8Array | null = null;

  /** @param visited the pages seen so far. The tree's pages are added, and must not be in the set already. */
  constructor(source: PageSource, visited: PageSet, visitor: ElementVisitor) {
    this.#source = source;
    this.#visited = visited;
    this.#visitor = visitor;
  }

  /**
   * Visits all elements of a bucket in key order or, with a target, those of the one leaf that can hold that key.
   * Returns false if the visitor stopped the walk. Validates that:
   *
   * - every page is a leaf or a branch, is inside the file, and is referenced once;
   * - elements, keys and values are inside their page and do not overlap;
   * - keys ascend strictly, and the keys below a branch element are between its key and the next element's.
   *
   * No page is read twice and the depth is limited, so the walk terminates on any file. It holds one page per level in
   * memory.
   *
   * @throws BboltDamagedError
   */
  walk(location: BucketLocation, target: Uint8Array | null = null): boolean {
    this.#target = target;
    if (location.image === null) return this.#walkPage(location.root, 0, NO_BOUND);
    const page = new Page();
    page.ensure(location.image.length);
    page.bytes.set(location.image);
    page.end = location.image.length;
    this.#checkInline(page, location.page);
    return this.#walkLeaf(page, NO_BOUND);
  }

  #walkPage(id: number, depth: number, bound: Bound): boolean {
    if (depth > DEPTH_MAX) this.#source.fail(id, 0, `more than ${DEPTH_MAX} levels lie above it`);
    if (depth === this.#pages.length) this.#pages.push(new Page());
    const page = this.#pages[depth]!;
    this.#source.load(id, page);
    for (let i = 0; i <= page.overflow; i++) {
      if (!this.#visited.add(id + i)) this.#source.fail(id, 0, `page ${id + i} is referred to twice`);
    }
    if (page.flags === PageFlag.leaf) return this.#walkLeaf(page, bound);
    if (page.flags === PageFlag.branch) return this.#walkBranch(page, depth, bound);
    return this.#source.fail(id, 8, `a page of kind ${page.flags} in a tree`);
  }

  #walkBranch(page: Page, depth: number, bound: Bound): boolean {
    const { view, bytes, count } = page;
    if (count === 0) this.#fail(page, 10, "a branch without children");
    let dataAt = this.#dataStart(page);
    const own: Bound = { bytes, lowStart: 0, lowEnd: 0, highStart: 0, highEnd: 0, highBytes: null };
    for (let i = 0; i < count; i++) {
      const at = PAGE_HEADER_BYTES + i * ELEMENT_BYTES;
      const start = at + view.getUint32(at, true);
      const end = start + view.getUint32(at + 4, true);
      this.#checkElementBounds(page, at, start, end, end, dataAt);
      this.#checkOrder(page, at, start, end, i === 0 ? null : own, bound);
      own.lowStart = start;
      own.lowEnd = end;
      dataAt = end;
    }
    for (let i = 0; i < count; i++) {
      const at = PAGE_HEADER_BYTES + i * ELEMENT_BYTES;
      own.lowStart = at + view.getUint32(at, true);
      own.lowEnd = own.lowStart + view.getUint32(at + 4, true);
      if (i < count - 1) {
        const next = at + ELEMENT_BYTES;
        own.highBytes = bytes;
        own.highStart = next + view.getUint32(next, true);
        own.highEnd = own.highStart + view.getUint32(next + 4, true);
      } else {
        own.highBytes = bound.highBytes;
        own.highStart = bound.highStart;
        own.highEnd = bound.highEnd;
      }
      if (!this.#isOnPath(own, i === 0, i === count - 1)) continue;
      if (!this.#walkPage(readUint64(view, at + 8), depth + 1, own)) return false;
    }
    return true;
  }

  /** True if the target key might be in the subtree whose key range is `own`. Always true if there is no target key. */
  #isOnPath(own: Bound, isFirst: boolean, isLast: boolean): boolean {
    const target = this.#target;
    if (target === null) return true;
    const { bytes, lowStart, lowEnd, highStart, highEnd } = own;
    const isBefore = !isFirst && compareBytes(target, 0, target.length, bytes, lowStart, lowEnd) < 0;
    return !isBefore && (isLast || compareBytes(target, 0, target.length, bytes, highStart, highEnd) < 0);
  }

  #walkLeaf(page: Page, bound: Bound): boolean {
    const { view, bytes, count, start: base } = page;
    let dataAt = this.#dataStart(page);
    const previous: Bound = { bytes, lowStart: 0, lowEnd: 0, highStart: 0, highEnd: 0, highBytes: null };
    for (let i = 0; i < count; i++) {
      const at = base + PAGE_HEADER_BYTES + i * ELEMENT_BYTES;
      const flags = view.getUint32(at, true);
      const start = at + view.getUint32(at + 4, true);
      const keyEnd = start + view.getUint32(at + 8, true);
      const valueEnd = keyEnd + view.getUint32(at + 12, true);
      this.#checkElementBounds(page, at, start, keyEnd, valueEnd, dataAt);
      this.#checkOrder(page, at, start, keyEnd, i === 0 ? null : previous, bound);
      if (flags > BUCKET_FLAG) this.#fail(page, at, `an element with flags ${flags}`);
      previous.lowStart = start;
      previous.lowEnd = keyEnd;
      dataAt = valueEnd;
      if (!this.#visitor(page, flags === BUCKET_FLAG, start, keyEnd, valueEnd)) return false;
    }
    return true;
  }

  /** Returns the offset after the page's element headers, where keys and values may start. */
  #dataStart(page: Page): number {
    const dataAt = page.start + PAGE_HEADER_BYTES + page.count * ELEMENT_BYTES;
    if (dataAt > page.end) this.#fail(page, 10, `${page.count} elements are more than the page holds`);
    return dataAt;
  }

  /** Validates the offsets of an element's key and value. `dataAt` is the end of the previous element's data. */
  #checkElementBounds(page: Page, at: number, start: number, keyEnd: number, valueEnd: number, dataAt: number): void {
    const keyBytes = keyEnd - start;
    if (keyBytes === 0 || keyBytes > KEY_BYTES_MAX) this.#fail(page, at, `a key of ${keyBytes} bytes`);
    if (start < dataAt) this.#fail(page, at, "a key overlapping the preceding data");
    if (valueEnd > page.end) this.#fail(page, at, "an element that ends outside its page");
  }

  /**
   * Checks that a key is in ascending order within its page. `previous` holds the preceding key as its lower bound. For
   * a page's first key `previous` is null, and the key is instead compared with `bound`, the key range that the parent
   * branch page assigns to this page.
   */
  #checkOrder(page: Page, at: number, start: number, end: number, previous: Bound | null, bound: Bound): void {
    const { bytes } = page;
    if (previous !== null) {
      if (compareBytes(previous.bytes, previous.lowStart, previous.lowEnd, bytes, start, end) >= 0) {
        this.#fail(page, at, "a key not greater than the one before");
      }
    } else if (bound.lowEnd > 0 && compareBytes(bound.bytes, bound.lowStart, bound.lowEnd, bytes, start, end) > 0) {
      this.#fail(page, at, "a first key smaller than its branch key");
    }
    if (
      bound.highBytes !== null &&
      compareBytes(bytes, start, end, bound.highBytes, bound.highStart, bound.highEnd) >= 0
    ) {
      this.#fail(page, at, "a key not smaller than the next branch key");
    }
  }

  #checkInline(page: Page, holder: number): void {
    if (page.bytes.length < PAGE_HEADER_BYTES) this.#source.fail(holder, 0, "an inline bucket that is cut short");
    page.readHeader();
    const isLeaf = page.flags === PageFlag.leaf && page.overflow === 0 && page.id === 0;
    page.id = holder;
    if (!isLeaf) this.#fail(page, 0, "an inline bucket that is no leaf");
  }

  /**
   * Throws a BboltDamagedError for offset `at` in the page's buffer. For an inline bucket, the error names the page
   * that holds the bucket.
   */
  #fail(page: Page, at: number, detail: string): never {
    return this.#source.fail(page.id, at - page.start, detail);
  }
}

/** The key range of a subtree: from the low key (inclusive) to the high key (exclusive). */
interface Bound {
  /** The buffer that holds the low key. */
  readonly bytes: Uint8Array;
  lowStart: number;
  /** The end offset of the lower-bound key in `bytes`; 0 if the range has no lower bound. */
  lowEnd: number;
  /** The buffer that holds the upper-bound key; null if the range has no upper bound. */
  highBytes: Uint8Array | null;
  highStart: number;
  highEnd: number;
}

const NO_BOUND: Bound = {
  bytes: NO_BYTES,
  lowStart: 0,
  lowEnd: 0,
  highBytes: null,
  highStart: 0,
  highEnd: 0,
};

/**
 * Parses a bucket's location (its root page or inline leaf) from the leaf element's value at `page.bytes[at, end)`.
 * @throws BboltDamagedError
 */
function readBucketLocation(source: PageSource, page: Page, at: number, end: number): BucketLocation {
  if (end - at < BUCKET_HEADER_BYTES) source.fail(page.id, at - page.start, `a bucket of ${end - at} bytes`);
  const root = readUint64(page.view, at);
  if (root === 0) return { root, page: page.id, image: Uint8Array.from(page.bytes.subarray(at + 16, end)) };
  if (end - at !== BUCKET_HEADER_BYTES) source.fail(page.id, at - page.start, `a bucket of ${end - at} bytes`);
  return { root, page: page.id, image: null };
}
