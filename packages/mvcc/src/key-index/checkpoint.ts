/**
 * The checkpoint file format of the key index, which lets a member start without scanning every revision. Used by
 * KeyIndex.save, startSave and load; the store decides where the file is written.
 *
 *     checkpoint | "qkindex1" | block … | footer |                                        integers little-endian
 *     block      | length: u32, at least 1 | crc: u32 | payload: length bytes |
 *     footer     | 0: u32 | crc: u32 | keys: f64 | revisions: f64 |
 *     payload    units, which never span two blocks; for every key in ascending order
 *                  key   | key length: u32 | revision count: u32, at least 1 | key bytes |
 *                  node  | as RevisionNodes.save |, newest first, revision count times
 *
 * A crc is the CRC-32 of the length field and the payload (in the footer, of the zero and the counts). The CRCs are
 * chained, starting with that of the magic, so an altered, missing, repeated or reordered block is detected. Contents
 * that pass the checksums but violate the index's invariants are rejected too.
 */
import { crc32 } from "node:zlib";
import type { KeySlab } from "./key-slab.ts";
import type { KeyTree } from "./key-tree.ts";
import { KEY_BYTES_MAX, NONE } from "./limits.ts";
import { type RevisionNodes, SAVED_NODE_BYTES } from "./revision-nodes.ts";

const MAGIC = Buffer.from("qkindex1", "latin1");
const BLOCK_BYTES = 256 * 1024;
const BLOCK_HEADER_BYTES = 8;
const KEY_HEADER_BYTES = 8;
const FOOTER_COUNTS_BYTES = 16;
const KEY_BYTES_PER_UNIT = 128;
/** The number of keys whose revisions are prefetched together. */
const PREFETCH_KEYS = 32;
const BLOCK_BYTES_MAX = KEY_HEADER_BYTES + KEY_BYTES_MAX;

/** Thrown by KeyIndex.load if the input is truncated, corrupt, or not a checkpoint. */
export class KeyIndexCheckpointError extends Error {
  readonly kind = "KeyIndexCheckpoint";
  constructor(reason: string, offset: number) {
    super(`load key index checkpoint: ${reason} at offset ${offset}`);
    this.name = "KeyIndexCheckpointError";
  }
}

/**
 * Writes a checkpoint of the key index: a saved copy that lets a member start without scanning every revision. The
 * writing is split into short steps (time slices). Between steps, revisions newer than the checkpoint's revision may be
 * added to the index, but no revision may be removed.
 */
export class CheckpointSave {
  readonly #slab: KeySlab;
  readonly #tree: KeyTree;
  readonly #nodes: RevisionNodes;
  readonly #revision: number;
  readonly #write: (chunk: Uint8Array) => void;

  #block: Buffer = Buffer.allocUnsafe(BLOCK_HEADER_BYTES + BLOCK_BYTES);
  /** A DataView of the output block, used because V8 inlines DataView methods into the loop, but not Buffer methods. */
  #view: DataView = viewOf(this.#block);
  #blockEnd = BLOCK_HEADER_BYTES;
  #crc = 0;
  #keyCount = 0;
  #revisionCount = 0;
  /**
   * The last key written to the checkpoint file; empty before the first key. The file is written in steps, and each
   * step looks this key up again, because the B+tree's pages may change between steps.
   */
  #lastKey: Buffer = Buffer.allocUnsafe(256);
  #lastKeyLength = 0;
  /** The next revision node of the last key, if a step ended within that key's history; otherwise NONE. */
  #nextNode: number = NONE;
  #isDone = false;
  /** The next node of each key that is being prefetched. */
  readonly #prefetched = new Uint32Array(PREFETCH_KEYS);

  constructor(
    slab: KeySlab,
    tree: KeyTree,
    nodes: RevisionNodes,
    revision: number,
    write: (chunk: Uint8Array) => void,
  ) {
    this.#slab = slab;
    this.#tree = tree;
    this.#nodes = nodes;
    this.#revision = revision;
    this.#write = write;
  }

