/** Low-level test clients that send raw bytes: frames over HTTP/2, and text over HTTP/1.1. */
import { ManualPlatform } from "@quorate/platform/simulated";
import { HpackDecoder } from "../hpack/decoder.ts";
import { literalBlock } from "../hpack/encoder.ts";
import type { BodyReader, ExchangeOwner, HttpExchange, HttpHandler } from "../http/exchange.ts";
import { clientPreface, FRAME_BYTES_MAX, FrameFlag, FrameType, readUint32, writeFrameHeader } from "../http2/frames.ts";
import type { RpcLimits } from "../limits.ts";
import type { AcceptedSocket } from "../server/method.ts";
import { RpcServer } from "../server/server.ts";
import type { ServerConnection } from "../server/server-connection.ts";
import { FakeSocket } from "./client-server-pair.ts";

export interface WireFrame {
  readonly type: number;
  readonly flags: number;
  readonly streamId: number;
  readonly payload: Buffer;
  /**
   * The decoded header fields of a HEADERS frame, with the values of a repeated name joined by ", ". Empty for other
   * frame types.
   */
  readonly fields: ReadonlyMap<string, string>;
}

export function frame(type: number, flags: number, streamId: number, payload: Uint8Array = none): Buffer {
  const bytes = Buffer.alloc(9 + payload.length);
  writeFrameHeader(bytes, 0, payload.length, type, flags, streamId);
  bytes.set(payload, 9);
  return bytes;
}

export function uint32(...values: number[]): Buffer {
  const bytes = Buffer.alloc(values.length * 4);
  values.forEach((value, i) => {
    bytes.writeUInt32BE(value >>> 0, i * 4);
  });
  return bytes;
}

export function settings(...entries: [id: number, value: number][]): Buffer {
  const payload = Buffer.alloc(entries.length * 6);
  entries.forEach(([id, value], i) => {
    payload.writeUInt16BE(id, i * 6);
    payload.writeUInt32BE(value >>> 0, i * 6 + 2);
  });
  return frame(FrameType.Settings, 0, 0, payload);
}

/** Returns a gRPC message with its five-byte prefix (compression flag and length). */
export function message(bytes: Uint8Array | string, compressed = 0): Buffer {
  const body = Buffer.from(bytes as Uint8Array);
  const framed = Buffer.alloc(5 + body.length);
  framed[0] = compressed;
  framed.writeUInt32BE(body.length, 1);
  body.copy(framed, 5);
  return framed;
}

export function requestFields(path: string, more: readonly (readonly [string, string])[] = []): [string, string][] {
  return [
    [":method", "POST"],
    [":scheme", "http"],
    [":path", path],
    [":authority", "test"],
    ["content-type", "application/grpc"],
    ["te", "trailers"],
    ...more.map(([name, value]): [string, string] => [name, value]),
  ];
}

/**
 * A test client that sends individual frames, legal or not, and reads the server's frames. It enforces no HTTP/2 rules,
 * so protocol and attack tests decide exactly what it sends.
 */
export class WirePeer {
  readonly socket: FakeSocket = new FakeSocket();
  readonly connection: ServerConnection;
  readonly #platform: ManualPlatform;
  readonly #decoder: HpackDecoder = new HpackDecoder();
  #rest: Buffer = none;

  constructor(server: RpcServer, platform: ManualPlatform, greet = true, accepted?: AcceptedSocket) {
    this.#platform = platform;
    this.connection = server.accept(this.socket.asDuplex(), undefined, accepted) as ServerConnection;
    if (!greet) return;
    this.send(clientPreface, settings());
    this.frames();
  }

  /**
   * Sends the bytes as one chunk, and lets the server finish its event-loop turn. The chunk is overwritten, as a shared
   * read buffer is.
   */
  send(...parts: Uint8Array[]): void {
    const chunk = Buffer.concat(parts);
    this.connection.receive(chunk);
    chunk.fill(0xee);
    this.#platform.turn();
  }

  headers(
    streamId: number,
    fields: readonly (readonly [string, string])[],
    flags: number = FrameFlag.EndHeaders,
  ): Buffer {
    return frame(FrameType.Headers, flags, streamId, literalBlock(fields));
  }

  /** Builds the frames of a complete unary request. */
  request(streamId: number, path: string, body: Uint8Array | string, more: [string, string][] = []): Buffer {
    const parts = [this.headers(streamId, requestFields(path, more))];
    const bytes = message(body);
    for (let at = 0; at < bytes.length; at += FRAME_BYTES_MAX) {
      const piece = bytes.subarray(at, at + FRAME_BYTES_MAX);
      const flags = at + piece.length === bytes.length ? FrameFlag.EndStream : 0;
      parts.push(frame(FrameType.Data, flags, streamId, piece));
    }
    return Buffer.concat(parts);
  }

