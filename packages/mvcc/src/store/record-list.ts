/**
 * The list of records in a response, in response order. The list holds only references into the key index (revision
 * nodes), not the records' bytes. An encoder first measures the total size and then copies one record at a time. So a
 * response with millions of keys can be streamed without ever being in memory in full.
 *
 * A list is valid until compaction passes the revision at which it was read. If a response takes more than one
 * event-loop turn to encode, the caller must protect that revision with `Store.pin`.
 *
 * A list has two forms, because keys_only records are not stored anywhere:
 *
 *     whole records        revision nodes                     copied unchanged
 *     keys only            revision nodes, key IDs (slots)    {key, create, mod, version, lease} encoded from the index
 */

import { assert, NO_BYTES } from "@quorate/platform";
import { varintSize } from "@quorate/protobuf";
import type { NodeList } from "../key-index/revision-nodes.ts";
import { recordSize, writeRecord } from "./key-value.ts";
import type { StoreState } from "./state.ts";

/**
 * The size of one list element, in bytes. An element is the ID of a revision (node) or of a key (slot) in the key
 * index.
 */
export const NODE_BYTES = 4;

/** The number of records that {@link RecordList.isScattered} looks at. */
const SAMPLE_RECORDS = 64;
/** Reading a record larger than this costs much more than the system call, so the order of reading matters little. */
const SMALL_RECORD_BYTES_MAX = 4096;

/** Holds copies of some records of one store, by revision. All buffers are borrowed until return. */
export interface RecordCache {
  /** Copies the record, which has `sizeBytes`, to `into` at `at`. Returns false if the cache lacks it. */
  copy(main: number, sub: number, sizeBytes: number, into: Uint8Array, at: number): boolean;
  add(main: number, sub: number, bytes: Uint8Array, start: number, end: number): void;
}

export class RecordList {
  readonly #state: StoreState;
  readonly #nodes: NodeList;
  readonly #slots: NodeList | null;
  /** The encoded size of the first #measured records, including each one's tag and length prefix. */
  #framedBytes = 0;
  #measured = 0;
  /** A scratch buffer for copying each key from the index into the response. */
  #key: Uint8Array = NO_BYTES;

  /**
   * `nodes` identify the records in the key index. If `slots` (the IDs of their keys) is given, the records are encoded
   * without their values, for a keys_only response.
   */
  constructor(state: StoreState, nodes: NodeList, slots: NodeList | null = null) {
    this.#state = state;
    this.#nodes = nodes;
    this.#slots = slots;
  }

  get length(): number {
    return this.#nodes.length;
  }

