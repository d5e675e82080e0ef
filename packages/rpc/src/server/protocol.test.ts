/**
 * Table-driven tests of gRPC's rules for requests: what a client sends after its preface and SETTINGS, and the expected
 * response. Each row is replayed byte by byte. The rules of HTTP/2 and HPACK are tested in ../conformance.
 */
import assert from "node:assert/strict";
import test from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { literalBlock } from "../hpack/encoder.ts";
import { clientPreface, FrameFlag, FrameType } from "../http2/frames.ts";
import { FakeSocket } from "../testing/client-server-pair.ts";
import { frame, message, requestFields, settings, WirePeer } from "../testing/raw-client.ts";
import { CountingObserver, Holding, testMethods } from "../testing/services.ts";
import type { Method, ServerCall, StreamHandler } from "./method.ts";
import { RpcServer } from "./server.ts";

const { EndStream, EndHeaders, Ack } = FrameFlag;
const HOLD_PATH = "/t.Test/Hold";
const CHAT_PATH = "/t.Test/Chat";

function head(streamId: number, path = CHAT_PATH, flags: number = EndHeaders): Buffer {
  return frame(FrameType.Headers, flags, streamId, literalBlock(requestFields(path)));
}
function fields(streamId: number, list: [string, string][], flags: number = EndHeaders | EndStream): Buffer {
  return frame(FrameType.Headers, flags, streamId, literalBlock(list));
}
function data(streamId: number, bytes: Uint8Array, flags = 0): Buffer {
  return frame(FrameType.Data, flags, streamId, bytes);
}
const hello = message("hello");
const base = requestFields(CHAT_PATH);
const without = (name: string) => base.filter(([other]) => other !== name);

/** [what, frames, verdict]. */
const rows: [claim: string, sent: Buffer[], verdict: string][] = [
  ["not gRPC", [fields(1, [...without("content-type"), ["content-type", "application/json"]])], "status 1 3"],
  ["no POST", [fields(1, [[":method", "GET"], ...without(":method")])], "status 1 13"],
  ["a bad timeout", [fields(1, [...base, ["grpc-timeout", "1x"]])], "status 1 13"],
  ["no time left", [fields(1, [...base, ["grpc-timeout", "0m"]])], "status 1 4"],
  ["bad binary metadata", [fields(1, [...base, ["x-bin", "a"]])], "status 1 13"],
  ["a path without a slash", [head(1, "t.Test/Echo", EndHeaders | EndStream)], "status 1 12"],
  ["a path with two slashes", [head(1, "//t.Test/Echo", EndHeaders | EndStream)], "status 1 12"],
  ["a path with an escape", [head(1, "/t.Test/%45cho", EndHeaders | EndStream)], "status 1 12"],
  ["a request without a message", [head(1, "/t.Test/Echo", EndHeaders | EndStream)], "status 1 13"],
  [
    "a request of two messages",
    [head(1, "/t.Test/Echo"), data(1, Buffer.concat([hello, hello]), EndStream)],
    "status 1 13",
  ],
  ["half a message", [head(1, "/t.Test/Echo"), data(1, hello.subarray(0, 8), EndStream)], "status 1 13"],
  ["half a prefix", [head(1), data(1, hello.subarray(0, 3), EndStream)], "status 1 13"],
  ["a message flag of 2", [head(1), data(1, message("x", 2), EndStream)], "status 1 13"],
  ["compression nobody announced", [head(1), data(1, message("x", 1), EndStream)], "status 1 13"],
];

function play(sent: Buffer[], split: boolean): { verdict: string; hooks: CountingObserver; server: RpcServer } {
  const platform = new ManualPlatform();
  const hooks = new CountingObserver();
  const server = new RpcServer({ methods: testMethods(new Holding()), clock: platform, timers: platform, hooks });
  const peer = new WirePeer(server, platform);
  const bytes = Buffer.concat(sent);
  if (split) for (const byte of bytes) peer.send(Buffer.from([byte]));
  else peer.send(bytes);
  const verdict = peer.verdict();
  platform.pass(2000);
  // In every case, closing the socket must release all state.
  peer.socket.destroy();
  assert.equal(server.connectionCount, 0);
  assert.equal(server.streamCount, 0);
  assert.equal(peer.connection.heldBytes, 0);
  assert.equal(peer.connection.admittedBytes, 0);
  assert.equal(hooks.started, hooks.ended.length, "every call that began has ended");
  assert.equal(platform.timerCount, 0);
  return { verdict, hooks, server };
}

