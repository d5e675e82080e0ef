/**
 * The wire framing of Raft messages between members. There are two formats: a general one, and one that omits the
 * header of most MsgApps (see {@link AppendEncoder}). The message stream, and the message that precedes a snapshot
 * file, use the general format:
 *
 *   u64be length | raftpb.Message      repeated
 *
 * A link heartbeat is a MsgHeartbeat from 0 to 0. Older members encode its zero fields, and newer ones omit them.
 */

import { MESSAGE_BYTES } from "@quorate/host/peers/limits";
import {
  decodeEntry,
  decodeMessage,
  type Entry,
  encodeMessageHead,
  entrySizeBytes,
  type Index,
  Message,
  MessageType,
  messageSizeBytes,
  NO_ENTRIES,
  type NodeId,
  type Term,
  writeEntry,
  writeEntryHead,
  writeMessage,
} from "@quorate/raft";
import { FrameTooLarge, ReceiveBuffer } from "./receive-buffer.ts";

/** Encodes the messages of one connection. An encoder may be stateful, so it must see every message, in send order. */
export interface FrameEncoder {
  /** Returns an upper bound on the frame size for a message whose encoded size is `messageBytes`. */
  maxBytes(message: Message, messageBytes: number): number;
  /** Writes the message's frame at offset `at`, and returns the offset after it. */
  write(message: Message, into: Buffer, at: number): number;
  /** Returns the frame of a single-entry message in two parts, between which the caller sends the entry's data. */
  splitFrame(message: Message): SplitFrame;
  readonly linkHeartbeat: Buffer;
}

/** The parts of a frame before and after the data of an entry that is too large to copy for each peer. */
interface SplitFrame {
  readonly head: Buffer;
  readonly tail: Buffer;
}

/**
 * Decodes the bytes of one connection into messages.
 * @throws FrameTooLarge, MalformedMessage or MalformedFrame, after which the rest of the stream is unreadable.
 */
export interface FrameDecoder {
  /** Takes ownership of the chunk, because decoded messages are views into it. */
  push(chunk: Buffer): void;
  /** Returns the next complete message, or null if more bytes are needed. */
  next(): Message | null;
}

/**
 * True if the message is a link heartbeat, which only shows that the connection is alive. It is never passed to Raft.
 */
export function isLinkHeartbeat(message: Message): boolean {
  return message.type === MessageType.Heartbeat && message.from === 0n && message.to === 0n;
}

const LINK_HEARTBEAT: Message = new Message(MessageType.Heartbeat, 0n, 0n);

export class MessageEncoder implements FrameEncoder {
  readonly linkHeartbeat: Buffer = encodeFrame(LINK_HEARTBEAT);

  maxBytes(_message: Message, messageBytes: number): number {
    return 8 + messageBytes;
  }

  write(message: Message, into: Buffer, at: number): number {
    const end = writeMessage(message, into, at + 8);
    writeUint64(into, at, end - at - 8);
    return end;
  }

  splitFrame(message: Message): SplitFrame {
    const encoded = encodeMessageHead(message);
    const length = Buffer.allocUnsafe(8);
    writeUint64(length, 0, encoded.length + message.entries[0]!.data.length);
    return { head: Buffer.concat([length, encoded]), tail: Buffer.alloc(0) };
  }
}

export class MessageDecoder implements FrameDecoder {
  readonly #received = new ReceiveBuffer();
  readonly #limitBytes: number;

  constructor(limitBytes: number = MESSAGE_BYTES) {
    this.#limitBytes = limitBytes;
  }

  push(chunk: Buffer): void {
    this.#received.push(chunk);
  }

