/**
 * The record of a change: mvccpb.KeyValue in wire form. Memory, disk, answers and events all hold a change in these
 * bytes.
 *
 *     0a key   10 create_revision   18 mod_revision   20 version   2a value   30 lease        a put
 *     0a key                                                                                  a tombstone
 *
 * Fields ascend and zero fields are absent, so the bytes are exactly those that etcd stores, and HashKV gives the
 * number that etcd's members give. So only {@link writeRecord} writes a put's record, and nothing edits one.
 *
 * The write transaction writes records straight into the memory that the backend reserved; ranges and watchers copy
 * them whole; compares, filters and leases look into one through a {@link RecordView}, which holds offsets, not copies.
 */

import { KeyValueView, writeKeyValue } from "@quorate/api";
import { copyBytes, throwIfBroken } from "@quorate/platform";
import { MalformedMessage, varintSize, writeVarint, writeVarintBig } from "@quorate/protobuf";

/** A put's record is the API's canonical KeyValue. */
export { keyValueSize as recordSize, writeKeyValue as writeRecord } from "@quorate/api";

const KEY = 0x0a;
const VALUE = 0x2a;
const LEASE = 0x30;

/** A stored record is no KeyValue: the database was damaged or something else wrote it. The member cannot go on. */
export class RecordCorruptError extends Error {
  readonly kind = "RecordCorrupt";
  constructor(main: number, sub: number, cause: unknown) {
    super(`read of record ${main}_${sub}: not an encoded KeyValue`, { cause });
    this.name = "RecordCorruptError";
  }
}

/**
 * Writes a put's record except for its value, which must not be empty and which the caller copies. Returns the position
 * at which the value belongs.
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

/** Bytes {@link writeTombstone} will write. */
export function tombstoneSize(keyLength: number): number {
  return 1 + varintSize(keyLength) + keyLength;
}

export function writeTombstone(
  into: Uint8Array,
  at: number,
  key: Uint8Array,
  keyStart: number,
  keyEnd: number,
): number {
  into[at] = KEY;
  const position = writeVarint(into, at + 1, keyEnd - keyStart);
  return copyBytes(key, keyStart, keyEnd, into, position);
}

/**
 * The offsets and numbers of one record; the object is reused from record to record. The offsets point into the bytes
 * last parsed and are valid for as long as those are.
 */
export class RecordView extends KeyValueView {
  /** Reads a put's or tombstone's record. Throws {@link RecordCorruptError} naming (main, sub). */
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

  /** The key, copied. */
  copyKey(): Uint8Array {
    return copyOf(this.buffer, this.keyStart, this.keyEnd);
  }

  /** The value, copied. */
  copyValue(): Uint8Array {
    return copyOf(this.buffer, this.valueStart, this.valueEnd);
  }
}

/** Not `slice`: a Buffer's gives a view, not a copy. */
function copyOf(buffer: Uint8Array, start: number, end: number): Uint8Array {
  const copy = new Uint8Array(end - start);
  copyBytes(buffer, start, end, copy, 0);
  return copy;
}
