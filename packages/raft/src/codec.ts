/**
 * Encodes and decodes raftpb (proto2) for the peer transport and the WAL: Entry, HardState, Snapshot, Message,
 * ConfChange, ConfChangeV2.
 *
 * The encoder writes fields in ascending order and omits zero values, as etcd 3.7 does. The decoder treats absent
 * fields as zero, so messages of older etcd versions, which write explicit zeros and always attach an empty snapshot,
 * decode identically. It skips unknown fields and known fields with a wrong wire type, and rejects terms and indexes
 * beyond 2^53.
 *
 *   Entry 1 type 2 term 3 index 4 data            HardState 1 term 2 vote 3 commit
 *   Snapshot 1 data 2 metadata {1 conf_state 2 index 3 term}
 *   ConfState 1 voters 2 learners 3 voters_outgoing 4 learners_next 5 auto_leave
 *   Message 1 type 2 to 3 from 4 term 5 logTerm 6 index 7 entries 8 commit 9 snapshot 10 reject 11 rejectHint
 *           12 context 13 vote 14 responses
 *   ConfChange 1 id 2 type 3 node_id 4 context
 *   ConfChangeV2 1 transition 2 changes {1 type 2 node_id} 3 context
 */

import { assert, NO_BYTES } from "@quorate/platform";
import {
  InexactInteger,
  MalformedMessage as MalformedWire,
  Reader,
  varintSize,
  varintSizeBig,
  WireType,
  writeVarint,
  writeVarintBig,
} from "@quorate/protobuf";
import { MalformedMessage } from "./errors.ts";
import { Message, MessageType, messageTypeOf, NO_ENTRIES, type Snapshot, type SnapshotMetadata } from "./message.ts";
import {
  type ConfChange,
  type ConfChangeSingle,
  ConfChangeTransition,
  ConfChangeType,
  type ConfChangeV2,
  type ConfState,
  EMPTY_CONF_STATE,
  Entry,
  EntryType,
  type HardState,
  type Index,
  type NodeId,
  type Term,
} from "./types.ts";

// Every field number here is below 16, so every tag is one byte.

/** Returns the entry's encoded size, without a length prefix. All size limits on entries use this measure. */
export function entrySizeBytes(entry: Entry): number {
  let size = 0;
  if (entry.type !== EntryType.Normal) size += 2;
  if (entry.term !== 0) size += 1 + varintSize(entry.term);
  if (entry.index !== 0) size += 1 + varintSize(entry.index);
  const length = entry.data.length;
  if (length !== 0) size += 1 + varintSize(length) + length;
  return size;
}

/** Writes the entry at `at` and returns the end offset. `into` must have space for `entrySizeBytes`. */
export function writeEntry(entry: Entry, into: Uint8Array, at: number): number {
  if (entry.type !== EntryType.Normal) at = putNumber(into, at, 1, entry.type);
  if (entry.term !== 0) at = putNumber(into, at, 2, entry.term);
  if (entry.index !== 0) at = putNumber(into, at, 3, entry.index);
  if (entry.data.length !== 0) at = putBytes(into, at, 4, entry.data);
  return at;
}

/**
 * Like {@link writeEntry}, but omits the entry's data, which must not be empty. The caller appends the data directly
 * after the written bytes.
 */
export function writeEntryHead(entry: Entry, into: Uint8Array, at: number): number {
  if (entry.type !== EntryType.Normal) at = putNumber(into, at, 1, entry.type);
  if (entry.term !== 0) at = putNumber(into, at, 2, entry.term);
  if (entry.index !== 0) at = putNumber(into, at, 3, entry.index);
  return putLength(into, at, 4, entry.data.length);
}

/**
 * Decodes the Raft entry in `bytes[start, end)`. The entry's data is not copied, so the buffer must stay unchanged
 * while the entry is in use.
 */
export function decodeEntry(bytes: Uint8Array, start: number = 0, end: number = bytes.length): Entry {
  return decode(readEntry, bytes, start, end);
}

