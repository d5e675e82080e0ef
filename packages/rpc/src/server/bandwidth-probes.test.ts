import assert from "node:assert/strict";
import test from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { FrameType } from "../http2/frames.ts";
import { frame, WirePeer } from "../testing/raw-client.ts";
import { Holding, testMethods } from "../testing/services.ts";
import { RpcServer } from "./server.ts";

const PROBE = frame(FrameType.Ping, 0, 0, Buffer.from([2, 4, 16, 16, 9, 14, 7, 7]));

function connected() {
  const platform = new ManualPlatform();
  const holding = new Holding();
  const peer = new WirePeer(
    new RpcServer({ methods: testMethods(holding), clock: platform, timers: platform }),
    platform,
  );
  peer.send(peer.request(1, "/t.Test/Hold", "x"));
  const ackCount = (): number => peer.frames().filter(({ type }) => type === FrameType.Ping).length;
  const respond = (sizeBytes: number): void => {
    holding.calls[0]!.respond(Buffer.alloc(sizeBytes), 0, sizeBytes);
    platform.pass(1);
  };
  peer.send(PROBE);
  assert.equal(ackCount(), 1);
  return { platform, peer, ackCount, respond };
}

test("a near client's next bandwidth probe is acknowledged within a second, and any other ping at once", () => {
  const { platform, peer, ackCount, respond } = connected();
  peer.send(PROBE);
  respond(20_000);
  assert.equal(ackCount(), 0);
  peer.send(frame(FrameType.Ping, 0, 0, Buffer.alloc(8)));
  assert.equal(ackCount(), 1);
  platform.pass(1000);
  assert.equal(ackCount(), 1);
  platform.pass(5000);
  assert.equal(ackCount(), 0);
});

for (const order of ["before", "after"]) {
  test(`a probe that arrives ${order} the window runs short is not held, so that the window grows`, () => {
    const { peer, ackCount, respond } = connected();
    if (order === "before") peer.send(PROBE);
    respond(100_000);
    if (order === "after") peer.send(PROBE);
    assert.equal(ackCount(), 1);
  });
}

test("the probes of a distant client are not held", () => {
  const { platform, peer, ackCount } = connected();
  platform.pass(20);
  peer.send(PROBE);
  assert.equal(ackCount(), 1);
});
