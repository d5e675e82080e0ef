/**
 * Tests of how the watch backlog budget is shared among saturated streams, and of the estimate that tells clients that
 * do not read responses from merely slow clients.
 */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import {
  type Init,
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseRevokeRequest,
  LeaseRevokeResponse,
  PutRequest,
  type WatchCreateRequest,
  WatchRequest,
} from "@quorate/api/messages";
import { SimulatedMember } from "../../testing/simulated-member.ts";
import { UnreadResponses, WatchBacklog } from "./watch-backlog.ts";

const MIB = 1024 * 1024;
const EVENT_BYTES = 10_000;

/** Offers events to the streams round-robin until all are full. Returns the bytes queued on each. */
function heldBytes(streamCount: number): number[] {
  const backlog = new WatchBacklog({ bufferBytes: Infinity });
  const held: number[] = Array(streamCount).fill(0);
  for (let before = -1; before < backlog.waitingBytes;) {
    before = backlog.waitingBytes;
    for (let i = 0; i < streamCount; i++) {
      if (held[i]! + EVENT_BYTES > backlog.shareBytes) continue;
      backlog.changed(EVENT_BYTES);
      held[i]! += EVENT_BYTES;
    }
  }
  return held;
}

test("one slow reader may queue megabytes, and a thousand readers tens of kilobytes each", () => {
  for (const [count, leastBytes] of [
    [1, 7 * MIB],
    [8, 3.9 * MIB],
    [64, 0.8 * MIB],
    [1200, 40_000],
  ] as const) {
    const held = heldBytes(count);
    const total = held.reduce((sum, each) => sum + each, 0);
    assert.ok(Math.min(...held) >= leastBytes, `one of ${count} holds ${Math.min(...held)} bytes`);
    assert.ok(total <= 64 * MIB, `${count} hold ${total} bytes`);
  }
});

const WATCH = "/etcdserverpb.Watch/Watch";
const MB = 1_000_000;

function createOf(fields: Init<WatchCreateRequest> = {}): Buffer {
  return Buffer.from(WatchRequest.encode({ createRequest: { key: Buffer.from("a"), ...fields } }));
}

test("a client that reads all responses with a slight lag is never paused", async () => {
  const simulated = await SimulatedMember.serving();
  const stream = simulated.openStream(WATCH);
  stream.call.isReading = false;
  const request = createOf({ startRevision: -1 });
  for (let i = 0; i < 300_000 && stream.call.isOpen; i++) {
    stream.sendBytes(request);
    if (stream.call.queuedBytes > 256_000) stream.call.take(128_000);
    stream.call.messages.length = 0;
  }
  assert.equal(stream.call.wasReset, false);
});

test("a client with large unread events may still send requests", async () => {
  const simulated = await SimulatedMember.serving();
  const lease = { ID: 7n, TTL: 60 };
  simulated.call("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, lease, LeaseGrantResponse);
  for (let i = 0; i < 10; i++) {
    const put = { key: Buffer.from(`a${i}`), value: Buffer.alloc(MB, "x"), lease: 7n };
    simulated.send("/etcdserverpb.KV/Put", PutRequest, put);
    simulated.settle();
  }
  const stream = simulated.openStream(WATCH);
  stream.sendBytes(createOf({ rangeEnd: Buffer.from("b"), prevKv: true }));
  stream.call.isReading = false;
  simulated.call("/etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest, { ID: 7n }, LeaseRevokeResponse);
  assert.ok(stream.call.queuedBytes > 10 * MB, "all in one message");
  for (let i = 0; i < 100; i++) stream.sendBytes(createOf());
  assert.equal(stream.call.wasReset, false);
});

test("the estimate counts all queued responses, and hardly any that were delivered", () => {
  const responses = new UnreadResponses();
  let sentBytes = 0;
  const answered = (responseBytes: number, eventBytes: number, queuedBytes: number): number => {
    sentBytes += eventBytes + responseBytes;
    return responses.responded(responseBytes, sentBytes, queuedBytes);
  };
  for (let i = 1; i <= 100; i++) assert.equal(answered(10, 0, i * 10), i * 10, "nothing is read");
  for (let i = 1; i <= 1000; i++) {
    const count = answered(10, 0, 50);
    assert.ok(count >= 50 && count <= 100, `${count} bytes counted of the last 50`);
  }
  for (let i = 1; i <= 1000; i++) assert.ok(answered(1, 999, 50_000) <= 150, "events are not taken for answers");
  assert.equal(answered(0, 0, 0), 0);
});
