/**
 * Known attacks on HTTP/2 servers, with at least one test for each. A test shows either that the attack costs the
 * server no more than the requests it makes, or that the attacker's connection is closed with the right code while a
 * client just below the limit is unaffected. The connection must leak no state afterwards.
 */

import assert from "node:assert/strict";
import test, { describe } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { gzipSync } from "node:zlib";
import { ManualPlatform } from "@quorate/platform/simulated";
import { sweep } from "@quorate/platform/testing";
import { literalBlock } from "../hpack/encoder.ts";
import { ErrorCode, FrameFlag, FrameType } from "../http2/frames.ts";
import { DEFAULT_LIMITS, type RpcLimits } from "../limits.ts";
import { frame, message, requestFields, settings, uint32, WirePeer } from "../testing/raw-client.ts";
import { CountingObserver, Holding, testMethods } from "../testing/services.ts";
import type { CallOwner, Method, ServerCall } from "./method.ts";
import { RpcServer } from "./server.ts";

const { EndHeaders, EndStream } = FrameFlag;
const GONE_CALM = `goaway ${ErrorCode.EnhanceYourCalm}`;

class Scene {
  readonly platform = new ManualPlatform();
  readonly hooks = new CountingObserver();
  readonly holding = new Holding();
  readonly server: RpcServer;
  readonly peer: WirePeer;

  constructor(limits: Partial<RpcLimits> = {}, more: [string, Method][] = []) {
    this.server = new RpcServer({
      methods: new Map([...testMethods(this.holding), ...more]),
      clock: this.platform,
      timers: this.platform,
      hooks: this.hooks,
      limits,
    });
    this.peer = new WirePeer(this.server, this.platform);
  }

  /** Closes the socket, checks that the connection leaked no state, and returns its close reason. */
  end(): string {
    this.platform.pass(1500);
    this.peer.socket.destroy();
    assert.equal(this.server.connectionCount, 0);
    assert.equal(this.server.streamCount, 0);
    assert.equal(this.peer.connection.heldBytes, 0);
    assert.equal(this.peer.connection.admittedBytes, 0);
    assert.equal(this.hooks.started, this.hooks.ended.length);
    assert.equal(this.platform.timerCount, 0);
    return this.hooks.closed.join();
  }

  head(streamId: number, path = "/t.Test/Hold", flags: number = EndHeaders): Buffer {
    return this.peer.headers(streamId, requestFields(path), flags);
  }
}

const reset = (streamId: number, code: number = ErrorCode.Cancel) =>
  frame(FrameType.RstStream, 0, streamId, uint32(code));
const windowUpdate = (streamId: number, bytes: number) => frame(FrameType.WindowUpdate, 0, streamId, uint32(bytes));
const ping = frame(FrameType.Ping, 0, 0, Buffer.alloc(8, 1));

test("a client that cancels calls keeps its connection, however soon it does and however many they are", () => {
  // covers: H2-01
  const fixture = new Scene({ maxConcurrentStreams: 10 });
  const { peer } = fixture;
  let id = 1;
  // The server reads all of it together after a pause, so that no call has any age.
  for (let round = 0; round < 20; round++) {
    const chunk = Array.from({ length: 1000 }, () => {
      const call = Buffer.concat([fixture.head(id), reset(id)]);
      id += 2;
      return call;
    });
    peer.send(...chunk);
  }
  assert.equal(peer.verdict(), "");
  assert.equal(fixture.hooks.started, 20_000);
  assert.equal(fixture.server.streamCount, 0);
  peer.send(peer.request(id, "/t.Test/Echo", "x"));
  assert.equal(peer.verdict(), `status ${id} 0`);
  fixture.end();
});

test("resets that race with the server's responses are legal, even several per stream", () => {
  // covers: H2-01
  const fixture = new Scene();
  const ids = Array.from({ length: 9000 }, (_, i) => 1 + 2 * i);
  for (const id of ids) fixture.peer.send(fixture.peer.request(id, "/t.Test/Echo", "x"));
  for (const id of ids) fixture.peer.send(reset(id), reset(id), reset(id));
  assert.equal(fixture.peer.connection.isClosing, false);
  fixture.end();
});

test("a client may still send on an earlier closed stream after a whole chunk of its streams was rejected", () => {
  // covers: H2-01
  const fixture = new Scene({ maxConcurrentStreams: 1 });
  const { peer } = fixture;
  // The server responds and resets the stream before the message is complete.
  peer.send(fixture.head(1, "/t.Test/Echo"), frame(FrameType.Data, 0, 1, Buffer.from([0, 255, 0, 0, 0])));
  assert.match(peer.verdict(), /status 1 8/);
  peer.send(fixture.head(3), ...Array.from({ length: 1100 }, (_, i) => fixture.head(5 + 2 * i)));
  peer.send(frame(FrameType.Data, EndStream, 1, Buffer.alloc(10)));
  assert.equal(peer.connection.isClosing, false);
  fixture.end();
});

test("work that continues after a reset counts against the stream limit", () => {
  // covers: H2-01
  const calls: ServerCall[] = [];
  const owner: CallOwner = { cancelled() {} };
  const working: Method = {
    kind: "unary",
    handle(call) {
      call.owner = owner;
      call.holdSlot();
      calls.push(call);
    },
  };
  const fixture = new Scene({ maxConcurrentStreams: 10 }, [["/t.Test/Work", working]]);
  for (let id = 1; id < 20; id += 2) fixture.peer.send(fixture.peer.request(id, "/t.Test/Work", "x"), reset(id));
  assert.equal(calls.length, 10);
  assert.equal(fixture.server.streamCount, 0);
  fixture.peer.send(fixture.peer.request(21, "/t.Test/Work", "x"));
  assert.equal(fixture.peer.verdict(), `reset 21 ${ErrorCode.RefusedStream}`);
  calls[0]!.releaseSlot();
  calls[0]!.releaseSlot();
  fixture.peer.send(fixture.peer.request(23, "/t.Test/Work", "x"), fixture.peer.request(25, "/t.Test/Work", "x"));
  assert.equal(fixture.peer.verdict(), `reset 25 ${ErrorCode.RefusedStream}`);
  for (const call of calls) call.releaseSlot();
  assert.equal(fixture.peer.connection.heldSlots, 0);
  fixture.end();
});

