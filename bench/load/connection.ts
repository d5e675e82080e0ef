/**
 * A minimal gRPC client connection that generates as much load as one JavaScript thread can. It sends pre-encoded
 * bytes, and parses only the end of each response and, on request, its messages. It is used for every measured server.
 * Our own client would use about twice the CPU time, which it would take from the servers.
 *
 * Headers are encoded as grpc-go does: as literals with indexing the first time, and as seven index bytes afterwards. A
 * response without a message counts as an error, because that is how gRPC sends errors.
 */
import { connect, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import type { Call } from "./requests.ts";
import { StreamMap } from "./stream-map.ts";

export interface StreamSink {
  /**
   * Receives one DATA frame's payload, borrowed until return. Messages ([1-byte flag, 4-byte length, message]) may span
   * frames.
   */
  data(streamId: number, buffer: Buffer, start: number, end: number): void;
  /** The server ended the stream; `hadData` is false for a call that failed. */
  ended(streamId: number, hadData: boolean): void;
  /**
   * Called at most once, when the connection fails or the server closes it. Without this callback, that aborts the run.
   */
  lost?(error: Error | null): void;
}

const FRAME_DATA = 0;
const FRAME_HEADERS = 1;
const FRAME_RST_STREAM = 3;
const FRAME_SETTINGS = 4;
const FRAME_PING = 6;
const FRAME_GOAWAY = 7;
const FRAME_WINDOW_UPDATE = 8;
const WINDOW_BYTES = 2 ** 30;
const TOP_UP_BYTES = 2 ** 24;
const INITIAL_PEER_WINDOW_BYTES = 65535;
/** The largest frame payload that every HTTP/2 server accepts. */
const FRAME_BYTES_MAX = 16384;
/** From this size on, a write is not copied first. */
const COPIED_BYTES_MAX = 8192;
/**
 * The shared read buffer of all non-TLS connections. Node would otherwise allocate a buffer per read, which costs as
 * much as the read.
 */
const READ_BUFFER = Buffer.allocUnsafeSlow(256 * 1024);

export class LoadConnection {
  readonly #socket: Socket;
  readonly #sink: StreamSink;
  /** `:scheme` as an index of the static table. */
  readonly #scheme: number;
  readonly #dynamicTable: string[] = [];
  #nextStreamId = 1;
  #out: Buffer = Buffer.allocUnsafe(COPIED_BYTES_MAX);
  #outEnd = 0;
  #torn: Buffer | null = null;
  #isLost = false;
  #consumed = 0;
  /** The streams that have received a message and have not ended. */
  readonly #hadData = new StreamMap<true>(32);
  readonly #token: string | null;
  readonly #blocks = new Map<string, Buffer>();
  #blocksTableSize = -1;
  /** The remaining connection-level flow-control window, in bytes. */
  #peerWindow = INITIAL_PEER_WINDOW_BYTES;
  #blocked: { sizeBytes: number; frames: Buffer }[] = [];

  private constructor(socket: Socket, sink: StreamSink, isTls: boolean, token: string | null) {
    this.#socket = socket;
    this.#token = token;
    this.#sink = sink;
    this.#scheme = isTls ? 0x87 : 0x86;
    socket.setNoDelay(true);
    if (isTls) socket.on("data", (chunk: Buffer) => this.#receive(chunk, chunk.length));
    socket.on("error", (error) => this.#lost(error));
    socket.on("close", () => this.#lost(null));
    this.#write(Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"));
    const settings = Buffer.alloc(12);
    settings.writeUInt16BE(4, 0); // INITIAL_WINDOW_SIZE
    settings.writeUInt32BE(WINDOW_BYTES, 2);
    settings.writeUInt16BE(5, 6); // MAX_FRAME_SIZE
    settings.writeUInt32BE(2 ** 20, 8);
    this.#writeFrame(FRAME_SETTINGS, 0, 0, settings);
    this.#topUp(WINDOW_BYTES - INITIAL_PEER_WINDOW_BYTES);
    this.flush();
  }

  /**
   * Opens a connection. With TLS the server's certificate is not verified, because it was generated for this run.
   * `token` is the auth token, sent with every call as etcd's client does.
   */
  static open(port: number, sink: StreamSink, isTls = false, token: string | null = null): Promise<LoadConnection> {
    const to = { port, host: "127.0.0.1" };
    return new Promise((resolve, reject) => {
      let connection: LoadConnection;
      const callback = (length: number): boolean => {
        connection.#receive(READ_BUFFER, length);
        return true;
      };
      const socket = isTls
        ? connectTls({ ...to, ALPNProtocols: ["h2"], rejectUnauthorized: false })
        : connect({ ...to, onread: { buffer: READ_BUFFER, callback } });
      socket.once("error", reject);
      socket.once(isTls ? "secureConnect" : "connect", () => {
        socket.off("error", reject);
        connection = new LoadConnection(socket, sink, isTls, token);
        resolve(connection);
      });
    });
  }

  /** Starts a call; its only message if `endStream`. Returns the stream id. Nothing is sent before {@link flush}. */
  call(path: string, message: Uint8Array, endStream: boolean): number {
    const id = this.#nextStreamId;
    this.#nextStreamId += 2;
    const block = this.#headerBlock(path);
    this.#writeFrame(FRAME_HEADERS, 0x4, id, block);
    this.send(id, message, endStream);
    return id;
  }

  /** Sends a message, which must fit a stream's initial flow-control window of 64 KiB. The message is copied. */
  send(streamId: number, message: Uint8Array, endStream: boolean): void {
    const sizeBytes = 5 + message.length;
    const start = this.#outEnd;
    const firstBytes = Math.min(sizeBytes, FRAME_BYTES_MAX);
    const isWhole = firstBytes === sizeBytes;
    const at = this.#beginFrame(FRAME_DATA, endStream && isWhole ? 1 : 0, streamId, firstBytes);
    this.#out[at] = 0;
    writeUint32(this.#out, at + 1, message.length);
    this.#out.set(isWhole ? message : message.subarray(0, firstBytes - 5), at + 5);
    for (let from = firstBytes - 5; from < message.length; from += FRAME_BYTES_MAX) {
      const isLast = from + FRAME_BYTES_MAX >= message.length;
      this.#writeFrame(
        FRAME_DATA,
        endStream && isLast ? 1 : 0,
        streamId,
        message.subarray(from, from + FRAME_BYTES_MAX),
      );
    }
    if (this.#peerWindow >= sizeBytes) {
      this.#peerWindow -= sizeBytes;
      return;
    }
    this.#blocked.push({ sizeBytes, frames: Buffer.from(this.#out.subarray(start, this.#outEnd)) });
    this.#outEnd = start;
  }

  flush(): void {
    if (this.#outEnd === 0) return;
    const bytes = this.#out.subarray(0, this.#outEnd);
    this.#outEnd = 0;
    if (bytes.length < COPIED_BYTES_MAX) {
      this.#socket.write(Buffer.from(bytes));
      return;
    }
    this.#socket.write(bytes);
    // The socket retains the buffer if the kernel has not accepted all of it, so allocate a new one.
    if (this.#socket.writableLength > 0) this.#out = Buffer.allocUnsafe(this.#out.length);
  }

  close(): void {
    // Ignore any errors after the close.
    this.#isLost = true;
    this.#socket.destroy();
  }

  #lost(error: Error | null): void {
    if (this.#isLost) return;
    this.#isLost = true;
    if (this.#sink.lost !== undefined) this.#sink.lost(error);
    else if (error !== null) throw error;
  }

  #receive(buffer: Buffer, end: number): void {
    let at = this.#torn === null ? 0 : this.#completeFrame(buffer.subarray(0, end));
    while (end - at >= 9) {
      const length = uint24At(buffer, at);
      if (end - at < 9 + length) break;
      this.#frame(buffer, at, length);
      at += 9 + length;
    }
    if (at < end) this.#torn = Buffer.from(buffer.subarray(at, end));
    if (this.#consumed > TOP_UP_BYTES) {
      this.#topUp(this.#consumed);
      this.#consumed = 0;
    }
    this.flush();
  }

  /**
   * Appends bytes from `buffer` to a partially received frame, and parses the frame once it is complete. Returns the
   * number of bytes consumed.
   */
  #completeFrame(buffer: Buffer): number {
    let torn = this.#torn!;
    let at = 0;
    const fillTo = (length: number): boolean => {
      const end = Math.min(buffer.length, at + length - torn.length);
      if (end > at) torn = Buffer.concat([torn, buffer.subarray(at, end)]);
      at = Math.max(at, end);
      return torn.length >= length;
    };
    const isWhole = fillTo(9) && fillTo(9 + uint24At(torn, 0));
    this.#torn = isWhole ? null : torn;
    if (isWhole) this.#frame(torn, 0, torn.length - 9);
    return at;
  }

  #frame(buffer: Buffer, at: number, length: number): void {
    const type = buffer[at + 3]!;
    const flags = buffer[at + 4]!;
    const streamId = ((buffer[at + 5]! & 0x7f) << 24) | uint24At(buffer, at + 6);
    const start = at + 9;
    switch (type) {
      case FRAME_DATA:
        this.#consumed += length;
        if (length > 0) {
          this.#hadData.add(streamId, true);
          this.#sink.data(streamId, buffer, start, start + length);
        }
        if (flags & 1) this.#end(streamId);
        break;
      case FRAME_HEADERS:
        if (flags & 1) this.#end(streamId);
        break;
      case FRAME_RST_STREAM:
        this.#hadData.take(streamId);
        this.#sink.ended(streamId, false);
        break;
      case FRAME_SETTINGS:
        if (!(flags & 1)) this.#writeFrame(FRAME_SETTINGS, 1, 0, Buffer.alloc(0));
        break;
      case FRAME_PING:
        if (!(flags & 1)) this.#writeFrame(FRAME_PING, 1, 0, Buffer.from(buffer.subarray(start, start + 8)));
        break;
      case FRAME_WINDOW_UPDATE:
        if (streamId === 0) {
          this.#peerWindow += buffer.readUInt32BE(start);
          this.#unblock();
        }
        break;
      case FRAME_GOAWAY:
        // Error code 0 (NO_ERROR) is a graceful shutdown.
        if (buffer.readUInt32BE(start + 4) === 0) break;
        throw new Error(
          `the server sent GOAWAY ${buffer.readUInt32BE(start + 4)}: ${buffer.toString("utf8", start + 8, start + length)}`,
        );
      default:
    }
  }

  #end(streamId: number): void {
    this.#sink.ended(streamId, this.#hadData.take(streamId) === true);
  }

  #unblock(): void {
    while (this.#blocked.length > 0 && this.#blocked[0]!.sizeBytes <= this.#peerWindow) {
      const { sizeBytes, frames } = this.#blocked.shift()!;
      this.#peerWindow -= sizeBytes;
      this.#write(frames);
    }
  }

  #topUp(bytes: number): void {
    const increment = Buffer.alloc(4);
    increment.writeUInt32BE(bytes);
    this.#writeFrame(FRAME_WINDOW_UPDATE, 0, 0, increment);
  }

  #headerBlock(path: string): Buffer {
    const cached = this.#blocksTableSize === this.#dynamicTable.length ? this.#blocks.get(path) : undefined;
    if (cached !== undefined) return cached;
    const tableSize = this.#dynamicTable.length;
    const parts: Buffer[] = [Buffer.from([0x83, this.#scheme])]; // :method POST
    for (const [name, value] of headersOf(path, this.#token)) {
      const known = this.#dynamicTable.indexOf(`${name}:${value}`);
      if (known >= 0) {
        const index = 62 + known;
        parts.push(index < 127 ? Buffer.from([0x80 | index]) : Buffer.from([0xff, index - 127]));
      } else {
        parts.push(
          Buffer.from([0x40, name.length]),
          Buffer.from(name),
          Buffer.from([value.length]),
          Buffer.from(value),
        );
        this.#dynamicTable.unshift(`${name}:${value}`);
      }
    }
    const block = Buffer.concat(parts);
    if (this.#dynamicTable.length === tableSize) {
      // All headers are indexed at this point. The indexes stay valid until another path is inserted into the table.
      if (this.#blocksTableSize !== tableSize) this.#blocks.clear();
      this.#blocksTableSize = tableSize;
      this.#blocks.set(path, block);
    }
    return block;
  }

  #writeFrame(type: number, flags: number, streamId: number, payload: Uint8Array): void {
    const at = this.#beginFrame(type, flags, streamId, payload.length);
    this.#out.set(payload, at);
  }

  /** Writes a frame's header and reserves its payload. Returns the offset of the payload. */
  #beginFrame(type: number, flags: number, streamId: number, payloadBytes: number): number {
    this.#ensure(9 + payloadBytes);
    const at = this.#outEnd;
    writeUint32(this.#out, at, (payloadBytes << 8) | type);
    this.#out[at + 4] = flags;
    writeUint32(this.#out, at + 5, streamId);
    this.#outEnd = at + 9 + payloadBytes;
    return at + 9;
  }

  #write(bytes: Buffer): void {
    this.#ensure(bytes.length);
    bytes.copy(this.#out, this.#outEnd);
    this.#outEnd += bytes.length;
  }

  #ensure(bytes: number): void {
    if (this.#outEnd + bytes <= this.#out.length) return;
    const grown = Buffer.allocUnsafe(Math.max(this.#out.length * 2, this.#outEnd + bytes));
    this.#out.copy(grown, 0, 0, this.#outEnd);
    this.#out = grown;
  }
}

/** Reads three big-endian bytes, such as the payload length at the start of an HTTP/2 frame. */
function uint24At(buffer: Buffer, at: number): number {
  return (buffer[at]! << 16) | (buffer[at + 1]! << 8) | buffer[at + 2]!;
}

function writeUint32(buffer: Buffer, at: number, value: number): void {
  buffer[at] = value >>> 24;
  buffer[at + 1] = value >>> 16;
  buffer[at + 2] = value >>> 8;
  buffer[at + 3] = value;
}

function headersOf(path: string, token: string | null): [string, string][] {
  return [
    [":path", path],
    [":authority", "127.0.0.1:2379"],
    ["content-type", "application/grpc"],
    ["user-agent", "load/1"],
    ["te", "trailers"],
    ...(token === null ? [] : [["token", token] satisfies [string, string]]),
  ];
}

/** Validates the responses on one connection's streams with each call's {@link Call.accepts}. */
export class Verdicts {
  readonly #awaited: StreamMap<NonNullable<Call["accepts"]>>;
  readonly #refused = new Set<number>();

  /** `inFlight` is the usual number of open streams. */
  constructor(inFlight = 100) {
    this.#awaited = new StreamMap(inFlight);
  }

  begun(streamId: number, { accepts }: Call): void {
    if (accepts !== undefined) this.#awaited.add(streamId, accepts);
  }

  data(streamId: number, buffer: Buffer, start: number, end: number): void {
    const accepts = this.#awaited.take(streamId);
    if (accepts === undefined) return;
    if (!accepts(buffer, start, end)) this.#refused.add(streamId);
  }

  /** Returns true if the completed call has succeeded. */
  ended(streamId: number, hadData: boolean): boolean {
    if (!hadData) this.#awaited.take(streamId);
    return (this.#refused.size === 0 || !this.#refused.delete(streamId)) && hadData;
  }
}

/** Reassembles and counts one stream's gRPC messages from DATA frames, and optionally passes each to a callback. */
export class MessageReader {
  count = 0;
  #rest: Buffer | null = null;

  /** `onMessage` gets each whole message, borrowed until return. */
  push(
    buffer: Buffer,
    start: number,
    end: number,
    onMessage?: (buffer: Buffer, start: number, end: number) => void,
  ): void {
    let from = start;
    let to = end;
    let bytes = buffer;
    if (this.#rest !== null) {
      bytes = Buffer.concat([this.#rest, buffer.subarray(start, end)]);
      from = 0;
      to = bytes.length;
      this.#rest = null;
    }
    while (to - from >= 5) {
      const length = bytes.readUInt32BE(from + 1);
      if (to - from < 5 + length) break;
      this.count++;
      onMessage?.(bytes, from + 5, from + 5 + length);
      from += 5 + length;
    }
    if (from < to) this.#rest = Buffer.from(bytes.subarray(from, to));
  }
}

/**
 * The timeout of a one-off call. Such a call may be slow under load, but the result is meaningless if it never
 * completes.
 */
const ANSWER_LIMIT_MS = 600_000;

export interface OnceOptions {
  readonly limitMs?: number;
  readonly token?: string | null;
  readonly isTls?: boolean;
}

/**
 * Makes one call on a new connection. `take` receives the payloads of the response's DATA frames, borrowed until
 * return. Resolves when the response is complete, with the time at which the call was sent. Throws if there is no
 * response, if the connection fails, or after `limitMs`.
 */
export async function receive(
  port: number,
  { path, message }: Call,
  take: (buffer: Buffer, start: number, end: number) => void,
  { limitMs = ANSWER_LIMIT_MS, token = null, isTls = false }: OnceOptions = {},
): Promise<number> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const fail = (why: string): void => reject(new Error(`${path} on port ${port}: ${why}`));
  const timer = setTimeout(() => fail(`no answer within ${limitMs} ms`), limitMs);
  const sink: StreamSink = {
    data: (_streamId, buffer, start, end) => take(buffer, start, end),
    ended: (_streamId, hadData) => (hadData ? resolve() : fail("answered with an error")),
    lost: () => fail("the connection has gone"),
  };
  let connection: LoadConnection | undefined;
  try {
    connection = await LoadConnection.open(port, sink, isTls, token);
    const sentMs = performance.now();
    connection.call(path, message, true);
    connection.flush();
    await promise;
    return sentMs;
  } finally {
    clearTimeout(timer);
    connection?.close();
  }
}

/** Makes one call on a new connection, and returns the response message. Throws as {@link receive} does. */
export async function callOnce(port: number, call: Call, options?: OnceOptions): Promise<Buffer> {
  const frames: Buffer[] = [];
  await receive(port, call, (buffer, start, end) => frames.push(Buffer.from(buffer.subarray(start, end))), options);
  return Buffer.concat(frames).subarray(5);
}
