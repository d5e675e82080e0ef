import assert from "node:assert/strict";
import { test } from "node:test";
import { FULL_QUEUE_LIMITS, queueLimitsFor } from "./queue-limits.ts";

const MIB = 1024 * 1024;

test("from 2 GiB of memory on as many writes may be pending as with any amount, and from 5 GiB on all is the same", () => {
  assert.equal(queueLimitsFor(2048 * MIB).pendingBytes, 192 * MIB);
  assert.deepEqual(queueLimitsFor(5120 * MIB), FULL_QUEUE_LIMITS);
});

test("with any memory, a leader's own writes and the forwarded ones that it buffers fit into its Raft log", () => {
  for (let mebibytes = 64; mebibytes <= 8192; mebibytes += 64) {
    const { pendingBytes, forwardedBytes, uncommittedBytes } = queueLimitsFor(mebibytes * MIB);
    assert.ok(pendingBytes >= 8 * MIB && pendingBytes + forwardedBytes <= uncommittedBytes, String(mebibytes));
  }
});