test("provoking server resets leaks nothing, and stream errors do not close the connection", () => {
  // covers: H2-02
  const tricks: [string, (fixture: Scene, id: number) => Buffer[]][] = [
    ["WINDOW_UPDATE of 0", (fixture, id) => [fixture.head(id), windowUpdate(id, 0)]],
    ["window overflow", (fixture, id) => [fixture.head(id), windowUpdate(id, 0x7fff_ffff)]],
    [
      "malformed trailers",
      (fixture, id) => [fixture.head(id), fixture.peer.headers(id, [[":path", "/"]], EndHeaders | EndStream)],
    ],
    ["malformed head", (fixture, id) => [fixture.peer.headers(id, [["x", "y"]])]],
    [
      "message too large",
      (fixture, id) => [fixture.head(id), frame(FrameType.Data, 0, id, Buffer.from([0, 255, 0, 0, 0]))],
    ],
  ];
  for (const [trick, frames] of tricks) {
    const fixture = new Scene();
    for (let id = 1; id < 4000; id += 2) fixture.peer.send(...frames(fixture, id));
    assert.equal(fixture.peer.verdict().match(/reset/g)?.length, 2000, trick);
    assert.equal(fixture.server.streamCount, 0, trick);
    assert.equal(fixture.end(), "peer", trick);
  }
  const atOnce: [string, (fixture: Scene) => Buffer[]][] = [
    [
      "DATA when half closed",
      (fixture) => [
        fixture.head(1),
        frame(FrameType.Data, EndStream, 1, message("x")),
        frame(FrameType.Data, 0, 1, message("x")),
      ],
    ],
    ["HEADERS when half closed", (fixture) => [fixture.head(1, undefined, EndHeaders | EndStream), fixture.head(1)]],
    ["PRIORITY of wrong length", (fixture) => [fixture.head(1), frame(FrameType.Priority, 0, 1, Buffer.alloc(4))]],
    [
      "PRIORITY on itself",
      (fixture) => [fixture.head(1), frame(FrameType.Priority, 0, 1, Buffer.concat([uint32(1), Buffer.alloc(1)]))],
    ],
  ];
  for (const [trick, frames] of atOnce) {
    const fixture = new Scene();
    fixture.peer.send(...frames(fixture));
    assert.match(fixture.peer.verdict(), /goaway/, trick);
    fixture.end();
  }
});

test("a header block is limited in frames, in bytes, and in time", () => {
  // covers: H2-03
  const many = new Scene();
  const block = literalBlock(requestFields("/t.Test/Echo"));
  many.peer.send(frame(FrameType.Headers, EndStream, 1, block));
  for (let i = 0; i < DEFAULT_LIMITS.maxContinuations; i++) many.peer.send(frame(FrameType.Continuation, 0, 1));
  assert.equal(many.peer.verdict(), "");
  many.peer.send(frame(FrameType.Continuation, 0, 1));
  assert.equal(many.peer.verdict(), GONE_CALM);
  assert.equal(many.end(), "header-limit");

  // Endlessly many fields, and one endless field.
  const field = literalBlock([["x", "v".repeat(16_384 - 6)]]);
  for (const [first, next] of [
    [block, field],
    [Buffer.concat([block, Buffer.from([0, 1, 0x78, 0x7f, 0x80, 0xff, 0xff, 0x07])]), Buffer.alloc(16_384)],
  ] as const) {
    const large = new Scene();
    large.peer.send(frame(FrameType.Headers, 0, 1, first));
    let frames = 0;
    while (frames < 1030 && large.peer.verdict() === "") {
      large.peer.send(frame(FrameType.Continuation, 0, 1, next));
      assert.ok(large.peer.connection.heldBytes < 1024 * 1024);
      frames++;
    }
    assert.ok(frames <= 1024, `16 MiB are enough: ${frames} frames`);
    assert.equal(large.end(), "header-limit");
  }

  const name = new Scene();
  name.peer.send(frame(FrameType.Headers, 0, 1, Buffer.from([0, 0x7f, 0x81, 0xff, 0x0f])));
  assert.equal(name.peer.verdict(), GONE_CALM, "no header has a name of 256 KiB");
  assert.equal(name.end(), "header-limit");

  const slow = new Scene();
  slow.peer.send(frame(FrameType.Headers, EndStream, 1, block));
  slow.platform.pass(4000);
  assert.equal(slow.peer.verdict(), "");
  slow.platform.pass(2000);
  assert.equal(slow.peer.verdict(), GONE_CALM);
  assert.equal(slow.end(), "header-timeout");
});

test("unfinished header blocks share a memory budget, until they end", () => {
  const { server, platform, peer } = new Scene({ maxUnsentBytes: 35_000 });
  const block = literalBlock([...requestFields("/t.Test/Echo"), ["x", "v".repeat(10_000)]]);
  const begin = (each: WirePeer = new WirePeer(server, platform)): WirePeer => {
    each.send(frame(FrameType.Headers, EndStream, 1, block));
    return each;
  };
  const peers = [begin(peer), begin(), begin(), begin()];
  assert.deepEqual(
    peers.map((each) => each.verdict()),
    ["", "", "", GONE_CALM],
  );
  peers[0]!.send(frame(FrameType.Continuation, EndHeaders, 1));
  peers[1]!.socket.destroy();
  assert.deepEqual(
    peers.map(({ connection }) => connection.input.heldBytes > 0),
    [false, false, true, false],
  );
  server.close();
});

test("a header list is limited by its decoded size: a byte that stands for four thousand counts as four thousand", () => {
  // covers: H2-04
  const fixture = new Scene();
  const big = "b".repeat(3900);
  const insert = Buffer.concat([Buffer.from([0x40, 1, 0x62]), Buffer.from([0x7f, 0xbd, 0x1d]), Buffer.from(big)]);
  const normal = literalBlock(requestFields("/t.Test/Echo"));
  const send = (id: number, times: number) =>
    fixture.peer.send(
      frame(FrameType.Headers, EndHeaders | EndStream, id, Buffer.concat([normal, Buffer.alloc(times, 0xbe)])),
    );
  fixture.peer.send(frame(FrameType.Headers, EndHeaders | EndStream, 1, Buffer.concat([normal, insert])));
  assert.equal(fixture.peer.verdict(), "status 1 13", "the table is filled; the request lacks a message");
  send(3, 16);
  assert.equal(fixture.peer.verdict(), "status 3 13", "62 KiB are fine");
  send(5, 17);
  assert.equal(fixture.peer.verdict(), "status 5 8");
  send(7, 1);
  assert.equal(fixture.peer.verdict(), "status 7 13", "and the table is still right");
  const limitFields = Math.floor(DEFAULT_LIMITS.maxHeaderBlockBytes / (big.length + 33));
  send(9, limitFields);
  assert.equal(fixture.peer.verdict(), "status 9 8");
  send(11, limitFields + 1);
  assert.equal(fixture.peer.verdict(), GONE_CALM);
  assert.equal(fixture.end(), "header-limit");
});

