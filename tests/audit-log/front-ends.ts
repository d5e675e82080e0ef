/** Sends one request through each front end, and reports what the client saw of it. */
import { Agent, type IncomingMessage, request as plainRequest } from "node:http";
import { Agent as TlsAgent, request as tlsRequest } from "node:https";
import { connect } from "node:net";
import type { Duplex } from "node:stream";
import { type ConnectionOptions, connect as connectTls } from "node:tls";
import type { MethodRow } from "@quorate/api";
import { EXTENSION_MESSAGE_TYPES, MESSAGE_TYPES, type MessageType } from "@quorate/api/messages";
import { RpcClient } from "@quorate/rpc";
import { machineClock, machineTimers } from "../harness/rpc.ts";

export interface Seen {
  /** The error text, or the reason for which a watcher was canceled; null on success. */
  readonly error: string | null;
  /** The revision in the response's header; 0 if it has none. */
  readonly revision: number;
  readonly status?: number;
  readonly token?: string | undefined;
}

interface Response {
  readonly header?: { readonly revision?: number | string };
  readonly cancelReason?: string;
  readonly cancel_reason?: string;
  readonly token?: string;
}

function typeOf(name: string): MessageType<object> {
  return MESSAGE_TYPES.get(name) ?? EXTENSION_MESSAGE_TYPES.get(name)!;
}

function seenOf({ header, cancelReason, cancel_reason, token }: Response): Seen {
  return { error: cancelReason || cancel_reason || null, revision: Number(header?.revision ?? 0), token };
}

function jsonOf(request: object): string {
  return JSON.stringify(request, (_, value: unknown) =>
    value instanceof Uint8Array
      ? Buffer.from(value).toString("base64")
      : typeof value === "bigint"
        ? `${value}`
        : value,
  );
}

function seenInJson(text: string): Seen {
  if (!text.startsWith("{")) return { error: text, revision: 0 };
  const parsed = JSON.parse(text);
  const error = parsed.error?.message ?? parsed.message;
  return error === undefined ? seenOf(parsed.result ?? parsed) : { error, revision: 0 };
}

/** Returns the first complete text message in a server's WebSocket frames, or null if more must arrive. */
function messageIn(frames: Buffer): string | null {
  let text = "";
  for (let at = 0; at + 2 <= frames.length;) {
    const short = frames[at + 1]!;
    const start = at + (short < 126 ? 2 : short === 126 ? 4 : 10);
    if (start > frames.length) break;
    const end =
      start + (short < 126 ? short : short === 126 ? frames.readUInt16BE(at + 2) : frames.readUInt32BE(at + 6));
    if (end > frames.length) break;
    text += frames.toString("utf8", start, end);
    if (frames[at]! >= 0x80) return text;
    at = end;
  }
  return null;
}

/** The connections of one client to one port. A stream is abandoned after its first message. */
export class FrontEnds implements Disposable {
  readonly #port: number;
  readonly #agent: Agent;
  readonly #isTls: boolean;
  readonly #rpc: RpcClient;

  constructor(port: number, tls: ConnectionOptions | null = null) {
    const host = "127.0.0.1";
    this.#port = port;
    this.#isTls = tls !== null;
    this.#agent = tls === null ? new Agent({ keepAlive: true }) : new TlsAgent({ ...tls, keepAlive: true });
    this.#rpc = new RpcClient({
      connect: () =>
        tls === null
          ? connect({ host, port, noDelay: true })
          : connectTls({ ...tls, host, port, ALPNProtocols: ["h2"] }).setNoDelay(),
      authority: `${host}:${port}`,
      clock: machineClock,
      timers: machineTimers,
    });
  }

  grpc(row: MethodRow, request: object, token?: string): Promise<Seen> {
    const bytes = typeOf(row.request).encode(request);
    return new Promise((resolve) => {
      const call = this.#rpc.stream(row.path, token === undefined ? {} : { metadata: [["token", token]] }, {
        message: (_call, buffer, start, end) => {
          resolve(seenOf(typeOf(row.response).decode(buffer, start, end)));
          if (row.kind !== "unary") call.cancel();
        },
        ended: (_call, error) => resolve({ error: error?.message ?? null, revision: 0 }),
      });
      call.send(bytes, 0, bytes.length);
      if (row.kind !== "bidi") call.halfClose();
    });
  }

  async json(path: string, request: object, token?: string): Promise<Seen> {
    const { text } = await this.http(
      "POST",
      path,
      token === undefined ? {} : { authorization: token },
      jsonOf(request),
    );
    return seenInJson(text);
  }

  /** A `request` that is a string is sent unchanged. */
  async websocket(path: string, request: object | string, token?: string): Promise<Seen> {
    const headers = {
      connection: "upgrade",
      upgrade: "websocket",
      "sec-websocket-version": "13",
      "sec-websocket-key": Buffer.alloc(16).toString("base64"),
      ...(token !== undefined && { "sec-websocket-protocol": `Bearer, ${token}` }),
    };
    const message = typeof request === "string" ? request : jsonOf(request);
    return seenInJson((await this.http("GET", path, headers, message)).text);
  }

  /** Resolves with the first line of the response. After an upgrade, `body` and the response are WebSocket messages. */
  http(
    method: string,
    path: string,
    headers: Readonly<Record<string, string>> = {},
    body = "",
  ): Promise<{ readonly status: number; readonly text: string; readonly revision: number }> {
    return new Promise((resolve, reject) => {
      const options = { host: "127.0.0.1", port: this.#port, agent: this.#agent, method, path, headers };
      const request = (this.#isTls ? tlsRequest : plainRequest)(options, (response: IncomingMessage) => {
        let text = "";
        const revision = Number(response.headers["store-revision"] ?? 0);
        const done = (): void => resolve({ status: response.statusCode!, text: text.split("\n")[0]!, revision });
        response.setEncoding("utf8").on("end", done).on("error", done);
        response.on("data", (chunk: string) => {
          text += chunk;
          if (!text.includes("\n") || response.headers["content-length"] !== undefined) return;
          done();
          request.destroy();
        });
      });
      request.on("error", reject).on("upgrade", (_response, socket: Duplex) => {
        const { length } = Buffer.from(body);
        // The mask is zero, so the payload is sent unchanged.
        const head = length < 126 ? [0x81, 0x80 | length] : [0x81, 0x80 | 126, length >> 8, length & 0xff];
        socket.write(Buffer.concat([Buffer.from([...head, 0, 0, 0, 0]), Buffer.from(body)]));
        let frames = Buffer.alloc(0);
        socket.on("error", reject).on("data", (chunk: Buffer) => {
          frames = Buffer.concat([frames, chunk]);
          const text = messageIn(frames);
          if (text === null) return;
          resolve({ status: 101, text, revision: 0 });
          socket.destroy();
        });
      });
      request.end(method === "PUT" || method === "POST" ? body : undefined);
    });
  }

  [Symbol.dispose](): void {
    this.#rpc.close();
    this.#agent.destroy();
  }
}
