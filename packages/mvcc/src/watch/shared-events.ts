/**
 * Watch events in wire format, encoded once and shared by all watchers that receive them.
 *
 * An encoded event is a complete `events` field of a WatchResponse, so a response is its other fields followed by these
 * bytes:
 *
 *     5a length │ 08 01   12 length KeyValue   1a length KeyValue         mvccpb.Event: type, kv, prev_kv
 *               └ deletes only                 └ if requested, present and readable
 *
 * A put's kv is the stored record. A delete's kv is the tombstone record, which holds the key, plus the mod_revision.
 *
 * The bytes must not be modified once they have been passed to a sink.
 */

import { copyBytes, NO_BYTES } from "@quorate/platform";
import { Reader, varintSize, writeVarint } from "@quorate/protobuf";
import { RecordSpan } from "../backend/storage.ts";
import { KeyView } from "./key-bytes.ts";
import { BLOCK_BYTES } from "./limits.ts";
import type { WatchSource } from "./store-interface.ts";

/**
 * A variant is a small number that encodes a watcher's event options. Watchers with the same variant share encoded
 * events:
 *
 *     variant = filters (2 bits: no puts, no deletes) + 4 if prev_kv is wanted
 */
export const VARIANT_COUNT = 8;
const PREV_KV_VARIANT = 4;

export function variantOf(filters: number, prevKv: boolean): number {
  return (filters & 3) | (prevKv ? PREV_KV_VARIANT : 0);
}

export function wantsPrevious(variant: number): boolean {
  return (variant & PREV_KV_VARIANT) !== 0;
}

/** True if the event passes the watch filters encoded in `variant`: bit 0 excludes puts, and bit 1 excludes deletes. */
export function isWanted(isDelete: boolean, variant: number): boolean {
  return (variant & (isDelete ? 2 : 1)) === 0;
}

const EVENTS = 0x5a;
const TYPE = 0x08;
const TYPE_DELETE = 1;
const KV = 0x12;
const PREV_KV = 0x1a;
const CREATE_REVISION = 0x10;
const MOD_REVISION = 0x18;

/**
 * Encoded events of at least this total size get a dedicated buffer instead of one from Node's buffer pool: see
 * {@link allocate}.
 */
const OWN_MEMORY_BYTES = 4096;

/**
 * The encoded events that are delivered to a watcher at one time: the events of one revision or, when history is
 * replayed, of several revisions. Never empty when delivered.
 */
export class SharedEvents {
  /** The end offset of each event in the concatenated bytes. */
  readonly ends: ArrayLike<number>;
  /** Size of all events together. */
  readonly sizeBytes: number;
  /** Revisions of the first and the last event. */
  readonly firstRevision: number;
  readonly lastRevision: number;
  #parts: readonly Uint8Array[];
  #isJoined = false;

  /**
   * `parts` are the bytes of the encoded events, split into pieces of any size. If their total size exceeds
   * {@link BLOCK_BYTES}, the pieces are not joined into one buffer, so the caller should pass large pieces.
   */
  constructor(parts: readonly Uint8Array[], ends: ArrayLike<number>, firstRevision: number, lastRevision: number) {
    this.#parts = parts;
    this.ends = ends;
    this.sizeBytes = ends.length === 0 ? 0 : ends[ends.length - 1]!;
    this.firstRevision = firstRevision;
    this.lastRevision = lastRevision;
  }

  get count(): number {
    return this.ends.length;
  }