test("table size updates must be few, at the beginning of a block, and within the announced size", () => {
  // covers: H2-05
  const normal = literalBlock(requestFields("/t.Test/Echo"));
  for (const [block, verdict] of [
    [Buffer.concat([Buffer.from([0x20, 0x3f, 0xe1, 0x1f]), normal]), "status 1 13"],
    [Buffer.concat([Buffer.from([0x20, 0x20, 0x20]), normal]), "goaway 9"],
    [Buffer.concat([Buffer.from([0x3f, 0xe2, 0x1f]), normal]), "goaway 9"],
    [Buffer.concat([normal, Buffer.from([0x20])]), "goaway 9"],
    // An integer that never ends, and Huffman padding that is too long.
    [Buffer.concat([normal, Buffer.from([0xff, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x01])]), "goaway 9"],
    [Buffer.concat([normal, Buffer.from([0x00, 0x01, 0x78, 0x82, 0x07, 0xff])]), "goaway 9"],
  ] as const) {
    const fixture = new Scene();
    fixture.peer.send(frame(FrameType.Headers, EndHeaders | EndStream, 1, block));
    assert.equal(fixture.peer.verdict(), verdict);
    fixture.end();
  }
});

test("malformed requests are reset, and an empty header name is malformed", () => {
  // covers: H2-07
  const fixture = new Scene();
  fixture.peer.send(fixture.peer.headers(1, [...requestFields("/t.Test/Echo"), ["", ""]]));
  assert.equal(fixture.peer.verdict(), "reset 1 1");
  // Further frames on the stream are discarded, padding included, and the connection stays open.
  fixture.peer.send(frame(FrameType.Data, 0, 1, message("x")), fixture.peer.request(3, "/t.Test/Echo", "y"));
  assert.equal(fixture.peer.verdict(), "status 3 0");
  fixture.end();
});

test("too frequent or too long SETTINGS close the connection", () => {
  // covers: H2-08
  const flood = new Scene();
  for (let i = 0; i < 99; i++) flood.peer.send(settings([1, i]));
  assert.doesNotMatch(flood.peer.verdict(), /goaway/);
  flood.peer.send(settings());
  assert.equal(flood.peer.verdict(), GONE_CALM);
  assert.equal(flood.end(), "settings-flood");

  const long = new Scene();
  long.peer.send(settings(...Array.from({ length: 33 }, (): [number, number] => [0xff, 1])));
  assert.equal(long.peer.verdict(), GONE_CALM);
  long.end();
});

test("repeatedly changing the windows of very many streams closes the connection", () => {
  // covers: H2-08 (GO-2026-6611)
  const fixture = new Scene({ maxConcurrentStreams: 100_000 });
  for (let i = 0; i < 60_000; i++) fixture.peer.send(fixture.head(1 + 2 * i));
  for (let i = 0; i < 16; i++) fixture.peer.send(settings([4, i]));
  assert.equal(fixture.peer.connection.isClosing, false, "as often as clients that measure their line do it, and more");
  fixture.peer.send(settings([4, 16]));
  assert.ok(fixture.peer.verdict().endsWith(GONE_CALM));
  assert.equal(fixture.end(), "settings-flood");
});

test("settings that would break the sender are rejected", () => {
  // covers: H2-09
  for (const [entry, code] of [
    [[5, 0], 1],
    [[5, 16_383], 1],
    [[5, 0x0100_0000], 1],
    [[4, 0x8000_0000], 3],
    [[2, 2], 1],
  ] as [[number, number], number][]) {
    const fixture = new Scene();
    fixture.peer.send(settings(entry));
    assert.equal(fixture.peer.verdict(), `goaway ${code}`);
    fixture.end();
  }
});

test("pings that come too early are strikes, unless something was sent in between or a stream is open", () => {
  // covers: H2-10
  const idle = new Scene();
  idle.peer.send(ping);
  idle.peer.send(ping, ping, ping);
  const [pong, , , , goaway] = idle.peer.frames();
  assert.equal(pong!.type, FrameType.Ping);
  assert.equal(goaway!.payload.toString("latin1", 8), "too_many_pings");
  assert.equal(goaway!.payload.readUInt32BE(4), ErrorCode.EnhanceYourCalm);
  assert.equal(idle.end(), "ping-strikes");

  // Even every ten seconds is too often without a stream ...
  const patient = new Scene({ idleTimeoutMs: Number.POSITIVE_INFINITY });
  for (let i = 0; i < 5; i++) {
    patient.peer.send(ping);
    patient.platform.pass(10_000);
  }
  assert.match(patient.peer.verdict(), /goaway 11$/);
  patient.end();
  // ... unless that is allowed, or a stream is open.
  for (const fixture of [new Scene({ keepaliveWithoutStream: true }), new Scene()]) {
    fixture.peer.send(fixture.head(1));
    for (let i = 0; i < 20; i++) {
      fixture.peer.send(ping);
      fixture.platform.pass(5_100);
    }
    assert.doesNotMatch(fixture.peer.verdict(), /goaway/);
    fixture.end();
  }
  // A client that estimates its bandwidth pings after every response.
  const measuring = new Scene();
  for (let id = 1; id < 200; id += 2) measuring.peer.send(measuring.peer.request(id, "/t.Test/Echo", "x"), ping);
  assert.doesNotMatch(measuring.peer.verdict(), /goaway/);
  measuring.end();
});

test("acknowledgements do not pile up for a peer that does not read", () => {
  // covers: H2-10, H2-08
  const fixture = new Scene({ maxPingStrikes: Number.POSITIVE_INFINITY });
  // A peer that reads again may start over.
  fixture.peer.socket.isStalled = true;
  for (let i = 0; i < 90; i++) fixture.peer.send(ping);
  fixture.peer.socket.release();
  fixture.peer.send(ping);
  fixture.peer.socket.isStalled = true;
  fixture.peer.send(ping);
  for (let i = 0; i < 100; i++) fixture.peer.send(ping);
  assert.equal(fixture.peer.connection.isClosing, false);
  fixture.peer.send(ping);
  assert.equal(fixture.peer.connection.isClosing, true);
  assert.equal(fixture.end(), "ack-flood");
});

test("useless frames have a limit beyond one for each stream", () => {
  // covers: H2-11, H2-20
  const useless: [string, Buffer][] = [
    ["empty DATA", frame(FrameType.Data, 0, 1)],
    ["DATA of padding alone", frame(FrameType.Data, 8, 1, Buffer.from([3, 0, 0, 0]))],
    ["PRIORITY", frame(FrameType.Priority, 0, 1, Buffer.alloc(5))],
    ["an unknown type", frame(0xee, 0, 1)],
  ];
  for (const [what, bytes] of useless) {
    const fixture = new Scene({ glitchBurst: 100 });
    for (let id = 1; id < 1000; id += 2) fixture.peer.send(fixture.head(id), bytes);
    for (let i = 0; i < 100; i++) fixture.peer.send(bytes);
    assert.equal(fixture.peer.verdict(), "", what);
    fixture.peer.send(bytes);
    assert.equal(fixture.peer.verdict(), GONE_CALM, what);
    assert.equal(fixture.end(), "glitches", what);
  }
});

