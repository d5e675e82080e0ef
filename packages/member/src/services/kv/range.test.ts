/**
 * Tests of large and streamed range responses: they have the same bytes as small ones, and pin no revision after the
 * client disconnects.
 */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { SortOrder, SortTarget } from "@quorate/api";
import {
  CompactionRequest,
  CompactionResponse,
  DeleteRangeRequest,
  type Init,
  LeaseGrantRequest,
  LeaseGrantResponse,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  RangeStreamResponse,
  type RequestOp,
  TxnRequest,
  TxnResponse,
} from "@quorate/api/messages";
import { SeededRandom } from "@quorate/platform/simulated";
import { sweep } from "@quorate/platform/testing";
import { FakeCall } from "../../testing/fake-call.ts";
import { SimulatedMember } from "../../testing/simulated-member.ts";

const RANGE = "/etcdserverpb.KV/Range";
const RANGE_STREAM = "/etcdserverpb.KV/RangeStream";
const ALL = { key: Buffer.from([0]), rangeEnd: Buffer.from([0]) };

function put(simulated: SimulatedMember, key: string, valueBytes: number, lease = 0n): void {
  const value = Buffer.alloc(valueBytes, key);
  simulated.send("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from(key), value, lease });
}

/** Starts a member with forty 20 KB values, enough for a chunked response. */
async function withMuch(): Promise<SimulatedMember> {
  const simulated = await SimulatedMember.serving();
  for (let i = 0; i < 40; i++) put(simulated, `k${100 + i}`, 20_000 + i);
  simulated.settle();
  return simulated;
}

/** True if a compaction up to the current revision is carried out. A pinned revision prevents that. */
function isCompacted(simulated: SimulatedMember): boolean {
  simulated.advance(1000);
  return simulated.member.state.store.pendingCompactions === 0;
}

function compactAll(simulated: SimulatedMember): void {
  const { revision } = simulated.member.state.store;
  simulated.call("/etcdserverpb.KV/Compact", CompactionRequest, { revision }, CompactionResponse);
}

test("a chunked response equals the merged small responses, for any chunk size", async () => {
  const simulated = await withMuch();
  const single = [...Array(40).keys()].map((i) => {
    const request = { key: Buffer.from(`k${100 + i}`) };
    return simulated.call(RANGE, RangeRequest, request, RangeResponse).kvs[0]!;
  });
  for (const pieceBytes of [...sweep({ quick: [17], thorough: [1, 7] }), 100, 4096, 16_384, 70_000, 10_000_000]) {
    for (const limit of [0, 30]) {
      const call = new FakeCall(RANGE);
      call.isReading = false;
      simulated.send(RANGE, RangeRequest, { ...ALL, limit }, call);
      assert.equal(call.messages.length, 0);
      call.pull(Number.POSITIVE_INFINITY, pieceBytes);
      simulated.settle();
      const response = RangeResponse.decode(call.messages[0]!, 0, call.messages[0]!.length);
      assert.deepEqual(response.kvs, single.slice(0, limit || 40), `pieces of ${pieceBytes}`);
      assert.deepEqual([response.count, response.more], [40, limit > 0]);
      assert.equal(response.header!.revision, simulated.member.state.store.revision);
    }
  }
  compactAll(simulated);
  assert.equal(isCompacted(simulated), true);
});

test("a large response stays at its revision despite concurrent writes and compactions", async () => {
  const simulated = await withMuch();
  const call = new FakeCall(RANGE);
  call.isReading = false;
  simulated.send(RANGE, RangeRequest, ALL, call);
  call.pull(3);
  simulated.send("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, ALL);
  for (let i = 0; i < 40; i += 2) put(simulated, `k${100 + i}`, 5);
  simulated.settle();
  compactAll(simulated);
  assert.equal(isCompacted(simulated), false, "the answer holds its revision");
  call.pull(Number.POSITIVE_INFINITY);
  simulated.settle();
  const { kvs } = RangeResponse.decode(call.messages[0]!, 0, call.messages[0]!.length);
  assert.deepEqual(
    kvs.map((each) => each.value.length),
    [...Array(40).keys()].map((i) => 20_000 + i),
  );
  assert.equal(isCompacted(simulated), true, "and lets go at its end");
});

test("a keys-only response also stays at its revision", async () => {
  const simulated = await SimulatedMember.serving();
  const name = (i: number): string => `${"n".repeat(900)}${1000 + i}`;
  for (let i = 0; i < 400; i++) put(simulated, name(i), 1);
  simulated.settle();
  const call = new FakeCall(RANGE);
  call.isReading = false;
  simulated.send(RANGE, RangeRequest, { ...ALL, keysOnly: true }, call);
  call.pull(2);
  for (let i = 0; i < 400; i++) put(simulated, name(i), 2);
  simulated.settle();
  compactAll(simulated);
  call.pull(Number.POSITIVE_INFINITY);
  simulated.settle();
  const { kvs } = RangeResponse.decode(call.messages[0]!, 0, call.messages[0]!.length);
  assert.deepEqual(
    kvs.map((each) => [each.version, each.modRevision]),
    [...Array(400).keys()].map((i) => [1, 2 + i]),
  );
});

for (const moment of ["before it is begun", "in the middle"] as const) {
  test(`a client that disconnects ${moment} unpins the revision`, async () => {
    const simulated = await withMuch();
    const call = new FakeCall(RANGE);
    call.isReading = false;
    simulated.send(RANGE, RangeRequest, ALL, call);
    if (moment === "in the middle") call.pull(4);
    put(simulated, "k100", 1);
    simulated.settle();
    compactAll(simulated);
    assert.equal(isCompacted(simulated), false);
    call.cancel();
    assert.equal(isCompacted(simulated), true);
  });
}

test("a chunked response keeps its announced length if the term increases meanwhile", async () => {
  const simulated = await withMuch();
  const call = new FakeCall(RANGE);
  call.isReading = false;
  const terms = [2, 200];
  Object.defineProperty(simulated.member, "appliedTerm", { get: () => terms[0] });
  simulated.send(RANGE, RangeRequest, ALL, call);
  terms.shift();
  call.pull(Number.POSITIVE_INFINITY);
  simulated.settle();
  const response = RangeResponse.decode(call.messages[0]!, 0, call.messages[0]!.length);
  assert.deepEqual([response.header!.raftTerm, response.kvs.length, response.count], [2, 40, 40]);
});

function merged(call: FakeCall): Buffer {
  return Buffer.concat(
    call.messages.map((each) => {
      const { rangeResponse } = RangeStreamResponse.decode(each, 0, each.length);
      return RangeResponse.encode(rangeResponse!);
    }),
  );
}

test("the merged chunks of a RangeStream equal the Range response", async () => {
  const simulated = await SimulatedMember.serving({ settings: { maxRequestBytes: 3000 } });
  const random = new SeededRandom(3);
  for (let i = 0; i < 400; i++) {
    const key = `k${random.below(200)}`;
    if (random.below(5) > 0) put(simulated, key, random.below(4) === 0 ? random.below(2500) : random.below(20));
    else simulated.send("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, { key: Buffer.from(key) });
  }
  simulated.settle();
  const { revision } = simulated.member.state.store;
  let chunkCount = 0;
  for (let i = 0; i < 300; i++) {
    const ends = [Buffer.from([0]), Buffer.from(`k${random.below(300)}`), Buffer.from("z"), Buffer.alloc(0)];
    const request = {
      key: random.below(3) === 0 ? Buffer.from([0]) : Buffer.from(`k${random.below(200)}`),
      rangeEnd: ends[random.below(4)]!,
      limit: random.below(2) * random.below(120),
      revision: random.below(2) * (1 + random.below(revision)),
      keysOnly: random.below(4) === 0,
      countOnly: random.below(8) === 0,
      serializable: random.below(2) === 0,
      sortTarget: random.below(6) === 0 ? SortTarget.VERSION : SortTarget.KEY,
      sortOrder: SortOrder.NONE,
    };
    const whole = simulated.call(RANGE, RangeRequest, request, RangeResponse);
    const call = new FakeCall(RANGE_STREAM);
    call.isReading = random.below(2) === 0;
    simulated.send(RANGE_STREAM, RangeRequest, request, call);
    while (call.status === null) {
      call.take();
      simulated.settle();
    }
    assert.equal(call.status.code, 0);
    const bytes = merged(call);
    assert.deepEqual(RangeResponse.decode(bytes, 0, bytes.length), whole, JSON.stringify(request));
    chunkCount += call.messages.length;
  }
  assert.ok(chunkCount > 600, `${chunkCount} chunks`);
});

test("keys_only returns the leases in Range, RangeStream and Txn, in small and chunked responses", async () => {
  const simulated = await SimulatedMember.serving();
  simulated.call("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, { ID: -7n, TTL: 600 }, LeaseGrantResponse);
  const all = Array.from({ length: 2500 }, (_, i) => (i % 3 === 0 ? -7n : 0n));
  for (const [i, lease] of all.entries()) put(simulated, `k${1000 + i}`, 10, lease);
  simulated.settle();
  for (const limit of [5, all.length]) {
    const requestRange = { ...ALL, keysOnly: true, limit };
    const stream = simulated.send(RANGE_STREAM, RangeRequest, requestRange);
    simulated.settle();
    const inTxn = (success: Init<RequestOp>[]): RangeResponse =>
      simulated.call("/etcdserverpb.KV/Txn", TxnRequest, { success }, TxnResponse).responses[0]!.responseRange!;
    for (const { kvs } of [
      simulated.call(RANGE, RangeRequest, requestRange, RangeResponse),
      RangeResponse.decode(merged(stream)),
      inTxn([{ requestRange }]),
      inTxn([{ requestRange }, { requestPut: { key: Buffer.from("z") } }]),
    ]) {
      assert.deepEqual(
        kvs.map(({ lease, value }) => [lease, value.length]),
        all.slice(0, limit).map((lease) => [lease, 0]),
      );
    }
  }
});

/** Starts a 2.4 MB RangeStream whose client has not read yet, then overwrites every key. */
async function withSlowStream(): Promise<{ simulated: SimulatedMember; call: FakeCall }> {
  const simulated = await SimulatedMember.serving();
  for (let i = 0; i < 120; i++) put(simulated, `k${1000 + i}`, 20_000);
  simulated.settle();
  const call = new FakeCall(RANGE_STREAM);
  call.isReading = false;
  simulated.send(RANGE_STREAM, RangeRequest, ALL, call);
  simulated.settle();
  const before = call.messages.length;
  assert.ok(before >= 1 && call.status === null);
  for (let i = 0; i < 120; i++) put(simulated, `k${1000 + i}`, 1);
  simulated.settle();
  assert.equal(call.messages.length, before, "nothing more is sent to a client that does not read");
  return { simulated, call };
}

test("a RangeStream stays at one revision however slowly it is read", async () => {
  const { simulated, call } = await withSlowStream();
  while (call.status === null) {
    call.take();
    simulated.settle();
  }
  const bytes = merged(call);
  const { kvs, header, count } = RangeResponse.decode(bytes, 0, bytes.length);
  assert.deepEqual([kvs.length, count, header!.revision], [120, 120, 121]);
  assert.ok(kvs.every((each) => each.value.length === 20_000));
  compactAll(simulated);
  assert.equal(isCompacted(simulated), true);
});

test("a RangeStream completes despite a later compaction, then unpins its revision", async () => {
  const { simulated, call } = await withSlowStream();
  compactAll(simulated);
  assert.equal(isCompacted(simulated), false);
  while (call.status === null) {
    call.take();
    simulated.settle();
  }
  const bytes = merged(call);
  const { kvs, count } = RangeResponse.decode(bytes, 0, bytes.length);
  assert.deepEqual([call.status.code, kvs.length, count], [0, 120, 120]);
  assert.ok(kvs.every((each) => each.value.length === 20_000));
  assert.equal(isCompacted(simulated), true);
});

test("a long RangeStream whose client keeps up does not count as stalled, although a compaction waits", async () => {
  const simulated = await withMuch();
  const { longReads, options } = simulated.member;
  const resume = longReads.resume.bind(longReads);
  longReads.resume = (read) => void options.timers.after(20_000, () => resume(read));
  const call = simulated.send(RANGE_STREAM, RangeRequest, ALL);
  put(simulated, "k100", 1);
  simulated.settle();
  compactAll(simulated);
  simulated.advance(70_000);
  assert.ok(call.isOpen);
  simulated.advance(130_000);
  assert.equal(call.status?.code, 0);
});

test("a RangeStream unpins its revision when the client disconnects", async () => {
  const { simulated, call } = await withSlowStream();
  compactAll(simulated);
  assert.equal(isCompacted(simulated), false);
  call.cancel();
  assert.equal(isCompacted(simulated), true);
});

test("a RangeStream of a future or compacted revision fails with Range's error, and pins nothing", async () => {
  const simulated = await withMuch();
  for (const revision of [1000, 2]) {
    if (revision === 2) compactAll(simulated);
    const expected = simulated.send(RANGE, RangeRequest, { ...ALL, revision });
    const call = simulated.send(RANGE_STREAM, RangeRequest, { ...ALL, revision });
    assert.notEqual(call.status!.code, 0);
    assert.deepEqual(call.status, expected.status);
  }
  assert.equal(isCompacted(simulated), true);
  assert.equal(
    simulated.call("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from("a") }, PutResponse).header!.revision,
    42,
  );
});

test("a slow client is aborted only if it blocks a compaction and reads nothing at all", async () => {
  for (const path of [RANGE, RANGE_STREAM]) {
    const simulated = await withMuch();
    const call = new FakeCall(path);
    call.isReading = false;
    simulated.send(path, RangeRequest, ALL, call);
    simulated.advance(600_000);
    assert.equal(call.wasReset || (path === RANGE_STREAM && call.status !== null), false);
    put(simulated, "k100", 10);
    simulated.settle();
    compactAll(simulated);
    // A client that reads a little now and then keeps blocking the compaction.
    for (let i = 0; i < 4 && path === RANGE; i++) {
      call.pull(1);
      simulated.advance(25_000);
    }
    assert.equal(isCompacted(simulated), false);
    simulated.advance(60_000);
    if (path === RANGE) assert.equal(call.wasReset, true);
    else assert.deepEqual(call.status, { code: 14, message: "etcdserver: request timed out" });
    assert.equal(isCompacted(simulated), true);
  }
});

test("a read that waits for the disk does not block other requests, and returns the key's value at completion", async () => {
  const simulated = await SimulatedMember.serving();
  put(simulated, "cold", 4);
  // Startup reads the last record, which puts its block into the cache.
  for (let i = 0; i < 40; i++) put(simulated, `k${i}`, 4);
  simulated.settle();
  simulated.stop();
  await simulated.boot();
  simulated.member.state.backend.storage.shouldFetch = () => true;
  const call = simulated.send(RANGE, RangeRequest, { key: Buffer.from("cold"), serializable: true });
  const absent = simulated.send(RANGE, RangeRequest, { key: Buffer.from("absent") });
  put(simulated, "cold", 8);
  simulated.saveLog();
  assert.deepEqual([call.status, absent.status?.code], [null, 0]);
  simulated.settle();
  const message = call.messages[0]!;
  assert.equal(Buffer.from(RangeResponse.decode(message, 0, message.length).kvs[0]!.value).toString(), "coldcold");
});