function readEntry(reader: Reader): Entry {
  let type: EntryType = EntryType.Normal;
  let term = 0;
  let index = 0;
  let data: Uint8Array = NO_BYTES;
  while (reader.position < reader.end) {
    const tag = reader.tag();
    switch (tag) {
      case 0x08:
        type = readEnum(reader, EntryType.ConfChangeV2, "entry type");
        break;
      case 0x10:
        term = reader.uint64();
        break;
      case 0x18:
        index = reader.uint64();
        break;
      case 0x22:
        data = reader.bytes();
        break;
      default:
        reader.skip(tag);
    }
  }
  return new Entry(type, term as Term, index as Index, data);
}

export function encodeHardState(state: HardState): Uint8Array {
  const size = numberSize(state.term) + idSize(state.vote) + numberSize(state.commit);
  const into = Buffer.allocUnsafe(size);
  let at = 0;
  if (state.term !== 0) at = putNumber(into, at, 1, state.term);
  if (state.vote !== 0n) at = putId(into, at, 2, state.vote);
  if (state.commit !== 0) at = putNumber(into, at, 3, state.commit);
  assert(at === size, "a hard state is as long as computed");
  return into;
}

export function decodeHardState(bytes: Uint8Array, start: number = 0, end: number = bytes.length): HardState {
  return decode(readHardState, bytes, start, end);
}

function readHardState(reader: Reader): HardState {
  let term = 0;
  let vote: NodeId = 0n;
  let commit = 0;
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag === 0x08) term = reader.uint64();
    else if (tag === 0x10) vote = reader.uint64Big();
    else if (tag === 0x18) commit = reader.uint64();
    else reader.skip(tag);
  }
  return { term: term as Term, vote, commit: commit as Index };
}

export function encodeConfState(state: ConfState): Uint8Array {
  const into = Buffer.allocUnsafe(confStateSize(state));
  const end = writeConfState(state, into, 0);
  assert(end === into.length, "a configuration is as long as computed");
  return into;
}

export function decodeConfState(bytes: Uint8Array, start: number = 0, end: number = bytes.length): ConfState {
  return decode(readConfState, bytes, start, end);
}

export function encodeSnapshot(snapshot: Snapshot): Uint8Array {
  const into = Buffer.allocUnsafe(snapshotSize(snapshot));
  const end = writeSnapshot(snapshot, into, 0);
  assert(end === into.length, "a snapshot is as long as computed");
  return into;
}

/**
 * Decodes the Raft snapshot in `bytes[start, end)`. The snapshot's data is not copied, so the buffer must stay
 * unchanged while the snapshot is in use.
 */
export function decodeSnapshot(bytes: Uint8Array, start: number = 0, end: number = bytes.length): Snapshot {
  return decode(readSnapshot, bytes, start, end);
}

function confStateSize(state: ConfState): number {
  let size = state.autoLeave ? 2 : 0;
  for (const id of state.voters) size += 1 + varintSizeBig(id);
  for (const id of state.learners) size += 1 + varintSizeBig(id);
  for (const id of state.votersOutgoing) size += 1 + varintSizeBig(id);
  for (const id of state.learnersNext) size += 1 + varintSizeBig(id);
  return size;
}

function writeConfState(state: ConfState, into: Uint8Array, at: number): number {
  for (const id of state.voters) at = putId(into, at, 1, id);
  for (const id of state.learners) at = putId(into, at, 2, id);
  for (const id of state.votersOutgoing) at = putId(into, at, 3, id);
  for (const id of state.learnersNext) at = putId(into, at, 4, id);
  if (state.autoLeave) at = putNumber(into, at, 5, 1);
  return at;
}