  /**
   * Returns the encoded events [from, to), shared by all callers. The result is a single piece unless the whole
   * delivery exceeds {@link BLOCK_BYTES}. Hot path.
   */
  pieces(from = 0, to: number = this.ends.length): readonly Uint8Array[] {
    const { sizeBytes } = this;
    if (!this.#isJoined && sizeBytes <= BLOCK_BYTES && (this.ends.length > 1 || sizeBytes >= OWN_MEMORY_BYTES)) {
      this.#parts = [joined(this.#parts, sizeBytes)];
      this.#isJoined = true;
    }
    if (to - from === this.ends.length) return this.#parts;
    return cut(this.#parts, this.endOf(from), this.endOf(to));
  }

  /** Returns the end offset of the first `count` events. */
  endOf(count: number): number {
    return count === 0 ? 0 : this.ends[count - 1]!;
  }
}

/** Returns views of the byte range [start, end) of the concatenated `parts`. */
function cut(parts: readonly Uint8Array[], start: number, end: number): Uint8Array[] {
  const pieces: Uint8Array[] = [];
  let at = 0;
  for (let i = 0; i < parts.length && at < end; i++) {
    const part = parts[i]!;
    if (at + part.length > start) pieces.push(part.subarray(Math.max(0, start - at), end - at));
    at += part.length;
  }
  return pieces;
}

/**
 * Gives a large event its own memory. Node frees a slab of its buffer pool only when all buffers in it are garbage. So a
 * pooled event would keep 64 KiB alive until a slow client has read it.
 */
function allocate(sizeBytes: number): Buffer {
  return sizeBytes < OWN_MEMORY_BYTES ? Buffer.allocUnsafe(sizeBytes) : Buffer.allocUnsafeSlow(sizeBytes);
}

function joined(parts: readonly Uint8Array[], sizeBytes: number): Uint8Array {
  const first = parts[0]!;
  if (parts.length === 1 && first.buffer.byteLength === sizeBytes) return first;
  const bytes = allocate(sizeBytes);
  let at = 0;
  for (let i = 0; i < parts.length; i++) {
    bytes.set(parts[i]!, at);
    at += parts[i]!.length;
  }
  return bytes;
}

export const NO_EVENTS: SharedEvents = new SharedEvents([], [], 0, 0);

/** Stands for events that do not fit into the memory. Their watchers must not move past them. */
export const TOO_MANY_EVENTS: SharedEvents = new SharedEvents([], [], 0, 0);

// Scratch objects: they hold no state between calls.
const scratchKey = new KeyView();
const scratchReader = new Reader();

/**
 * A change that matches at least one watcher, and its encodings as a watch event, with and without prev_kv. Each
 * encoding is created on first use.
 */
export class ChangeEvent {
  readonly revision: number;
  readonly isDelete: boolean;
  /** The event without prev_kv. */
  readonly plain: Uint8Array;
  #withPrevious: Uint8Array | null = null;
  #plainAlone: SharedEvents | null = null;
  #withPreviousAlone: SharedEvents | null = null;

  /** Creates the event for a change, copying the change's record. */
  constructor(revision: number, isDelete: boolean, record: Uint8Array, start: number, end: number) {
    this.revision = revision;
    this.isDelete = isDelete;
    this.plain = encodePlain(revision, isDelete, record, start, end);
  }

