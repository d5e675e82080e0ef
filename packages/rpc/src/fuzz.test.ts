/**
 * Feeds connections with random frames, slightly wrong frames, and valid conversations in which a few bytes were changed.
 * Nothing may throw or hang, and nothing may be left when the socket is gone.
 */

import assert from "node:assert/strict";
import { ManualPlatform } from "@quorate/platform/simulated";
import { type FuzzRandom, property, sweep } from "@quorate/platform/testing";
import { literalBlock } from "./hpack/encoder.ts";
import { clientPreface, FrameType } from "./http2/frames.ts";
import { RpcServer } from "./server/server.ts";
import { joined } from "./testing/client-server-pair.ts";
import { frame, message, requestFields, settings, uint32, WirePeer } from "./testing/raw-client.ts";
import { CountingObserver, Holding, testMethods } from "./testing/services.ts";

const paths = ["/t.Test/Echo", "/t.Test/Hold", "/t.Test/Chat", "/t.Test/Count", "/t.Test/Sum", "/t.Test/Fail", "/nope"];

function someFrame(chance: FuzzRandom, nextId: number): Buffer {
  const id = chance.below(4) === 0 ? chance.below(nextId + 4) : Math.max(1, nextId - 2 * chance.below(3));
  const flags = chance.pick([0, 1, 4, 5, 8, 9, 0x20, 0x24, 0x25, 0xff]);
  const bytes = Buffer.alloc(chance.below(chance.pick([1, 10, 40, 3000])), chance.below(256));
  switch (chance.below(12)) {
    case 0:
      return settings([chance.below(8), chance.pick([0, 1, 100, 65_535, 1 << 20, 0x7fff_ffff, 0xffff_ffff])]);
    case 1:
      return frame(
        FrameType.WindowUpdate,
        0,
        chance.below(2) === 0 ? 0 : id,
        uint32(chance.pick([0, 1, 5000, 0x7fff_ffff])),
      );
    case 2:
      return frame(FrameType.RstStream, 0, id, uint32(chance.below(14)));
    case 3:
      return frame(FrameType.Ping, chance.below(2), 0, Buffer.alloc(8));
    case 4:
      return frame(FrameType.Continuation, flags, id, bytes);
    case 5:
      return frame(chance.below(256), flags, id, bytes);
    case 6:
    case 7: {
      const fields = requestFields(
        chance.pick(paths),
        chance.below(3) === 0 ? [["grpc-timeout", chance.pick(["1m", "1S", "x"])]] : [],
      );
      return frame(FrameType.Headers, chance.pick([0, 1, 4, 4, 4, 5]), id, literalBlock(fields));
    }
    default: {
      const body = chance.below(5) === 0 ? bytes : message(bytes, chance.below(20) === 0 ? 1 : 0);
      return frame(FrameType.Data, chance.pick([0, 0, 1, 1, 8, 9]), id, body);
    }
  }
}

property("random frames", (round) => {
  // covers: H2-06, H2-20
  for (const chance of round.cases(sweep({ quick: 500, thorough: 3000 }))) {
    const platform = new ManualPlatform();
    const hooks = new CountingObserver();
    const holding = new Holding();
    const server = new RpcServer({
      methods: testMethods(holding),
      clock: platform,
      timers: platform,
      hooks,
      limits: { maxMessageBytes: chance.pick([10, 2000, 2_000_000]), maxConcurrentStreams: chance.pick([2, 1000]) },
    });
    const peer = new WirePeer(server, platform);
    let nextId = 1;
    for (let step = 0; step < 40; step++) {
      if (chance.below(3) > 0) nextId += 2;
      let bytes = someFrame(chance, nextId);
      if (chance.below(4) === 0) bytes = Buffer.concat([bytes, someFrame(chance, nextId), someFrame(chance, nextId)]);
      if (chance.below(15) === 0) bytes[chance.below(bytes.length)] = chance.below(256);
      if (chance.below(8) === 0) peer.socket.isStalled = !peer.socket.isStalled;
      if (!peer.socket.isStalled && chance.below(8) === 0) peer.socket.release();
      const at = chance.below(bytes.length);
      peer.send(bytes.subarray(0, at));
      peer.send(bytes.subarray(at));
      if (chance.below(5) === 0) platform.pass(chance.below(3000));
      const call = holding.calls[chance.below(holding.calls.length + 1)];
      if (call !== undefined && chance.below(3) === 0) {
        if (chance.below(2) === 0) call.respond(Buffer.alloc(chance.below(50_000)), 0, 0);
        else call.fail(chance.below(17), "because");
      }
    }
    platform.pass(chance.below(40_000));
    peer.socket.destroy();
    platform.pass(10_000);
    assert.equal(server.connectionCount, 0);
    assert.equal(server.streamCount, 0);
    assert.equal(peer.connection.heldBytes, 0);
    assert.equal(peer.connection.admittedBytes, 0);
    assert.equal(hooks.started, hooks.ended.length);
    assert.equal(hooks.closed.length, 1);
    assert.equal(platform.timerCount, 0);
  }
});

