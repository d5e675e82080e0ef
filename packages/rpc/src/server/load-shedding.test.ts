import assert from "node:assert/strict";
import test from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { clientPreface, FrameType } from "../http2/frames.ts";
import { FakeSocket } from "../testing/client-server-pair.ts";
import { settings, WirePeer } from "../testing/raw-client.ts";
import { testMethods } from "../testing/services.ts";
import { RpcServer } from "./server.ts";

/** Reconnects a drained client that, like grpc-go, sends no request before it has the server's SETTINGS. */
function connectedWhileShedding() {
  const platform = new ManualPlatform();
  const load = { isShed: true };
  const isShedding = () => load.isShed;
  const server = new RpcServer({ methods: testMethods(), clock: platform, timers: platform, isShedding });
  new WirePeer(server, platform).connection.drain();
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

test("a client at another address, such as a health probe, gets the SETTINGS at once", () => {
  const { platform, server } = connectedWhileShedding();
  const socket = Object.assign(new FakeSocket(), { remoteAddress: "127.0.0.2" });
  server.accept(socket.asDuplex());
  platform.turn();
  assert.equal(socket.take()[3], FrameType.Settings);
});

test("a drained connection gets half a minute to send its last response", () => {
  const { platform, peer } = connectedWhileShedding();
  Object.assign(peer.socket, { writableLength: 1, end: () => {} });
  peer.connection.drain();
  platform.pass(20_000);
  assert.equal(peer.connection.isClosed, false);
  platform.pass(15_000);
  assert.equal(peer.connection.isClosed, true);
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
