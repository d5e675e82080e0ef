import assert from "node:assert/strict";
import test from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { FrameType } from "../http2/frames.ts";
import { frame, message, requestFields, WirePeer } from "../testing/raw-client.ts";
import { Holding, testMethods } from "../testing/services.ts";
import { RpcServer } from "./server.ts";

const PIECE_BYTES = 10_000;

/** Sends the first 30 pieces of a large request, and returns the times at which the connection's window was replenished. */
function updateTimesOf(pauseMs: number): number[] {
  const platform = new ManualPlatform();
  const server = new RpcServer({ methods: testMethods(new Holding()), clock: platform, timers: platform });
  const peer = new WirePeer(server, platform);
  const bytes = message(Buffer.alloc(100 * PIECE_BYTES));
  peer.send(peer.headers(1, requestFields("/t.Test/Hold")));

  const timesMs: number[] = [];
  for (let piece = 0; piece < 30; piece++) {
    peer.send(frame(FrameType.Data, 0, 1, bytes.subarray(piece * PIECE_BYTES, (piece + 1) * PIECE_BYTES)));
    const hasUpdate = peer.frames().some(({ type, streamId }) => type === FrameType.WindowUpdate && streamId === 0);
    if (hasUpdate) timesMs.push(piece * pauseMs);
    platform.pass(pauseMs);
  }
  return timesMs;
}

test("a client hears from the server twice a second while its large request arrives slowly", () => {
  assert.deepEqual(updateTimesOf(100), [500, 1000, 1500, 2000, 2500]);
});

test("a large request that arrives quickly costs no such frames", () => {
  assert.deepEqual(updateTimesOf(1), []);
});
