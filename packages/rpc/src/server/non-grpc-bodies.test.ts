/** Frame-level tests of non-gRPC request bodies and streamed responses. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import type { HttpExchange, HttpHandler } from "../http/exchange.ts";
import { FrameFlag, FrameType } from "../http2/frames.ts";
import type { RpcLimits } from "../limits.ts";
import { frame, settings, uint32, type WireFrame, WirePeer } from "../testing/raw-client.ts";
import type { AcceptedSocket } from "./method.ts";
import { RpcServer } from "./server.ts";

const { EndHeaders, EndStream } = FrameFlag;
const WINDOW = 65_535;

class Scene {
  readonly exchanges: HttpExchange[] = [];
  readonly server: RpcServer;
  readonly peer: WirePeer;
  readonly heard: string[] = [];

  constructor(handler: HttpHandler = () => {}, limits: Partial<RpcLimits> = {}, accepted?: AcceptedSocket) {
    const platform = new ManualPlatform();
    this.server = new RpcServer({
      methods: new Map(),
      clock: platform,
      timers: platform,
      limits,
      plainHandler: (exchange) => {
        this.exchanges.push(exchange);
        exchange.owner = { cancelled: () => this.heard.push("cancelled"), drained: () => this.heard.push("drained") };
        handler(exchange);
      },
    });
    this.peer = new WirePeer(this.server, platform, true, accepted);
  }

  ask(id: number, method = "GET", more: [string, string][] = []): void {
    const flags = method === "PUT" ? EndHeaders : EndHeaders | EndStream;
    const pseudo: [string, string][] = [
      [":method", method],
      [":scheme", "http"],
      [":path", "/kv/a"],
      [":authority", "localhost"],
    ];
    this.peer.send(this.peer.headers(id, [...pseudo, ...more], flags));
  }

  upload(id: number, bytes: number, endsStream = false): void {
    for (let left = bytes; left > 0; left -= 16_384) {
      const isLast = left <= 16_384;
      const piece = Buffer.alloc(Math.min(left, 16_384), "u");
      this.peer.send(frame(FrameType.Data, isLast && endsStream ? EndStream : 0, id, piece));
    }
  }

  /** Returns the window granted on a stream since the last call. */
  granted(id: number): number {
    const updates = this.peer.frames().filter((one) => one.type === FrameType.WindowUpdate && one.streamId === id);
    return updates.reduce((sum, { payload }) => sum + payload.readUInt32BE(0), 0);
  }
}

function sizeOf(frames: readonly WireFrame[]): number {
  return frames.reduce((sum, { type, payload }) => sum + (type === FrameType.Data ? payload.length : 0), 0);
}

test("a body is buffered until it has a reader, and the client is granted no more window", () => {
  const fixture = new Scene();
  fixture.ask(1, "PUT");
  fixture.upload(1, WINDOW);
  assert.equal(fixture.granted(1), 0);
  const [exchange] = fixture.exchanges;
  let received = 0;
  exchange!.readBody({
    received: (piece) => {
      received += piece.length;
    },
    ended: () => exchange!.respond(200, {}, String(received)),
  });
  assert.equal(received, WINDOW);
  assert.equal(fixture.granted(1), WINDOW);
  exchange!.pauseBody();
  fixture.upload(1, 40_000);
  assert.equal(fixture.granted(1), 0, "nobody reads");
  exchange!.resumeBody();
  assert.equal(fixture.granted(1), 40_000);
  fixture.upload(1, 10, true);
  const [head, body] = fixture.peer.frames();
  assert.equal(head!.fields.get("content-length"), "6");
  assert.equal(body!.payload.toString(), String(WINDOW + 40_010));
  assert.equal(fixture.server.streamCount, 0);
  fixture.peer.socket.destroy();
});

test("a body that is complete before readBody ends immediately", () => {
  const fixture = new Scene();
  fixture.ask(1, "PUT");
  fixture.upload(1, 10, true);
  const heard: string[] = [];
  fixture.exchanges[0]!.readBody({ received: (piece) => heard.push(String(piece)), ended: () => heard.push("end") });
  assert.deepEqual(heard, ["u".repeat(10), "end"]);
  fixture.peer.socket.destroy();
});

test("bodies without a reader count against the budget for incomplete messages", () => {
  const fixture = new Scene(undefined, { maxTornBytes: 300_000, maxMessageBytes: 1000 });
  for (let id = 1; id < 11; id += 2) {
    fixture.ask(id, "PUT");
    fixture.upload(id, 50_000);
  }
  const refused = fixture.peer.frames().filter(({ fields }) => fields.get(":status") === "503");
  assert.ok(refused.length > 0);
  assert.equal(fixture.heard.length, refused.length);
  assert.equal(fixture.exchanges.filter(({ isOpen }) => isOpen).length, 5 - refused.length);
  fixture.peer.socket.destroy();
});

test("a client may finish a short request body after the response, but not a long one", () => {
  const fixture = new Scene((exchange) => exchange.respond(403, {}, "no"));
  fixture.ask(1, "PUT");
  fixture.upload(1, 40_000, true);
  assert.equal(fixture.peer.verdict(), "http 1 403");
  fixture.ask(3, "PUT");
  fixture.upload(3, 60_000);
  assert.equal(fixture.peer.verdict(), "http 3 403");
  fixture.upload(3, 10_000);
  assert.equal(fixture.peer.verdict(), "reset 3 0");
  assert.equal(fixture.server.streamCount, 0);
  fixture.peer.socket.destroy();
});

