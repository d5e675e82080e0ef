/** Files in memory, with helpers that write contents into them and read them back. */

import { Buffer } from "node:buffer";
import {
  BUCKET_FLAG,
  PageFlag as Flag,
  type PageFlag,
  viewOf,
  writeMeta,
  writePageHeader,
  writeUint64,
} from "../page.ts";
import type { BboltSource } from "../page-source.ts";
import { BboltReader } from "../reader.ts";
import type { BboltSink } from "../tree-writer.ts";
import { BboltWriter, type BboltWriterOptions } from "../writer.ts";

/** The contents of a file: for each bucket, its pairs in key order. */
export type Contents = readonly (readonly [bucket: string, pairs: readonly Pair[]])[];
export type Pair = readonly [key: Uint8Array, value: Uint8Array];

export class MemoryFile implements BboltSink, BboltSource {
  bytes: Buffer;
  /** The length of the longest single read. */
  longestRead = 0;

  constructor(bytes: Uint8Array = new Uint8Array(0)) {
    this.bytes = Buffer.from(bytes);
  }

  write(from: Uint8Array, start: number, end: number, position: number): void {
    const sizeBytes = position + end - start;
    if (sizeBytes > this.bytes.length)
      this.bytes = Buffer.concat([this.bytes, Buffer.alloc(sizeBytes - this.bytes.length)]);
    this.bytes.set(from.subarray(start, end), position);
  }

  sizeBytes(): number {
    return this.bytes.length;
  }

  read(into: Uint8Array, length: number, position: number): number {
    this.longestRead = Math.max(this.longestRead, length);
    const end = Math.min(this.bytes.length, position + length);
    return position < end ? this.bytes.copy(into, 0, position, end) : 0;
  }
}

/** Writes a file with these contents, whose buckets and keys must be in order. */
export function fileOf(contents: Contents, options: Omit<BboltWriterOptions, "sink"> = {}): MemoryFile {
  const file = new MemoryFile();
  const writer = new BboltWriter({ sink: file, ...options });
  for (const [bucket, pairs] of contents) {
    writer.beginBucket(Buffer.from(bucket, "latin1"));
    for (const [key, value] of pairs) writer.put(key, 0, key.length, value, 0, value.length);
    writer.endBucket();
  }
  const sizeBytes = writer.finish();
  if (sizeBytes !== file.bytes.length) throw new Error(`${sizeBytes} bytes said, ${file.bytes.length} written`);
  return file;
}

/** Returns all buckets and pairs of the file. */
export function contentsOf(reader: BboltReader): Contents {
  return reader.bucketNames().map((name) => {
    const pairs: Pair[] = [];
    reader.visit(name, {
      visit(bytes, keyStart, keyEnd, valueEnd) {
        pairs.push([
          Uint8Array.from(bytes.subarray(keyStart, keyEnd)),
          Uint8Array.from(bytes.subarray(keyEnd, valueEnd)),
        ]);
        return true;
      },
    });
    return [Buffer.from(name).toString("latin1"), pairs] as const;
  });
}

export function readAll(file: BboltSource): Contents {
  const reader = new BboltReader(file);
  reader.check();
  return contentsOf(reader);
}

/** Returns `count` key-value pairs with numbered keys, in ascending key order. */
export function numberedPairs(count: number, value: (i: number) => string | Uint8Array): Pair[] {
  return Array.from({ length: count }, (_, i) => [
    Uint8Array.from(Buffer.from(`key-${String(i).padStart(8, "0")}`)),
    Uint8Array.from(Buffer.from(value(i))),
  ]);
}

interface ForgedMeta {
  root?: number;
  freelist?: number | null;
  pageCount?: number;
  pageBytes?: number;
  txid?: bigint;
}

/** Builds bbolt files page by page, so that tests can create invalid files. */
export class FileBuilder {
  readonly pageBytes: number;
  readonly #pages: Buffer[] = [];

  constructor(pageBytes = 4096) {
    this.pageBytes = pageBytes;
  }

  get nextPage(): number {
    return 2 + this.#pages.length;
  }

