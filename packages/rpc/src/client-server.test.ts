/** Tests client and server together on a manual clock: flow control, fairness, body sources, retries and deadlines. */
import assert from "node:assert/strict";
import test from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import type { ClientCall, ClientStreamHandler } from "./client/call.ts";
import { ClientConnection } from "./client/client.ts";
import type { RpcError } from "./grpc/status.ts";
import { StatusCode } from "./grpc/status.ts";
import { FrameFlag, FrameType, STREAM_ID_MAX } from "./http2/frames.ts";
import type { BodySource } from "./http2/output-buffer.ts";
import type { Method, ServerCall } from "./server/method.ts";
import { RpcServer } from "./server/server.ts";
import { type Joined, joined } from "./testing/client-server-pair.ts";
import { frame, requestFields, settings, uint32, WirePeer } from "./testing/raw-client.ts";
import { CountingObserver, Holding, testMethods } from "./testing/services.ts";

const MIB = 1024 * 1024;

interface Outcome {
  error: RpcError | null;
  response: Uint8Array | null;
}

function ask(pair: Joined, path: string, body: Uint8Array, deadlineMs?: number): Outcome & { call: ClientCall } {
  const outcome: Outcome = { error: null, response: null };
  const call = pair.client.unary(path, body, deadlineMs === undefined ? {} : { deadlineMs }, (error, response) => {
    assert.ok(outcome.error === null && outcome.response === null, "done is called once");
    outcome.error = error;
    outcome.response = response;
  });
  return Object.assign(outcome, { call });
}

function atRest(pair: Joined): void {
  assert.equal(pair.client.callCount, 0);
  assert.equal(pair.server.streamCount, 0);
}

for (const isSynchronous of [false, true]) {
  test(`large messages on many streams at once all arrive (${isSynchronous ? "nested" : "turn by turn"})`, () => {
    const platform = new ManualPlatform();
    const hooks = new CountingObserver();
    // Each side's reassembly budget fits one large message at a time, yet all messages must arrive.
    const pair = joined(platform, testMethods(), {
      server: { maxMessageBytes: 2 * MIB, assemblyBudgetBytes: 2 * MIB + 5 },
      client: { maxMessageBytes: 2 * MIB, assemblyBudgetBytes: 2 * MIB + 5, streamWindowBytes: 65_535 },
      hooks,
      isSynchronous,
    });
    const asked = Array.from({ length: 30 }, (_, i) => {
      const body = Buffer.alloc(i % 3 === 0 ? 2 * MIB : i * 5_000, i);
      return { body, outcome: ask(pair, "/t.Test/Echo", body) };
    });
    platform.pass(5_000);
    asked.forEach(({ body, outcome }, i) => {
      assert.equal(outcome.error, null);
      assert.ok(body.equals(outcome.response!), `call ${i}`);
    });
    atRest(pair);
    assert.equal(hooks.ended.length, 30);
  });
}

test("responses do not depend on how the bytes are split into chunks", () => {
  let seed = 77;
  const random = (below: number) => {
    seed = (Math.imul(seed, 1103515245) + 12345) >>> 0;
    return Math.floor((seed / 2 ** 32) * below);
  };
  for (let round = 0; round < 30; round++) {
    const platform = new ManualPlatform();
    const largest = 1 + random(round % 3 === 0 ? 20 : 5000);
    const pair = joined(platform, testMethods(), {
      cut(bytes) {
        const pieces: Buffer[] = [];
        for (let at = 0; at < bytes.length;) {
          const end = Math.min(bytes.length, at + 1 + random(largest));
          pieces.push(bytes.subarray(at, end));
          at = end;
        }
        return pieces;
      },
    });
    const asked = Array.from({ length: 20 }, () => {
      const body = Buffer.alloc(random(random(4) === 0 ? 60_000 : 300), random(256));
      return {
        body,
        outcome: ask(pair, "/t.Test/Echo", body, random(2) === 0 ? platform.monotonicMs() + 9_000 : undefined),
      };
    });
    platform.pass(100);
    for (const { body, outcome } of asked) assert.ok(body.equals(outcome.response!));
    atRest(pair);
  }
});

