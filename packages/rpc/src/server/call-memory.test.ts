import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { FrameFlag } from "../http2/frames.ts";
import { requestFields, WirePeer } from "../testing/raw-client.ts";
import { Holding, testMethods } from "../testing/services.ts";
import { RpcServer } from "./server.ts";

const KIB = 1024;

function serverWith(memoryBytes: () => number) {
  const platform = new ManualPlatform();
  const server = new RpcServer({ methods: testMethods(new Holding()), clock: platform, timers: platform, memoryBytes });

  /** Connects, and opens calls that never end. `openCount` is how many the server has accepted. */
  const connect = (callCount: number): { peer: WirePeer; openCount: number } => {
    const peer = new WirePeer(server, platform);
    const fields = requestFields("/t.Test/Hold");
    for (let i = 0; i < callCount; i++) peer.send(peer.headers(1 + 2 * i, fields, FrameFlag.EndHeaders));
    return { peer, openCount: peer.connection.streamCount };
  };
  return { platform, connect };
}

test("a connection's open calls get half of the free memory, and give it back when it closes", () => {
  const { platform, connect } = serverWith(() => 400 * KIB);
  const first = connect(500);
  assert.equal(first.openCount, 4 + 100);

  first.peer.socket.destroy();
  platform.pass(1);
  assert.equal(connect(500).openCount, 4 + 100);
});

test("the limit follows the memory within a second, and every connection can have a few calls", () => {
  let memoryBytes = 400 * KIB;
  const { platform, connect } = serverWith(() => memoryBytes);
  connect(1);

  memoryBytes = 0;
  platform.pass(1000);
  assert.equal(connect(500).openCount, 4);
});