  /** Adds a page and returns its id. `header` overrides fields of its header. */
  page(
    flag: PageFlag,
    elements: readonly Buffer[],
    count: number,
    header: { id?: number; count?: number; overflow?: number; flag?: number } = {},
  ): number {
    const id = this.nextPage;
    const content = Buffer.concat(elements);
    const pages = Math.ceil((16 + content.length) / this.pageBytes);
    const bytes = Buffer.alloc(pages * this.pageBytes);
    writePageHeader(viewOf(bytes), 0, { id, flag, count, overflow: pages - 1, ...(header as object) });
    content.copy(bytes, 16);
    for (let i = 0; i < pages; i++) this.#pages.push(bytes.subarray(i * this.pageBytes, (i + 1) * this.pageBytes));
    return id;
  }

  leaf(pairs: readonly LeafPair[], header: Parameters<FileBuilder["page"]>[3] = {}): number {
    return this.page(Flag.leaf, [leafContent(pairs)], pairs.length, header);
  }

  branch(
    children: readonly (readonly [key: string, child: number])[],
    header: Parameters<FileBuilder["page"]>[3] = {},
  ): number {
    const elements = Buffer.alloc(children.length * 16);
    const view = viewOf(elements);
    let dataAt = elements.length;
    children.forEach(([key, child], i) => {
      view.setUint32(i * 16, dataAt - i * 16, true);
      view.setUint32(i * 16 + 4, key.length, true);
      writeUint64(view, i * 16 + 8, child);
      dataAt += key.length;
    });
    return this.page(
      Flag.branch,
      [elements, Buffer.from(children.map(([key]) => key).join(""))],
      children.length,
      header,
    );
  }

  freelist(ids: readonly number[], count: number = ids.length): number {
    const content = Buffer.alloc(ids.length * 8);
    ids.forEach((id, i) => {
      writeUint64(viewOf(content), i * 8, id);
    });
    return this.page(Flag.freelist, [content], count);
  }

  /** Returns the file. Its two meta pages are equal except for the fields that `first` and `second` override. */
  file(root: number, first: ForgedMeta = {}, second: ForgedMeta = {}): MemoryFile {
    const metas = Buffer.alloc(2 * this.pageBytes);
    const { pageBytes, nextPage: pageCount } = this;
    const meta = { root, freelist: null, pageCount, pageBytes, txid: 4n };
    writeMeta(viewOf(metas), 0, 0, { ...meta, ...first });
    writeMeta(viewOf(metas), pageBytes, 1, { ...meta, txid: 5n, ...first, ...second });
    return new MemoryFile(Buffer.concat([metas, ...this.#pages]));
  }
}

/** A leaf element: a key with a string value, with the root page of a bucket, or with the pairs of an inline bucket. */
type LeafPair = readonly [key: string, value: string | number | readonly LeafPair[]];

/** Returns a bbolt file with a single bucket "b", whose root page is `root`. */
export function oneBucket(forge: FileBuilder, root: number): MemoryFile {
  return forge.file(forge.leaf([["b", root]]));
}

function leafContent(pairs: readonly LeafPair[]): Buffer {
  const elements = Buffer.alloc(pairs.length * 16);
  const view = viewOf(elements);
  const data: Buffer[] = [];
  let dataAt = elements.length;
  pairs.forEach(([key, value], i) => {
    const bytes = valueBytes(value);
    view.setUint32(i * 16, typeof value === "string" ? 0 : BUCKET_FLAG, true);
    view.setUint32(i * 16 + 4, dataAt - i * 16, true);
    view.setUint32(i * 16 + 8, key.length, true);
    view.setUint32(i * 16 + 12, bytes.length, true);
    data.push(Buffer.from(key), bytes);
    dataAt += key.length + bytes.length;
  });
  return Buffer.concat([elements, ...data]);
}

function valueBytes(value: LeafPair[1]): Buffer {
  if (typeof value === "string") return Buffer.from(value);
  const header = Buffer.alloc(16);
  if (typeof value === "number") {
    writeUint64(viewOf(header), 0, value);
    return header;
  }
  const image = Buffer.alloc(16);
  writePageHeader(viewOf(image), 0, { id: 0, flag: Flag.leaf, count: value.length, overflow: 0 });
  return Buffer.concat([header, image, leafContent(value)]);
}