test("a client that does not read for an hour keeps its connection and gets everything", () => {
  // covers: H2-12
  const body = "x".repeat(50_000);
  const shut = new Scene();
  shut.peer.send(settings([4, 0]), shut.peer.request(1, "/t.Test/Echo", body));
  shut.platform.pass(3_600_000);
  assert.doesNotMatch(shut.peer.verdict(), /reset|goaway/);
  shut.peer.send(windowUpdate(1, 100_000));
  assert.match(shut.peer.verdict(), /status 1 0/);
  shut.end();

  const unread = new Scene();
  unread.peer.socket.isStalled = true;
  unread.peer.send(unread.peer.request(1, "/t.Test/Echo", body), unread.peer.request(3, "/t.Test/Hold", "x"));
  unread.platform.pass(3_600_000);
  unread.peer.socket.release();
  assert.match(unread.peer.verdict(), /status 1 0/);
  assert.deepEqual(unread.holding.reasons, []);
  unread.end();
});

test("a keepalive ping detects a dead client, and its queued data is discarded", () => {
  // covers: H2-12, H2-24
  const fixture = new Scene({ keepaliveIntervalMs: 60_000, keepaliveTimeoutMs: 20_000 });
  fixture.peer.send(settings([4, 0]), fixture.peer.request(1, "/t.Test/Echo", "x".repeat(50_000)));
  fixture.peer.send(fixture.peer.request(3, "/t.Test/Hold", "x"));
  fixture.peer.socket.isStalled = true;
  fixture.platform.pass(79_000);
  assert.equal(fixture.server.connectionCount, 1);
  assert.ok(fixture.peer.connection.heldBytes > 50_000);
  fixture.platform.pass(4_000);
  assert.equal(fixture.server.connectionCount, 0);
  assert.deepEqual(fixture.holding.reasons, ["connection"]);
  assert.equal(fixture.end(), "keepalive");
});

test("streams see backpressure while their client does not read, and are notified when it resumes", () => {
  // covers: H2-12
  const fixture = new Scene({ unsentHighWaterBytes: 200_000, streamHighWaterBytes: 50_000 });
  fixture.peer.send(settings([4, 0]));
  fixture.peer.send(fixture.peer.request(1, "/t.Test/Hold", "x"), fixture.peer.request(3, "/t.Test/Hold", "x"));
  const [first, second] = fixture.holding.calls as [ServerCall, ServerCall];
  const piece = Buffer.alloc(20_000);
  assert.deepEqual(
    [1, 2, 3].map(() => first.send(piece, 0, piece.length)),
    [true, true, false],
  );
  assert.equal(first.queuedBytes, 60_015);
  for (let i = 0; i < 7; i++) second.send(piece, 0, piece.length);
  assert.equal(second.send(piece, 0, 1), false);
  // The connection has reached its high-water mark, so the first stream must wait as well, however little it has queued.
  fixture.peer.send(windowUpdate(1, 60_015));
  assert.equal(first.queuedBytes, 0);
  assert.equal(fixture.holding.drains, 1);
  fixture.end();
});

test("a large response that exceeds the memory budget is rejected, and can be requested again", () => {
  // covers: H2-12
  const fixture = new Scene({ maxUnsentBytes: 1_000_000 });
  const answers = (peer: WirePeer, ids: readonly number[]) => {
    for (const id of ids) peer.send(peer.request(id, "/t.Test/Echo", "x".repeat(90_000)));
    return peer.verdict();
  };
  const ids = Array.from({ length: 20 }, (_, i) => 3 + 2 * i);
  fixture.peer.send(settings([4, 0]), fixture.peer.request(1, "/t.Test/Hold", "x"));
  const refused = answers(fixture.peer, ids).match(/status \d+ 14/g);
  assert.equal(refused?.length, 14, "six of them are half of the room");
  // Other connections have a share as well, and clients that read do not notice anything.
  const second = new WirePeer(fixture.server, fixture.platform);
  second.send(settings([4, 0]));
  assert.equal(answers(second, ids).match(/status \d+ 14/g)?.length, 17);
  const reading = new WirePeer(fixture.server, fixture.platform);
  reading.send(windowUpdate(0, 10_000_000), settings([4, 10_000_000]));
  assert.match(answers(reading, [1, 3]), /status 1 0, status 3 0/);
  // The queued responses are delivered, and the connection stays open.
  fixture.holding.calls[0]!.respond(Buffer.from("small"), 0, 5);
  fixture.peer.send(windowUpdate(0, 10_000_000), settings([4, 10_000_000]));
  assert.equal(fixture.peer.verdict().match(/status \d+ 0/g)?.length, 7);
  second.socket.destroy();
  reading.socket.destroy();
  fixture.end();
});

test("the server stops reading from a client that keeps sending requests without reading responses", () => {
  // covers: H2-12
  const fixture = new Scene({ turnBytes: 50_000 });
  fixture.peer.socket.isStalled = true;
  let id = 1;
  // Errors are written at once, so nothing else limits them.
  for (; !fixture.peer.socket.isPaused(); id += 2) {
    fixture.peer.send(fixture.peer.request(id, "/t.Test/Fail", `3 ${"x".repeat(500)}`));
    assert.ok(fixture.peer.connection.heldBytes < 60_000);
  }
  fixture.peer.socket.release();
  assert.equal(fixture.peer.socket.isPaused(), false);
  assert.equal(fixture.peer.verdict().match(/status \d+ 3/g)?.length, (id - 1) / 2);
  fixture.end();
});

