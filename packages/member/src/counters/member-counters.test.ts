import assert from "node:assert/strict";
import { test } from "node:test";
import {
  CompactionRequest,
  DefragmentRequest,
  HashKVRequest,
  HashRequest,
  LeaseGrantRequest,
  LeaseRevokeRequest,
  PutRequest,
  RangeRequest,
} from "@quorate/api/messages";
import { SimulatedMember } from "../testing/simulated-member.ts";
import type { Histogram } from "./instruments.ts";

const KEY = Buffer.from("key");
const VALUE = Buffer.from("value");

function countOf({ counts }: Histogram): number {
  return counts.reduce((sum, count) => sum + count, 0);
}

test("applied operations are counted by type and success", async () => {
  const simulated = await SimulatedMember.serving();
  const { counters } = simulated.member;
  const before = new Set(counters.applied.operations.map(({ name }) => name));
  for (const lease of [0n, 0n, 77n]) {
    simulated.send("/etcdserverpb.KV/Put", PutRequest, { key: KEY, value: VALUE, lease });
    simulated.settle();
  }
  simulated.send("/etcdserverpb.KV/Compact", CompactionRequest, { revision: 2 });
  simulated.send("/etcdserverpb.KV/Compact", CompactionRequest, { revision: 2 });
  simulated.settle();
  const applied = counters.applied.operations.filter(({ name }) => !before.has(name));
  assert.deepEqual(
    applied.map(({ name, isSuccess, seconds }) => `${name} ${isSuccess} ${countOf(seconds)}`),
    // One put fails for an unknown lease; the repeated compaction is harmless.
    ["Put false 1", "Put true 2", "Compaction true 2"],
  );
  assert.equal(simulated.member.state.store.counts.putBytes, 2 * (KEY.length + VALUE.length));
});

test("granted and revoked leases are counted, with their TTLs", async () => {
  const simulated = await SimulatedMember.serving();
  const { counters } = simulated.member;
  simulated.send("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, { ID: 5n, TTL: 60 });
  simulated.send("/etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest, { ID: 5n });
  simulated.send("/etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest, { ID: 6n });
  simulated.settle();
  assert.deepEqual([counters.leasesGranted, counters.leasesRevoked, counters.leaseTtlSeconds.sum], [1, 1, 60]);
});

test("ranges are timed, and reads of a compacted revision are counted as rejected", async () => {
  const simulated = await SimulatedMember.serving();
  const { counters } = simulated.member;
  for (const range of [{}, {}, { rangeEnd: Buffer.from([0]) }, { revision: 99 }]) {
    simulated.send("/etcdserverpb.KV/Range", RangeRequest, { key: KEY, ...range });
    simulated.settle();
  }
  const timed = [countOf(counters.getSeconds.histogram), countOf(counters.rangeSeconds.histogram)];
  assert.deepEqual([...timed, counters.rangesRefused], [2, 1, 1]);
});

test("compactions, hashes and defragmentations are timed", async () => {
  const simulated = await SimulatedMember.serving();
  const { counters } = simulated.member;
  const { store } = simulated.member.state;
  for (let i = 0; i < 3; i++) {
    simulated.send("/etcdserverpb.KV/Put", PutRequest, { key: KEY, value: VALUE });
    simulated.settle();
  }
  simulated.send("/etcdserverpb.KV/Compact", CompactionRequest, { revision: 4 });
  simulated.advance(1000);
  const { recordPauseMs, indexPauseMs, totalMs, lastSeconds } = counters.compaction;
  assert.deepEqual([recordPauseMs, indexPauseMs, totalMs].map(countOf), [1, 1, 1]);
  assert.ok(lastSeconds > 0);
  assert.equal(store.counts.compactedRecords, 2);

  simulated.send("/etcdserverpb.Maintenance/Hash", HashRequest, {});
  simulated.send("/etcdserverpb.Maintenance/HashKV", HashKVRequest, {});
  simulated.send("/etcdserverpb.Maintenance/Defragment", DefragmentRequest, {});
  assert.equal(counters.defragmentationCount, 1);
  simulated.settle();
  assert.equal(counters.defragmentationCount, 0);
  assert.deepEqual([counters.hashSeconds, counters.hashKvSeconds, counters.defragmentSeconds].map(countOf), [1, 1, 1]);
});