/** A body source that produces `total` bytes and records how much was read. */
class Producer implements BodySource {
  produced = 0;
  releases = 0;
  pauseAt = -1;
  readonly total: number;
  constructor(total: number) {
    this.total = total;
  }
  read(maxBytes: number): Uint8Array | null {
    if (this.produced === this.pauseAt) return null;
    const end = this.pauseAt > this.produced ? this.pauseAt : this.total;
    const length = Math.min(maxBytes, end - this.produced, 10_000);
    // Reuses the same buffer, which is valid only until the next read.
    const piece = shared.subarray(0, length).fill(0);
    for (let i = 0; i < length; i++) piece[i] = (this.produced + i) % 251;
    this.produced += length;
    return piece;
  }
  released(): void {
    this.releases++;
  }
}
const shared = Buffer.alloc(20_000);

test("a body is produced only as the client's window allows, and then released", () => {
  const platform = new ManualPlatform();
  const producers: Producer[] = [];
  const method: Method = {
    kind: "unary",
    handle(call) {
      const producer = new Producer(300_000);
      producers.push(producer);
      call.respondFrom(300_000, producer);
    },
  };
  const server = new RpcServer({ methods: new Map([["/t.Test/Big", method]]), clock: platform, timers: platform });
  const peer = new WirePeer(server, platform);
  peer.send(peer.request(1, "/t.Test/Big", "x"));
  const [producer] = producers as [Producer];
  assert.equal(producer.produced, 65_535 - 5, "the whole window and not a byte more");
  let body = 0;
  const take = () => {
    for (const { type, payload } of peer.frames()) if (type === FrameType.Data) body += payload.length;
  };
  take();
  peer.send(frame(FrameType.WindowUpdate, 0, 0, uint32(1_000_000)));
  assert.equal(producer.produced, 65_530, "the stream's own window counts as well");
  peer.send(frame(FrameType.WindowUpdate, 0, 1, uint32(100_000)));
  take();
  assert.equal(body, 165_535);
  assert.equal(producer.releases, 0);
  peer.send(frame(FrameType.WindowUpdate, 0, 1, uint32(134_470)));
  take();
  assert.equal(body, 300_005);
  assert.equal(producer.releases, 1);
  assert.equal(server.streamCount, 0);
  // A client that cancels in the middle of the body.
  peer.send(peer.request(3, "/t.Test/Big", "x"), frame(FrameType.RstStream, 0, 3, uint32(8)));
  assert.equal(producers[1]!.releases, 1);
  peer.send(peer.request(5, "/t.Test/Big", "x"));
  peer.socket.destroy();
  assert.equal(producers[2]!.releases, 1);
});

test("a body that cannot be finished fails its call with UNAVAILABLE, and other calls continue", () => {
  const platform = new ManualPlatform();
  let held: ServerCall | null = null;
  let isCut = false;
  const producer = new Producer(200_000);
  const read = producer.read.bind(producer);
  producer.read = (maxBytes) => {
    if (!isCut) return read(maxBytes);
    held!.cutOff();
    return null;
  };
  producer.pauseAt = 70_000;
  const method: Method = {
    kind: "unary",
    handle(call) {
      held = call;
      call.respondFrom(200_000, producer);
    },
  };
  const pair = joined(platform, new Map([...testMethods(), ["/t.Test/Big", method]]));
  const outcome = ask(pair, "/t.Test/Big", Buffer.alloc(1));
  platform.pass(100);
  isCut = true;
  held!.resume();
  const other = ask(pair, "/t.Test/Echo", Buffer.from("a"));
  platform.pass(100);
  assert.equal(outcome.error?.code, StatusCode.Unavailable);
  assert.equal(producer.releases, 2, "the client has asked once more by itself");
  assert.equal(String(other.response), "a");
  held!.cutOff();
  atRest(pair);
});

test("an aborted call that has had an effect is not marked as retryable", () => {
  const platform = new ManualPlatform();
  let callCount = 0;
  const method: Method = {
    kind: "unary",
    handle(call) {
      callCount++;
      call.isCarriedOut = true;
      call.cutOff();
    },
  };
  const pair = joined(platform, new Map([["/t.Test/Write", method]]));
  const outcome = ask(pair, "/t.Test/Write", Buffer.alloc(1));
  platform.pass(100);
  assert.equal(outcome.error?.isUnseen, false);
  assert.equal(callCount, 1);
});

