import assert from "node:assert/strict";
import { connect as connectH2 } from "node:http2";
import { type AddressInfo, connect, createServer } from "node:net";
import { test } from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { ManualTime, turns } from "@quorate/platform/testing";
import type { HttpRequest } from "../http/exchange.ts";
import { FrameFlag, FrameType } from "../http2/frames.ts";
import { frame, requestFields, settings, uint32, WirePeer } from "../testing/raw-client.ts";
import type { Method } from "./method.ts";
import { RpcServer } from "./server.ts";

const time = new ManualTime();

const BODY = "x".repeat(200_000);

/**
 * Calls `run` with the port of a server that responds to every non-gRPC request with {@link BODY}, and with the
 * requests it received.
 */
async function withServer(run: (port: number, seen: HttpRequest[], server: RpcServer) => Promise<void>): Promise<void> {
  const seen: HttpRequest[] = [];
  const server = new RpcServer({
    methods: new Map([
      ["/t.T/Echo", { kind: "unary", handle: (call, buffer, start, end) => call.respond(buffer, start, end) }],
    ]),
    clock: time,
    timers: time,
    plainHandler: (exchange) => {
      seen.push(exchange.request);
      exchange.respond(503, { "content-type": "text/plain" }, BODY);
    },
  });
  const listener = createServer((socket) => server.accept(socket, undefined, { isTcp: true }));
  await new Promise<void>((resolve) => listener.listen(0, "127.0.0.1", resolve));
  try {
    await run((listener.address() as AddressInfo).port, seen, server);
  } finally {
    server.close();
    listener.close();
  }
}

test("a GET over HTTP/2 is answered with status, headers and a body larger than the window", async () => {
  await withServer(async (port, seen, server) => {
    const session = connectH2(`http://127.0.0.1:${port}`);
    const { status, body } = await new Promise<{ status: number; body: string }>((resolve, reject) => {
      const request = session.request({ ":path": "/health?x=1", origin: "http://o" });
      let status = 0;
      let body = "";
      request.setEncoding("utf8");
      request.on("response", (headers) => {
        status = Number(headers[":status"]);
      });
      request.on("data", (chunk: string) => {
        body += chunk;
      });
      request.on("end", () => resolve({ status, body }));
      request.on("error", reject);
    });
    assert.equal(status, 503);
    assert.ok(body === BODY, "the body came whole");
    const { method, target, host, isTls, version } = seen[0]!;
    assert.deepEqual([method, target, host], ["GET", "/health?x=1", `127.0.0.1:${port}`]);
    assert.deepEqual([isTls, version, seen[0]!.header("origin")], [false, "2", "http://o"]);
    assert.ok(seen[0]!.names().includes("origin"));
    session.close();
    await new Promise((resolve) => session.once("close", resolve));
    assert.equal(server.streamCount, 0);
  });
});

test("a HEAD has no body, and a POST is gRPC only by its content type", async () => {
  await withServer(async (port, seen) => {
    const session = connectH2(`http://127.0.0.1:${port}`);
    const statusOf = (method: string): Promise<string> =>
      new Promise((resolve, reject) => {
        const request = session.request({ ":method": method, ":path": "/t.T/Echo", "content-type": "text/html" });
        let answer = "";
        request.on("response", (headers) => {
          answer = `${headers[":status"]} ${headers["content-length"] ?? ""}`;
        });
        let bytes = 0;
        request.on("data", (chunk: Buffer) => {
          bytes += chunk.length;
        });
        request.on("end", () => resolve(bytes === 0 ? answer : `${answer} ${bytes} bytes`));
        request.on("error", reject);
        request.end();
      });
    assert.equal(await statusOf("HEAD"), `503 ${BODY.length}`);
    assert.equal(await statusOf("POST"), `503 ${BODY.length} ${BODY.length} bytes`);
    assert.equal(seen.length, 2);
    session.close();
  });
});

test("the rest of a rejected request is read, up to one window", () => {
  const platform = new ManualPlatform();
  const server = new RpcServer({ methods: new Map(), clock: platform, timers: platform });
  const peer = new WirePeer(server, platform);
  const post = requestFields("/upload").filter(([name]) => name !== "content-type");
  const piece = frame(FrameType.Data, 0, 1, Buffer.alloc(16_000));
  peer.send(peer.headers(1, post));
  assert.equal(peer.verdict(), "status 1 3");
  for (let i = 0; i < 4; i++) peer.send(piece);
  assert.equal(peer.verdict(), "");
  peer.send(piece);
  assert.equal(peer.verdict(), "reset 1 0", "without an error: nobody needs the rest");
  // A short request completes without a reset.
  peer.send(peer.headers(3, post), frame(FrameType.Data, FrameFlag.EndStream, 3, Buffer.alloc(100)));
  assert.equal(peer.verdict(), "status 3 3");
  assert.equal(server.streamCount, 0);
});