function readConfState(reader: Reader): ConfState {
  const voters: NodeId[] = [];
  const learners: NodeId[] = [];
  const votersOutgoing: NodeId[] = [];
  const learnersNext: NodeId[] = [];
  let autoLeave = false;
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (isListOf(1, tag)) readIds(reader, tag, voters);
    else if (isListOf(2, tag)) readIds(reader, tag, learners);
    else if (isListOf(3, tag)) readIds(reader, tag, votersOutgoing);
    else if (isListOf(4, tag)) readIds(reader, tag, learnersNext);
    else if (tag === 0x28) autoLeave = reader.bool();
    else reader.skip(tag);
  }
  return { voters, learners, votersOutgoing, learnersNext, autoLeave };
}

function metadataSize(metadata: SnapshotMetadata): number {
  return nestedSize(confStateSize(metadata.confState)) + numberSize(metadata.index) + numberSize(metadata.term);
}

function snapshotSize(snapshot: Snapshot): number {
  const data = snapshot.data.length === 0 ? 0 : nestedSize(snapshot.data.length);
  return data + nestedSize(metadataSize(snapshot.metadata));
}

function writeSnapshot(snapshot: Snapshot, into: Uint8Array, at: number): number {
  const { confState, index, term } = snapshot.metadata;
  if (snapshot.data.length !== 0) at = putBytes(into, at, 1, snapshot.data);
  at = putLength(into, at, 2, metadataSize(snapshot.metadata));
  at = putLength(into, at, 1, confStateSize(confState));
  at = writeConfState(confState, into, at);
  if (index !== 0) at = putNumber(into, at, 2, index);
  if (term !== 0) at = putNumber(into, at, 3, term);
  return at;
}

function readSnapshot(reader: Reader): Snapshot {
  let data: Uint8Array = NO_BYTES;
  let metadata: SnapshotMetadata = { confState: EMPTY_CONF_STATE, index: 0 as Index, term: 0 as Term };
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag === 0x0a) {
      data = reader.bytes();
    } else if (tag === 0x12) {
      const outer = reader.enter();
      metadata = readMetadata(reader);
      reader.leave(outer);
    } else {
      reader.skip(tag);
    }
  }
  return { data, metadata };
}

function readMetadata(reader: Reader): SnapshotMetadata {
  let confState = EMPTY_CONF_STATE;
  let index = 0;
  let term = 0;
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag === 0x0a) {
      const outer = reader.enter();
      confState = readConfState(reader);
      reader.leave(outer);
    } else if (tag === 0x10) {
      index = reader.uint64();
    } else if (tag === 0x18) {
      term = reader.uint64();
    } else {
      reader.skip(tag);
    }
  }
  return { confState, index: index as Index, term: term as Term };
}

/** Returns the message's encoded size, without a length prefix. */
export function messageSizeBytes(message: Message): number {
  let size = 0;
  if (message.type !== MessageType.Hup) size += 2;
  size += idSize(message.to) + idSize(message.from);
  size += numberSize(message.term) + numberSize(message.logTerm) + numberSize(message.index);
  const entries = message.entries;
  for (let i = 0; i < entries.length; i++) size += nestedSize(entrySizeBytes(entries[i]!));
  size += numberSize(message.commit);
  if (message.snapshot !== null) size += nestedSize(snapshotSize(message.snapshot));
  if (message.reject) size += 2;
  size += numberSize(message.rejectHint);
  if (message.context.length !== 0) size += nestedSize(message.context.length);
  size += idSize(message.vote);
  for (const response of message.responses) size += nestedSize(messageSizeBytes(response));
  return size;
}

