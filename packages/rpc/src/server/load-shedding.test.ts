import assert from "node:assert/strict";
import test from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { clientPreface, FrameType } from "../http2/frames.ts";
import { settings, WirePeer } from "../testing/raw-client.ts";
import { testMethods } from "../testing/services.ts";
import { RpcServer } from "./server.ts";

/** Connects a client that, like grpc-go, sends no request before it has the server's SETTINGS. */
function connectedWhileShedding() {
  const platform = new ManualPlatform();
  const load = { isShed: true };
  const isShedding = () => load.isShed;
  const server = new RpcServer({ methods: testMethods(), clock: platform, timers: platform, isShedding });
  const peer = new WirePeer(server, platform, false);
  const received = (): number[] => peer.frames().map(({ type }) => type);

  peer.send(clientPreface, settings());
  platform.pass(5000);
  assert.deepEqual(received(), []);
  return { platform, load, server, peer, received };
}

test("a server that sheds load sends its SETTINGS within a second after it stops doing so", () => {
  const { platform, load, received } = connectedWhileShedding();
  load.isShed = false;
  platform.pass(1000);
  assert.equal(received()[0], FrameType.Settings);
});

test("a client that does not wait for the SETTINGS is served at once", () => {
  const { peer, received } = connectedWhileShedding();
  peer.send(peer.request(1, "/t.Test/Echo", "x"));
  const types = received();
  assert.deepEqual([types[0], types.includes(FrameType.Data)], [FrameType.Settings, true]);
});

test("a client is told to reconnect before its attempt would time out", () => {
  const { platform, received } = connectedWhileShedding();
  platform.pass(10_000);
  const types = received();
  assert.deepEqual([types[0], types.includes(FrameType.GoAway)], [FrameType.Settings, true]);
});

test("a shutdown tells a waiting client to go away", () => {
  const { server, received } = connectedWhileShedding();
  server.drain(1000, () => {});
  assert.ok(received().includes(FrameType.GoAway));
});

test("a pause of the process ends a turn's reading, unless load is being shed", () => {
  const { platform, load, server } = connectedWhileShedding();
  const hasTimeAfter = (ms: number): boolean => server.reading.hasTime(false, platform.nowMs + ms);
  assert.deepEqual([0, 100, 300].map(hasTimeAfter), [true, true, false]);

  load.isShed = false;
  assert.equal(hasTimeAfter(100), false);
});