test("a streamed response is sent no faster than its client reads", () => {
  const fixture = new Scene(undefined, { streamHighWaterBytes: 50_000 });
  fixture.peer.send(settings([4, 0]));
  fixture.ask(1);
  const [exchange] = fixture.exchanges;
  exchange!.begin(200, { "x-text": "a\r\nb: ü€" });
  assert.equal(exchange!.send("x".repeat(40_000)), true);
  assert.equal(exchange!.send(Buffer.alloc(20_000)), false);
  assert.equal(exchange!.queuedBytes, 60_000);
  assert.equal(
    fixture.peer
      .frames()
      .find(({ streamId }) => streamId === 1)!
      .fields.get("x-text"),
    "a??b: ü?",
  );
  fixture.peer.send(settings([4, 20_000]));
  assert.deepEqual(fixture.heard, []);
  fixture.peer.send(settings([4, 60_000]));
  assert.deepEqual(fixture.heard, ["drained"]);
  exchange!.send("last");
  exchange!.end();
  assert.equal(exchange!.isOpen, false);
  fixture.peer.send(frame(FrameType.WindowUpdate, 0, 1, uint32(100)));
  const frames = fixture.peer.frames();
  assert.equal(sizeOf(frames), 60_004);
  assert.equal(frames.at(-1)!.flags, EndStream);
  assert.equal(fixture.server.streamCount, 0);
  fixture.peer.socket.destroy();
});

test("stalled streamed responses block other requests only when there are many", () => {
  const fixture = new Scene(
    (exchange) => {
      exchange.begin(200, {});
      exchange.send("x".repeat(2000));
    },
    { streamHighWaterBytes: 1000 },
  );
  fixture.peer.send(settings([4, 0]));
  for (let i = 0; i < 100; i++) fixture.ask(1 + 2 * i);
  assert.equal(fixture.exchanges.length, 16);
  fixture.peer.send(frame(FrameType.RstStream, 0, 1, uint32(8)));
  assert.equal(fixture.exchanges.length, 17);
  fixture.peer.send(frame(FrameType.WindowUpdate, 0, 0, uint32(1_000_000)), settings([4, 10_000]));
  assert.equal(fixture.exchanges.length, 100);
  fixture.peer.socket.destroy();
});

test("the owner is notified when a client cancels, and the client detects an aborted response", () => {
  const fixture = new Scene((exchange) => exchange.begin(200, {}));
  fixture.ask(1);
  fixture.peer.send(frame(FrameType.RstStream, 0, 1, uint32(8)));
  assert.deepEqual(fixture.heard, ["cancelled"]);
  assert.equal(fixture.exchanges[0]!.send("x"), false);
  fixture.ask(3);
  fixture.exchanges[1]!.cutOff();
  assert.equal(fixture.peer.verdict(), "reset 3 2");
  fixture.ask(5);
  fixture.exchanges[2]!.respond(500, {}, "too late for another status");
  assert.equal(fixture.peer.verdict(), "reset 5 2");
  assert.deepEqual(fixture.heard, ["cancelled"]);
  fixture.peer.socket.destroy();
});

test("a response has its own headers and the common headers, even with the same name", () => {
  const fixture = new Scene((exchange) => {
    exchange.commonHeaders = { vary: "origin" };
    exchange.respond(200, { vary: "accept-encoding" }, "");
  });
  fixture.ask(1);
  const [head] = fixture.peer.frames().filter(({ type }) => type === FrameType.Headers);
  assert.equal(head!.fields.get("vary"), "origin, accept-encoding");
  fixture.peer.socket.destroy();
});

test("bodiless responses have no body, and no content-length except for HEAD", () => {
  const fixture = new Scene((exchange) => exchange.respond(Number(exchange.request.header("x-status")), {}, "body"));
  const said: string[] = [];
  for (const [i, [method, status]] of [
    ["HEAD", "200"],
    ["GET", "204"],
    ["GET", "304"],
  ].entries()) {
    fixture.ask(1 + 2 * i, method, [["x-status", status!]]);
    const frames = fixture.peer.frames();
    said.push(`${status} ${frames[0]!.fields.get("content-length")} ${sizeOf(frames)}`);
  }
  assert.deepEqual(said, ["200 4 0", "204 undefined 0", "304 undefined 0"]);
  fixture.peer.socket.destroy();
});

test("a gRPC-only port rejects other requests, and an HTTP-only port does not serve gRPC", () => {
  const answer: HttpHandler = (exchange) => exchange.respond(404, {}, exchange.request.header("content-type") ?? "");
  const call: [string, string][] = [["content-type", "application/grpc"]];
  const grpc = new Scene(answer, {}, { traffic: "grpc" });
  grpc.ask(1);
  grpc.ask(3, "POST", call);
  assert.equal(grpc.peer.verdict(), "status 1 3, status 3 12");
  const http = new Scene(answer, {}, { traffic: "http", isTls: true });
  http.ask(1, "POST", call);
  assert.equal(http.peer.verdict(), "http 1 404");
  assert.equal(http.exchanges[0]!.request.isTls, true);
  for (const { peer } of [grpc, http]) peer.socket.destroy();
});

test("repeated headers are joined, and Host substitutes for :authority", () => {
  const fixture = new Scene();
  const head: [string, string][] = [
    [":method", "PUT"],
    [":scheme", "http"],
    [":path", "/"],
    ["host", "a:1"],
    ["if-match", '"1"'],
    ["content-length", "0"],
    ["if-match", '"2"'],
  ];
  fixture.peer.send(fixture.peer.headers(1, head, EndHeaders | EndStream));
  const { request } = fixture.exchanges[0]!;
  assert.deepEqual([request.host, request.header("if-match")], ["a:1", '"1", "2"']);
  assert.deepEqual([request.header("content-length"), request.header("range")], ["0", undefined]);
  fixture.peer.socket.destroy();
});
