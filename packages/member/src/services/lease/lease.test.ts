/** Tests of keep-alive streams. Responses are strictly in order, even after a request for an expired lease. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { StatusCode } from "@quorate/api";
import {
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  LeaseLeasesRequest,
  LeaseLeasesResponse,
  LeaseRevokeRequest,
  LeaseRevokeResponse,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
  PutRequest,
  PutResponse,
} from "@quorate/api/messages";
import { type FakeStream, SimulatedMember } from "../../testing/simulated-member.ts";
import { WaitingRenewals } from "./keep-alive.ts";

const GRANT = "/etcdserverpb.Lease/LeaseGrant";
const REVOKE = "/etcdserverpb.Lease/LeaseRevoke";
const KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive";

async function withLeases(ttls: Readonly<Record<number, number>>): Promise<SimulatedMember> {
  const simulated = await SimulatedMember.serving();
  for (const [id, TTL] of Object.entries(ttls)) {
    simulated.call(GRANT, LeaseGrantRequest, { ID: BigInt(id), TTL }, LeaseGrantResponse);
  }
  return simulated;
}

function keepAlive(stream: FakeStream, ...ids: number[]): void {
  for (const id of ids) stream.send(LeaseKeepAliveRequest, { ID: BigInt(id) });
}

/** Returns the responses as text: lease 7 with a TTL of 60 s is "7:60". */
function responses(stream: FakeStream): string[] {
  return stream.received(LeaseKeepAliveResponse).map((each) => `${each.ID}:${each.TTL}`);
}

test("a keep-alive returns the granted TTL, or 0 for an unknown lease, and the stream stays open", async () => {
  const simulated = await withLeases({ 7: 60, 8: 1 });
  const stream = simulated.openStream(KEEP_ALIVE);
  keepAlive(stream, 7, 99, 8, 7);
  assert.deepEqual(responses(stream), ["7:60", "99:0", "8:2", "7:60"]);
  assert.equal(stream.call.status, null);
  stream.halfClose();
  assert.equal(stream.call.status!.code, 0);
});

test("a lease expires only if it is not kept alive", async () => {
  const simulated = await withLeases({ 7: 5, 8: 5 });
  const stream = simulated.openStream(KEEP_ALIVE);
  for (let i = 0; i < 10; i++) {
    simulated.advance(2000);
    keepAlive(stream, 7);
  }
  const { leases } = simulated.call("/etcdserverpb.Lease/LeaseLeases", LeaseLeasesRequest, {}, LeaseLeasesResponse);
  assert.deepEqual(leases, [{ ID: 7n }]);
});