describe("clients that send bursts of requests", () => {
  const MS_EACH = 0.5;
  let spentMs = 0;
  /** The first letters of the requests that were read. */
  let read = "";
  const slow: Method = {
    kind: "unary",
    handle(call, buffer, start, end) {
      spentMs += MS_EACH;
      const letter = String.fromCharCode(buffer[start]!);
      if (!read.endsWith(letter)) read += letter;
      call.respond(buffer, start, end);
    },
  };

  /** A server for which each request takes some time. */
  function slowScene(): Scene {
    const fixture = new Scene({}, [["/t.Test/Slow", slow]]);
    const standing = fixture.platform.monotonicMs.bind(fixture.platform);
    fixture.platform.monotonicMs = () => standing() + spentMs;
    return fixture;
  }

  /** Ten requests, which take 5 ms. */
  function chunk(peer: WirePeer, first: number, letter = "x"): Buffer {
    const requests = Array.from({ length: 10 }, (_, i) =>
      peer.request(first + 2 * i, "/t.Test/Slow", letter.repeat(2000)),
    );
    return Buffer.concat(requests);
  }

  test("one such client does not starve others", () => {
    const fixture = slowScene();
    const { socket } = fixture.peer;
    socket.emit("data", chunk(fixture.peer, 1));
    assert.equal(socket.isPaused(), false, "5 ms");
    socket.emit("data", chunk(fixture.peer, 101));
    assert.equal(socket.isPaused(), true, "10 ms");
    fixture.platform.runTurn();
    assert.equal(socket.isPaused(), false);
    fixture.end();
  });

  test("many such clients are read in FIFO order, and a client with a small request does not wait", () => {
    const fixture = slowScene();
    const peers = Array.from({ length: 6 }, () => new WirePeer(fixture.server, fixture.platform));
    const chunks = peers.map((peer, i) => chunk(peer, 1, "abcdef"[i]));
    const small = fixture.peer.request(1, "/t.Test/Slow", "small");
    read = "";
    for (const [i, { socket }] of peers.entries()) socket.emit("data", chunks[i]);
    assert.equal(read, "ab");
    fixture.peer.socket.emit("data", small);
    assert.equal(read, "abs", "at once");
    fixture.platform.runTurn();
    assert.equal(read, "abscd");
    fixture.platform.runTurn();
    assert.equal(read, "abscdef");
    for (const { socket } of peers) socket.destroy();
    fixture.end();
  });

  test("a chunk that exceeds the time budget is read over several event-loop turns", () => {
    const fixture = slowScene();
    const letters = "abcdefghij".repeat(20);
    const requests = [...letters].map((letter, i) =>
      fixture.peer.request(1 + 2 * i, "/t.Test/Slow", letter.repeat(200)),
    );
    const perTurn: number[] = [];
    read = "";
    fixture.peer.socket.emit("data", Buffer.concat(requests));
    for (let before = 0; read.length > before; fixture.platform.runTurn()) {
      perTurn.push(read.length - before);
      before = read.length;
    }
    assert.ok(perTurn.length > 5 && Math.max(...perTurn) < 40, `requests in each turn: ${perTurn}`);
    assert.equal(read, letters, "in order");
    fixture.end();
  });

  test("very many small chunks share the time budget too, and are queued ahead of large ones", () => {
    const fixture = slowScene();
    const peers = Array.from({ length: 60 }, () => new WirePeer(fixture.server, fixture.platform));
    const large = chunk(fixture.peer, 1, "L");
    const small = peers.map((peer, i) => peer.request(1, "/t.Test/Slow", String.fromCharCode(33 + i)));
    read = "";
    for (const [i, { socket }] of peers.entries()) socket.emit("data", small[i]);
    assert.ok(read.length >= 40 && read.length <= 42, `${read.length} in about 20 ms`);
    fixture.peer.socket.emit("data", large);
    fixture.platform.runTurn();
    assert.equal(read.length, 61);
    assert.equal(read.at(-1), "L");
    for (const { socket } of peers) socket.destroy();
    fixture.end();
  });
});

for (const mark of ["streamHighWaterBytes", "unsentHighWaterBytes"] as const) {
  test(`a streaming client that does not read responses is granted no more window (${mark})`, () => {
    // covers: H2-12
    const fixture = new Scene({ [mark]: 100_000 });
    fixture.peer.send(settings([4, 0]), fixture.head(1, "/t.Test/Chat"));
    const piece = frame(FrameType.Data, 0, 1, message("x".repeat(9_995)));
    let granted = 65_535;
    let sent = 0;
    while (granted - sent >= 10_000) {
      fixture.peer.send(piece);
      sent += 10_000;
      for (const { type, streamId, payload } of fixture.peer.frames()) {
        if (type === FrameType.WindowUpdate && streamId === 1) granted += payload.readUInt32BE(0);
      }
    }
    assert.ok(sent < 200_000, `${sent} bytes were taken`);
    fixture.peer.send(windowUpdate(1, 1_000_000), windowUpdate(0, 1_000_000));
    const more = fixture.peer
      .frames()
      .filter(({ type, streamId }) => type === FrameType.WindowUpdate && streamId === 1);
    assert.equal(more.length, 1, "and gets it when it has read");
    fixture.end();
  });
}

test("a connection with very many streams is torn down in time slices, and all its calls are cancelled", () => {
  const fixture = new Scene({ maxConcurrentStreams: 100_000 });
  const count = 10_500;
  for (let i = 0; i < count; i++) fixture.peer.send(fixture.peer.request(1 + 2 * i, "/t.Test/Hold", "x"));
  const heard = (): number => fixture.holding.reasons.length;
  const turns: number[] = [];
  fixture.peer.socket.destroy();
  for (let before = 0; heard() > before; fixture.platform.runTurn()) {
    turns.push(heard() - before);
    before = heard();
  }
  assert.deepEqual(turns, [...new Array<number>(10).fill(1000), 500]);
  assert.equal(fixture.end(), "peer");
});

test("a drain waits for the streams of the connections that it destroys", () => {
  const fixture = new Scene({ maxConcurrentStreams: 100_000 });
  for (let i = 0; i < 2500; i++) fixture.peer.send(fixture.peer.request(1 + 2 * i, "/t.Test/Hold", "x"));
  let heard = -1;
  fixture.server.drain(10, () => {
    heard = fixture.holding.reasons.length;
  });
  fixture.platform.pass(20);
  assert.equal(heard, 2500);
  fixture.end();
});

test("a window opened byte by byte gets a frame a second, not a frame a byte", () => {
  // covers: H2-13
  const fixture = new Scene({ windowUpdateBase: 1_000_000 });
  fixture.peer.send(settings([4, 0]), fixture.peer.request(1, "/t.Test/Echo", "x".repeat(30_000)));
  fixture.peer.frames();
  for (let i = 0; i < 500; i++) fixture.peer.send(windowUpdate(1, 1));
  const dribbled = fixture.peer.frames().filter(({ type }) => type === FrameType.Data);
  // The allowance of small frames, then whatever 64 bytes have come together, and one more for each of those.
  assert.ok(dribbled.length <= 32 + 2 * 8, `${dribbled.length} frames`);
  fixture.platform.pass(2500);
  const later = fixture.peer.frames().filter(({ type }) => type === FrameType.Data);
  assert.ok(later.length >= 1 && later.length <= 3, "what is there goes out after a while");
  fixture.peer.send(windowUpdate(1, 40_000));
  assert.match(fixture.peer.verdict(), /status 1 0/);
  fixture.end();
});