  /**
   * Writes about `budget` (at least 1) more keys and revisions to the checkpoint (the saved copy of the key index).
   * A long key counts as several, so that the budget also limits the output. Returns true when the checkpoint is
   * complete.
   */
  slice(budget: number): boolean {
    if (this.#isDone) return true;
    const tree = this.#tree;
    if (this.#lastKeyLength === 0) {
      this.#crc = crc32(MAGIC);
      this.#write(MAGIC);
    }
    let left = budget - this.#saveRevisions(budget);
    if (left <= 0) return false;
    let leaf = tree.seek(this.#lastKey, 0, this.#lastKeyLength) ? tree.seekPage : NONE;
    let index = tree.seekIndex;
    const isAtKey = leaf !== NONE && index < tree.countOf(leaf);
    if (isAtKey && this.#slab.compare(tree.slotAt(leaf, index), this.#lastKey, 0, this.#lastKeyLength, 0) === 0)
      index++;
    for (; leaf !== NONE; leaf = tree.nextLeaf(leaf)) {
      let prefetchedEnd = index;
      for (const count = tree.countOf(leaf); index < count; index++) {
        if (index === prefetchedEnd) {
          prefetchedEnd = Math.min(index + PREFETCH_KEYS, count);
          this.#prefetch(leaf, index, prefetchedEnd, left);
        }
        const slot = tree.slotAt(leaf, index);
        this.#saveKey(slot);
        left -= 1 + this.#saveRevisions(left) + Math.floor(this.#slab.length(slot) / KEY_BYTES_PER_UNIT);
        if (left <= 0) {
          this.#remember(slot);
          return false;
        }
      }
      index = 0;
    }
    this.#flush();
    this.#finish();
    this.#isDone = true;
    return true;
  }

  /**
   * Reads about `limit` revision nodes, at most, of the keys `[start, end)` of `leaf` into the CPU's cache. A key's nodes
   * are scattered, and each names the next. Following several keys in lockstep lets their cache misses overlap.
   */
  #prefetch(leaf: number, start: number, end: number, limit: number): void {
    const next = this.#prefetched;
    let count = end - start;
    for (let i = 0; i < count; i++) next[i] = this.#slab.newest(this.#tree.slotAt(leaf, start + i));
    for (let left = limit; count > 1 && left > 0; left -= count) {
      let kept = 0;
      for (let i = 0; i < count; i++) if (next[i] !== NONE) next[kept++] = next[i]!;
      count = kept;
      for (let i = 0; i < count; i++) next[i] = this.#nodes.older(next[i]!);
    }
  }

  #remember(slot: number): void {
    const length = this.#slab.length(slot);
    if (length > this.#lastKey.length) this.#lastKey = Buffer.allocUnsafe(Math.max(length, 2 * this.#lastKey.length));
    this.#lastKeyLength = this.#slab.copyKey(slot, this.#lastKey, 0);
  }

  /**
   * Writes one key to the checkpoint file; {@link #saveRevisions} must follow. Skips the key if all its revisions are
   * newer than the checkpoint's revision.
   */
  #saveKey(slot: number): void {
    const nodes = this.#nodes;
    let first = this.#slab.newest(slot);
    while (first !== NONE && nodes.main(first) > this.#revision) first = nodes.older(first);
    let count = 0;
    for (let node = first; node !== NONE; node = nodes.older(node)) count++;
    if (count === 0) return;

    const length = this.#slab.length(slot);
    const at = this.#reserve(KEY_HEADER_BYTES + length);
    this.#view.setUint32(at, length, true);
    this.#view.setUint32(at + 4, count, true);
    this.#slab.copyKey(slot, this.#block, at + KEY_HEADER_BYTES);
    this.#nextNode = first;
    this.#keyCount++;
    this.#revisionCount += count;
  }

  /** Writes at most `limit` of the last key's remaining revisions, and returns how many it wrote. */
  #saveRevisions(limit: number): number {
    const nodes = this.#nodes;
    let count = 0;
    for (; this.#nextNode !== NONE && count < limit; count++) {
      const at = this.#reserve(SAVED_NODE_BYTES);
      nodes.save(this.#nextNode, this.#view, at);
      this.#nextNode = nodes.older(this.#nextNode);
    }
    return count;
  }

  /**
   * Reserves space in the output block for one key or revision node, and returns its offset. Writes the block out first
   * if it is full.
   */
  #reserve(sizeBytes: number): number {
    if (this.#blockEnd + sizeBytes > this.#block.length) {
      this.#flush();
      if (BLOCK_HEADER_BYTES + sizeBytes > this.#block.length) {
        this.#block = Buffer.allocUnsafe(BLOCK_HEADER_BYTES + sizeBytes);
        this.#view = viewOf(this.#block);
      }
    }
    const at = this.#blockEnd;
    this.#blockEnd += sizeBytes;
    return at;
  }

  #flush(): void {
    const length = this.#blockEnd - BLOCK_HEADER_BYTES;
    if (length === 0) return;
    this.#writeBlock(this.#block.subarray(0, this.#blockEnd), length);
    this.#blockEnd = BLOCK_HEADER_BYTES;
  }

  #finish(): void {
    const footer = Buffer.allocUnsafe(BLOCK_HEADER_BYTES + FOOTER_COUNTS_BYTES);
    footer.writeDoubleLE(this.#keyCount, BLOCK_HEADER_BYTES);
    footer.writeDoubleLE(this.#revisionCount, BLOCK_HEADER_BYTES + 8);
    this.#writeBlock(footer, 0);
  }

  #writeBlock(block: Buffer, length: number): void {
    block.writeUInt32LE(length, 0);
    this.#crc = crc32(block.subarray(BLOCK_HEADER_BYTES), crc32(block.subarray(0, 4), this.#crc));
    block.writeUInt32LE(this.#crc, 4);
    this.#write(block);
  }
}

/**
 * Loads a checkpoint (a saved copy of the key index) into the three empty parts of an index: the key bytes (KeySlab),
 * the B+tree and the revision nodes. If `run` throws, all three parts must be discarded.
 */
export class CheckpointReader {
  readonly #slab: KeySlab;
  readonly #tree: KeyTree;
  readonly #nodes: RevisionNodes;
  readonly #read: (length: number) => Uint8Array;