// covers: GR-01, GR-02, GR-03
for (const [claim, sent, expected] of rows) {
  test(`${claim}: ${expected === "" ? "nothing to say" : expected}`, () => {
    assert.equal(play(sent, false).verdict, expected);
    assert.equal(play(sent, true).verdict, expected, "byte by byte");
  });
}

test("the connection preface comes first and is checked byte by byte", () => {
  // covers: H2-23
  for (const [greeting, expected] of [
    [Buffer.from("GET / HTTP/1.1\r\nHost: x\r\n\r\n"), "goaway 1"],
    [Buffer.from([0x16, 3, 1, 0, 200, 1, 0, 0]), "goaway 1"],
    [Buffer.concat([clientPreface, frame(FrameType.Ping, 0, 0, Buffer.alloc(8))]), "goaway 1"],
    [Buffer.concat([clientPreface, frame(FrameType.Settings, Ack, 0)]), "goaway 1"],
    [Buffer.concat([clientPreface, head(1)]), "goaway 1"],
    [Buffer.concat([clientPreface, settings()]), "settings ack"],
  ] as const) {
    const platform = new ManualPlatform();
    const server = new RpcServer({ methods: testMethods(), clock: platform, timers: platform });
    const peer = new WirePeer(server, platform, false);
    for (const byte of greeting) peer.send(Buffer.from([byte]));
    assert.equal(peer.verdict(), expected);
  }
});

test("bytes read before the server accepted the socket are processed", () => {
  const platform = new ManualPlatform();
  const server = new RpcServer({ methods: testMethods(), clock: platform, timers: platform });
  const peer = new WirePeer(server, platform, false);
  const early = Buffer.concat([clientPreface, settings()]);
  const other = new WirePeer(server, platform, false);
  server.accept(other.socket.asDuplex(), early.subarray(0, 30));
  peer.send(early);
  assert.equal(peer.verdict(), "settings ack");
});

test("a call knows the name in the client's certificate, which is looked up once and only if it is used", () => {
  const platform = new ManualPlatform();
  const names: (string | null)[] = [];
  const methods: ReadonlyMap<string, Method> = new Map([
    [
      HOLD_PATH,
      {
        kind: "unary",
        handle(call: ServerCall) {
          names.push(call.peerCommonName, call.connection.peerCommonName);
        },
      },
    ],
  ]);
  const server = new RpcServer({ methods, clock: platform, timers: platform });
  const greeting = Buffer.concat([clientPreface, settings()]);
  const call = (streamId: number): Buffer =>
    Buffer.concat([head(streamId, HOLD_PATH), data(streamId, hello, EndStream)]);
  let asked = 0;
  const named = new FakeSocket();
  server.accept(named.asDuplex(), greeting, { commonName: () => `client ${++asked}` });
  assert.equal(asked, 0);
  named.emit("data", call(1));
  named.emit("data", call(3));
  assert.deepEqual(names.splice(0), ["client 1", "client 1", "client 1", "client 1"]);
  const nameless = new FakeSocket();
  server.accept(nameless.asDuplex(), greeting);
  nameless.emit("data", call(1));
  assert.deepEqual(names, [null, null]);
});

test("a stream with an invalid message is cancelled for its service, once", () => {
  const broken = [
    data(1, message("x", 2)),
    data(1, message("x", 1)),
    data(1, hello.subarray(0, 8), EndStream),
    data(1, Buffer.from([0, 0xff, 0, 0, 0])),
  ];
  for (const bytes of broken) {
    const platform = new ManualPlatform();
    const holding = new Holding();
    const open = (call: ServerCall): StreamHandler => {
      call.owner = holding;
      return { message: () => {}, halfClosed: () => {} };
    };
    const methods = new Map<string, Method>([[CHAT_PATH, { kind: "stream", open }]]);
    const peer = new WirePeer(new RpcServer({ methods, clock: platform, timers: platform }), platform);
    peer.send(head(1), data(1, hello), bytes);
    assert.deepEqual(holding.reasons, ["cancelled"]);
    peer.socket.destroy();
    assert.deepEqual(holding.reasons, ["cancelled"]);
  }
});