/** Writes the message at `at` and returns the end offset. `into` must have space for `messageSizeBytes`. */
export function writeMessage(message: Message, into: Uint8Array, at: number): number {
  if (message.type !== MessageType.Hup) at = putNumber(into, at, 1, message.type);
  if (message.to !== 0n) at = putId(into, at, 2, message.to);
  if (message.from !== 0n) at = putId(into, at, 3, message.from);
  if (message.term !== 0) at = putNumber(into, at, 4, message.term);
  if (message.logTerm !== 0) at = putNumber(into, at, 5, message.logTerm);
  if (message.index !== 0) at = putNumber(into, at, 6, message.index);
  const entries = message.entries;
  for (let i = 0; i < entries.length; i++) {
    const entry = entries[i]!;
    at = putLength(into, at, 7, entrySizeBytes(entry));
    at = writeEntry(entry, into, at);
  }
  if (message.commit !== 0) at = putNumber(into, at, 8, message.commit);
  if (message.snapshot !== null) {
    at = putLength(into, at, 9, snapshotSize(message.snapshot));
    at = writeSnapshot(message.snapshot, into, at);
  }
  if (message.reject) at = putNumber(into, at, 10, 1);
  if (message.rejectHint !== 0) at = putNumber(into, at, 11, message.rejectHint);
  if (message.context.length !== 0) at = putBytes(into, at, 12, message.context);
  if (message.vote !== 0n) at = putId(into, at, 13, message.vote);
  for (const response of message.responses) {
    at = putLength(into, at, 14, messageSizeBytes(response));
    at = writeMessage(response, into, at);
  }
  return at;
}

/**
 * Encodes a single-entry message into a new buffer, without the entry's data, which the caller sends directly after it.
 * The entry field is written last, since protobuf allows any field order.
 */
export function encodeMessageHead(message: Message): Buffer {
  const [entry] = message.entries;
  assert(message.entries.length === 1 && entry !== undefined, "a message's head is that of one entry");
  const rest = Object.assign(new Message(message.type, message.to, message.from), message, { entries: NO_ENTRIES });
  const into = Buffer.allocUnsafe(messageSizeBytes(message) - entry.data.length);
  let at = writeMessage(rest, into, 0);
  at = putLength(into, at, 7, entrySizeBytes(entry));
  at = writeEntryHead(entry, into, at);
  assert(at === into.length, "a message is as long as computed");
  return into;
}

/** Encodes the message into a new buffer. */
export function encodeMessage(message: Message): Uint8Array {
  const into = Buffer.allocUnsafe(messageSizeBytes(message));
  const end = writeMessage(message, into, 0);
  assert(end === into.length, "a message is as long as computed");
  return into;
}

/**
 * Decodes the Raft message in `bytes[start, end)`. Entry data, context and snapshot data are not copied, so the buffer
 * must stay unchanged while the message is in use: pass a copy if the buffer comes from a pool. Throws
 * MalformedMessage.
 */
export function decodeMessage(bytes: Uint8Array, start: number = 0, end: number = bytes.length): Message {
  return decode(readMessage, bytes, start, end);
}

function readMessage(reader: Reader, depth = 0): Message {
  // Messages nest only in the `responses` field, and only one level deep: a nested response has no responses itself.
  if (depth > 1) throw new MalformedMessage("responses are nested");
  const message = new Message(MessageType.Hup, 0n, 0n);
  const entries: Entry[] = [];
  const responses: Message[] = [];
  while (reader.position < reader.end) {
    const tag = reader.tag();
    switch (tag) {
      case 0x08: {
        const type = messageTypeOf(reader.uint64());
        if (type === undefined) throw new MalformedMessage("the message type is unknown");
        message.type = type;
        break;
      }
      case 0x10:
        message.to = reader.uint64Big();
        break;
      case 0x18:
        message.from = reader.uint64Big();
        break;
      case 0x20:
        message.term = reader.uint64() as Term;
        break;
      case 0x28:
        message.logTerm = reader.uint64() as Term;
        break;
      case 0x30:
        message.index = reader.uint64() as Index;
        break;
      case 0x3a: {
        const outer = reader.enter();
        entries.push(readEntry(reader));
        reader.leave(outer);
        break;
      }
      case 0x40:
        message.commit = reader.uint64() as Index;
        break;
      case 0x4a: {
        const outer = reader.enter();
        message.snapshot = readSnapshot(reader);
        reader.leave(outer);
        break;
      }
      case 0x50:
        message.reject = reader.bool();
        break;
      case 0x58:
        message.rejectHint = reader.uint64() as Index;
        break;
      case 0x62:
        message.context = reader.bytes();
        break;
      case 0x68:
        message.vote = reader.uint64Big();
        break;
      case 0x72: {
        const outer = reader.enter();
        responses.push(readMessage(reader, depth + 1));
        reader.leave(outer);
        break;
      }
      default:
        reader.skip(tag);
    }
  }
  if (entries.length > 0) message.entries = entries;
  if (responses.length > 0) message.responses = responses;
  // etcd 3.4 and 3.5 attach an empty snapshot to every message, so treat an empty snapshot as absent.
  if (message.type !== MessageType.Snap && message.snapshot !== null && isEmptySnapshot(message.snapshot)) {
    message.snapshot = null;
  }
  return message;
}

