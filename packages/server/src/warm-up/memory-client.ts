/**
 * An in-memory gRPC client for the JIT warm-up. Its connection passes requests directly to the server and counts the
 * response bytes. It encodes headers as grpc-go does: as literals the first time, and then by their index in the HPACK
 * table.
 */
import { Buffer } from "node:buffer";
import { Duplex } from "node:stream";
import { clientPreface, type RpcServer } from "@quorate/rpc";

const FRAME_HEADER_BYTES = 9;
const MESSAGE_HEADER_BYTES = 5;
const FrameType = { Data: 0, Headers: 1, Settings: 4, WindowUpdate: 8 } as const;
const END_STREAM = 1;
const END_HEADERS = 4;
/** The first index of HPACK's dynamic table. */
const FIRST_DYNAMIC = 62;

class MemorySocket extends Duplex {
  writtenBytes = 0;

  override _read(): void {}

  override _write(bytes: Buffer, _encoding: string, done: (error?: Error | null) => void): void {
    this.writtenBytes += bytes.length;
    done();
  }
}

export class MemoryClient {
  readonly #socket = new MemorySocket();
  /** A mirror of the server's HPACK dynamic table, newest entry first. */
  readonly #table: string[] = [];
  readonly #blocks = new Map<string, Buffer>();
  #nextStreamId = 1;

  /** Resolves when the connection accepts requests. */
  static async connect(server: RpcServer): Promise<MemoryClient> {
    const client = new MemoryClient(server);
    // Wait one tick, because a Node stream starts flowing only one tick after its "data" listener is added.
    await new Promise<void>((resolve) => process.nextTick(resolve));
    return client;
  }

  private constructor(server: RpcServer) {
    server.accept(this.#socket, undefined, { isTcp: true });
    const window = Buffer.alloc(4);
    window.writeUInt32BE(2 ** 30);
    this.#push([
      clientPreface,
      frame(FrameType.Settings, 0, 0, Buffer.alloc(0)),
      frame(FrameType.WindowUpdate, 0, 0, window),
    ]);
  }

  /** The total number of response bytes received. */
  get responseBytes(): number {
    return this.#socket.writtenBytes;
  }

  /** Sends several calls of one message each, which the server receives as one chunk. */
  call(path: string, ...messages: readonly Uint8Array[]): void {
    this.#push(messages.flatMap((message) => this.#request(path, message, END_STREAM)));
  }

  /** Opens a stream with its first message and leaves it open. */
  open(path: string, message: Uint8Array): void {
    this.#push(this.#request(path, message, 0));
  }

  close(): void {
    this.#socket.destroy();
  }

  #request(path: string, message: Uint8Array, flags: number): Buffer[] {
    const streamId = this.#nextStreamId;
    this.#nextStreamId += 2;
    const data = Buffer.alloc(MESSAGE_HEADER_BYTES + message.length);
    data.writeUInt32BE(message.length, 1);
    data.set(message, MESSAGE_HEADER_BYTES);
    return [
      frame(FrameType.Headers, END_HEADERS, streamId, this.#headers(path)),
      frame(FrameType.Data, flags, streamId, data),
    ];
  }

  #push(parts: readonly Buffer[]): void {
    this.#socket.push(Buffer.concat(parts));
  }

  #headers(path: string): Buffer {
    const known = this.#blocks.get(path);
    if (known !== undefined) return known;
    const inserted = this.#table.length;
    const parts = [Buffer.from([0x83, 0x86])]; // The HPACK static table entries for `:method POST` and `:scheme http`.
    const headers = [`:path ${path}`, ":authority member", "content-type application/grpc", "te trailers"];
    for (const header of headers) {
      const at = this.#table.indexOf(header);
      if (at >= 0) {
        parts.push(Buffer.from([0x80 | (FIRST_DYNAMIC + at)]));
        continue;
      }
      const [name, value] = header.split(" ") as [string, string];
      parts.push(Buffer.from([0x40, name.length]), Buffer.from(name), Buffer.from([value.length]), Buffer.from(value));
      this.#table.unshift(header);
    }
    // New entries in the HPACK table shift the indexes of the old entries, which invalidates the cached header blocks.
    if (this.#table.length > inserted) this.#blocks.clear();
    else this.#blocks.set(path, Buffer.concat(parts));
    return Buffer.concat(parts);
  }
}

function frame(type: number, flags: number, streamId: number, payload: Uint8Array): Buffer {
  const bytes = Buffer.alloc(FRAME_HEADER_BYTES + payload.length);
  bytes.writeUIntBE(payload.length, 0, 3);
  bytes[3] = type;
  bytes[4] = flags;
  bytes.writeUInt32BE(streamId, 5);
  bytes.set(payload, FRAME_HEADER_BYTES);
  return bytes;
}
