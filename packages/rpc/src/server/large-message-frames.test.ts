import assert from "node:assert/strict";
import test from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { LARGE_MESSAGE_BYTES } from "../http2/connection-set.ts";
import { FRAME_BYTES_MAX, FrameType } from "../http2/frames.ts";
import { frame, message, uint32, WirePeer } from "../testing/raw-client.ts";
import { Holding, testMethods } from "../testing/services.ts";
import { RpcServer } from "./server.ts";

const INITIAL_WINDOW_BYTES = 65_535;
const PREFIX_BYTES = 5;
const FIVE_FRAMES_BYTES = 5 * FRAME_BYTES_MAX - PREFIX_BYTES;

function connected() {
  const platform = new ManualPlatform();
  const holding = new Holding();
  const server = new RpcServer({ methods: testMethods(holding), clock: platform, timers: platform });
  const peer = new WirePeer(server, platform);
  const grant = (streamId: number, bytes: number) =>
    peer.send(frame(FrameType.WindowUpdate, 0, streamId, uint32(bytes)));
  const received = () => {
    const frames = peer.frames().filter(({ type }) => type === FrameType.Data);
    assert.ok(frames.every(({ payload }) => payload.length <= FRAME_BYTES_MAX));
    return Buffer.concat(frames.map(({ payload }) => payload));
  };
  peer.send(peer.request(1, "/t.Test/Hold", "x"));
  return { call: holding.calls[0]!, grant, received };
}

for (const sizeBytes of [LARGE_MESSAGE_BYTES, FIVE_FRAMES_BYTES, FIVE_FRAMES_BYTES + 1]) {
  test(`messages of ${sizeBytes} bytes arrive whole and in order, within the stream's and the connection's window`, () => {
    for (const shortStreamId of [0, 1]) {
      const { call, grant, received } = connected();
      // The first message fits and is written directly. The second lacks one byte of window, and is queued.
      grant(shortStreamId, 2 * (PREFIX_BYTES + sizeBytes) - 1 - INITIAL_WINDOW_BYTES);
      grant(1 - shortStreamId, 1_000_000);
      const bytes = Uint8Array.from({ length: sizeBytes + 7 }, (_, i) => i % 251);
      const expected = Buffer.concat([message(bytes.subarray(7)), message(bytes.subarray(0, sizeBytes))]);
      for (const start of [7, 0]) call.send(bytes, start, start + sizeBytes);
      bytes.fill(0);
      assert.ok(received().equals(expected.subarray(0, -1)));
      grant(shortStreamId, 1);
      assert.deepEqual(received(), expected.subarray(-1));
    }
  });
}

test("a large message does not overtake a queued one", () => {
  const { call, grant, received } = connected();
  for (const streamId of [0, 1]) grant(streamId, 1_000_000);
  const messages = [Buffer.alloc(2 * FRAME_BYTES_MAX, 1), Buffer.alloc(LARGE_MESSAGE_BYTES, 2)];
  for (const bytes of messages) call.send(bytes, 0, bytes.length);
  assert.ok(received().equals(Buffer.concat(messages.map((bytes) => message(bytes)))));
});