test("a paused body resumes where it stopped and arrives intact", () => {
  const platform = new ManualPlatform();
  const producer = new Producer(200_000);
  producer.pauseAt = 70_000;
  let held: ServerCall | null = null;
  const method: Method = {
    kind: "unary",
    handle(call) {
      held = call;
      call.respondFrom(200_000, producer);
    },
  };
  const pair = joined(platform, new Map([["/t.Test/Big", method]]));
  const outcome = ask(pair, "/t.Test/Big", Buffer.alloc(1));
  platform.pass(40_000);
  assert.equal(producer.produced, 70_000);
  assert.equal(outcome.error, null, "a pause of ours is not the client's stall");
  producer.pauseAt = -1;
  held!.resume();
  held!.resume();
  platform.pass(10);
  assert.equal(outcome.response!.length, 200_000);
  assert.ok(outcome.response!.every((byte, i) => byte === i % 251));
  atRest(pair);
});

test("a small message waits for one frame of each large response, not for the whole responses", () => {
  // covers: WT-15 (etcd#15402)
  const platform = new ManualPlatform();
  const holding = new Holding();
  const server = new RpcServer({
    methods: testMethods(holding),
    clock: platform,
    timers: platform,
    limits: { turnBytes: 10 * MIB, assemblyBudgetBytes: 4 * MIB },
  });
  const peer = new WirePeer(server, platform);
  peer.send(settings([4, 0x7fff_ffff]));
  // The connection's window is used up, so that everything queues.
  const use = peer.request(1, "/t.Test/Echo", "x".repeat(65_530));
  peer.send(use);
  for (let i = 0; i < 10; i++) peer.send(peer.request(3 + 2 * i, "/t.Test/Hold", "x"));
  peer.frames();
  const large = Buffer.alloc(MIB);
  for (const call of holding.calls) call.respond(large, 0, large.length);
  peer.send(
    peer.headers(101, requestFields("/t.Test/Chat")),
    frame(FrameType.Data, 0, 101, Buffer.from([0, 0, 0, 0, 2, 7, 7])),
  );
  peer.frames();
  peer.send(frame(FrameType.WindowUpdate, 0, 0, uint32(20 * MIB)));
  const order = peer.frames().filter(({ type }) => type === FrameType.Data);
  const small = order.findIndex(({ streamId }) => streamId === 101);
  assert.ok(small >= 0 && small <= 10, `position ${small}`);
  // All large responses make progress together.
  const firstRounds = order.filter(({ streamId }) => streamId !== 101).slice(0, 50);
  for (let i = 0; i < 10; i++) assert.equal(firstRounds.filter(({ streamId }) => streamId === 3 + 2 * i).length, 5);
  assert.equal(
    order.filter(({ streamId }) => streamId === 5).reduce((sum, one) => sum + one.payload.length, 0),
    MIB + 5,
  );
});

test("a connection writes only part of a large response per event-loop turn", () => {
  const platform = new ManualPlatform();
  const server = new RpcServer({
    methods: testMethods(),
    clock: platform,
    timers: platform,
    limits: { turnBytes: 100_000 },
  });
  const written: string[] = [];
  const peers = ["a", "b"].map((name) => {
    const peer = new WirePeer(server, platform);
    const write = peer.socket.write.bind(peer.socket);
    peer.send(settings([4, 0x7fff_ffff]), peer.request(1, "/t.Test/Echo", Buffer.alloc(65_530)));
    for (let id = 3; id <= 21; id += 2) peer.send(peer.request(id, "/t.Test/Echo", Buffer.alloc(60_000)));
    peer.frames();
    peer.socket.write = (bytes: Buffer) => {
      if (written.at(-1) !== name) written.push(name);
      return write(bytes);
    };
    return peer;
  });
  // 600 KB wait on each connection; both windows open in the same turn.
  for (const peer of peers) {
    peer.socket.emit("data", frame(FrameType.WindowUpdate, 0, 0, uint32(10 * MIB)));
  }
  platform.turn();
  assert.equal(written.length, 2 * 7, "they alternate, with at most 100 KB each");
  for (const peer of peers) assert.equal(peer.frames().filter(({ type }) => type === FrameType.Headers).length, 10);
});