test("the rejection of a non-gRPC request has both an HTTP status and a gRPC status", () => {
  const platform = new ManualPlatform();
  const server = new RpcServer({ methods: testMethods(), clock: platform, timers: platform });
  const peer = new WirePeer(server, platform);
  peer.send(
    fields(1, [...without("content-type"), ["content-type", "text/html"]]),
    fields(3, [[":method", "GET"], ...without(":method")]),
    fields(5, [...base, ["grpc-timeout", "1x"]]),
    head(7, "/t.Test/Nope", EndHeaders | EndStream),
    head(9, "/t.Nope/Echo", EndHeaders | EndStream),
    head(11, "nope", EndHeaders | EndStream),
    head(13, "/t.Test/Nope"),
  );
  const answers = peer
    .frames()
    .map(({ type, streamId, fields: said }) =>
      type === FrameType.Headers
        ? `${streamId}: ${said.get(":status")} ${said.get("grpc-status")} ${said.get("grpc-message")}`
        : `${streamId}: frame ${type}`,
    );
  assert.deepEqual(answers, [
    '1: 415 3 invalid gRPC request content-type "text/html"',
    '3: 405 13 Received a HEADERS frame with :method "GET" which should be POST',
    '5: 400 13 malformed grpc-timeout: transport: timeout unit is not recognized: "1x"',
    "7: 200 12 unknown method Nope for service t.Test",
    "9: 200 12 unknown service t.Nope",
    '11: 200 12 malformed method name: "nope"',
    "13: 200 12 unknown method Nope for service t.Test",
  ]);
});

test("equal bytes are the same request only while the dynamic table is the same", () => {
  const platform = new ManualPlatform();
  const server = new RpcServer({ methods: testMethods(), clock: platform, timers: platform });
  const peer = new WirePeer(server, platform);
  // Index 62 is the newest entry: first one path, then the other.
  const insert = (path: string) => Buffer.concat([Buffer.from([0x44, path.length]), Buffer.from(path)]);
  const rest = literalBlock([
    [":method", "POST"],
    [":scheme", "http"],
    ["content-type", "application/grpc"],
  ]);
  const send = (streamId: number, path: Buffer) => {
    peer.send(
      frame(FrameType.Headers, EndHeaders, streamId, Buffer.concat([path, rest])),
      data(streamId, hello, EndStream),
    );
    return peer.verdict();
  };
  const newest = Buffer.from([0xbe]);
  assert.equal(send(1, insert("/t.Test/Echo")), "status 1 0");
  assert.equal(send(3, newest), "status 3 0");
  assert.equal(send(5, newest), "status 5 0");
  assert.equal(send(7, insert("/t.Test/Nope")).split(",")[0], "status 7 12");
  assert.equal(send(9, newest).split(",")[0], "status 9 12");
  assert.equal(send(11, insert("/t.Test/Echo")), "status 11 0");
  assert.equal(send(13, newest), "status 13 0");
});

test("a stream that its handler completed in the middle of a message is granted no more window", () => {
  const platform = new ManualPlatform();
  const server = new RpcServer({
    methods: new Map([
      [CHAT_PATH, { kind: "stream", open: () => ({ message: (call) => call.fail(9, "enough"), halfClosed() {} }) }],
    ]),
    clock: platform,
    timers: platform,
  });
  const peer = new WirePeer(server, platform);
  const bytes = message(Buffer.alloc(40_000));
  const pieces = [0, 1, 2].map((i) => data(1, bytes.subarray(i * 15_000, (i + 1) * 15_000)));
  peer.send(head(1), ...pieces);
  assert.deepEqual(
    peer.frames().map(({ type }) => type),
    [FrameType.Headers, FrameType.RstStream],
  );
});
