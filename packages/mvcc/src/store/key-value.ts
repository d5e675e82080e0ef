/**
 * The record of a change is an mvccpb.KeyValue in protobuf wire format. The same bytes are used in memory, on disk, in
 * responses and in watch events.
 *
 *     0a key   10 create_revision   18 mod_revision   20 version   2a value   30 lease        a put
 *     0a key                                                                                  a tombstone
 *
 * Fields are in ascending order and zero fields are omitted, so the bytes, and therefore HashKV, match etcd's exactly.
 * For that reason only {@link writeRecord} encodes a put's record, and records are never modified.
 *
 * The write transaction encodes records directly into memory reserved by the backend. Ranges and watchers copy them
 * unparsed. Compares, filters and leases read fields through a {@link RecordView}, which holds offsets instead of
 * copies.
 */

import { KeyValueView, writeKeyValue } from "@quorate/api";
import { copyBytes, throwIfBroken } from "@quorate/platform";
import { MalformedMessage, varintSize, writeVarint, writeVarintBig } from "@quorate/protobuf";

/** A put's record is the API's canonical KeyValue. */
export { keyValueSize as recordSize, writeKeyValue as writeRecord } from "@quorate/api";

const KEY = 0x0a;
const VALUE = 0x2a;
const LEASE = 0x30;

/**
 * A stored record is not a valid KeyValue: the database is corrupt or was written by another program. This is fatal for
 * the member.
 */
export class RecordCorruptError extends Error {
  readonly kind = "RecordCorrupt";
  constructor(main: number, sub: number, cause: unknown) {
    super(`read of record ${main}_${sub}: not an encoded KeyValue`, { cause });
    this.name = "RecordCorruptError";
  }
}

/**
 * Encodes a put's record, leaving a gap for the value, which must not be empty. Returns the offset to which the caller
 * must copy the value.
 */
export function writeRecordAround(
  into: Uint8Array,
  at: number,
  key: Uint8Array,
  keyStart: number,
  keyEnd: number,
  createRevision: number,
  modRevision: number,
  version: number,
  valueLength: number,
  lease: bigint,
): number {
  const head = writeKeyValue(into, at, key, keyStart, keyEnd, createRevision, modRevision, version, key, 0, 0, 0n);
  into[head] = VALUE;
  const valueAt = writeVarint(into, head + 1, valueLength);
  if (lease !== 0n) {
    into[valueAt + valueLength] = LEASE;
    writeVarintBig(into, valueAt + valueLength + 1, lease);
  }
  return valueAt;
}

/** Returns the size of a tombstone, whose only field is the key. */
export function tombstoneSize(keyLength: number): number {
  return 1 + varintSize(keyLength) + keyLength;
}

/** Writes what precedes the key in a tombstone. Returns the offset to which the caller must copy the key. */
export function writeTombstoneHead(into: Uint8Array, at: number, keyLength: number): number {
  into[at] = KEY;
  return writeVarint(into, at + 1, keyLength);
}

/**
 * A reusable, zero-copy view of one record's fields. Its offsets point into the last parsed buffer and are valid as
 * long as that buffer is.
 */
export class RecordView extends KeyValueView {
  /**
   * Parses the record of a put or a tombstone. Throws {@link RecordCorruptError} if it is malformed. The revision
   * (`main`, `sub`) is used only for that error's message.
   */
  parse(buffer: Uint8Array, start: number, end: number, main: number, sub: number): void {
    try {
      this.decode(buffer, start, end);
      if (this.keyStart === this.keyEnd) throw new MalformedMessage("no key", start);
    } catch (error) {
      throwIfBroken(error);
      throw new RecordCorruptError(main, sub, error);
    }
  }

  get keyLength(): number {
    return this.keyEnd - this.keyStart;
  }

  /** Returns a copy of the key. */
  copyKey(): Uint8Array {
    return copyOf(this.buffer, this.keyStart, this.keyEnd);
  }

  /** Returns a copy of the value. */
  copyValue(): Uint8Array {
    return copyOf(this.buffer, this.valueStart, this.valueEnd);
  }
}

/** Copies a byte range. Avoids `slice`, which on a Buffer returns a view instead of a copy. */
function copyOf(buffer: Uint8Array, start: number, end: number): Uint8Array {
  const copy = new Uint8Array(end - start);
  copyBytes(buffer, start, end, copy, 0);
  return copy;
}
