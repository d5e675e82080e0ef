/**
 * Encodes and decodes the payloads of etcd's WAL records: member and cluster IDs, entries, hard states and snapshot
 * markers.
 *
 *   identity  {1 node id, 2 cluster id}        mark  {1 index, 2 term, 3 conf state}
 *   entry, hard state, conf state: raftpb, packages/raft's codecs
 *
 * No checksum covers a record's type, so corruption could change it. A message with a field that its type lacks is
 * therefore rejected. Protobuf would allow unknown fields, but etcd writes none.
 */
import { InexactInteger, MalformedMessage, Reader, Writer } from "@quorate/protobuf";
import {
  type ConfState,
  decodeConfState,
  decodeEntry,
  decodeHardState,
  type Entry,
  EntryType,
  encodeConfState,
  type HardState,
  type Index,
  MalformedMessage as MalformedRaft,
  type Term,
} from "@quorate/raft";

export interface LogIdentity {
  readonly memberId: bigint;
  readonly clusterId: bigint;
}

/**
 * A snapshot marker: a snapshot was taken at this index, and entries up to it may have been released. Index 0 marks the
 * start of the log.
 */
export interface SnapshotMark {
  readonly index: Index;
  readonly term: Term;
  /** The Raft configuration at this index; null if etcd 3.4 or older wrote the marker. */
  readonly confState: ConfState | null;
}

/** Thrown by the decoders. read-log.ts turns it into an EtcdLogDamagedError that names the file. */
export class MalformedRecord extends Error {
  readonly kind = "MalformedRecord";
  constructor(reason: string) {
    super(reason);
    this.name = "MalformedRecord";
  }
}

const VARINT = 0;
const BYTES = 2;

export function encodeIdentity({ memberId, clusterId }: LogIdentity): Uint8Array {
  const writer = new Writer(32);
  writer.byte((1 << 3) | VARINT);
  writer.varintBig(memberId);
  writer.byte((2 << 3) | VARINT);
  writer.varintBig(clusterId);
  return writer.copy();
}

export function decodeIdentityRecord(data: Uint8Array): LogIdentity {
  let memberId = 0n;
  let clusterId = 0n;
  readFields(data, "identity", [VARINT, VARINT], (field, reader) => {
    if (field === 1) memberId = reader.uint64Big();
    else clusterId = reader.uint64Big();
  });
  if (memberId === 0n || clusterId === 0n) throw new MalformedRecord("an identity without ids");
  return { memberId, clusterId };
}

export function encodeMark({ index, term, confState }: SnapshotMark): Uint8Array {
  const writer = new Writer(64);
  // Index and term are written even if they are zero, as etcd does in the first snapshot marker.
  writer.byte((1 << 3) | VARINT);
  writer.varint(index);
  writer.byte((2 << 3) | VARINT);
  writer.varint(term);
  if (confState !== null) {
    const bytes = encodeConfState(confState);
    writer.bytesField((3 << 3) | BYTES, bytes, 0, bytes.length);
  }
  return writer.copy();
}

export function decodeMarkRecord(data: Uint8Array): SnapshotMark {
  let index = 0;
  let term = 0;
  let confState: ConfState | null = null;
  readFields(data, "snapshot mark", [VARINT, VARINT, BYTES], (field, reader) => {
    if (field === 1) index = reader.uint64();
    else if (field === 2) term = reader.uint64();
    else confState = decodeConfState(reader.bytes());
  });
  return { index: index as Index, term: term as Term, confState };
}

/** Decodes the Raft entry in a WAL record. The entry's data is a view of `data`, not a copy. */
export function decodeEntryRecord(data: Uint8Array): Entry {
  checkFields(data, "entry", [VARINT, VARINT, VARINT, BYTES]);
  const entry = decoded("entry", () => decodeEntry(data));
  if (entry.index === 0 || entry.term === 0) throw new MalformedRecord("an entry without index or term");
  const isEmptyChange = entry.type !== EntryType.Normal && entry.data.length === 0;
  if (isEmptyChange) throw new MalformedRecord("an empty configuration change");
  return entry;
}

export function decodeHardStateRecord(data: Uint8Array): HardState {
  checkFields(data, "hard state", [VARINT, VARINT, VARINT]);
  return decoded("hard state", () => decodeHardState(data));
}

function checkFields(data: Uint8Array, noun: string, wireTypes: readonly number[]): void {
  readFields(data, noun, wireTypes, (field, reader) => reader.skip((field << 3) | wireTypes[field - 1]!));
}

/**
 * Visits the fields of a protobuf message. `wireTypes` lists the fields that the message may have: the wire type for
 * each field number.
 */
function readFields(
  data: Uint8Array,
  noun: string,
  wireTypes: readonly number[],
  visit: (field: number, reader: Reader) => void,
): void {
  decoded(noun, () => {
    const reader = new Reader();
    reader.reset(data, 0, data.length);
    while (reader.position < reader.end) {
      const tag = reader.tag();
      if (wireTypes[(tag >>> 3) - 1] !== (tag & 7)) throw new MalformedRecord(`a ${noun} with a field ${tag >>> 3}`);
      visit(tag >>> 3, reader);
    }
  });
}

function decoded<T>(noun: string, decode: () => T): T {
  try {
    return decode();
  } catch (error) {
    if (isMalformed(error)) throw new MalformedRecord(`no ${noun}: ${error.message}`);
    throw error;
  }
}

/** True for the errors with which the protobuf and Raft decoders reject their input. */
export function isMalformed(error: unknown): error is Error {
  return error instanceof MalformedMessage || error instanceof MalformedRaft || error instanceof InexactInteger;
}