test("a stream throttled by a tiny connection window resumes when the window grows", () => {
  const platform = new ManualPlatform();
  const server = new RpcServer({
    methods: testMethods(),
    clock: platform,
    timers: platform,
    limits: { windowUpdateBase: 1000 },
  });
  const peer = new WirePeer(server, platform);
  peer.send(settings([4, 0x7fff_ffff]), peer.request(1, "/t.Test/Echo", Buffer.alloc(65_530)));
  peer.send(peer.request(3, "/t.Test/Echo", Buffer.alloc(5_000)));
  peer.frames();
  // Uses up the allowance of small frames, byte by byte.
  for (let i = 0; i < 60; i++) peer.send(frame(FrameType.WindowUpdate, 0, 0, uint32(1)));
  peer.frames();
  peer.send(frame(FrameType.WindowUpdate, 0, 0, uint32(10_000)));
  assert.equal(peer.verdict(), "status 3 0", "at once, not with the next sweep");
});

test("windows may become negative and recover", () => {
  const platform = new ManualPlatform();
  const server = new RpcServer({ methods: testMethods(), clock: platform, timers: platform });
  const peer = new WirePeer(server, platform);
  peer.send(settings([4, 20_000]));
  peer.send(peer.request(1, "/t.Test/Echo", Buffer.alloc(50_000)));
  const got = () =>
    peer.frames().reduce((sum, { type, payload }) => sum + (type === FrameType.Data ? payload.length : 0), 0);
  assert.equal(got(), 20_000);
  peer.send(settings([4, 5_000]));
  peer.send(frame(FrameType.WindowUpdate, 0, 1, uint32(15_000)));
  assert.equal(got(), 0, "15000 only make up for what was taken away");
  peer.send(settings([4, 6_500]));
  assert.equal(got(), 1_500);
  peer.send(settings([4, 60_000]));
  assert.equal(got(), 28_505);
  assert.equal(server.streamCount, 0);
});

test("a shared tail is not copied, and arrives after each private head", () => {
  const platform = new ManualPlatform();
  const calls: ServerCall[] = [];
  const watch: Method = {
    kind: "stream",
    open(call) {
      calls.push(call);
      return { message() {}, halfClosed() {} };
    },
  };
  const pair = joined(platform, new Map([["/t.Test/Watch", watch]]));
  const heard: Buffer[][] = [];
  for (let i = 0; i < 3; i++) {
    const mine: Buffer[] = [];
    heard.push(mine);
    pair.client.stream(
      "/t.Test/Watch",
      {},
      {
        message: (_call, buffer, start, end) => void mine.push(Buffer.from(buffer.subarray(start, end))),
        ended() {},
      },
    );
  }
  platform.pass(10);
  for (const size of [0, 10, 5_000, 15_000, 30_000, 300_000]) {
    const tail = Buffer.alloc(size, size & 0xff);
    calls.forEach((call, i) => {
      call.sendShared(Buffer.from([9, i, 9]), 1, 2, tail);
      call.sendPieces(Buffer.from([9, i, 9]), 1, 2, [tail.subarray(0, size / 3), tail.subarray(size / 3)], size);
    });
    platform.pass(10);
    heard.forEach((mine, i) => {
      for (const last of mine.slice(-2)) {
        assert.ok(last.equals(Buffer.concat([Buffer.from([i]), tail])), `${size} bytes`);
      }
    });
  }
  for (const call of calls) call.end();
  platform.pass(10);
  atRest(pair);
});

test("deadlines expire on both client and server", () => {
  const platform = new ManualPlatform();
  const holding = new Holding();
  const hooks = new CountingObserver();
  const pair = joined(platform, testMethods(holding), { hooks });
  const outcome = ask(pair, "/t.Test/Hold", Buffer.alloc(1), platform.monotonicMs() + 500);
  platform.pass(100);
  assert.ok(holding.calls[0]!.deadlineMs > 1400 && holding.calls[0]!.deadlineMs <= 1600);
  platform.pass(500);
  assert.equal(outcome.error!.code, 4);
  assert.equal(outcome.error!.message, "context deadline exceeded");
  assert.equal(holding.reasons.length, 1);
  holding.calls[0]!.respond(Buffer.alloc(1), 0, 1);
  platform.pass(10);
  atRest(pair);
  // The server enforces the deadline even if the client does not.
  const server = new RpcServer({ methods: testMethods(holding), clock: platform, timers: platform, hooks });
  const peer = new WirePeer(server, platform);
  peer.send(peer.request(1, "/t.Test/Hold", "x", [["grpc-timeout", "250m"]]));
  platform.pass(240);
  assert.equal(peer.verdict(), "");
  platform.pass(30);
  assert.equal(peer.verdict(), "status 1 4");
  assert.equal(holding.reasons[1], "deadline");
  assert.equal(hooks.ended.at(-1), "/t.Test/Hold 4");
  // The client reads nothing, so the status would wait behind the messages: the stream is reset instead.
  peer.send(settings([4, 0]), peer.request(3, "/t.Test/Hold", "x", [["grpc-timeout", "250m"]]));
  holding.calls.at(-1)!.send(Buffer.alloc(100), 0, 100);
  platform.pass(300);
  assert.match(peer.verdict(), /reset 3 8$/);
  assert.equal(holding.reasons.at(-1), "deadline");
  assert.equal(peer.connection.heldBytes, 0);
  // The deadline has expired before the call starts.
  const late = ask(pair, "/t.Test/Hold", Buffer.alloc(1), platform.monotonicMs() - 1);
  platform.pass(20);
  assert.equal(late.error!.code, 4);
});

