import assert from "node:assert/strict";
import { Duplex } from "node:stream";
import { test } from "node:test";
import { BudgetShare, MemoryBudget } from "./connection-set.ts";
import { FRAME_BYTES_MAX } from "./frames.ts";
import { BURST_BYTES_MAX, Output, SlabPool } from "./output-buffer.ts";
import { SendScheduler } from "./send-scheduler.ts";
import type { Stream } from "./streams.ts";

const TURN_BYTES = 256 * 1024;
const PLENTY_BYTES = 2 ** 30;

/** Returns the sizes of the buffers that the socket gets in the first flush of a long body. */
function firstFlush({ burstBytes = 0, earlierBytes = 0 }): number[] {
  const output = new Output(new SlabPool());
  const owner = { queueEmptied: () => {}, peerMaySend: () => {} };
  const unsent = new BudgetShare(new MemoryBudget(PLENTY_BYTES), assert.fail);
  const scheduler = new SendScheduler(output, owner, unsent, PLENTY_BYTES, TURN_BYTES);
  const stream = { id: 1, sendWindow: PLENTY_BYTES, sending: null } as Stream;

  output.append(Buffer.alloc(earlierBytes), 0, earlierBytes);
  scheduler.sourced(stream, { burstBytes, read: (maxBytes) => Buffer.alloc(maxBytes) }, PLENTY_BYTES);
  scheduler.wake(stream);
  scheduler.pump(TURN_BYTES);

  const sizes: number[] = [];
  const socket = new Duplex({ writev: (all) => sizes.push(...all.map(({ chunk }) => chunk.length)) });
  output.flush(socket, false);
  return sizes;
}

test("a flush of a long body is one nearly full buffer, as large as a turn or the body's burst allows", () => {
  for (const burstBytes of [0, 1000, 600_000, BURST_BYTES_MAX]) {
    for (const earlierBytes of [0, 17, 100_000]) {
      const limitBytes = Math.max(TURN_BYTES, burstBytes);
      const sizes = firstFlush({ burstBytes, earlierBytes });

      assert.equal(sizes.length, 1);
      assert.ok(sizes[0]! <= limitBytes && sizes[0]! > limitBytes - 2 * FRAME_BYTES_MAX, `${sizes} of ${limitBytes}`);
    }
  }
});

test("a body gets a frame even if other output has used up the turn", () => {
  const totalBytes = firstFlush({ earlierBytes: TURN_BYTES }).reduce((sum, each) => sum + each);
  assert.ok(totalBytes > TURN_BYTES + FRAME_BYTES_MAX);
});