property("good conversations with bytes changed, cut short or doubled, in any chunks", (round) => {
  const conversation = Buffer.concat([
    clientPreface,
    settings([4, 1 << 20], [3, 100]),
    frame(FrameType.WindowUpdate, 0, 0, uint32(1 << 20)),
    ...paths.flatMap((path, i) => [
      frame(FrameType.Headers, 4, 1 + 2 * i, literalBlock(requestFields(path, [["x-bin", "AAEC"]]))),
      frame(FrameType.Data, 0, 1 + 2 * i, message("abc").subarray(0, 4)),
      frame(FrameType.Data, 1, 1 + 2 * i, message("abc").subarray(4)),
    ]),
    frame(FrameType.Ping, 0, 0, Buffer.alloc(8)),
  ]);
  for (const chance of round.cases(sweep({ quick: 500, thorough: 3000 }))) {
    let bytes = Buffer.from(conversation);
    for (let change = chance.below(4); change > 0; change--) bytes[chance.below(bytes.length)] = chance.below(256);
    if (chance.below(4) === 0) {
      const at = chance.below(bytes.length);
      bytes = Buffer.concat([bytes.subarray(0, at), bytes.subarray(Math.max(0, at - chance.below(30)))]);
    }
    const platform = new ManualPlatform();
    const hooks = new CountingObserver();
    const server = new RpcServer({ methods: testMethods(), clock: platform, timers: platform, hooks });
    const peer = new WirePeer(server, platform, false);
    for (let at = 0; at < bytes.length;) {
      const end = Math.min(bytes.length, at + 1 + chance.below(chance.seed % 2 === 0 ? 20 : 400));
      peer.send(bytes.subarray(at, end));
      at = end;
    }
    platform.pass(15_000);
    peer.socket.destroy();
    platform.pass(10_000);
    assert.equal(server.connectionCount + server.streamCount + peer.connection.heldBytes, 0);
    assert.equal(hooks.started, hooks.ended.length);
    assert.equal(platform.timerCount, 0);
  }
});

property("a client whose server's bytes are changed ends every call exactly once", (round) => {
  for (const chance of round.cases(sweep({ quick: 250, thorough: 1500 }))) {
    const platform = new ManualPlatform();
    const pair = joined(platform, testMethods(), {
      cut(bytes) {
        if (chance.below(12) === 0) bytes[chance.below(bytes.length)] = chance.below(256);
        const at = chance.below(bytes.length);
        return [bytes.subarray(0, at), bytes.subarray(at)];
      },
    });
    let done = 0;
    for (let i = 0; i < 10; i++) {
      const deadlineMs = platform.monotonicMs() + 5_000;
      if (i % 3 === 0) {
        const call = pair.client.stream("/t.Test/Chat", { deadlineMs }, { message() {}, ended: () => done++ });
        call.send(Buffer.from("abc"), 0, 3);
        call.halfClose();
      } else pair.client.unary("/t.Test/Echo", Buffer.alloc(chance.below(3000)), { deadlineMs }, () => done++);
      if (i === 5) platform.pass(1);
    }
    platform.pass(20_000);
    assert.equal(done, 10);
    assert.equal(pair.client.callCount, 0);
    pair.client.close();
    for (const [near, far] of pair.wires) {
      near.destroy();
      far.destroy();
    }
    platform.pass(10_000);
    assert.equal(pair.server.streamCount + pair.server.connectionCount, 0);
    assert.equal(platform.timerCount, 0);
  }
});