// covers: LE-01, LE-03
test("an expired lease cannot be renewed: the stream waits for its revoke, and later requests are queued", async () => {
  const simulated = await withLeases({ 7: 5, 8: 60 });
  simulated.call("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from("a"), lease: 7n }, PutResponse);
  const stream = simulated.openStream(KEEP_ALIVE);
  const other = simulated.openStream(KEEP_ALIVE);
  simulated.platform.nowMs += 5001;
  keepAlive(stream, 7, 8, 99);
  keepAlive(other, 8);
  assert.deepEqual(responses(stream), []);
  assert.deepEqual(responses(other), ["8:60"], "another stream does not wait");
  simulated.advanceStalled(600);
  assert.deepEqual(responses(stream), [], "the revoke is proposed and not durable");
  simulated.saveLog();
  assert.deepEqual(responses(stream), ["7:0", "8:60", "99:0"]);
  keepAlive(stream, 7);
  assert.deepEqual(responses(stream), ["7:0"]);
});

test("a stream can wait for several leases in sequence, and closes afterwards if it was half-closed", async () => {
  const simulated = await withLeases({ 7: 5, 8: 5, 9: 60 });
  const stream = simulated.openStream(KEEP_ALIVE);
  simulated.platform.nowMs += 5001;
  keepAlive(stream, 7, 9, 8, 9, 7);
  stream.halfClose();
  assert.equal(stream.call.status, null);
  simulated.advance(600);
  assert.deepEqual(responses(stream), ["7:0", "9:60", "8:0", "9:60", "7:0"]);
  assert.equal(stream.call.status!.code, 0);
});

test("a waiting keep-alive is dropped when its client disconnects", async () => {
  const simulated = await withLeases({ 7: 5, 9: 60 });
  const stream = simulated.openStream(KEEP_ALIVE);
  simulated.platform.nowMs += 5001;
  keepAlive(stream, 7, 9);
  stream.call.cancel();
  const before = simulated.member.state.lessor.timeToLive(9n)!.remainingSeconds;
  simulated.advance(600);
  assert.deepEqual(responses(stream), []);
  assert.ok(
    simulated.member.state.lessor.timeToLive(9n)!.remainingSeconds! <= before!,
    "what was queued renews nothing",
  );
});

test("a stream that sends malformed bytes while it waits fails, and renews nothing afterwards", async () => {
  const simulated = await withLeases({ 7: 5, 9: 60 });
  const stream = simulated.openStream(KEEP_ALIVE);
  simulated.platform.nowMs += 5001;
  keepAlive(stream, 7, 9);
  stream.sendBytes(Buffer.from([0xff]));
  assert.notEqual(stream.call.status!.code, 0);
  // The timer of lease 9 restarted when its renewal arrived, before the malformed bytes.
  simulated.platform.nowMs += 5000;
  simulated.advance(600);
  assert.deepEqual(responses(stream), []);
  assert.ok(simulated.member.state.lessor.timeToLive(9n)!.remainingSeconds! < 56);
});

test("a client that does not read gets no more responses until it does, and then all of them in order", async () => {
  const simulated = await withLeases({ 7: 60, 8: 60 });
  const stream = simulated.openStream(KEEP_ALIVE);
  const { call } = stream;
  call.isReading = false;
  let asked = 0;
  const ask = (count: number): void => {
    for (let i = 0; i < count; i++) keepAlive(stream, ++asked % 3 === 0 ? 7 : 8);
  };
  while (asked === call.messages.length) ask(1);
  const queuedBytes = call.queuedBytes;
  ask(30_000);
  stream.halfClose();
  assert.equal(call.queuedBytes, queuedBytes);
  while (call.status === null) call.take();
  assert.deepEqual(
    responses(stream),
    Array.from({ length: asked }, (_, i) => ((i + 1) % 3 === 0 ? "7:60" : "8:60")),
  );
});

test("a keep-alive waits for the next leader, up to the request timeout", async () => {
  const simulated = await withLeases({ 7: 5, 8: 5 });
  const waiting = simulated.openStream(KEEP_ALIVE);
  simulated.platform.nowMs += 5001;
  keepAlive(waiting, 7, 8);
  simulated.member.state.lessor.demote();
  const late = simulated.openStream(KEEP_ALIVE);
  keepAlive(late, 7);
  simulated.advance(6999);
  assert.deepEqual([waiting.call.status, late.call.status], [null, null]);
  simulated.advance(1);
  const status = { code: StatusCode.Unavailable, message: "etcdserver: request timed out" };
  assert.deepEqual([waiting.call.status, late.call.status], [status, status]);
});

test("the response has the revision from before the renewal attempt", async () => {
  const simulated = await withLeases({ 7: 5 });
  simulated.call("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from("a"), lease: 7n }, PutResponse);
  const stream = simulated.openStream(KEEP_ALIVE);
  simulated.platform.nowMs += 5001;
  keepAlive(stream, 7);
  simulated.advance(600);
  assert.equal(simulated.member.state.store.revision, 3);
  assert.equal(stream.received(LeaseKeepAliveResponse)[0]!.header!.revision, 2);
});

// covers: LE-09, LE-10
test("a grant accepts any ID, with 0 for a server-chosen ID, and any TTL up to the limit", async () => {
  const simulated = await SimulatedMember.serving();
  const grant = (ID: bigint, TTL: number) => simulated.call(GRANT, LeaseGrantRequest, { ID, TTL }, LeaseGrantResponse);
  const chosen = grant(0n, 100);
  assert.ok(chosen.ID > 0n);
  assert.equal(grant(-5n, -100).TTL, 2);
  assert.equal(grant(2n ** 63n - 1n, 9_000_000_000).TTL, 9_000_000_000);
  assert.throws(() => grant(11n, 9_000_000_001), /too large lease TTL/);
  assert.throws(() => grant(-5n, 100), /lease already exists/);
  simulated.crash();
  await simulated.boot();
  assert.equal(simulated.member.state.lessor.count, 3);
  simulated.advance(10_000);
  assert.deepEqual(new Set(simulated.member.state.lessor.leases()), new Set([chosen.ID, 2n ** 63n - 1n]));
});

test("a revoke deletes the lease's keys in one revision, and creates no revision without keys", async () => {
  const simulated = await withLeases({ 7: 60, 8: 60 });
  for (const key of ["b", "a"]) {
    simulated.call("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from(key), lease: 7n }, PutResponse);
  }
  const ask = { ID: 7n, keys: true };
  const path = "/etcdserverpb.Lease/LeaseTimeToLive";
  const fieldsOf = simulated.call(path, LeaseTimeToLiveRequest, ask, LeaseTimeToLiveResponse);
  assert.deepEqual(fieldsOf.keys.map(String).length, 2);
  const revoke = (ID: bigint) => simulated.call(REVOKE, LeaseRevokeRequest, { ID }, LeaseRevokeResponse).header!;
  assert.equal(revoke(7n).revision, 4);
  assert.equal(revoke(8n).revision, 4);
  assert.throws(() => revoke(8n), /requested lease not found/);
  assert.equal(simulated.call(path, LeaseTimeToLiveRequest, ask, LeaseTimeToLiveResponse).TTL, -1);
});

test("the renewal queue is FIFO for any IDs and any length", () => {
  const waiting = new WaitingRenewals();
  const ids = [0n, 1n, -1n, 2n ** 63n - 1n, -(2n ** 63n), 0x7000_0000_1234n];
  const taken: bigint[] = [];
  const asked: bigint[] = [];
  for (let i = 0; i < 5000; i++) {
    asked.push(ids[i % ids.length]! ^ BigInt(i));
    waiting.add(asked.at(-1)!, 1);
    if (i % 3 > 0) taken.push(waiting.take());
  }
  assert.equal(waiting.count, asked.length - taken.length);
  while (waiting.count > 0) taken.push(waiting.take());
  assert.deepEqual(taken, asked);
});
