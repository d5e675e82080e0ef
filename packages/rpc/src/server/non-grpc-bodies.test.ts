/** Bodies of requests that are not gRPC, and answers in pieces, frame by frame. */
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
    const world = new ManualPlatform();
    this.server = new RpcServer({
      methods: new Map(),
      clock: world,
      timers: world,
      limits,
      plainHandler: (exchange) => {
        this.exchanges.push(exchange);
        exchange.owner = { cancelled: () => this.heard.push("cancelled"), drained: () => this.heard.push("drained") };
        handler(exchange);
      },
    });
    this.peer = new WirePeer(this.server, world, true, accepted);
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

  /** How much more the server lets the client send on a stream since the last look. */
  granted(id: number): number {
    const updates = this.peer.frames().filter((one) => one.type === FrameType.WindowUpdate && one.streamId === id);
    return updates.reduce((sum, { payload }) => sum + payload.readUInt32BE(0), 0);
  }
}

function sizeOf(frames: readonly WireFrame[]): number {
  return frames.reduce((sum, { type, payload }) => sum + (type === FrameType.Data ? payload.length : 0), 0);
}

test("a body waits for its reader, and the client with the rest of it", () => {
  const scene = new Scene();
  scene.ask(1, "PUT");
  scene.upload(1, WINDOW);
  assert.equal(scene.granted(1), 0);
  const [exchange] = scene.exchanges;
  let received = 0;
  exchange!.readBody({
    received: (piece) => {
      received += piece.length;
    },
    ended: () => exchange!.respond(200, {}, String(received)),
  });
  assert.equal(received, WINDOW);
  assert.equal(scene.granted(1), WINDOW);
  exchange!.pauseBody();
  scene.upload(1, 40_000);
  assert.equal(scene.granted(1), 0, "nobody reads");
  exchange!.resumeBody();
  assert.equal(scene.granted(1), 40_000);
  scene.upload(1, 10, true);
  const [head, body] = scene.peer.frames();
  assert.equal(head!.fields.get("content-length"), "6");
  assert.equal(body!.payload.toString(), String(WINDOW + 40_010));
  assert.equal(scene.server.streamCount, 0);
  scene.peer.socket.destroy();
});

test("a body that is complete before its reader comes ends at once", () => {
  const scene = new Scene();
  scene.ask(1, "PUT");
  scene.upload(1, 10, true);
  const heard: string[] = [];
  scene.exchanges[0]!.readBody({ received: (piece) => heard.push(String(piece)), ended: () => heard.push("end") });
  assert.deepEqual(heard, ["u".repeat(10), "end"]);
  scene.peer.socket.destroy();
});

test("bodies that wait for a reader share the memory for what has not ended", () => {
  const scene = new Scene(undefined, { maxTornBytes: 300_000, maxMessageBytes: 1000 });
  for (let id = 1; id < 11; id += 2) {
    scene.ask(id, "PUT");
    scene.upload(id, 50_000);
  }
  const refused = scene.peer.frames().filter(({ fields }) => fields.get(":status") === "503");
  assert.ok(refused.length > 0);
  assert.equal(scene.heard.length, refused.length);
  assert.equal(scene.exchanges.filter(({ isOpen }) => isOpen).length, 5 - refused.length);
  scene.peer.socket.destroy();
});

test("a client may finish what it sends after its answer, unless that is long", () => {
  const scene = new Scene((exchange) => exchange.respond(403, {}, "no"));
  scene.ask(1, "PUT");
  scene.upload(1, 40_000, true);
  assert.equal(scene.peer.verdict(), "http 1 403");
  scene.ask(3, "PUT");
  scene.upload(3, 60_000);
  assert.equal(scene.peer.verdict(), "http 3 403");
  scene.upload(3, 10_000);
  assert.equal(scene.peer.verdict(), "reset 3 0");
  assert.equal(scene.server.streamCount, 0);
  scene.peer.socket.destroy();
});