test("calls above the server's stream limit are queued", () => {
  const platform = new ManualPlatform();
  const holding = new Holding();
  const pair = joined(platform, testMethods(holding), { server: { maxConcurrentStreams: 3 } });
  // The client learns the limit from the server's SETTINGS, so make one call first.
  ask(pair, "/t.Test/Echo", Buffer.alloc(1));
  platform.pass(1);
  const asked = Array.from({ length: 10 }, () => ask(pair, "/t.Test/Hold", Buffer.alloc(1)));
  platform.pass(1);
  assert.equal(holding.calls.length, 3);
  for (let i = 0; i < 10; i++) {
    holding.calls[i]!.respond(Buffer.from([i]), 0, 1);
    platform.pass(1);
  }
  assert.deepEqual(
    asked.map(({ response }) => response?.[0]),
    [0, 1, 2, 3, 4, 5, 6, 7, 8, 9],
  );
  atRest(pair);
});

test("an announced stream limit applies even if it equals the limit that the client assumes at first", () => {
  const platform = new ManualPlatform();
  const holding = new Holding();
  const pair = joined(platform, testMethods(holding), { server: { maxConcurrentStreams: 100 } });
  ask(pair, "/t.Test/Echo", Buffer.alloc(1));
  platform.pass(1);
  const asked = Array.from({ length: 101 }, () => ask(pair, "/t.Test/Hold", Buffer.alloc(1)));
  platform.pass(50);
  assert.equal(holding.calls.length, 100);
  assert.equal(asked[100]!.error?.message, undefined, "the last call waits for a stream");
  holding.calls[0]!.respond(Buffer.alloc(1), 0, 1);
  platform.pass(1);
  assert.equal(holding.calls.length, 101);
});

test("a call that fails before it has a stream is marked as unprocessed, and a call that had a stream is not", () => {
  const platform = new ManualPlatform();
  const pair = joined(platform, testMethods(new Holding()), { server: { maxConcurrentStreams: 1 } });
  ask(pair, "/t.Test/Echo", Buffer.alloc(1));
  platform.pass(1);
  const asked = Array.from({ length: 2 }, () => ask(pair, "/t.Test/Hold", Buffer.alloc(1), platform.nowMs + 50));
  const late = ask(pair, "/t.Test/Hold", Buffer.alloc(1), platform.nowMs);
  platform.pass(100);
  assert.deepEqual(
    [...asked, late].map(({ error }) => [error?.code, error?.isUnseen]),
    [
      [StatusCode.DeadlineExceeded, false],
      [StatusCode.DeadlineExceeded, true],
      [StatusCode.DeadlineExceeded, true],
    ],
  );
});

test("calls rejected because the client did not know the stream limit are retried once", () => {
  const platform = new ManualPlatform();
  const holding = new Holding();
  const pair = joined(platform, testMethods(holding), { server: { maxConcurrentStreams: 3 } });
  const asked = Array.from({ length: 8 }, () => ask(pair, "/t.Test/Echo", Buffer.from("abc")));
  platform.pass(50);
  for (const { response } of asked) assert.equal(Buffer.from(response!).toString(), "abc");
  atRest(pair);
});

test("a draining server finishes running calls, and the client reconnects", () => {
  const platform = new ManualPlatform();
  const holding = new Holding();
  const pair = joined(platform, testMethods(holding));
  const running = ask(pair, "/t.Test/Hold", Buffer.alloc(1));
  platform.pass(1);
  let drained = 0;
  pair.server.drain(5_000, () => drained++);
  platform.pass(1);
  holding.calls[0]!.respond(Buffer.from("ok"), 0, 2);
  platform.pass(2_000);
  assert.equal(Buffer.from(running.response!).toString(), "ok");
  assert.equal(drained, 1);
  const next = ask(pair, "/t.Test/Echo", Buffer.alloc(1));
  platform.pass(3_000);
  // There is no other server, so the same server rejects the call, which is retried once.
  assert.equal(pair.wires.length, 3);
  assert.equal(next.error!.code, 14);
});

