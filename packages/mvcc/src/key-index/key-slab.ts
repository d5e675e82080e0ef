/**
 * A slab allocator for key bytes, outside the JavaScript heap. KeyIndex allocates one block per key, and KeyTree one
 * per separator. The address of a key's block is its *slot*, which is stable while the key is in the index.
 *
 * Memory is allocated in chunks of 64 KiB. All blocks in a chunk have the same size class, so a freed block fits the
 * next key of that class. A completely free chunk can be reused for any class. A key too long for any class gets a
 * dedicated chunk.
 *
 *   slot = chunk number · 8192 + offset in the chunk / 8
 *
 *   block   | newest: u32 | length: u32 | key bytes … | padding up to the class's size |
 *             newest      the node of the key's newest revision; NONE marks a separator of the tree
 *             length      of the key, at least 1; 0 marks a free block, whose `newest` is then the next free block
 *
 * Invariants: blocks never move, and block boundaries in a chunk never change while any of its blocks is in use. An
 * iteration over (chunk, block) pairs can therefore pause and resume, and still visit every block that stayed in use.
 */
import { assert, copyBytes, NO_BYTES } from "@quorate/platform";
import { KEY_BYTES_MAX, KeyIndexLimitError, NONE } from "./limits.ts";

const CHUNK_BYTES = 64 * 1024;
const UNIT_BYTES = 8;
const SLOT_SHIFT = 13; // a 64 KiB chunk has 2^13 units of 8 bytes
const UNIT_MASK = (1 << SLOT_SHIFT) - 1;
const CHUNKS_MAX = 2 ** (32 - SLOT_SHIFT);
export const HEADER_BYTES = 8;
/**
 * The block size of the largest size class. A larger block gets a dedicated chunk, because a chunk with fewer than four
 * blocks would waste too much space.
 */
const CLASS_BYTES_MAX = 16 * 1024;
const CLASS_COUNT = 105;
/** From this many bytes on, Buffer's native compare is faster than a loop. */
const NATIVE_BYTES_MIN = 96;

const NO_WORDS = new Uint32Array(0);

export class KeySlab {
  /** The total size of the blocks in use, in bytes. */
  usedBytes = 0;
  readonly #words: Uint32Array[] = [];
  readonly #bytes: Buffer[] = [];
  readonly #chunks: (Chunk | null)[] = [];
  readonly #freeChunkNumbers: number[] = [];
  /** For each size class, the head of a doubly linked list of the chunks that have a free block. */
  readonly #availableChunks: (Chunk | null)[] = new Array<Chunk | null>(CLASS_COUNT).fill(null);
  #memoryBytes = 0;

  /** The total size of all chunks, including free blocks, in bytes. */
  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  /**
   * The number of chunk numbers assigned so far, including those of freed chunks. Every chunk number is below this
   * value.
   */
  get chunkCount(): number {
    return this.#chunks.length;
  }

  /** See KeyIndex.release. */
  release(): void {
    this.#words.length = 0;
    this.#bytes.length = 0;
  }

