/**
 * The records that answer a request, as nodes of the index in answer order; their bytes are not copied. An encoder
 * first asks for the size of all and then copies record by record, so that an answer of millions of keys can be written
 * in pieces and is never in memory as a whole.
 *
 * A list is valid until the next compaction step that goes beyond the revision at which it was read. An answer that is
 * encoded in the same turn needs no pin; one that takes longer pins the revision (`Store.pin`).
 *
 * It has two forms, because answers with keys_only are not stored anywhere:
 *
 *     whole records        nodes                    copied as they are
 *     keys only            nodes, slots             {key, create, mod, version, lease} written from the index
 */

import { NO_BYTES } from "@quorate/platform";
import { varintSize } from "@quorate/protobuf";
import type { NodeList } from "../key-index/revision-nodes.ts";
import { recordSize, writeRecord } from "./key-value.ts";
import type { StoreState } from "./state.ts";

/** A node or a slot in a list. */
export const NODE_BYTES = 4;

export class RecordList {
  readonly #state: StoreState;
  readonly #nodes: NodeList;
  readonly #slots: NodeList | null;
  /** Size in an answer of the records before #measured, each with its tag and length. */
  #framedBytes = 0;
  #measured = 0;
  /** Each key is copied here on its way from the index into the answer. */
  #key: Uint8Array = NO_BYTES;

  /** With `slots` the records are written without their values. */
  constructor(state: StoreState, nodes: NodeList, slots: NodeList | null = null) {
    this.#state = state;
    this.#nodes = nodes;
    this.#slots = slots;
  }

  get length(): number {
    return this.#nodes.length;
  }

  /** Memory that the list itself takes, without its records. */
  get heldBytes(): number {
    return this.length * NODE_BYTES * (this.#slots === null ? 1 : 2);
  }

  /** Bytes {@link copy} will write for record `i`. */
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

  /** Copies record `i`, an encoded KeyValue, to `into` at `at`, where there is room; returns the position after it. */
  copy(i: number, into: Uint8Array, at: number): number {
    if (this.#slots !== null) return this.#writeKeyOnly(i, into, at);
    return this.#state.copyRecord(this.#nodes.nodes[i]!, into, at);
  }

  /**
   * Bytes that all records take in an answer, each with a one-byte tag and its length. Measures those that
   * {@link measure} has not.
   */
  framedBytes(): number {
    this.measure(Number.POSITIVE_INFINITY);
    return this.#framedBytes;
  }

  /** Bytes that the records measured so far take in an answer. */
  get measuredBytes(): number {
    return this.#framedBytes;
  }

  /** Measures `budget` more records for {@link framedBytes}; false when all are measured. */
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

  /** Record `i` in a buffer of its own: for tests and other callers that need not be fast. */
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