/** True if the snapshot has index 0, which means that there is no snapshot. */
export function isEmptySnapshot(snapshot: Snapshot): boolean {
  return snapshot.metadata.index === 0;
}

export function encodeConfChange(change: ConfChange): Uint8Array {
  let size = idSize(change.id) + (change.type === 0 ? 0 : 2) + idSize(change.nodeId);
  if (change.context.length !== 0) size += nestedSize(change.context.length);
  const into = Buffer.allocUnsafe(size);
  let at = 0;
  if (change.id !== 0n) at = putId(into, at, 1, change.id);
  if (change.type !== 0) at = putNumber(into, at, 2, change.type);
  if (change.nodeId !== 0n) at = putId(into, at, 3, change.nodeId);
  if (change.context.length !== 0) at = putBytes(into, at, 4, change.context);
  assert(at === size, "a configuration change is as long as computed");
  return into;
}

export function decodeConfChange(bytes: Uint8Array): ConfChange {
  return decode(readConfChange, bytes, 0, bytes.length);
}

function readConfChange(reader: Reader): ConfChange {
  let id = 0n;
  let type: ConfChangeType = ConfChangeType.AddNode;
  let nodeId: NodeId = 0n;
  let context: Uint8Array = NO_BYTES;
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag === 0x08) id = reader.uint64Big();
    else if (tag === 0x10) type = readEnum(reader, ConfChangeType.AddLearnerNode, "configuration change type");
    else if (tag === 0x18) nodeId = reader.uint64Big();
    else if (tag === 0x22) context = reader.bytes();
    else reader.skip(tag);
  }
  return { id, type, nodeId, context };
}

export function encodeConfChangeV2(change: ConfChangeV2): Uint8Array {
  let size = change.transition === 0 ? 0 : 2;
  for (const single of change.changes) size += nestedSize(singleSize(single));
  if (change.context.length !== 0) size += nestedSize(change.context.length);
  const into = Buffer.allocUnsafe(size);
  let at = 0;
  if (change.transition !== 0) at = putNumber(into, at, 1, change.transition);
  for (const single of change.changes) {
    at = putLength(into, at, 2, singleSize(single));
    if (single.type !== 0) at = putNumber(into, at, 1, single.type);
    if (single.nodeId !== 0n) at = putId(into, at, 2, single.nodeId);
  }
  if (change.context.length !== 0) at = putBytes(into, at, 3, change.context);
  assert(at === size, "a configuration change is as long as computed");
  return into;
}

export function decodeConfChangeV2(bytes: Uint8Array): ConfChangeV2 {
  return decode(readConfChangeV2, bytes, 0, bytes.length);
}

function readConfChangeV2(reader: Reader): ConfChangeV2 {
  let transition: ConfChangeTransition = ConfChangeTransition.Auto;
  const changes: ConfChangeSingle[] = [];
  let context: Uint8Array = NO_BYTES;
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag === 0x08) {
      transition = readEnum(reader, ConfChangeTransition.JointExplicit, "configuration change transition");
    } else if (tag === 0x12) {
      const outer = reader.enter();
      changes.push(readSingle(reader));
      reader.leave(outer);
    } else if (tag === 0x1a) {
      context = reader.bytes();
    } else {
      reader.skip(tag);
    }
  }
  return { transition, changes, context };
}