  /**
   * Copies the key into a newly allocated block, and returns the block's address (the key's slot). Throws
   * KeyIndexLimitError.
   */
  allocate(buffer: Uint8Array, start: number, end: number, newest: number): number {
    const length = end - start;
    assert(length > 0, "a key is not empty");
    if (length > KEY_BYTES_MAX) {
      throw new KeyIndexLimitError(`put: key of ${length} bytes exceeds the key index's limit of ${KEY_BYTES_MAX}`);
    }
    const sizeClass = sizeClassOf(HEADER_BYTES + length);
    const chunk = this.#availableChunks[sizeClass] ?? this.#addChunk(sizeClass, HEADER_BYTES + length);
    const words = this.#words[chunk.number]!;
    let unit: number;
    if (chunk.firstFree !== NONE) {
      unit = chunk.firstFree;
      chunk.firstFree = words[unit * 2]!;
    } else {
      unit = chunk.freshCount * chunk.blockUnits;
      chunk.freshCount++;
    }
    chunk.usedCount++;
    this.usedBytes += chunk.blockUnits * UNIT_BYTES;
    if (chunk.usedCount === chunk.blockCount) this.#markUnavailable(chunk);
    words[unit * 2] = newest;
    words[unit * 2 + 1] = length;
    copyBytes(buffer, start, end, this.#bytes[chunk.number]!, unit * UNIT_BYTES + HEADER_BYTES);
    return chunk.number * (UNIT_MASK + 1) + unit;
  }

  free(slot: number): void {
    const chunk = this.#chunks[slot >>> SLOT_SHIFT]!;
    const words = this.#words[chunk.number]!;
    const unit = slot & UNIT_MASK;
    assert(words[unit * 2 + 1] !== 0, "a freed slot was in use");
    words[unit * 2 + 1] = 0;
    words[unit * 2] = chunk.firstFree;
    chunk.firstFree = unit;
    if (chunk.usedCount === chunk.blockCount) this.#markAvailable(chunk);
    chunk.usedCount--;
    this.usedBytes -= chunk.blockUnits * UNIT_BYTES;
    if (chunk.usedCount === 0) this.#dropChunk(chunk);
  }

  newest(slot: number): number {
    return this.#words[slot >>> SLOT_SHIFT]![(slot & UNIT_MASK) * 2]!;
  }

  setNewest(slot: number, node: number): void {
    this.#words[slot >>> SLOT_SHIFT]![(slot & UNIT_MASK) * 2] = node;
  }

  length(slot: number): number {
    return this.#words[slot >>> SLOT_SHIFT]![(slot & UNIT_MASK) * 2 + 1]!;
  }

  /**
   * Returns the whole memory chunk that holds the key at address `slot`. The key is at [startOf, startOf + length) in
   * the chunk. The bytes are valid until the next `allocate` or `free`.
   */
  bytesOf(slot: number): Uint8Array {
    return this.#bytes[slot >>> SLOT_SHIFT]!;
  }

  startOf(slot: number): number {
    return (slot & UNIT_MASK) * UNIT_BYTES + HEADER_BYTES;
  }

  /**
   * Compares the key stored at address `slot` with buffer[start, end), bytewise. Returns a negative number, 0 or a
   * positive number. The first `from` bytes are known to be equal.
   */
  compare(slot: number, buffer: Uint8Array, start: number, end: number, from: number): number {
    const chunk = slot >>> SLOT_SHIFT;
    const unit = slot & UNIT_MASK;
    const length = this.#words[chunk]![unit * 2 + 1]!;
    const bytes = this.#bytes[chunk]!;
    const at = unit * UNIT_BYTES + HEADER_BYTES;
    const shared = Math.min(length, end - start);
    if (shared - from >= NATIVE_BYTES_MIN) return bytes.compare(buffer, start + from, end, at + from, at + length);
    for (let i = from; i < shared; i++) {
      const difference = bytes[at + i]! - buffer[start + i]!;
      if (difference !== 0) return difference;
    }
    return length - (end - start);
  }

  /**
   * Returns the length of the common prefix of the key stored at address `slot` and buffer[start, end), at most
   * `limit`. The first `from` bytes are known to be equal.
   */
  sharedPrefix(slot: number, buffer: Uint8Array, start: number, end: number, from: number, limit: number): number {
    const bytes = this.#bytes[slot >>> SLOT_SHIFT]!;
    const at = this.startOf(slot);
    const stop = Math.min(limit, this.length(slot), end - start);
    let shared = from;
    while (shared < stop && bytes[at + shared] === buffer[start + shared]) shared++;
    return shared;
  }

  /** Returns the length of the common prefix of two keys. */
  sharedPrefixOf(slot: number, other: number): number {
    const start = this.startOf(other);
    const length = this.length(other);
    return this.sharedPrefix(slot, this.bytesOf(other), start, start + length, 0, length);
  }

  /**
   * Returns the six key bytes that follow the first `skip` bytes, packed into a number that sorts like those bytes (see
   * headOf).
   */
  head(slot: number, skip: number): number {
    const at = this.startOf(slot);
    return headOf(this.#bytes[slot >>> SLOT_SHIFT]!, at + skip, at + this.length(slot));
  }

  /** Copies the key into into[at, at + length); returns its length. */
  copyKey(slot: number, into: Uint8Array, at: number): number {
    const start = this.startOf(slot);
    const length = this.length(slot);
    copyBytes(this.#bytes[slot >>> SLOT_SHIFT]!, start, start + length, into, at);
    return length;
  }

  /** Returns the number of the memory chunk that contains the key at address `slot`. */
  chunkOf(slot: number): number {
    return slot >>> SLOT_SHIFT;
  }

  /** Returns the index, within its memory chunk, of the block that holds the key at address `slot`. */
  blockOf(slot: number): number {
    return (slot & UNIT_MASK) / this.#chunks[slot >>> SLOT_SHIFT]!.blockUnits;
  }

  /** Returns the number of blocks that fit in the chunk. The chunk must be allocated. */
  capacityOf(chunkNumber: number): number {
    return this.#chunks[chunkNumber]!.blockCount;
  }

  /** Returns the number of blocks ever allocated in the chunk, including freed ones; 0 if the chunk was freed. */
  blockCountOf(chunkNumber: number): number {
    return this.#chunks[chunkNumber]?.freshCount ?? 0;
  }

  /**
   * Returns the address (slot) of the key in this block. Returns NONE if the block is free or holds a B+tree separator
   * instead of a real key.
   */
  keyAt(chunkNumber: number, block: number): number {
    const chunk = this.#chunks[chunkNumber]!;
    const words = this.#words[chunkNumber]!;
    const unit = block * chunk.blockUnits;
    if (words[unit * 2 + 1] === 0 || words[unit * 2] === NONE) return NONE;
    return chunkNumber * (UNIT_MASK + 1) + unit;
  }

  #addChunk(sizeClass: number, needBytes: number): Chunk {
    const isShared = sizeClass !== 0;
    const blockBytes = isShared ? classBytes(sizeClass) : Math.ceil(needBytes / UNIT_BYTES) * UNIT_BYTES;
    const blockCount = isShared ? Math.floor(CHUNK_BYTES / blockBytes) : 1;
    const number = this.#freeChunkNumbers.pop() ?? this.#chunks.length;
    if (number >= CHUNKS_MAX - 1) {
      throw new KeyIndexLimitError(`put: key index holds ${number} chunks of keys, its limit`);
    }
    const memory = new ArrayBuffer(isShared ? CHUNK_BYTES : blockBytes);
    const chunk = new Chunk(number, sizeClass, blockBytes / UNIT_BYTES, blockCount);
    this.#words[number] = new Uint32Array(memory);
    this.#bytes[number] = Buffer.from(memory);
    this.#chunks[number] = chunk;
    this.#memoryBytes += memory.byteLength;
    this.#markAvailable(chunk);
    return chunk;
  }

  #dropChunk(chunk: Chunk): void {
    this.#markUnavailable(chunk);
    this.#memoryBytes -= this.#words[chunk.number]!.byteLength;
    this.#words[chunk.number] = NO_WORDS;
    this.#bytes[chunk.number] = NO_BYTES;
    this.#chunks[chunk.number] = null;
    this.#freeChunkNumbers.push(chunk.number);
  }

  #markAvailable(chunk: Chunk): void {
    const head = this.#availableChunks[chunk.sizeClass]!;
    chunk.nextAvailable = head;
    chunk.previousAvailable = null;
    if (head !== null) head.previousAvailable = chunk;
    this.#availableChunks[chunk.sizeClass] = chunk;
  }