  /**
   * Returns the event with prev_kv, the key's value before this revision. Returns the plain event if the change created
   * the key or the previous value is compacted: prev_kv may be missing, but is never wrong.
   */
  withPrevious(source: WatchSource): Uint8Array {
    if (this.#withPrevious === null) {
      const { plain } = this;
      const previous = scratchPrevious;
      if (previous.find(plain, 0, plain.length, this.revision, this.isDelete, source)) {
        this.#withPrevious = allocate(previous.eventSizeBytes);
        previous.writeEvent(this.#withPrevious, 0);
      } else this.#withPrevious = plain;
    }
    return this.#withPrevious;
  }

  /**
   * Encodes this single event for watchers with the filters and prev_kv option given by `variant`, as
   * `EventBatch.compose` does for a batch. Hot path.
   */
  compose(revision: number, variant: number, source: WatchSource): SharedEvents {
    if (this.revision < revision || !isWanted(this.isDelete, variant)) return NO_EVENTS;
    return this.alone(wantsPrevious(variant), source);
  }

  /**
   * Returns a SharedEvents that holds only this event, which is the common case. All watched ranges that match the
   * event share the result.
   */
  alone(hasPrevious: boolean, source: WatchSource): SharedEvents {
    if (hasPrevious) {
      this.#withPreviousAlone ??= aloneOf(this.withPrevious(source), this.revision);
      return this.#withPreviousAlone;
    }
    this.#plainAlone ??= aloneOf(this.plain, this.revision);
    return this.#plainAlone;
  }
}

function aloneOf(part: Uint8Array, revision: number): SharedEvents {
  return new SharedEvents([part], [part.length], revision, revision);
}

function encodePlain(revision: number, isDelete: boolean, record: Uint8Array, start: number, end: number): Uint8Array {
  const kvSize = end - start + (isDelete ? 1 + varintSize(revision) : 0);
  const size = (isDelete ? 2 : 0) + 1 + varintSize(kvSize) + kvSize;
  const bytes = allocate(1 + varintSize(size) + size);
  bytes[0] = EVENTS;
  let at = writeVarint(bytes, 1, size);
  if (isDelete) {
    bytes[at++] = TYPE;
    bytes[at++] = TYPE_DELETE;
  }
  bytes[at] = KV;
  at = writeVarint(bytes, at + 1, kvSize);
  at = copyBytes(record, start, end, bytes, at);
  if (isDelete) {
    bytes[at] = MOD_REVISION;
    writeVarint(bytes, at + 1, revision);
  }
  return bytes;
}

/**
 * Adds prev_kv to an encoded watch event. One instance is reused. The previous value that it finds is valid only until
 * the next call to the store (WatchSource).
 */
export class PreviousValue {
  /**
   * The size of the event including its prev_kv field and the event's protobuf tag and length. Valid after `find` has
   * returned true.
   */
  eventSizeBytes = 0;
  readonly #span = new RecordSpan();
  #plain: Uint8Array = NO_BYTES;
  /**
   * The start and end offsets of the original event, which has no prev_kv. The range excludes the event's protobuf tag
   * and length.
   */
  #plainStart = 0;
  #plainEnd = 0;

  /**
   * Looks up the key's previous value for the encoded event at [start, end), which has no prev_kv yet. Returns false if
   * there is no previous value or it is compacted, in which case the event is sent unchanged.
   */
  find(
    plain: Uint8Array,
    start: number,
    end: number,
    revision: number,
    isDelete: boolean,
    source: WatchSource,
  ): boolean {
    const reader = scratchReader;
    reader.reset(plain, start, end);
    reader.tag();
    reader.length();
    this.#plain = plain;
    this.#plainStart = reader.position;
    this.#plainEnd = end;
    reader.position += isDelete ? 3 : 1;
    reader.length();
    const key = scratchKey;
    key.parse(plain, reader.position);
    if (!isDelete) {
      reader.position = key.end;
      const isCreation = reader.tag() === CREATE_REVISION && reader.int64() === revision;
      if (isCreation) return false;
    }
    if (!source.previous(plain, key.start, key.end, revision, this.#span)) return false;
    const size = this.#sizeBytes;
    this.eventSizeBytes = 1 + varintSize(size) + size;
    return true;
  }

  /** Writes the event with prev_kv; returns the position after it. */
  writeEvent(bytes: Uint8Array, start: number): number {
    const { buffer, start: previousStart, end: previousEnd } = this.#span;
    bytes[start] = EVENTS;
    let at = writeVarint(bytes, start + 1, this.#sizeBytes);
    at = copyBytes(this.#plain, this.#plainStart, this.#plainEnd, bytes, at);
    bytes[at] = PREV_KV;
    at = writeVarint(bytes, at + 1, previousEnd - previousStart);
    return copyBytes(buffer, previousStart, previousEnd, bytes, at);
  }

  /** The size of the event including its prev_kv field, but excluding the event's protobuf tag and length. */
  get #sizeBytes(): number {
    const previousSize = this.#span.end - this.#span.start;
    return this.#plainEnd - this.#plainStart + 1 + varintSize(previousSize) + previousSize;
  }
}

const scratchPrevious = new PreviousValue();
