/**
 * Bulk-loads the B+ tree of a bucket from pairs in ascending key order. A leaf is written when it is full, and its
 * first key and page ID become an element of the parent branch, which is written in the same way.
 *
 *     pairs ──▶ leaf ──full──▶ page ──(first key, id)──▶ branch level 1 ──full──▶ page ──▶ level 2 ...
 *
 * Invariants: memory holds one page per level, or the keys of three children if those are longer; a branch has at least
 * two children; every page is written after the pages that it refers to.
 */
import { assert, compareBytes } from "@quorate/platform";
import {
  BUCKET_FLAG,
  BUCKET_HEADER_BYTES,
  ELEMENT_BYTES,
  KEY_BYTES_MAX,
  PAGE_HEADER_BYTES,
  PageFlag,
  VALUE_BYTES_MAX,
  viewOf,
  writePageHeader,
  writeUint64,
} from "./page.ts";

/** The bbolt file to write. DiskFile (packages/platform) implements this interface. */
export interface BboltSink {
  /**
   * Writes all of `from[start, end)` at file offset `position`. Offsets increase from call to call, except for a file's
   * last write, which is the meta pages. `from` is borrowed until return.
   */
  write(from: Uint8Array, start: number, end: number, position: number): void;
}

/**
 * The size of the output buffer, and so of each write to the file. Only a page with a large value causes a longer
 * write.
 */
const OUTPUT_BYTES = 256 * 1024;

/** The ID of the first page after the two meta pages. */
const FIRST_PAGE = 2;

/**
 * Buffers the pages of a new file, from page 2 on, and writes them sequentially in large writes. BboltWriter writes the
 * meta pages 0 and 1 last.
 */
export class PageOutput {
  readonly pageBytes: number;
  readonly buffer: Uint8Array = Buffer.allocUnsafeSlow(OUTPUT_BYTES);
  readonly view: DataView = viewOf(this.buffer);
  readonly #sink: BboltSink;
  #used = 0;
  /** The position in the file where the buffer will be written. */
  #position: number;

  constructor(sink: BboltSink, pageBytes: number) {
    this.#sink = sink;
    this.pageBytes = pageBytes;
    this.#position = FIRST_PAGE * pageBytes;
  }