test("an answer in pieces goes no faster than its client reads", () => {
  const scene = new Scene(undefined, { streamHighWaterBytes: 50_000 });
  scene.peer.send(settings([4, 0]));
  scene.ask(1);
  const [exchange] = scene.exchanges;
  exchange!.begin(200, { "x-text": "a\r\nb: ü€" });
  assert.equal(exchange!.send("x".repeat(40_000)), true);
  assert.equal(exchange!.send(Buffer.alloc(20_000)), false);
  assert.equal(exchange!.queuedBytes, 60_000);
  assert.equal(
    scene.peer
      .frames()
      .find(({ streamId }) => streamId === 1)!
      .fields.get("x-text"),
    "a??b: ü?",
  );
  scene.peer.send(settings([4, 20_000]));
  assert.deepEqual(scene.heard, []);
  scene.peer.send(settings([4, 60_000]));
  assert.deepEqual(scene.heard, ["drained"]);
  exchange!.send("last");
  exchange!.end();
  assert.equal(exchange!.isOpen, false);
  scene.peer.send(frame(FrameType.WindowUpdate, 0, 1, uint32(100)));
  const frames = scene.peer.frames();
  assert.equal(sizeOf(frames), 60_004);
  assert.equal(frames.at(-1)!.flags, EndStream);
  assert.equal(scene.server.streamCount, 0);
  scene.peer.socket.destroy();
});

test("answers in pieces that are not read keep others waiting only when they are many", () => {
  const scene = new Scene(
    (exchange) => {
      exchange.begin(200, {});
      exchange.send("x".repeat(2000));
    },
    { streamHighWaterBytes: 1000 },
  );
  scene.peer.send(settings([4, 0]));
  for (let i = 0; i < 100; i++) scene.ask(1 + 2 * i);
  assert.equal(scene.exchanges.length, 16);
  scene.peer.send(frame(FrameType.RstStream, 0, 1, uint32(8)));
  assert.equal(scene.exchanges.length, 17);
  scene.peer.send(frame(FrameType.WindowUpdate, 0, 0, uint32(1_000_000)), settings([4, 10_000]));
  assert.equal(scene.exchanges.length, 100);
  scene.peer.socket.destroy();
});

test("a client that leaves is told of, and one whose answer is cut off notices", () => {
  const scene = new Scene((exchange) => exchange.begin(200, {}));
  scene.ask(1);
  scene.peer.send(frame(FrameType.RstStream, 0, 1, uint32(8)));
  assert.deepEqual(scene.heard, ["cancelled"]);
  assert.equal(scene.exchanges[0]!.send("x"), false);
  scene.ask(3);
  scene.exchanges[1]!.cutOff();
  assert.equal(scene.peer.verdict(), "reset 3 2");
  scene.ask(5);
  scene.exchanges[2]!.respond(500, {}, "too late for another status");
  assert.equal(scene.peer.verdict(), "reset 5 2");
  assert.deepEqual(scene.heard, ["cancelled"]);
  scene.peer.socket.destroy();
});

test("an answer has its own headers and those common to all, even of one name", () => {
  const scene = new Scene((exchange) => {
    exchange.commonHeaders = { vary: "origin" };
    exchange.respond(200, { vary: "accept-encoding" }, "");
  });
  scene.ask(1);
  const [head] = scene.peer.frames().filter(({ type }) => type === FrameType.Headers);
  assert.equal(head!.fields.get("vary"), "origin, accept-encoding");
  scene.peer.socket.destroy();
});

test("answers without a body have none, and no length but that of a HEAD", () => {
  const scene = new Scene((exchange) => exchange.respond(Number(exchange.request.header("x-status")), {}, "body"));
  const said: string[] = [];
  for (const [i, [method, status]] of [
    ["HEAD", "200"],
    ["GET", "204"],
    ["GET", "304"],
  ].entries()) {
    scene.ask(1 + 2 * i, method, [["x-status", status!]]);
    const frames = scene.peer.frames();
    said.push(`${status} ${frames[0]!.fields.get("content-length")} ${sizeOf(frames)}`);
  }
  assert.deepEqual(said, ["200 4 0", "204 undefined 0", "304 undefined 0"]);
  scene.peer.socket.destroy();
});

test("a port for gRPC alone refuses other requests, and one for HTTP alone knows no gRPC", () => {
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

test("several headers of a name are one, and Host stands in for :authority", () => {
  const scene = new Scene();
  const head: [string, string][] = [
    [":method", "PUT"],
    [":scheme", "http"],
    [":path", "/"],
    ["host", "a:1"],
    ["if-match", '"1"'],
    ["content-length", "0"],
    ["if-match", '"2"'],
  ];
  scene.peer.send(scene.peer.headers(1, head, EndHeaders | EndStream));
  const { request } = scene.exchanges[0]!;
  assert.deepEqual([request.host, request.header("if-match")], ["a:1", '"1", "2"']);
  assert.deepEqual([request.header("content-length"), request.header("range")], ["0", undefined]);
  scene.peer.socket.destroy();
});