test("cancellation reaches the server and fails the call immediately", () => {
  const platform = new ManualPlatform();
  const holding = new Holding();
  const pair = joined(platform, testMethods(holding));
  const asked = ask(pair, "/t.Test/Hold", Buffer.alloc(1));
  platform.pass(1);
  asked.call.cancel();
  asked.call.cancel();
  assert.equal(asked.error!.code, 1);
  platform.pass(1);
  assert.deepEqual(holding.reasons, ["cancelled"]);
  atRest(pair);
  // Cancel before the connection is established.
  const early = ask(pair, "/t.Test/Echo", Buffer.alloc(1));
  early.call.cancel();
  platform.pass(1);
  assert.equal(early.error!.code, 1);
  pair.client.close();
  const closed = ask(pair, "/t.Test/Echo", Buffer.alloc(1));
  assert.equal(closed.error, null, "never at once");
  platform.pass(1);
  assert.equal(closed.error!.code, 14);
});

test("a sender under backpressure is notified when the queue drains", () => {
  const platform = new ManualPlatform();
  const pair = joined(platform, testMethods(), { client: { streamHighWaterBytes: 30_000 } });
  let heard = 0;
  let drains = 0;
  const call = pair.client.stream(
    "/t.Test/Chat",
    {},
    {
      message: (_call, _buffer, start, end) => {
        heard += end - start;
      },
      ended: (_call, error) => assert.equal(error, null),
      drained: () => drains++,
    },
  );
  platform.pass(1);
  const piece = Buffer.alloc(40_000);
  assert.equal(call.send(piece, 0, piece.length), false);
  assert.ok(call.queuedBytes > 30_000);
  platform.pass(1);
  assert.equal(drains, 1);
  assert.equal(call.queuedBytes, 0);
  call.halfClose();
  assert.equal(call.send(piece, 0, 1), false);
  platform.pass(1);
  assert.equal(heard, 40_000);
  atRest(pair);
});

test("a paused call receives at most one window until it is resumed, and other calls continue", () => {
  const platform = new ManualPlatform();
  const windowBytes = 100_000;
  const pair = joined(platform, testMethods(), { client: { streamWindowBytes: windowBytes } });
  let heardBytes = 0;
  const handler: ClientStreamHandler = {
    message: (_call, _buffer, start, end) => {
      heardBytes += end - start;
    },
    ended: (_call, error) => assert.equal(error, null),
  };
  const call = pair.client.stream("/t.Test/Chat", {}, handler);
  // Also a call that has no stream yet can be paused.
  call.pause();
  const message = Buffer.alloc(995);
  for (let i = 0; i < 300; i++) call.send(message, 0, message.length);
  call.halfClose();
  platform.pass(1);
  assert.equal(heardBytes, 995 * 100, "the window and not a byte more");
  const other = ask(pair, "/t.Test/Echo", Buffer.from("a"));
  platform.pass(1);
  assert.equal(String(other.response), "a");
  call.resume();
  call.resume();
  call.pause();
  platform.pass(1);
  assert.equal(heardBytes, 995 * 200, "each resume gives one window");
  call.resume();
  platform.pass(1);
  assert.equal(heardBytes, 995 * 300);
  atRest(pair);
});

test("a client pings only while it has calls, never twice in 5 s, and notices within 10 s that its server is frozen", () => {
  const platform = new ManualPlatform();
  const pair = joined(platform, testMethods(), { client: { keepaliveIntervalMs: 5_500, keepaliveTimeoutMs: 2_500 } });
  ask(pair, "/t.Test/Echo", Buffer.from("a"));
  platform.pass(1);
  const [near] = pair.wires[0]!;
  const pingsMs: number[] = [];
  const deliver = near.peer!;
  let isFrozen = false;
  near.peer = (bytes) => {
    if (bytes.includes("keep\0\0\0\0")) pingsMs.push(platform.nowMs);
    if (!isFrozen) deliver(bytes);
  };
  platform.pass(60_000);
  assert.equal(pingsMs.length, 0);
  const held = ask(pair, "/t.Test/Hold", Buffer.from("a"));
  platform.pass(60_000);
  assert.ok(pingsMs.length >= 8, `${pingsMs.length} pings`);
  for (let i = 1; i < pingsMs.length; i++) assert.ok(pingsMs[i]! - pingsMs[i - 1]! > 5_000);
  assert.equal(held.error, null);
  isFrozen = true;
  platform.pass(10_000);
  assert.equal(held.error!.code, StatusCode.Unavailable);
});