  /** Returns the frames received since the last call. */
  frames(): WireFrame[] {
    this.#platform.turn();
    this.#rest = Buffer.concat([this.#rest, this.socket.take()]);
    const frames: WireFrame[] = [];
    while (this.#rest.length >= 9) {
      const length = this.#rest.readUIntBE(0, 3);
      if (this.#rest.length < 9 + length) break;
      const type = this.#rest[3]!;
      const payload = this.#rest.subarray(9, 9 + length);
      const fields = new Map<string, string>();
      if (type === FrameType.Headers) {
        this.#decoder.decode(payload, 0, payload.length, {
          field({ name, value }) {
            const before = fields.get(name);
            fields.set(name, before === undefined ? value : `${before}, ${value}`);
          },
        });
      }
      frames.push({ type, flags: this.#rest[4]!, streamId: this.#rest.readUInt32BE(5), payload, fields });
      this.#rest = this.#rest.subarray(9 + length);
    }
    return frames;
  }

  /** Summarizes the server's response in a few words, for comparison with a table of expectations. */
  verdict(): string {
    const words: string[] = [];
    for (const { type, flags, streamId, payload, fields } of this.frames()) {
      if (type === FrameType.GoAway) words.push(`goaway ${payload.readUInt32BE(4)}`);
      else if (type === FrameType.RstStream) words.push(`reset ${streamId} ${readUint32(payload, 0)}`);
      else if (type === FrameType.Headers && fields.has("grpc-status")) {
        words.push(`status ${streamId} ${fields.get("grpc-status")}`);
      } else if (type === FrameType.Headers && fields.get(":status") !== "200") {
        words.push(`http ${streamId} ${fields.get(":status")}`);
      } else if (type === FrameType.Ping && (flags & FrameFlag.Ack) !== 0) words.push("pong");
      else if (type === FrameType.Settings && (flags & FrameFlag.Ack) !== 0) words.push("settings ack");
    }
    return words.join(", ");
  }
}

const none: Buffer = Buffer.alloc(0);

/** Records a request and the body received so far, for the test to respond to. */
export class RecordedRequest implements BodyReader, ExchangeOwner {
  readonly exchange: HttpExchange;
  body = "";
  pieces = 0;
  hasEnded = false;
  isCancelled = false;
  isSideClosed = false;
  drains = 0;

  constructor(exchange: HttpExchange) {
    this.exchange = exchange;
    exchange.owner = this;
  }

  received(bytes: Buffer): void {
    this.body += bytes.toString("latin1");
    this.pieces++;
  }
  ended(): void {
    this.hasEnded = true;
  }
  cancelled(): void {
    this.isCancelled = true;
  }
  sideClosed(): void {
    this.isSideClosed = true;
  }
  drained(): void {
    this.drains++;
  }
}

export class Http1Fixture {
  readonly platform: ManualPlatform = new ManualPlatform();
  readonly socket: FakeSocket = new FakeSocket();
  readonly asked: RecordedRequest[] = [];
  /** The names of the connection hooks that were called, in order. */
  readonly uses: string[] = [];
  readonly reasons: string[] = [];
  readonly server: RpcServer;

  /** `handle` receives each request. By default the body is read and the request waits for the test to respond. */
  constructor(handle: HttpHandler | null = null, limits: Partial<RpcLimits> = {}) {
    this.server = new RpcServer({
      methods: new Map(),
      clock: this.platform,
      timers: this.platform,
      limits,
      hooks: { connectionClosed: (reason) => this.reasons.push(reason) },
    });
    const handler: HttpHandler = (exchange) => {
      const asked = new RecordedRequest(exchange);
      this.asked.push(asked);
      if (handle === null) exchange.readBody(asked);
      else handle(exchange);
    };
    this.server.acceptHttp1(this.socket.asDuplex(), new Uint8Array(), {
      handler,
      isTls: false,
      headMs: 20_000,
      hooks: {
        asked: () => this.uses.push("asked"),
        streams: () => this.uses.push("streams"),
        mayHaveGone: () => this.uses.push("mayHaveGone"),
        answered: () => this.uses.push("answered"),
      },
    });
  }

  /** Sends text of one byte per character, and lets the server work. */
  async send(text: string): Promise<void> {
    if (!this.socket.destroyed) this.socket.emit("data", Buffer.from(text, "latin1"));
    await this.settle();
  }

  /** Closes the client's side. */
  async end(): Promise<void> {
    this.socket.emit("end");
    await this.settle();
  }

  /** Returns the text that the server has sent since the last `heard` call. */
  async heard(): Promise<string> {
    await this.settle();
    return this.socket.take().toString("latin1");
  }

  /** Runs the simulated turns, and between them the real ticks on which node:http relies. */
  async settle(): Promise<void> {
    do await new Promise((resolve) => process.nextTick(resolve));
    while (this.platform.runTurn());
  }
}
