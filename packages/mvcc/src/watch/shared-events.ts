/**
 * Events as the bytes that are sent, encoded once and shared by all watchers that get them.
 *
 * An encoded event is a whole `events` field of a WatchResponse, so a response is a head followed by these bytes:
 *
 *     5a length │ 08 01   12 length KeyValue   1a length KeyValue         mvccpb.Event: type, kv, prev_kv
 *               └ deletes only                 └ if asked for, known and readable
 *
 * The kv of a put is the stored record; that of a delete is the tombstone's record, which holds the key, and the
 * mod_revision.
 *
 * Invariant: the bytes never change once a sink has been given them.
 */

import { copyBytes, NO_BYTES } from "@quorate/platform";
import { Reader, varintSize, writeVarint } from "@quorate/protobuf";
import { RecordSpan } from "../backend/storage.ts";
import { KeyView } from "./key-bytes.ts";
import { BLOCK_BYTES } from "./limits.ts";
import type { WatchSource } from "./store-interface.ts";

/**
 * The form in which a watcher wants its events, as a small number, so that watchers with the same variant can share
 * encoded events:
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

/** Whether the variant's filters let the event pass: bit 0 drops puts, bit 1 drops deletes. */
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

/** Deliveries from this size on have memory of their own: see {@link joined}. */
const OWN_MEMORY_BYTES = 4096;

/** The events of one delivery: those of one revision or, in a replay, of several. Never empty when delivered. */
export class SharedEvents {
  /** The position at which each event ends in the bytes of all of them. */
  readonly ends: ArrayLike<number>;
  /** Size of all events together. */
  readonly sizeBytes: number;
  /** Revisions of the first and the last event. */
  readonly firstRevision: number;
  readonly lastRevision: number;
  #parts: readonly Uint8Array[];
  #isJoined = false;

  /**
   * `parts` are the bytes of all events, in pieces of any size; beyond {@link BLOCK_BYTES} in all, the pieces should be
   * large.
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
   * The bytes of the events `from` to before `to`, shared by all callers. They are in one piece unless all events
   * together are larger than {@link BLOCK_BYTES}. Hot.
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

  /** The position at which the first `count` events end. */
  endOf(count: number): number {
    return count === 0 ? 0 : this.ends[count - 1]!;
  }
}

/** The bytes from `start` to before `end` of all `parts` together. */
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
 * Joins the parts into one piece. Connections copy small pieces but hold large ones until a slow client has taken them.
 * So a large piece gets memory of its own: events are encoded in pooled slabs of 64 KiB, and each piece would hold a
 * whole slab.
 */
function joined(parts: readonly Uint8Array[], sizeBytes: number): Uint8Array {
  const first = parts[0]!;
  if (parts.length === 1 && first.buffer.byteLength === sizeBytes) return first;
  const bytes = sizeBytes < OWN_MEMORY_BYTES ? Buffer.allocUnsafe(sizeBytes) : Buffer.allocUnsafeSlow(sizeBytes);
  let at = 0;
  for (let i = 0; i < parts.length; i++) {
    bytes.set(parts[i]!, at);
    at += parts[i]!.length;
  }
  return bytes;
}

export const NO_EVENTS: SharedEvents = new SharedEvents([], [], 0, 0);

// Hold nothing between calls.
const scratchKey = new KeyView();
const scratchReader = new Reader();

/**
 * A change that at least one watcher wants, with the encoded forms of its event, each made when it is first asked for.
 */
export class ChangeEvent {
  readonly revision: number;
  readonly isDelete: boolean;
  /** The event without prev_kv. */
  readonly plain: Uint8Array;
  #withPrevious: Uint8Array | null = null;
  #plainAlone: SharedEvents | null = null;
  #withPreviousAlone: SharedEvents | null = null;

  /** Copies the record. */
  constructor(revision: number, isDelete: boolean, record: Uint8Array, start: number, end: number) {
    this.revision = revision;
    this.isDelete = isDelete;
    this.plain = encodePlain(revision, isDelete, record, start, end);
  }

  /**
   * The event with prev_kv, the key's value before this revision. It is the plain event if the change created the key
   * or if that value can no longer be read: after a compaction prev_kv may be missing, but never wrong.
   */
  withPrevious(source: WatchSource): Uint8Array {
    if (this.#withPrevious === null) {
      const { plain } = this;
      const previous = scratchPrevious;
      if (previous.find(plain, 0, plain.length, this.revision, this.isDelete, source)) {
        this.#withPrevious = Buffer.allocUnsafe(previous.eventSizeBytes);
        previous.writeEvent(this.#withPrevious, 0);
      } else this.#withPrevious = plain;
    }
    return this.#withPrevious;
  }

  /** Returns what `EventBatch.compose` would for this event alone. Hot. */
  compose(revision: number, variant: number, source: WatchSource): SharedEvents {
    if (this.revision < revision || !isWanted(this.isDelete, variant)) return NO_EVENTS;
    return this.alone(wantsPrevious(variant), source);
  }

  /** The event as the only one of its delivery, which is the common case; shared by all ranges that match it. */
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
  const bytes = Buffer.allocUnsafe(1 + varintSize(size) + size);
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
 * Turns a plain event into one with prev_kv. Reused; what it has found is borrowed until the next call of any method of
 * the source.
 */
export class PreviousValue {
  /** Size of the event with prev_kv, after `find` has returned true. */
  eventSizeBytes = 0;
  readonly #span = new RecordSpan();
  #plain: Uint8Array = NO_BYTES;
  /** Where the contents of the plain event's field lie. */
  #plainStart = 0;
  #plainEnd = 0;

  /**
   * Looks for the previous value of the plain event at [start, end). False if there is none or it can no longer be
   * read: then the plain event is also the one with prev_kv.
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

  /** Size of the contents of the event's field. */
  get #sizeBytes(): number {
    const previousSize = this.#span.end - this.#span.start;
    return this.#plainEnd - this.#plainStart + 1 + varintSize(previousSize) + previousSize;
  }
}

const scratchPrevious = new PreviousValue();