test("all output of one event-loop turn is sent in one write", () => {
  const platform = new ManualPlatform();
  const holding = new Holding();
  const server = new RpcServer({ methods: testMethods(holding), clock: platform, timers: platform });
  const peer = new WirePeer(server, platform);
  const requests = Array.from({ length: 100 }, (_, i) => peer.request(1 + 2 * i, "/t.Test/Echo", "x".repeat(200)));
  let writes = peer.socket.writes;
  peer.send(Buffer.concat(requests));
  assert.equal(peer.socket.writes, writes + 1);
  peer.send(Buffer.concat(Array.from({ length: 100 }, (_, i) => peer.request(201 + 2 * i, "/t.Test/Hold", "x"))));
  peer.frames();
  writes = peer.socket.writes;
  for (const call of holding.calls) call.respond(Buffer.alloc(40), 0, 40);
  assert.equal(peer.socket.writes, writes);
  server.flush();
  assert.equal(peer.socket.writes, writes + 1);
  assert.equal(
    peer.frames().filter(({ flags, type }) => type === FrameType.Headers && (flags & FrameFlag.EndStream) !== 0).length,
    100,
  );
});

test("bytes passed to the socket are never overwritten", () => {
  // A socket may keep a buffer; the slab must not be reused under it.
  const platform = new ManualPlatform();
  const server = new RpcServer({ methods: testMethods(), clock: platform, timers: platform });
  const peer = new WirePeer(server, platform);
  peer.send(settings([4, 0x7fff_ffff]), frame(FrameType.WindowUpdate, 0, 0, uint32(100 * MIB)));
  peer.frames();
  const kept: { bytes: Buffer; copy: Buffer }[] = [];
  const write = peer.socket.write.bind(peer.socket);
  peer.socket.write = (bytes: Buffer) => {
    kept.push({ bytes, copy: Buffer.from(bytes) });
    return write(bytes);
  };
  for (let id = 1; id < 400; id += 2) peer.send(peer.request(id, "/t.Test/Echo", "y".repeat((id * 37) % 20_000)));
  assert.ok(kept.length >= 200);
  for (const { bytes, copy } of kept) assert.ok(bytes.equals(copy));
});

test("when a connection runs out of stream IDs, its streams go on and new calls take another connection", (t) => {
  const { open } = ClientConnection.prototype;
  t.mock.method(ClientConnection.prototype, "open", function (this: ClientConnection, call: ClientCall, nowMs: number) {
    // Each connection skips to its last five IDs after its first stream.
    if (this.nextStreamId === 3) this.nextStreamId = STREAM_ID_MAX - 10;
    open.call(this, call, nowMs);
  });
  const platform = new ManualPlatform();
  const pair = joined(platform, testMethods());
  const heard: string[] = [];
  const lasting = pair.client.stream(
    "/t.Test/Chat",
    {},
    {
      message: (_call, buffer, start, end) => void heard.push(Buffer.from(buffer.subarray(start, end)).toString()),
      ended: (_call, error) => void heard.push(`ended: ${error}`),
    },
  );
  for (const count of [3, 1, 10, 1, 1]) {
    const outcomes = Array.from({ length: count }, (_, i) => ask(pair, "/t.Test/Echo", Buffer.from(`${i}`)));
    platform.pass(10);
    assert.deepEqual(
      outcomes.map(({ error, response }) => error ?? Buffer.from(response!).toString()),
      outcomes.map((_, i) => `${i}`),
    );
  }
  const openWires = (): boolean[] => pair.wires.map(([near]) => !near.destroyed && !near.isEnded);
  assert.deepEqual(openWires(), [true, false, true]);

  lasting.send(Buffer.from("still here"), 0, 10);
  lasting.halfClose();
  platform.pass(10);
  assert.deepEqual(heard, ["still here", "ended: null"]);
  assert.deepEqual(openWires(), [false, false, true]);
  atRest(pair);
});