  next(): Message | null {
    const received = this.#received;
    if (received.length < 8) return null;
    const length = received.peekUint64(0);
    if (length > this.#limitBytes) throw new FrameTooLarge();
    if (received.length < 8 + length) return received.assemble(8 + length);
    received.skip(8);
    return received.decode(length, decodeMessage);
  }

  /** Removes and returns the bytes that follow the last decoded message. */
  takeRest(): Buffer[] {
    return this.#received.takeRest();
  }

  /** True if no undecoded bytes are buffered. */
  get isEmpty(): boolean {
    return this.#received.length === 0;
  }
}

/** Encodes the frame of one message into a new buffer. */
export function encodeFrame(message: Message): Buffer {
  const length = messageSizeBytes(message);
  const into = Buffer.allocUnsafe(8 + length);
  writeUint64(into, 0, length);
  writeMessage(message, into, 8);
  return into;
}

/** Writes a number below 2^53 as eight big-endian bytes, and returns the offset after them. */
function writeUint64(into: Buffer, at: number, value: number): number {
  into.writeUInt32BE(Math.floor(value / 0x1_0000_0000), at);
  return into.writeUInt32BE(value % 0x1_0000_0000, at + 4);
}

const FrameType = { LinkHeartbeat: 0, Entries: 1, Message: 2 } as const;

/** The first byte of a frame is not a frame type that etcd defines. */
export class MalformedFrame extends Error {
  readonly kind = "MalformedFrame";
  constructor(type: number) {
    super(`failed to parse type ${type} in msgappv2 stream`);
    this.name = "MalformedFrame";
  }
}

/**
 * Caches the encoded entries of the last MsgApp, because the next follower is usually sent the same entries in the same
 * event-loop turn. The Raft log is contiguous and its entries are shared objects, so two lists with the same first
 * entry, last entry and length are equal.
 */
export class EncodedEntries {
  #first: Entry | null = null;
  #last: Entry | null = null;
  #count = 0;
  #bytes: Buffer = Buffer.alloc(0);

  /** Caches `bytes` as the encoding of `entries`. The caller must not modify `bytes` afterwards. */
  keep(entries: readonly Entry[], bytes: Buffer): void {
    this.#first = entries[0]!;
    this.#last = entries[entries.length - 1]!;
    this.#count = entries.length;
    this.#bytes = bytes;
  }

  /** Returns the cached encoding of `entries`, or null on a cache miss. */
  of(entries: readonly Entry[]): Buffer | null {
    const isSame =
      entries.length === this.#count && entries[0] === this.#first && entries[entries.length - 1] === this.#last;
    return isSame ? this.#bytes : null;
  }

  /** Clears the cache. Called at the end of each event-loop turn, so that the entries can be garbage collected. */
  forget(): void {
    this.#first = null;
    this.#count = 0;
    this.#bytes = Buffer.alloc(0);
  }
}

/**
 * The encoder of the msgapp stream (etcd's msgappv2), which omits the header of most MsgApps:
 *
 *   00                                                           link heartbeat
 *   01 | u64be n | n x (u64be length | Entry) | u64be commit     a MsgApp that continues the previous one
 *   02 | u64be length | raftpb.Message                           any other MsgApp
 *
 * Both sides track a term and an index. A MsgApp continues the previous one if its entries start right after that
 * index, and both its own term and the term of the preceding entry equal that term (each entry also carries its own
 * term). Frame 02 sets the state to the message's term and the index of its last entry; frame 01 advances the index by
 * n.
 */
export class AppendEncoder implements FrameEncoder {
  readonly linkHeartbeat: Buffer = Buffer.from([FrameType.LinkHeartbeat]);
  readonly #encoded: EncodedEntries;
  #term = 0;
  #index = 0;

  constructor(encoded: EncodedEntries) {
    this.#encoded = encoded;
  }

  /**
   * Returns an upper bound on the frame size. Each entry's framing takes at least two bytes in a protobuf message and
   * eight bytes in a type 01 frame, so a frame needs at most six extra bytes per entry.
   */
  maxBytes(message: Message, messageBytes: number): number {
    return 17 + messageBytes + 6 * message.entries.length;
  }

  write(message: Message, into: Buffer, at: number): number {
    const { entries } = message;
    if (message.index === this.#index && message.logTerm === this.#term && message.term === this.#term) {
      into[at] = FrameType.Entries;
      at = writeUint64(into, at + 1, entries.length);
      if (entries.length > 0) at = this.#writeEntries(entries, into, at);
      this.#index += entries.length;
      return writeUint64(into, at, message.commit);
    }
    into[at] = FrameType.Message;
    const end = writeMessage(message, into, at + 9);
    writeUint64(into, at + 1, end - at - 9);
    this.#term = message.term;
    this.#index = entries.length === 0 ? message.index : entries[entries.length - 1]!.index;
    return end;
  }