test("window overflows close the stream or the connection, and ten thousand such connections leak nothing", () => {
  // covers: H2-14
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  const platform = new ManualPlatform();
  const hooks = new CountingObserver();
  const server = new RpcServer({ methods: testMethods(), clock: platform, timers: platform, hooks });
  const attack = (times: number) => {
    for (let i = 0; i < times; i++) {
      const peer = new WirePeer(server, platform);
      peer.send(peer.headers(1, requestFields("/t.Test/Chat")), windowUpdate(0, 0x7fff_ffff));
      assert.equal(peer.connection.isClosing, true);
      peer.socket.destroy();
    }
  };
  attack(500);
  collect();
  const before = process.memoryUsage().heapUsed;
  attack(10_000);
  collect();
  const growth = process.memoryUsage().heapUsed - before;
  assert.ok(growth < 3_000_000, `heap grew by ${growth}`);
  assert.equal(server.connectionCount, 0);
  assert.equal(hooks.closed.length, 10_500);
  assert.ok(hooks.closed.every((reason) => reason === "flow-control"));
});

test("WINDOW_UPDATEs are allowed in proportion to what we send", () => {
  // covers: H2-15
  const fixture = new Scene();
  for (let i = 0; i < 1000; i++) fixture.peer.send(windowUpdate(0, 1));
  assert.equal(fixture.peer.verdict(), "");
  fixture.peer.send(windowUpdate(0, 1));
  assert.equal(fixture.peer.verdict(), GONE_CALM);
  assert.equal(fixture.end(), "window-updates");
  const fair = new Scene();
  for (let id = 1; id < 400; id += 2) {
    fair.peer.send(fair.peer.request(id, "/t.Test/Echo", "x".repeat(200)), windowUpdate(0, 205), windowUpdate(id, 205));
  }
  assert.doesNotMatch(fair.peer.verdict(), /goaway/);
  fair.end();
});

test("PRIORITY frames are ignored, and too many close the connection", () => {
  // covers: H2-16
  const fixture = new Scene();
  const cycle = (a: number, b: number) =>
    frame(FrameType.Priority, 0, a, Buffer.concat([uint32(b), Buffer.from([200])]));
  for (let i = 0; i < 5000; i++) fixture.peer.send(cycle(1, 3), cycle(3, 1));
  assert.equal(fixture.peer.verdict(), "");
  fixture.peer.send(cycle(5, 7));
  assert.equal(fixture.peer.verdict(), GONE_CALM);
  assert.equal(fixture.end(), "glitches");
});

test("the server survives every frame type with any flags and stream ID", () => {
  // covers: H2-17, H2-18, H2-19, H2-20
  // All types above the tenth are unknown.
  for (let type = 0; type < 256; type += type < 20 ? 1 : sweep({ quick: 47, thorough: 1 })) {
    for (const flags of [0, 0xff, EndHeaders]) {
      for (const id of [0, 1, 2, 3, 0x7fff_ffff]) {
        const fixture = new Scene();
        fixture.peer.send(fixture.head(1));
        fixture.peer.send(frame(type, flags, id, Buffer.from([2, 0, 0, 0, 1, 0, 0, 9])));
        fixture.peer.send(ping);
        if (type > FrameType.Continuation) assert.equal(fixture.peer.verdict(), "pong", "unknown: ignored");
        fixture.end();
      }
    }
  }
});

test("thousands of unknown frames close the connection", () => {
  // covers: H2-20
  const fixture = new Scene();
  for (let i = 0; i < 10_000; i++) fixture.peer.send(frame(0xf0, 0, 0));
  assert.equal(fixture.peer.verdict(), "");
  fixture.peer.send(frame(0xf0, 0, 0));
  assert.equal(fixture.peer.verdict(), GONE_CALM);
  assert.equal(fixture.end(), "glitches");
});

test("PUSH_PROMISE of a client is an error, and so are too many GOAWAYs", () => {
  // covers: H2-21
  const push = new Scene();
  push.peer.send(
    frame(FrameType.PushPromise, EndHeaders, 1, Buffer.concat([uint32(2), literalBlock([[":path", "/"]])])),
  );
  assert.equal(push.peer.verdict(), "goaway 1");
  push.end();
  const storm = new Scene();
  storm.peer.send(storm.peer.request(1, "/t.Test/Hold", "x"));
  for (let i = 0; i < 500; i++) storm.peer.send(frame(FrameType.GoAway, 0, 0, uint32(0, 0)));
  assert.equal(storm.peer.connection.isClosing, false);
  storm.holding.calls[0]!.respond(Buffer.from("late"), 0, 4);
  assert.match(storm.peer.verdict(), /status 1 0/, "what runs may finish");
  storm.end();
});

test("any number of streams above the limit are rejected, and the connection stays open", () => {
  // covers: H2-22
  const fixture = new Scene({ maxConcurrentStreams: 5 });
  for (let id = 1; id <= 9; id += 2) fixture.peer.send(fixture.peer.request(id, "/t.Test/Hold", "x"));
  assert.equal(fixture.peer.verdict(), "");
  let id = 11;
  for (; id < 11 + 6000; id += 2) {
    fixture.peer.send(fixture.head(id), frame(FrameType.Data, EndStream, id, message("x")));
    assert.equal(fixture.peer.verdict(), `reset ${id} ${ErrorCode.RefusedStream}`);
  }
  assert.equal(fixture.holding.calls.length, 5);
  fixture.holding.calls[0]!.respond(Buffer.alloc(0), 0, 0);
  fixture.peer.send(fixture.peer.request(id, "/t.Test/Echo", "x"));
  assert.match(fixture.peer.verdict(), new RegExp(`status 1 0, status ${id} 0`), "and there is room again");
  assert.equal(fixture.end(), "peer");
});

test("the limit of streams is announced", () => {
  // covers: H2-22
  const platform = new ManualPlatform();
  const server = new RpcServer({ methods: testMethods(), clock: platform, timers: platform });
  const [greeting] = new WirePeer(server, platform, false).frames();
  assert.deepEqual([...greeting!.payload.subarray(0, 6)], [0, 3, ...uint32(100_000)]);
});

test("a connection that never sends its preface is closed", () => {
  // covers: H2-23
  for (const greeting of [Buffer.alloc(0), Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), Buffer.from("PRI")]) {
    const platform = new ManualPlatform();
    const hooks = new CountingObserver();
    const server = new RpcServer({ methods: testMethods(), clock: platform, timers: platform, hooks });
    const peer = new WirePeer(server, platform, false);
    peer.send(greeting);
    platform.pass(9_000);
    assert.equal(peer.verdict(), "");
    platform.pass(4_000);
    assert.equal(peer.verdict(), "goaway 1");
    assert.equal(server.connectionCount, 0, "and cut if it does not close");
    assert.deepEqual(hooks.closed, ["preface"]);
    assert.equal(platform.timerCount, 0);
  }
});