test("responses on a TCP socket are correct whether or not the peer keeps up", async () => {
  // The slab is reused if the kernel accepted the whole write, and otherwise handed to the socket.
  await withServer(async (port) => {
    const socket = connect(port, "127.0.0.1");
    const session = connectH2("http://127.0.0.1", {
      createConnection: () => socket,
      settings: { initialWindowSize: 2 ** 24 },
    });
    await new Promise((resolve) => session.once("connect", resolve));
    session.setLocalWindowSize(2 ** 26);
    const calls = Array.from({ length: 300 }, (_, i) => {
      const message = Buffer.alloc(5 + 3000, i & 0xff);
      message.writeUInt8(0, 0);
      message.writeUInt32BE(3000, 1);
      return new Promise<void>((resolve, reject) => {
        const request = session.request({
          ":method": "POST",
          ":path": "/t.T/Echo",
          "content-type": "application/grpc",
          te: "trailers",
        });
        const parts: Buffer[] = [];
        request.on("data", (chunk: Buffer) => parts.push(chunk));
        request.on("end", () => {
          if (Buffer.concat(parts).equals(message)) resolve();
          else reject(new Error(`answer ${i} differs`));
        });
        request.on("error", reject);
        request.end(message);
      });
    });
    // Not reading for a while fills the kernel's buffers.
    socket.pause();
    await turns(200);
    socket.resume();
    await Promise.all(calls);
    session.close();
  });
});

test("non-gRPC requests share the time budget, and those cancelled while waiting are not handled", () => {
  const platform = new ManualPlatform();
  let handled = 0;
  const standing = platform.monotonicMs.bind(platform);
  // Each takes 4 ms.
  platform.monotonicMs = () => standing() + 4 * handled;
  const server = new RpcServer({
    methods: new Map(),
    clock: platform,
    timers: platform,
    plainHandler: (exchange) => {
      handled++;
      exchange.respond(200, {}, "x");
    },
  });
  const peer = new WirePeer(server, platform);
  const get = [
    [":method", "GET"],
    [":scheme", "http"],
    [":path", "/metrics"],
    [":authority", "localhost"],
  ] as [string, string][];
  const ids = Array.from({ length: 100 }, (_, i) => 1 + 2 * i);
  const flags = FrameFlag.EndHeaders | FrameFlag.EndStream;
  peer.socket.emit("data", Buffer.concat(ids.map((id) => peer.headers(id, get, flags))));
  assert.equal(handled, 3);
  const resets = ids.slice(0, 99).map((id) => frame(FrameType.RstStream, 0, id, Buffer.alloc(4)));
  peer.socket.emit("data", Buffer.concat(resets));
  platform.runTurn();
  assert.equal(handled, 4);
  assert.equal(server.streamCount, 0);
  peer.socket.destroy();
});

const getMetrics: readonly [string, string][] = [
  [":method", "GET"],
  [":scheme", "http"],
  [":path", "/metrics"],
  [":authority", "localhost"],
];

test("response bodies are produced only as fast as the client reads them", () => {
  const platform = new ManualPlatform();
  let made = 0;
  const server = new RpcServer({
    methods: new Map(),
    clock: platform,
    timers: platform,
    limits: { streamHighWaterBytes: 50_000 },
    plainHandler: (exchange) => {
      made++;
      exchange.respond(200, {}, "x".repeat(20_000));
    },
  });
  const peer = new WirePeer(server, platform);
  const ids = Array.from({ length: 100 }, (_, i) => 1 + 2 * i);
  const flags = FrameFlag.EndHeaders | FrameFlag.EndStream;
  peer.send(settings([4, 0]), ...ids.map((id) => peer.headers(id, getMetrics, flags)));
  assert.equal(made, 3);
  peer.send(frame(FrameType.RstStream, 0, 1, uint32(8)));
  assert.equal(made, 4, "one is given up");
  peer.send(frame(FrameType.WindowUpdate, 0, 0, uint32(10_000_000)), settings([4, 20_000]));
  assert.equal(made, 100);
  assert.equal(server.streamCount, 0);
  peer.socket.destroy();
});

test("the client that holds most of the response memory is evicted when another client needs memory", () => {
  const platform = new ManualPlatform();
  const echo: Method = {
    kind: "unary",
    handle: (call, buffer, start, end) => call.respond(buffer, start, end),
  };
  const reasons: string[] = [];
  const server = new RpcServer({
    methods: new Map([["/t.T/Echo", echo]]),
    clock: platform,
    timers: platform,
    limits: { maxUnsentBytes: 400_000 },
    hooks: { connectionClosed: (reason) => reasons.push(reason) },
    plainHandler: (exchange) => exchange.respond(200, {}, "x".repeat(20_000)),
  });
  // Small responses are queued without a memory budget check.
  const greedy = new WirePeer(server, platform);
  greedy.send(settings([4, 0]));
  for (let i = 0; i < 500; i++) greedy.send(greedy.request(1 + 2 * i, "/t.T/Echo", "x".repeat(1000)));
  greedy.frames();
  const other = new WirePeer(server, platform);
  other.send(other.headers(1, getMetrics, FrameFlag.EndHeaders | FrameFlag.EndStream));
  const bodyBytes = other.frames().reduce((sum, { type, payload }) => sum + (type === 0 ? payload.length : 0), 0);
  assert.equal(bodyBytes, 20_000);
  assert.equal(greedy.verdict(), "goaway 11");
  greedy.socket.destroy();
  assert.deepEqual(reasons, ["memory"]);
  other.socket.destroy();
});