function singleSize(single: ConfChangeSingle): number {
  return (single.type === 0 ? 0 : 2) + idSize(single.nodeId);
}

function readSingle(reader: Reader): ConfChangeSingle {
  let type: ConfChangeType = ConfChangeType.AddNode;
  let nodeId: NodeId = 0n;
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag === 0x08) type = readEnum(reader, ConfChangeType.AddLearnerNode, "configuration change type");
    else if (tag === 0x10) nodeId = reader.uint64Big();
    else reader.skip(tag);
  }
  return { type, nodeId };
}

/** Decodes the configuration change in a ConfChange or ConfChangeV2 entry. Throws MalformedMessage. */
export function confChangeOf(entry: Entry): ConfChange | ConfChangeV2 {
  assert(entry.type !== EntryType.Normal, "only configuration entries carry a configuration change");
  return entry.type === EntryType.ConfChange ? decodeConfChange(entry.data) : decodeConfChangeV2(entry.data);
}

/** The reader that all decoders share, since creating one for each entry is measurable (bench/cluster-put.ts). */
const sharedReader = new Reader();

/** Decodes `[start, end)` with `read`, and converts protobuf errors to this package's MalformedMessage. */
function decode<T>(read: (reader: Reader) => T, bytes: Uint8Array, start: number, end: number): T {
  sharedReader.reset(bytes, start, end);
  try {
    return read(sharedReader);
  } catch (cause) {
    if (cause instanceof MalformedWire)
      throw new MalformedMessage(`${cause.reason} at byte ${cause.offset}`, { cause });
    if (cause instanceof InexactInteger) throw new MalformedMessage(cause.message, { cause });
    throw cause;
  } finally {
    // Release the buffer, which may be large.
    sharedReader.buffer = NO_BYTES;
  }
}

/** True if `tag` belongs to the repeated integer field with the number `field`, in packed or unpacked encoding. */
function isListOf(field: number, tag: number): boolean {
  return tag === ((field << 3) | WireType.Varint) || tag === ((field << 3) | WireType.LengthDelimited);
}

/** Reads the node IDs of a repeated field, packed or unpacked, and appends them to `onto`. */
function readIds(reader: Reader, tag: number, onto: bigint[]): void {
  if ((tag & 7) === WireType.Varint) {
    onto.push(reader.uint64Big());
    return;
  }
  const outer = reader.enter();
  while (reader.position < reader.end) onto.push(reader.uint64Big());
  reader.leave(outer);
}

function readEnum<T extends number>(reader: Reader, largest: T, what: string): T {
  const value = reader.uint64();
  if (value > largest) throw new MalformedMessage(`the ${what} is unknown`);
  return value as T;
}

function numberSize(value: number): number {
  return value === 0 ? 0 : 1 + varintSize(value);
}

function idSize(value: bigint): number {
  return value === 0n ? 0 : 1 + varintSizeBig(value);
}

function nestedSize(length: number): number {
  return 1 + varintSize(length) + length;
}

function putNumber(into: Uint8Array, at: number, field: number, value: number): number {
  into[at] = (field << 3) | WireType.Varint;
  return writeVarint(into, at + 1, value);
}

function putId(into: Uint8Array, at: number, field: number, value: bigint): number {
  into[at] = (field << 3) | WireType.Varint;
  return writeVarintBig(into, at + 1, value);
}

function putLength(into: Uint8Array, at: number, field: number, length: number): number {
  into[at] = (field << 3) | WireType.LengthDelimited;
  return writeVarint(into, at + 1, length);
}

function putBytes(into: Uint8Array, at: number, field: number, bytes: Uint8Array): number {
  at = putLength(into, at, field, bytes.length);
  into.set(bytes, at);
  return at + bytes.length;
}