  #markUnavailable(chunk: Chunk): void {
    if (chunk.previousAvailable === null) this.#availableChunks[chunk.sizeClass] = chunk.nextAvailable;
    else chunk.previousAvailable.nextAvailable = chunk.nextAvailable;
    if (chunk.nextAvailable !== null) chunk.nextAvailable.previousAvailable = chunk.previousAvailable;
    chunk.nextAvailable = null;
    chunk.previousAvailable = null;
  }
}

/**
 * Returns a key's *head*: its next six bytes as a number that sorts like the bytes, zero-padded past the key's end. 48
 * bits are exact in a double, so a binary search compares one number per step. Keys with equal heads must be compared
 * bytewise: because of the padding, "a" and "a\0" have the same head.
 */
export function headOf(buffer: Uint8Array, at: number, end: number): number {
  if (at + 6 <= end) {
    const high = (buffer[at]! << 24) | (buffer[at + 1]! << 16) | (buffer[at + 2]! << 8) | buffer[at + 3]!;
    return (high >>> 0) * 0x1_0000 + ((buffer[at + 4]! << 8) | buffer[at + 5]!);
  }
  let head = 0;
  for (let i = at; i < at + 6; i++) head = head * 256 + (i < end ? buffer[i]! : 0);
  return head;
}

/** The allocation state of one chunk. */
class Chunk {
  readonly number: number;
  readonly sizeClass: number;
  readonly blockUnits: number;
  readonly blockCount: number;
  usedCount = 0;
  /** The high-water mark: blocks below this index have been allocated at least once. */
  freshCount = 0;
  firstFree: number = NONE;
  nextAvailable: Chunk | null = null;
  previousAvailable: Chunk | null = null;

  constructor(number: number, sizeClass: number, blockUnits: number, blockCount: number) {
    this.number = number;
    this.sizeClass = sizeClass;
    this.blockUnits = blockUnits;
    this.blockCount = blockCount;
  }
}

/**
 * Returns the size class for a block. Classes 1–64 are the multiples of 8 up to 512 bytes. Above that, each doubling
 * has eight classes, so padding is at most an eighth of a block. Class 0 means a dedicated chunk.
 */
function sizeClassOf(needBytes: number): number {
  if (needBytes <= 512) return (needBytes + 7) >>> 3;
  if (needBytes > CLASS_BYTES_MAX) return 0;
  const exponent = 31 - Math.clz32(needBytes - 1);
  const step = 1 << (exponent - 3);
  return 64 + (exponent - 9) * 8 + Math.ceil((needBytes - (1 << exponent)) / step);
}

function classBytes(sizeClass: number): number {
  if (sizeClass <= 64) return sizeClass * 8;
  const exponent = 9 + ((sizeClass - 65) >>> 3);
  return (1 << exponent) + (((sizeClass - 65) & 7) + 1) * (1 << (exponent - 3));
}
