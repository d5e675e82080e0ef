/**
 * Reads the pages of a bbolt file by ID, after choosing the current meta page. Every number from the file is validated
 * before it is used as an offset or length, so that even a malicious file cannot cause an out-of-bounds read.
 */
import { BboltDamagedError, META_END, type Meta, readMeta, readUint64, viewOf } from "./page.ts";

/** The bbolt file to read. DiskFile (packages/platform) implements this interface. */
export interface BboltSource {
  sizeBytes(): number;
  /** Reads into `into[0, length)` from `position`; returns the bytes read, short only at the end of the file. */
  read(into: Uint8Array, length: number, position: number): number;
}

/** The maximum page count: 8 TiB with 4 KiB pages. */
const PAGES_MAX = 2 ** 31;
/** The size of the smallest possible file. */
const FILE_BYTES_MIN = 4096;
const PAGE_BYTES_MIN = 1024;
const PAGE_BYTES_MAX = 1024 << 14;

/**
 * The maximum size of a page with its overflow pages. bbolt never splits a leaf of four key-value pairs, and each pair
 * may be as large as a Raft entry, 512 MiB. A corrupt length cannot make the reader allocate more than this, or more
 * than the file's size.
 */
export const PAGE_RUN_BYTES_MAX: number = (4 * 512 + 16) * 1024 * 1024;

/** Larger pages are read in chunks of this size, since one system call reads less than 2 GiB. */
const READ_BYTES_MAX = 1024 * 1024 * 1024;

/** A bbolt page in memory, with the fields of its header. One instance is reused for successive pages. */
export class Page {
  id = 0;
  flags = 0;
  count = 0;
  /** The number of overflow pages that follow this page. */
  overflow = 0;
  /** The page's bytes are `bytes[start, end)`. */
  bytes: Uint8Array = Buffer.alloc(0);
  view: DataView = viewOf(this.bytes);
  start = 0;
  end = 0;

  /** Parses the page header at `bytes[start]` into this object's fields. */
  readHeader(): void {
    this.id = readUint64(this.view, this.start);
    this.flags = this.view.getUint16(this.start + 8, true);
    this.count = this.view.getUint16(this.start + 10, true);
    this.overflow = this.view.getUint32(this.start + 12, true);
  }

  ensure(sizeBytes: number): void {
    if (this.bytes.length >= sizeBytes) return;
    const larger = Buffer.allocUnsafeSlow(sizeBytes);
    larger.set(this.bytes);
    this.bytes = larger;
    this.view = viewOf(larger);
  }
}

export class PageSource {
  readonly meta: Meta;
  readonly pageBytes: number;
  /** The number of pages in use. All page IDs are lower. */
  readonly pageCount: number;
  readonly #source: BboltSource;

  /** @throws BboltDamagedError */
  constructor(source: BboltSource) {
    this.#source = source;
    const sizeBytes = source.sizeBytes();
    if (sizeBytes < FILE_BYTES_MIN) this.#failMeta(sizeBytes, `${sizeBytes} bytes are too short for a file`);
    this.meta = this.#chooseMeta(sizeBytes);
    this.pageBytes = this.meta.pageBytes;
    this.pageCount = this.meta.pageCount;
    this.#checkMeta(sizeBytes);
  }

  /** The size of the database, in bytes. The file may be longer. */
  get sizeBytes(): number {
    return this.pageCount * this.pageBytes;
  }

  /**
   * Reads page `id` and its overflow pages into `page`.
   * @throws BboltDamagedError if the page does not exist or is incomplete.
   */
  load(id: number, page: Page): void {
    const { pageBytes, pageCount } = this;
    if (id < 2 || id >= pageCount) this.fail(id, 0, `no such page: there are pages 2 to ${pageCount - 1}`);
    page.ensure(pageBytes);
    page.start = 0;
    page.end = pageBytes;
    this.#read(page.bytes, pageBytes, id);
    page.readHeader();
    if (page.id !== id) this.fail(id, 0, `it is marked as page ${page.id}`);
    if (page.overflow === 0) return;
    if (id + page.overflow >= pageCount) this.fail(id, 12, `${page.overflow} pages continue it, beyond the last page`);
    const runBytes = (page.overflow + 1) * pageBytes;
    if (runBytes > PAGE_RUN_BYTES_MAX) this.fail(id, 12, `${runBytes} bytes of it, allowed are ${PAGE_RUN_BYTES_MAX}`);
    page.ensure(runBytes);
    page.end = runBytes;
    this.#read(page.bytes, runBytes, id);
  }

  /** Throws a BboltDamagedError for byte offset `at` of page `id`. */
  fail(id: number, at: number, detail: string): never {
    throw new BboltDamagedError(id, id * this.pageBytes + at, detail);
  }

  #read(into: Uint8Array, length: number, id: number): void {
    const position = id * this.pageBytes;
    for (let at = 0; at < length;) {
      const pieceBytes = Math.min(length - at, READ_BYTES_MAX);
      const readBytes = this.#source.read(at === 0 ? into : into.subarray(at), pieceBytes, position + at);
      at += readBytes;
      if (readBytes < pieceBytes) this.fail(id, at, "the file ends here");
    }
  }

  #chooseMeta(sizeBytes: number): Meta {
    const head = Buffer.alloc(META_END);
    const metaAt = (position: number): Meta | null => {
      if (position + META_END > sizeBytes || this.#source.read(head, META_END, position) < META_END) return null;
      return readMeta(viewOf(head), 0);
    };
    const first = metaAt(0);
    if (first !== null) {
      const second = metaAt(first.pageBytes);
      const isSecond = second !== null && second.pageBytes === first.pageBytes && second.txid > first.txid;
      return isSecond ? second : first;
    }
    for (let pageBytes = PAGE_BYTES_MIN; pageBytes <= PAGE_BYTES_MAX; pageBytes *= 2) {
      const second = metaAt(pageBytes);
      if (second?.pageBytes === pageBytes) return second;
    }
    this.#failMeta(0, "neither meta page is intact");
  }

  #checkMeta(sizeBytes: number): void {
    const { pageBytes, pageCount, root, freelist } = this.meta;
    const isPowerOfTwo = (pageBytes & (pageBytes - 1)) === 0;
    if (!isPowerOfTwo || pageBytes < PAGE_BYTES_MIN || pageBytes > PAGE_BYTES_MAX) {
      this.#failMeta(24, `pages of ${pageBytes} bytes`);
    }
    if (pageCount * pageBytes > sizeBytes) {
      this.#failMeta(sizeBytes, `the file ends here, and ${pageCount} pages of ${pageBytes} bytes are in use`);
    }
    if (pageCount > PAGES_MAX) this.#failMeta(56, `${pageCount} pages, allowed are ${PAGES_MAX}`);
    if (root < 2 || root >= pageCount) this.#failMeta(32, `the buckets start at page ${root} of ${pageCount}`);
    if (freelist !== null && (freelist < 2 || freelist >= pageCount)) {
      this.#failMeta(48, `the free pages are listed in page ${freelist} of ${pageCount}`);
    }
  }

  #failMeta(offset: number, detail: string): never {
    throw new BboltDamagedError(0, offset, detail);
  }
}