test("an idle connection stays open unless there is an idle timeout; an unresponsive one is pinged and then closed", () => {
  // covers: H2-24
  const pooled = new Scene();
  pooled.platform.pass(7_199_000);
  assert.equal(pooled.peer.verdict(), "");
  pooled.end();

  const idle = new Scene({ idleTimeoutMs: 300_000 });
  idle.platform.pass(299_000);
  assert.equal(idle.peer.verdict(), "");
  idle.platform.pass(5_000);
  assert.equal(idle.peer.verdict(), "goaway 0, goaway 0");
  assert.equal(idle.end(), "drained");

  const silent = new Scene();
  silent.peer.send(silent.peer.request(1, "/t.Test/Hold", "x"));
  silent.platform.pass(7_199_000);
  assert.equal(silent.peer.frames().length, 0);
  silent.platform.pass(2_000);
  const [asked] = silent.peer.frames();
  assert.equal(asked!.type, FrameType.Ping);
  silent.peer.send(frame(FrameType.Ping, 1, 0, asked!.payload));
  silent.platform.pass(7_202_000);
  assert.equal(silent.peer.frames()[0]!.type, FrameType.Ping);
  silent.platform.pass(22_000);
  assert.equal(silent.peer.socket.destroyed, true);
  assert.deepEqual(silent.holding.reasons, ["connection"]);
  assert.equal(silent.end(), "keepalive");
});

test("a content-length that does not match the body makes the request malformed", () => {
  // covers: H2-25
  const fixture = new Scene();
  fixture.peer.send(
    fixture.peer.headers(1, [...requestFields("/t.Test/Echo"), ["content-length", "100"]]),
    frame(FrameType.Data, EndStream, 1, message("x")),
  );
  assert.equal(fixture.peer.verdict(), "reset 1 1");
  fixture.end();
});

test("a two-step drain accepts no new calls, lets running calls finish, and aborts those that do not", () => {
  // covers: H2-26
  const fixture = new Scene();
  fixture.peer.send(fixture.peer.request(1, "/t.Test/Hold", "x"), fixture.peer.request(3, "/t.Test/Hold", "x"));
  let done = 0;
  fixture.server.drain(10_000, () => done++);
  const [goaway, asked] = fixture.peer.frames();
  assert.equal(goaway!.payload.readUInt32BE(0), 0x7fff_ffff);
  // A stream that raced with the first GOAWAY is still served.
  fixture.peer.send(fixture.peer.request(5, "/t.Test/Echo", "x"), frame(FrameType.Ping, 1, 0, asked!.payload));
  const answered = fixture.peer.frames();
  assert.equal(answered.find(({ type }) => type === FrameType.GoAway)!.payload.readUInt32BE(0), 5);
  fixture.peer.send(fixture.peer.request(7, "/t.Test/Echo", "x"));
  assert.equal(fixture.peer.verdict(), `reset 7 ${ErrorCode.RefusedStream}`);
  fixture.holding.calls[0]!.respond(Buffer.from("done"), 0, 4);
  assert.equal(fixture.peer.verdict(), "status 1 0");
  assert.equal(fixture.peer.socket.isEnded, false);
  fixture.platform.pass(9_000);
  assert.equal(done, 0);
  fixture.platform.pass(1_100);
  assert.equal(done, 1);
  assert.deepEqual(fixture.holding.reasons, ["connection"]);
  assert.equal(fixture.server.connectionCount, 0);

  // A drain completes immediately if there are no running calls or no connections.
  const quiet = new Scene();
  quiet.server.drain(10_000, () => done++);
  quiet.platform.pass(1_500);
  assert.equal(quiet.peer.verdict(), "goaway 0, goaway 0");
  assert.equal(quiet.peer.socket.isEnded, true);
  quiet.peer.socket.destroy();
  assert.equal(done, 2);
  quiet.server.drain(10, () => done++);
  assert.equal(done, 2, "never at once");
  quiet.platform.turn();
  assert.equal(done, 3);
});

test("an oversized message is rejected by its length prefix, and an announced length allocates no memory", () => {
  // covers: GR-01
  const fixture = new Scene();
  const prefix = Buffer.from([0, 0, 0x20, 0, 1]);
  fixture.peer.send(fixture.head(1, "/t.Test/Echo"), frame(FrameType.Data, 0, 1, prefix));
  const said = fixture.peer.frames();
  assert.equal(said[0]!.fields.get("grpc-status"), "8");
  assert.equal(said[0]!.fields.get("grpc-message"), "grpc: received message larger than max (2097153 vs. 2097152)");
  assert.equal(said[1]!.type, FrameType.RstStream);
  const before = process.memoryUsage().arrayBuffers;
  for (let id = 3; id < 1003; id += 2) {
    fixture.peer.send(
      fixture.head(id, "/t.Test/Echo"),
      frame(FrameType.Data, 0, id, Buffer.from([0, 0, 0x1f, 0, 0, 1])),
    );
  }
  assert.ok(process.memoryUsage().arrayBuffers - before < 4_000_000);
  assert.equal(fixture.server.streamCount, 500);
  assert.ok(fixture.peer.connection.admittedBytes <= 16 * 1024 * 1024);
  fixture.end();
});

test("the memory for incomplete messages is limited", () => {
  // covers: GR-01
  const fixture = new Scene({ maxMessageBytes: 100_000, maxTornBytes: 1_000_000 });
  const begun = frame(FrameType.Data, 0, 0, Buffer.concat([Buffer.from([0, 0, 1, 0x80, 0]), Buffer.alloc(16_000)]));
  const begin = (peer: WirePeer, id: number) => {
    begun.writeUInt32BE(id, 5);
    peer.send(peer.headers(id, requestFields("/t.Test/Echo")), begun);
  };
  for (let id = 1; id < 100; id += 2) begin(fixture.peer, id);
  const refused = fixture.peer.verdict().match(/status \d+ 14/g)?.length ?? 0;
  assert.ok(refused > 25 && refused < 40, `${refused} of 50 were refused`);
  const other = new WirePeer(fixture.server, fixture.platform);
  begin(other, 1);
  assert.equal(other.verdict(), "", "there is room for others");
  // Resetting the streams frees their memory.
  for (let id = 1; id < 100; id += 2) fixture.peer.send(reset(id));
  assert.equal(fixture.peer.connection.torn.heldBytes, 0);
  other.socket.destroy();
  fixture.end();
});