  /** The number of the page that the next byte belongs to. */
  get nextPage(): number {
    return (this.#position + this.#used) / this.pageBytes;
  }

  /**
   * Starts a page with `contentBytes` of contents by writing the page header, and returns the page's ID. The caller
   * then writes the contents and calls {@link endPage}.
   */
  beginPage(flag: PageFlag, count: number, contentBytes: number): number {
    const id = this.nextPage;
    assert(Number.isInteger(id), "a page begins where the one before has ended");
    const overflow = Math.ceil(contentBytes / this.pageBytes) - 1;
    writePageHeader(this.view, this.claim(PAGE_HEADER_BYTES), { id, flag, count, overflow });
    return id;
  }

  /** Pads the rest of the current page with zeroes. */
  endPage(): void {
    const rest = (this.#position + this.#used) % this.pageBytes;
    if (rest === 0) return;
    const zeroes = this.pageBytes - rest;
    const at = this.claim(zeroes);
    this.buffer.fill(0, at, at + zeroes);
  }

  /**
   * Reserves `sizeBytes` in `buffer` and returns their offset. The caller must fill the reserved bytes before it calls
   * another method.
   */
  claim(sizeBytes: number): number {
    assert(sizeBytes <= OUTPUT_BYTES, "what is claimed is smaller than the output's buffer");
    if (this.#used + sizeBytes > OUTPUT_BYTES) this.flush();
    const at = this.#used;
    this.#used += sizeBytes;
    return at;
  }

  /** Writes `from[start, end)`, of any length. */
  append(from: Uint8Array, start: number, end: number): void {
    const sizeBytes = end - start;
    if (sizeBytes < OUTPUT_BYTES) {
      copyInto(this.buffer, this.claim(sizeBytes), from, start, end);
      return;
    }
    this.flush();
    this.#sink.write(from, start, end, this.#position);
    this.#position += sizeBytes;
  }

  flush(): void {
    if (this.#used === 0) return;
    this.#sink.write(this.buffer, 0, this.#used, this.#position);
    this.#position += this.#used;
    this.#used = 0;
  }
}

/**
 * Copies `from[start, end)` to `into` at `at`. Short keys are copied in a loop, which is faster than creating a
 * subarray.
 */
function copyInto(into: Uint8Array, at: number, from: Uint8Array, start: number, end: number): void {
  if (end - start > 40) into.set(from.subarray(start, end), at);
  else for (let i = start; i < end; i++) into[at + i - start] = from[i]!;
}

export class TreeWriter {
  readonly #output: PageOutput;
  /** A page counts as full, and is written out, when another element would make it longer than this many bytes. */
  readonly #fillBytes: number;
  /** The flags of every leaf element: 0, or {@link BUCKET_FLAG} in the top-level tree, whose values are buckets. */
  readonly #elementFlags: number;

  /** The concatenated keys and values of the current leaf. */
  readonly #data: Uint8Array;
  readonly #keySizes: Uint32Array;
  readonly #valueSizes: Uint32Array;
  #dataBytes = 0;
  #count = 0;

  readonly #levels: BranchLevel[] = [];
  readonly #lastKey = Buffer.allocUnsafeSlow(KEY_BYTES_MAX);
  #lastKeyBytes = 0;

  constructor(output: PageOutput, options: { readonly fill: number; readonly holdsBuckets: boolean }) {
    const { pageBytes } = output;
    this.#output = output;
    this.#fillBytes = Math.floor(pageBytes * options.fill);
    this.#elementFlags = options.holdsBuckets ? BUCKET_FLAG : 0;
    this.#data = Buffer.allocUnsafeSlow(pageBytes);
    this.#keySizes = new Uint32Array(pageBytes / ELEMENT_BYTES);
    this.#valueSizes = new Uint32Array(pageBytes / ELEMENT_BYTES);
  }

  /** Adds a pair, which is borrowed until return. */
  put(
    key: Uint8Array,
    keyStart: number,
    keyEnd: number,
    value: Uint8Array,
    valueStart: number,
    valueEnd: number,
  ): void {
    const keyBytes = keyEnd - keyStart;
    const valueBytes = valueEnd - valueStart;
    assert(keyBytes > 0 && keyBytes <= KEY_BYTES_MAX, "a key has 1 to 32768 bytes");
    assert(valueBytes <= VALUE_BYTES_MAX, "a value has less than 2 GiB");
    assert(
      compareBytes(key, keyStart, keyEnd, this.#lastKey, 0, this.#lastKeyBytes) > 0,
      "keys come in strictly ascending order",
    );
    copyInto(this.#lastKey, 0, key, keyStart, keyEnd);
    this.#lastKeyBytes = keyBytes;

    const elementBytes = ELEMENT_BYTES + keyBytes + valueBytes;
    if (this.#count > 0 && this.#leafBytes + elementBytes > this.#fillBytes) this.#writeLeaf();
    if (PAGE_HEADER_BYTES + elementBytes > this.#output.pageBytes) {
      this.#writeLargePair(key, keyStart, keyEnd, value, valueStart, valueEnd);
      return;
    }
    this.#keySizes[this.#count] = keyBytes;
    this.#valueSizes[this.#count] = valueBytes;
    copyInto(this.#data, this.#dataBytes, key, keyStart, keyEnd);
    copyInto(this.#data, this.#dataBytes + keyBytes, value, valueStart, valueEnd);
    this.#dataBytes += keyBytes + valueBytes;
    this.#count++;
  }

  /**
   * Writes the tree's remaining pages and returns the ID of its root page. The writer is then ready for another tree.
   */
  end(): number {
    if (this.#count > 0 || this.#levels.length === 0) this.#writeLeaf();
    let root = -1;
    for (let level = 0; level < this.#levels.length; level++) {
      const branch = this.#levels[level]!;
      if (level === this.#levels.length - 1 && branch.count === 1) root = branch.firstChild;
      else this.#promoteBranch(level + 1, branch, branch.write(this.#output, branch.count));
    }
    assert(root >= 0, "the highest level has one child");
    this.#reset();
    return root;
  }

  /**
   * Finishes a bucket's B+tree, and returns the value to store under the bucket's name in the top-level tree. For an
   * inline bucket, that value contains all the bucket's key-value pairs.
   */
  endBucket(): Uint8Array {
    const isInline = this.#levels.length === 0 && this.#leafBytes <= this.#output.pageBytes / 4;
    if (!isInline) {
      const value = new Uint8Array(BUCKET_HEADER_BYTES);
      writeUint64(viewOf(value), 0, this.end());
      return value;
    }
    const value = new Uint8Array(BUCKET_HEADER_BYTES + this.#leafBytes);
    const view = viewOf(value);
    writePageHeader(view, BUCKET_HEADER_BYTES, { id: 0, flag: PageFlag.leaf, count: this.#count, overflow: 0 });
    this.#writeElements(view, BUCKET_HEADER_BYTES + PAGE_HEADER_BYTES);
    copyInto(value, value.length - this.#dataBytes, this.#data, 0, this.#dataBytes);
    this.#reset();
    return value;
  }

  get #leafBytes(): number {
    return PAGE_HEADER_BYTES + this.#count * ELEMENT_BYTES + this.#dataBytes;
  }

  #reset(): void {
    this.#levels.length = 0;
    this.#lastKeyBytes = 0;
    this.#dataBytes = 0;
    this.#count = 0;
  }

  #writeLeaf(): void {
    const output = this.#output;
    const id = output.beginPage(PageFlag.leaf, this.#count, this.#leafBytes);
    this.#writeElements(output.view, output.claim(this.#count * ELEMENT_BYTES));
    output.append(this.#data, 0, this.#dataBytes);
    output.endPage();
    this.#addChild(0, this.#data, 0, this.#keySizes[0]!, id);
    this.#dataBytes = 0;
    this.#count = 0;
  }

  #writeElements(to: DataView, at: number): void {
    let dataAt = at + this.#count * ELEMENT_BYTES;
    for (let i = 0; i < this.#count; i++) {
      const element = at + i * ELEMENT_BYTES;
      const keyBytes = this.#keySizes[i]!;
      const valueBytes = this.#valueSizes[i]!;
      writeLeafElement(to, element, this.#elementFlags, dataAt - element, keyBytes, valueBytes);
      dataAt += keyBytes + valueBytes;
    }
  }

  /** Writes a pair that is longer than a page as a leaf of its own, without copying its value. */
  #writeLargePair(
    key: Uint8Array,
    keyStart: number,
    keyEnd: number,
    value: Uint8Array,
    valueStart: number,
    valueEnd: number,
  ): void {
    const output = this.#output;
    const keyBytes = keyEnd - keyStart;
    const valueBytes = valueEnd - valueStart;
    const sizeBytes = PAGE_HEADER_BYTES + ELEMENT_BYTES + keyBytes + valueBytes;
    const id = output.beginPage(PageFlag.leaf, 1, sizeBytes);
    const element = output.claim(ELEMENT_BYTES);
    writeLeafElement(output.view, element, this.#elementFlags, ELEMENT_BYTES, keyBytes, valueBytes);
    output.append(key, keyStart, keyEnd);
    output.append(value, valueStart, valueEnd);
    output.endPage();
    this.#addChild(0, key, keyStart, keyEnd, id);
  }

  /**
   * Called after a branch page has been written. Adds that page as a child to the level above. Also removes the
   * children that the page contains from `branch`, which holds the children not yet written.
   */
  #promoteBranch(level: number, branch: BranchLevel, written: { readonly id: number; readonly count: number }): void {
    this.#addChild(level, branch.keys, 0, branch.keyBytes(0), written.id);
    branch.removeFirst(written.count);
  }

  #addChild(level: number, key: Uint8Array, keyStart: number, keyEnd: number, child: number): void {
    let branch = this.#levels[level];
    if (branch === undefined) {
      branch = new BranchLevel(this.#output.pageBytes);
      this.#levels.push(branch);
    }
    const isFull = branch.pageBytes + ELEMENT_BYTES + (keyEnd - keyStart) > this.#fillBytes;
    // Write the full branch page without its last child. That child moves to the next branch page, so that the next
    // page has at least two children.
    if (isFull && branch.count > 2)
      this.#promoteBranch(level + 1, branch, branch.write(this.#output, branch.count - 1));
    branch.add(key, keyStart, keyEnd, child);
  }
}

/** The branch page that is being filled at one level of the B+tree. */
class BranchLevel {
  /** The concatenated keys of the children. */
  readonly keys: Uint8Array;
  readonly #keySizes: number[] = [];
  readonly #children: number[] = [];
  #dataBytes = 0;

  constructor(pageBytes: number) {
    // Leave space for three keys of the maximum size, because a branch page is not written until it has three children,
    // however long their keys are.
    this.keys = Buffer.allocUnsafeSlow(pageBytes + 3 * KEY_BYTES_MAX);
  }

  get count(): number {
    return this.#children.length;
  }

  get firstChild(): number {
    return this.#children[0]!;
  }

  get pageBytes(): number {
    return PAGE_HEADER_BYTES + this.count * ELEMENT_BYTES + this.#dataBytes;
  }

  keyBytes(i: number): number {
    return this.#keySizes[i]!;
  }

  add(key: Uint8Array, keyStart: number, keyEnd: number, child: number): void {
    copyInto(this.keys, this.#dataBytes, key, keyStart, keyEnd);
    this.#dataBytes += keyEnd - keyStart;
    this.#keySizes.push(keyEnd - keyStart);
    this.#children.push(child);
  }

  /** Writes a branch page with the first `count` children. Does not remove those children from this level. */
  write(output: PageOutput, count: number): { readonly id: number; readonly count: number } {
    const dataBytes = this.#dataBytesOf(count);
    const id = output.beginPage(PageFlag.branch, count, PAGE_HEADER_BYTES + count * ELEMENT_BYTES + dataBytes);
    const elements = output.claim(count * ELEMENT_BYTES);
    let dataAt = elements + count * ELEMENT_BYTES;
    for (let i = 0; i < count; i++) {
      const element = elements + i * ELEMENT_BYTES;
      output.view.setUint32(element, dataAt - element, true);
      output.view.setUint32(element + 4, this.#keySizes[i]!, true);
      writeUint64(output.view, element + 8, this.#children[i]!);
      dataAt += this.#keySizes[i]!;
    }
    output.append(this.keys, 0, dataBytes);
    output.endPage();
    return { id, count };
  }

  removeFirst(count: number): void {
    const dataBytes = this.#dataBytesOf(count);
    this.keys.copyWithin(0, dataBytes, this.#dataBytes);
    this.#dataBytes -= dataBytes;
    this.#keySizes.splice(0, count);
    this.#children.splice(0, count);
  }

  #dataBytesOf(count: number): number {
    let sizeBytes = 0;
    for (let i = 0; i < count; i++) sizeBytes += this.#keySizes[i]!;
    return sizeBytes;
  }
}

function writeLeafElement(
  to: DataView,
  at: number,
  flags: number,
  pos: number,
  keyBytes: number,
  valueBytes: number,
): void {
  to.setUint32(at, flags, true);
  to.setUint32(at + 4, pos, true);
  to.setUint32(at + 8, keyBytes, true);
  to.setUint32(at + 12, valueBytes, true);
}