  /** The memory used by the list itself, excluding the records, in bytes. */
  get heldBytes(): number {
    return this.length * NODE_BYTES * (this.#slots === null ? 1 : 2);
  }

  /** Returns the number of bytes that {@link copy} writes for record `i`. */
  sizeBytes(i: number): number {
    const node = this.#nodes.nodes[i]!;
    const index = this.#state.index;
    if (this.#slots === null) return index.sizeBytes(node);
    const slot = this.#slots.nodes[i]!;
    return recordSize(
      index.keyLength(slot),
      index.createRevisionAt(node),
      index.main(node),
      index.versionAt(node),
      0,
      this.#state.leaseAt(node),
    );
  }

  /**
   * Copies record `i`, an encoded KeyValue, to `into` at `at`, which must have enough space. Returns the offset after
   * it. A record that is no longer in memory is read through `cache`.
   */
  copy(i: number, into: Uint8Array, at: number, cache: RecordCache | null = null): number {
    if (this.#slots !== null) return this.#writeKeyOnly(i, into, at);
    const state = this.#state;
    const { index, backend } = state;
    const node = this.#nodes.nodes[i]!;
    if (cache === null || backend.isInMemory(index.position(node))) return state.copyRecord(node, into, at);
    const main = index.main(node);
    const sub = index.sub(node);
    const sizeBytes = index.sizeBytes(node);
    if (!cache.copy(main, sub, sizeBytes, into, at)) cache.add(main, sub, into, at, state.copyRecord(node, into, at));
    return at + sizeBytes;
  }

  /**
   * Returns the encoded size of all records in a response, each with a one-byte tag and a length prefix. Measures any
   * records that {@link measure} has not covered yet.
   */
  framedBytes(): number {
    this.measure(Number.POSITIVE_INFINITY);
    return this.#framedBytes;
  }

  /** The encoded size of the records measured so far, in bytes. */
  get measuredBytes(): number {
    return this.#framedBytes;
  }

  /**
   * Measures up to `budget` more records, and adds their encoded sizes to the total that {@link framedBytes} returns.
   * Returns true if some records are still unmeasured.
   */
  measure(budget: number): boolean {
    const stop = Math.min(this.length, this.#measured + budget);
    let total = this.#framedBytes;
    for (let i = this.#measured; i < stop; i++) {
      const size = this.sizeBytes(i);
      total += 1 + varintSize(size) + size;
    }
    this.#framedBytes = total;
    this.#measured = stop;
    return stop < this.length;
  }

  /**
   * True if the records from `from` on are faster to copy in {@link storageOrder}: judging by the first few, they are
   * small, and many of them are on disk and older than their predecessor in the list.
   */
  isScattered(from: number): boolean {
    if (this.#slots !== null || from + SAMPLE_RECORDS >= this.length) return false;
    const { index, backend } = this.#state;
    const { nodes } = this.#nodes;
    let stepsBack = 0;
    for (let i = from; i < from + SAMPLE_RECORDS; i++) {
      if (index.sizeBytes(nodes[i]!) > SMALL_RECORD_BYTES_MAX) return false;
      const next = nodes[i + 1]!;
      if (index.main(next) < index.main(nodes[i]!) && !backend.isInMemory(index.position(next))) stepsBack++;
    }
    return stepsBack >= SAMPLE_RECORDS / 4;
  }

  /**
   * Returns the indexes [from, to), at most 131,072 of them, sorted by their records' revisions. Extreme revisions are
   * clamped, which only makes the order less exact.
   */
  storageOrder(from: number, to: number): Uint32Array {
    assert(to - from <= 0x2_0000, "an index fits in 17 bits");
    const { index, revision } = this.#state;
    const { nodes } = this.#nodes;
    // Each sort key has 64 bits, because typed arrays sort natively: main (32), sub (15) and index (17). The halves are
    // in little-endian order; another byte order would only spoil the sorting.
    const words = new Uint32Array(2 * (to - from));
    for (let i = 0; i < to - from; i++) {
      const node = nodes[from + i]!;
      words[2 * i] = (Math.min(index.sub(node), 0x7fff) << 17) | i;
      words[2 * i + 1] = Math.max(0, index.main(node) - revision + 0x7fff_ffff);
    }
    new BigUint64Array(words.buffer).sort();
    const order = new Uint32Array(to - from);
    for (let i = 0; i < order.length; i++) order[i] = from + (words[2 * i]! & 0x1_ffff);
    return order;
  }

  /** Returns a copy of record `i`, for tests and other callers off the hot path. */
  toBytes(i: number): Uint8Array {
    const bytes = new Uint8Array(this.sizeBytes(i));
    this.copy(i, bytes, 0);
    return bytes;
  }

  #writeKeyOnly(i: number, into: Uint8Array, at: number): number {
    const index = this.#state.index;
    const node = this.#nodes.nodes[i]!;
    const slot = this.#slots!.nodes[i]!;
    const keyLength = index.keyLength(slot);
    if (this.#key.length < keyLength) this.#key = new Uint8Array(2 * keyLength);
    const key = this.#key;
    index.copyKey(slot, key, 0);
    const lease = this.#state.leaseAt(node);
    const create = index.createRevisionAt(node);
    const version = index.versionAt(node);
    return writeRecord(into, at, key, 0, keyLength, create, index.main(node), version, NO_BYTES, 0, 0, lease);
  }
}