test("a burst of large messages displaces no other, but those of slow senders are rejected to make room", () => {
  const fixture = new Scene({ maxMessageBytes: 100_000, maxTornBytes: 1_000_000 });
  const begun = frame(FrameType.Data, 0, 1, Buffer.concat([Buffer.from([0, 0, 1, 0x80, 0]), Buffer.alloc(16_000)]));
  const begin = (): WirePeer => {
    const peer = new WirePeer(fixture.server, fixture.platform);
    peer.send(peer.headers(1, requestFields("/t.Test/Echo")), begun);
    return peer;
  };
  // Each gets a buffer for a quarter of its message, and 40 of those fit.
  const peers = Array.from({ length: 42 }, begin);
  const verdicts = peers.map((peer) => peer.verdict());
  assert.deepEqual(verdicts.slice(0, 40), new Array(40).fill(""));
  for (const verdict of verdicts.slice(40)) assert.match(verdict, /status 1 14/);
  fixture.platform.pass(3000);
  const late = begin();
  assert.equal(late.verdict(), "");
  assert.match(peers[0]!.verdict(), /status 1 14/);
  assert.equal(fixture.server.connectionCount, 44, "no connection was closed");
  for (const peer of [...peers, late]) peer.socket.destroy();
  fixture.end();
});

test("complete messages whose streams are never ended count as incomplete", () => {
  const fixture = new Scene({ maxMessageBytes: 100_000, maxTornBytes: 1_000_000 });
  const { peer } = fixture;
  for (let id = 1; id < 200; id += 2) {
    peer.send(fixture.head(id, "/t.Test/Echo"), frame(FrameType.Data, 0, id, message(Buffer.alloc(10_000))));
  }
  assert.equal(peer.verdict().match(/status \d+ 14/g)?.length, 50);
  for (let id = 1; id < 100; id += 2)
    peer.send(id < 50 ? reset(id) : frame(FrameType.Data, EndStream, id, Buffer.alloc(0)));
  assert.equal(peer.connection.torn.heldBytes, 0);
  fixture.end();
});

test("a decompression bomb is stopped at the limit; corrupt gzip and unknown encodings are rejected", () => {
  // covers: GR-01
  const fixture = new Scene();
  const send = (id: number, encoding: string, body: Uint8Array) => {
    fixture.peer.send(
      fixture.peer.headers(id, [...requestFields("/t.Test/Echo"), ["grpc-encoding", encoding]]),
      frame(FrameType.Data, EndStream, id, message(body, 1)),
    );
    return fixture.peer.frames();
  };
  assert.equal(send(1, "gzip", gzipSync(Buffer.alloc(9_000_000)))[0]!.fields.get("grpc-status"), "8");
  assert.equal(send(3, "gzip", Buffer.from("no gzip"))[0]!.fields.get("grpc-status"), "13");
  const unknown = send(5, "snappy", Buffer.from("x"))[0]!.fields;
  assert.equal(unknown.get("grpc-status"), "12");
  assert.equal(unknown.get("grpc-accept-encoding"), "identity,gzip");
  assert.equal(unknown.get("grpc-message"), 'grpc: Decompressor is not installed for grpc-encoding "snappy"');
  assert.equal(send(7, "identity", Buffer.from("x"))[0]!.fields.get("grpc-status"), "13");
  const fine = send(9, "gzip", gzipSync(Buffer.alloc(2_097_152)));
  assert.deepEqual(
    [fine[0]!.fields.has("grpc-status"), fine[1]!.type],
    [false, FrameType.Data],
    "exactly the limit is fine",
  );
  fixture.end();
});

test("methods are found by their exact path only", () => {
  // covers: GR-02
  for (const path of [
    "t.Test/Echo",
    "//t.Test/Echo",
    "/t.Test//Echo",
    "/t.Test/Echo/",
    "/t.Test/%45cho",
    "/T.test/echo",
    "/t.Test/Echo?x",
    "*",
  ]) {
    const fixture = new Scene();
    fixture.peer.send(fixture.peer.request(1, path, "x"));
    assert.match(fixture.peer.verdict(), /^status 1 12/, path);
    assert.equal(fixture.hooks.started, 0);
    fixture.end();
  }
});

test("timeouts and binary metadata are parsed strictly, and a huge timeout is no deadline in the past", () => {
  // covers: GR-03
  for (const [name, value, verdict] of [
    ["grpc-timeout", "99999999H", "status 1 0"],
    ["grpc-timeout", "999999999S", "status 1 13"],
    ["grpc-timeout", "-1S", "status 1 13"],
    ["grpc-timeout", "1", "status 1 13"],
    ["grpc-timeout", "0S", "status 1 4"],
    ["x-bin", "AAEC", "status 1 0"],
    ["x-bin", "!!", "status 1 13"],
  ] as const) {
    const fixture = new Scene();
    fixture.peer.send(fixture.peer.request(1, "/t.Test/Echo", "x", [[name, value]]));
    assert.equal(fixture.peer.verdict().split(",")[0], verdict, `${name}: ${value}`);
    // The wheel's timer fires once more and finds nothing.
    fixture.platform.pass(10_000);
    fixture.end();
  }
});

test("the data of reset streams is returned to the connection's window only once", () => {
  // covers: H2-27
  const fixture = new Scene();
  const { peer } = fixture;
  const body = message(Buffer.alloc(16_000));
  let [sentBytes, grantedBytes] = [0, 0];
  for (let id = 1; sentBytes < 2 * DEFAULT_LIMITS.connectionWindowBytes; id += 2) {
    peer.send(fixture.head(id, "/t.Test/Sum"), frame(FrameType.Data, 0, id, body.subarray(0, -1)), reset(id));
    sentBytes += body.length - 1;
    for (const { type, streamId, payload } of peer.frames()) {
      if (type === FrameType.WindowUpdate && streamId === 0) grantedBytes += payload.readUInt32BE(0);
    }
    assert.ok(grantedBytes <= sentBytes);
  }
  assert.ok(grantedBytes > 0);
  fixture.end();
});

test("a message in frames of one byte takes no more memory than its size", () => {
  // covers: H2-28
  const fixture = new Scene();
  const { peer } = fixture;
  const body = message(Buffer.alloc(20_000));
  const frames = [...body.subarray(0, -1)].map((byte) => frame(FrameType.Data, 0, 1, Buffer.of(byte)));
  peer.send(fixture.head(1, "/t.Test/Echo"), Buffer.concat(frames));
  assert.equal(peer.connection.torn.heldBytes, body.length);
  peer.send(frame(FrameType.Data, EndStream, 1, body.subarray(-1)));
  assert.equal(peer.verdict(), "status 1 0");
  fixture.end();
});

test("a call is served without :authority, and with thousands of announced trailers", () => {
  // covers: H2-29
  const fixture = new Scene();
  const { peer } = fixture;
  const trailer = Array.from({ length: 2000 }, (_, i) => i.toString(36)).join();
  const fields = requestFields("/t.Test/Echo", [["trailer", trailer]]).filter(([name]) => name !== ":authority");
  peer.send(peer.headers(1, fields), frame(FrameType.Data, EndStream, 1, message("a")));
  assert.equal(peer.verdict(), "status 1 0");
  fixture.end();
});
