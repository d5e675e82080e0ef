/**
 * Tests that all clients' reads share one time budget per event-loop turn, for any kind of read and however early they
 * are cancelled.
 */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import {
  LeaseLeasesRequest,
  MemberListRequest,
  PutRequest,
  RangeRequest,
  RangeResponse,
  TxnRequest,
} from "@quorate/api/messages";
import type { ServerPeer } from "@quorate/rpc";
import { FakeCall } from "../testing/fake-call.ts";
import { SimulatedMember } from "../testing/simulated-member.ts";

const RANGE = "/etcdserverpb.KV/Range";
const ALL = { key: Buffer.from([0]), rangeEnd: Buffer.from([0]) };
const LARGE = Buffer.from("large");
const SMALL = Buffer.from("small");

/** A member where every read takes a millisecond. */
async function withSlowReads(): Promise<SimulatedMember> {
  const simulated = await SimulatedMember.serving();
  const { platform, member } = simulated;
  simulated.send("/etcdserverpb.KV/Put", PutRequest, { key: LARGE, value: Buffer.alloc(100_000) });
  simulated.send("/etcdserverpb.KV/Put", PutRequest, { key: SMALL, value: SMALL });
  simulated.settle();
  const { counts } = member.state.store;
  const before = counts.ranges;
  platform.monotonicMs = () => platform.nowMs + counts.ranges - before;
  return simulated;
}

function callOn(connection: ServerPeer, path = RANGE): FakeCall {
  const call = new FakeCall(path);
  Object.defineProperty(call, "connection", { value: connection });
  return call;
}

test("reads that a client cancels early do not delay other clients", async () => {
  const simulated = await withSlowReads();
  const { counts } = simulated.member.state.store;
  const before = counts.ranges;
  const busy = new FakeCall(RANGE).connection;
  const calls = Array.from({ length: 500 }, () => simulated.send(RANGE, RangeRequest, ALL, callOn(busy)));
  assert.equal(counts.ranges - before, 1);
  const get = simulated.send(RANGE, RangeRequest, { key: SMALL });
  assert.equal(get.status?.code, 0, "a small read of one key is answered at once");
  const old = simulated.send(RANGE, RangeRequest, { key: SMALL, revision: 3 });
  assert.equal(old.status, null, "but not what it was at some revision, for which its history is gone back over");
  const other = simulated.send(RANGE, RangeRequest, ALL);
  assert.equal(other.status, null);
  for (const call of [...calls, old]) call.cancel();
  while (other.status === null) assert.ok(simulated.platform.runTurn());
  assert.equal(RangeResponse.decode(other.messages[0]!, 0, other.messages[0]!.length).count, 2);
  assert.equal(counts.ranges - before, 3, "nothing is read for calls that have ended");
});

test("every expensive read is queued when a turn's time budget is used up, and served in a later turn", async () => {
  const simulated = await withSlowReads();
  const { member } = simulated;
  const reads: [string, () => FakeCall][] = [
    ["a range", () => simulated.send(RANGE, RangeRequest, { ...ALL, serializable: true })],
    ["a count", () => simulated.send(RANGE, RangeRequest, { ...ALL, countOnly: true })],
    ["a large value", () => simulated.send(RANGE, RangeRequest, { key: LARGE })],
    ["a stream", () => simulated.send("/etcdserverpb.KV/RangeStream", RangeRequest, ALL)],
    [
      "a txn that only reads",
      () => simulated.send("/etcdserverpb.KV/Txn", TxnRequest, { success: [{ requestRange: ALL }] } as never),
    ],
    ["leases", () => simulated.send("/etcdserverpb.Lease/LeaseLeases", LeaseLeasesRequest, {})],
    ["members", () => simulated.send("/etcdserverpb.Cluster/MemberList", MemberListRequest, { linearizable: true })],
    [
      "a range after its round",
      () => {
        Object.defineProperty(member, "mayReadNow", { value: false, configurable: true });
        const call = simulated.send(RANGE, RangeRequest, ALL);
        Reflect.deleteProperty(member, "mayReadNow");
        return call;
      },
    ],
  ];
  for (const [what, read] of reads) {
    simulated.runTurns();
    simulated.platform.nowMs += 10;
    const first = simulated.send(RANGE, RangeRequest, ALL);
    assert.equal(first.status?.code, 0);
    const call = read();
    assert.equal(call.status, null, what);
    simulated.runTurns();
    assert.deepEqual(call.status, { code: 0, message: "" }, what);
    assert.ok(call.messages.length > 0, what);
  }
});
