/**
 * Writes a bbolt file that etcd can open, sequentially, from buckets and pairs in ascending order.
 *
 *     page 0, 1   metas, written last       2 ...   trees of the buckets in order, then the tree of buckets
 *
 * Nothing is allocated per pair, memory use is independent of the file's size, and the output is deterministic. Every
 * reader rejects an unfinished file, since it has no valid meta page.
 */
import { assert } from "@quorate/platform";
import { type Meta, viewOf, writeMeta } from "./page.ts";
import { type BboltSink, PageOutput, TreeWriter } from "./tree-writer.ts";

export interface BboltWriterOptions {
  readonly sink: BboltSink;
  /** A power of two from 2048 to 65536. Default 4096. */
  readonly pageBytes?: number;
  /**
   * The page fill factor, above 0 and up to 1. The rest is left for later writes. Default 0.9, which etcd uses for its
   * records.
   */
  readonly fill?: number;
}

const DEFAULT_PAGE_BYTES = 4096;
const DEFAULT_FILL = 0.9;

/**
 * The transaction ID of the second meta page, which is the current meta page. The first meta page has this ID minus 1.
 */
const TXID = 1n;

export class BboltWriter {
  readonly #sink: BboltSink;
  readonly #output: PageOutput;
  readonly #pairs: TreeWriter;
  readonly #buckets: TreeWriter;
  #bucket: Uint8Array | null = null;
  #isFinished = false;
  /**
   * The name and value of each finished bucket, kept in memory until the top-level tree that lists the buckets is
   * written. A file has few buckets.
   */
  readonly #ended: { readonly name: Uint8Array; readonly value: Uint8Array }[] = [];

  constructor(options: BboltWriterOptions) {
    const pageBytes = options.pageBytes ?? DEFAULT_PAGE_BYTES;
    const fill = options.fill ?? DEFAULT_FILL;
    assert(pageBytes >= 2048 && pageBytes <= 65_536 && (pageBytes & (pageBytes - 1)) === 0, "a page size is as stated");
    assert(fill > 0 && fill <= 1, "a page is filled above 0 and up to 1");
    this.#sink = options.sink;
    this.#output = new PageOutput(options.sink, pageBytes);
    this.#pairs = new TreeWriter(this.#output, { fill, holdsBuckets: false });
    this.#buckets = new TreeWriter(this.#output, { fill, holdsBuckets: true });
  }

  /** Starts a bucket, whose name must sort after the names of all earlier buckets. The name is copied. */
  beginBucket(name: Uint8Array): void {
    assert(this.#bucket === null && !this.#isFinished, "a bucket begins when the one before has ended");
    this.#bucket = Uint8Array.from(name);
  }

  /**
   * Adds the key `key[keyStart, keyEnd)` and its value to the current bucket. The key must sort after all earlier keys
   * in the bucket. Neither array is retained after the call returns.
   */
  put(
    key: Uint8Array,
    keyStart: number,
    keyEnd: number,
    value: Uint8Array,
    valueStart: number,
    valueEnd: number,
  ): void {
    assert(this.#bucket !== null, "a pair belongs to a bucket");
    this.#pairs.put(key, keyStart, keyEnd, value, valueStart, valueEnd);
  }

  endBucket(): void {
    assert(this.#bucket !== null, "a bucket ends once");
    this.#ended.push({ name: this.#bucket, value: this.#pairs.endBucket() });
    this.#bucket = null;
  }

  /**
   * Writes the remaining pages, the meta pages last, and returns the size of the file in bytes. The caller fsyncs the
   * file.
   */
  finish(): number {
    assert(this.#bucket === null && !this.#isFinished, "a file is finished once, when its last bucket has ended");
    this.#isFinished = true;
    for (const { name, value } of this.#ended) this.#buckets.put(name, 0, name.length, value, 0, value.length);
    const root = this.#buckets.end();
    this.#output.flush();
    const { pageBytes, nextPage: pageCount } = this.#output;
    const metas = new Uint8Array(2 * pageBytes);
    const meta: Meta = { pageBytes, root, freelist: null, pageCount, txid: TXID };
    writeMeta(viewOf(metas), 0, 0, { ...meta, txid: TXID - 1n });
    writeMeta(viewOf(metas), pageBytes, 1, meta);
    this.#sink.write(metas, 0, metas.length, 0);
    return pageCount * pageBytes;
  }
}