  splitFrame(message: Message): SplitFrame {
    const entry = message.entries[0]!;
    const continues = message.index === this.#index && message.logTerm === this.#term && message.term === this.#term;
    this.#term = message.term;
    this.#index = entry.index;
    if (!continues) {
      const encoded = encodeMessageHead(message);
      const head = Buffer.allocUnsafe(9);
      head[0] = FrameType.Message;
      writeUint64(head, 1, encoded.length + entry.data.length);
      return { head: Buffer.concat([head, encoded]), tail: Buffer.alloc(0) };
    }
    const sizeBytes = entrySizeBytes(entry);
    const head = Buffer.allocUnsafe(17 + sizeBytes - entry.data.length);
    head[0] = FrameType.Entries;
    writeEntryHead(entry, head, writeUint64(head, writeUint64(head, 1, 1), sizeBytes));
    const tail = Buffer.allocUnsafe(8);
    writeUint64(tail, 0, message.commit);
    return { head, tail };
  }

  #writeEntries(entries: readonly Entry[], into: Buffer, at: number): number {
    const encoded = this.#encoded.of(entries);
    if (encoded !== null) return at + encoded.copy(into, at);
    const start = at;
    for (let i = 0; i < entries.length; i++) {
      const entry = entries[i]!;
      at = writeEntry(entry, into, writeUint64(into, at, entrySizeBytes(entry)));
    }
    this.#encoded.keep(entries, into.subarray(start, at));
    return at;
  }
}

export class AppendDecoder implements FrameDecoder {
  readonly #received = new ReceiveBuffer();
  readonly #local: NodeId;
  readonly #remote: NodeId;
  #term = 0;
  #index = 0;
  /** The number of entries still missing from the current type 01 frame, or -1 between frames. */
  #missing = -1;
  #entries: Entry[] = [];
  #frameBytes = 0;

  constructor(local: NodeId, remote: NodeId) {
    this.#local = local;
    this.#remote = remote;
  }

  push(chunk: Buffer): void {
    this.#received.push(chunk);
  }

  next(): Message | null {
    if (this.#missing >= 0) return this.#nextEntries();
    const received = this.#received;
    if (received.length === 0) return null;
    const type = received.peek(0);
    switch (type) {
      case FrameType.LinkHeartbeat:
        received.skip(1);
        return LINK_HEARTBEAT;
      case FrameType.Entries:
        if (received.length < 9) return null;
        // Reject an entry count that cannot fit into a message: each entry takes at least the eight bytes of its length
        // prefix.
        if (received.peekUint64(1) > MESSAGE_BYTES / 8) throw new FrameTooLarge();
        this.#missing = received.peekUint64(1);
        this.#frameBytes = 0;
        received.skip(9);
        return this.#nextEntries();
      case FrameType.Message:
        return this.#nextMessage();
      default:
        throw new MalformedFrame(type);
    }
  }

  #nextMessage(): Message | null {
    const received = this.#received;
    if (received.length < 9) return null;
    const length = received.peekUint64(1);
    if (length > MESSAGE_BYTES) throw new FrameTooLarge();
    if (received.length < 9 + length) return received.assemble(9 + length);
    received.skip(9);
    const message = received.decode(length, decodeMessage);
    const { entries } = message;
    this.#term = message.term;
    this.#index = entries.length === 0 ? message.index : entries[entries.length - 1]!.index;
    return message;
  }

  #nextEntries(): Message | null {
    const received = this.#received;
    while (this.#missing > 0) {
      if (received.length < 8) return null;
      const length = received.peekUint64(0);
      if (this.#frameBytes + length > MESSAGE_BYTES) throw new FrameTooLarge();
      if (received.length < 8 + length) return received.assemble(8 + length);
      received.skip(8);
      this.#entries.push(received.decode(length, decodeEntry));
      this.#frameBytes += 8 + length;
      this.#missing--;
    }
    if (received.length < 8) return null;
    const commit = received.peekUint64(0);
    received.skip(8);
    const message = new Message(MessageType.App, this.#local, this.#remote);
    message.term = this.#term as Term;
    message.logTerm = this.#term as Term;
    message.index = this.#index as Index;
    message.commit = commit as Index;
    if (this.#entries.length > 0) {
      message.entries = this.#entries;
      this.#index += this.#entries.length;
      this.#entries = [];
    } else {
      message.entries = NO_ENTRIES;
    }
    this.#missing = -1;
    return message;
  }
}
