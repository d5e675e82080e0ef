import assert from "node:assert/strict";
import test from "node:test";
import { partialBufferBytes } from "./grpc-stream.ts";

const FRAME_BYTES = 16_384;

test("the buffers for a message grow with the bytes received, and together take about twice its size", () => {
  for (const wholeBytes of [FRAME_BYTES + 1, 100_000, 2 ** 20, 2 ** 20 + 1, 2 ** 25 + 5, 40_000_000]) {
    let bufferBytes = 0;
    let allocatedBytes = 0;

    for (let frames = 1; bufferBytes < wholeBytes; frames++) {
      const filledBytes = Math.min(frames * FRAME_BYTES, wholeBytes);
      if (filledBytes <= bufferBytes) continue;

      bufferBytes = partialBufferBytes(filledBytes, wholeBytes);
      assert.ok(filledBytes <= bufferBytes && bufferBytes <= 2 * filledBytes, `${bufferBytes} for ${filledBytes}`);
      allocatedBytes += bufferBytes;
    }

    assert.equal(bufferBytes, wholeBytes);
    assert.ok(allocatedBytes <= 2 * wholeBytes, `${allocatedBytes} for ${wholeBytes}`);
  }
});