  #block: Buffer = Buffer.alloc(0);
  #view: DataView = viewOf(this.#block);
  #at = 0;
  #crc = 0;
  /** The number of bytes read so far, for error messages. */
  #offset = 0;
  #footer: Buffer | null = null;
  keyCount = 0;
  liveKeyCount = 0;
  liveBytes = 0;

  constructor(slab: KeySlab, tree: KeyTree, nodes: RevisionNodes, read: (length: number) => Uint8Array) {
    this.#slab = slab;
    this.#tree = tree;
    this.#nodes = nodes;
    this.#read = read;
  }

  /** Reads the whole checkpoint into the index. Throws KeyIndexCheckpointError. */
  run(): void {
    const magic = this.#take(MAGIC.length);
    if (!MAGIC.equals(magic)) this.#reject("not a key index checkpoint");
    this.#crc = crc32(MAGIC);
    let previous = NONE;
    while (this.#nextUnit()) {
      const slot = this.#loadKey();
      if (previous !== NONE && this.#compare(previous, slot) >= 0) this.#reject("keys do not ascend");
      previous = slot;
    }
    const footer = this.#footer!;
    if (footer.readDoubleLE(0) !== this.keyCount || footer.readDoubleLE(8) !== this.#nodes.count) {
      this.#reject("the counts differ from what was read");
    }
  }

  #loadKey(): number {
    const length = this.#keyLength();
    const count = this.#view.getUint32(this.#at + 4, true);
    const start = this.#at + KEY_HEADER_BYTES;
    const slot = this.#slab.allocate(this.#block, start, start + length, 0);
    this.#at = start + length;
    const newest = this.#loadNodes(count);
    this.#slab.setNewest(slot, newest);
    this.#tree.append(slot);
    this.keyCount++;
    if (!this.#nodes.isTombstone(newest)) this.liveKeyCount++;
    this.liveBytes += this.#nodes.putBytes(newest);
    return slot;
  }

  #keyLength(): number {
    const remainingBytes = this.#block.length - this.#at - KEY_HEADER_BYTES;
    if (remainingBytes < 0) this.#reject("a key is truncated");
    const length = this.#view.getUint32(this.#at, true);
    if (length === 0 || length > remainingBytes) this.#reject("a key's length is impossible");
    return length;
  }

  /**
   * Loads `count` revisions of one key from the checkpoint file, newest first. Returns the ID of the index node that
   * holds the newest revision.
   */
  #loadNodes(count: number): number {
    const nodes = this.#nodes;
    let newest = NONE;
    let newer = NONE;
    for (let i = 0; i < count; i++) {
      if (!this.#nextUnit() || this.#block.length - this.#at < SAVED_NODE_BYTES)
        this.#reject("a revision is truncated");
      const node = nodes.load(this.#view, this.#at, NONE);
      if (node === NONE) this.#reject("a revision's flags are impossible");
      this.#at += SAVED_NODE_BYTES;
      if (newer === NONE) {
        newest = node;
      } else {
        const order = nodes.main(newer) - nodes.main(node) || nodes.sub(newer) - nodes.sub(node);
        if (order <= 0) this.#reject("a key's revisions do not descend");
        nodes.setOlder(newer, node);
      }
      newer = node;
    }
    if (newest === NONE) this.#reject("a key has no revision");
    return newest;
  }

  /**
   * Ensures that the next key or revision node can be read at #block[#at], reading the checkpoint's next block if
   * necessary. Returns false at the checkpoint's footer.
   */
  #nextUnit(): boolean {
    if (this.#at < this.#block.length) return true;
    if (this.#footer !== null) return false;
    const header = this.#take(BLOCK_HEADER_BYTES);
    const length = header.readUInt32LE(0);
    const expected = header.readUInt32LE(4);
    const crc = crc32(header.subarray(0, 4), this.#crc);
    if (length > BLOCK_BYTES_MAX) this.#reject("a block's length is impossible");
    const payload = this.#take(length === 0 ? FOOTER_COUNTS_BYTES : length);
    this.#crc = crc32(payload, crc);
    if (this.#crc !== expected) this.#reject("checksum mismatch");
    if (length === 0) {
      this.#footer = payload;
      return false;
    }
    this.#block = payload;
    this.#view = viewOf(payload);
    this.#at = 0;
    return true;
  }

  #take(length: number): Buffer {
    const bytes = this.#read(length);
    if (bytes.length !== length) this.#reject(`${length} bytes expected, ${bytes.length} there`);
    this.#offset += length;
    return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }

  #compare(slot: number, other: number): number {
    const start = this.#slab.startOf(other);
    return this.#slab.compare(slot, this.#slab.bytesOf(other), start, start + this.#slab.length(other), 0);
  }

  #reject(reason: string): never {
    throw new KeyIndexCheckpointError(reason, this.#offset);
  }
}

function viewOf({ buffer, byteOffset, byteLength }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, byteLength);
}
