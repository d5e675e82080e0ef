import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { oneWriteLeaseId } from "@quorate/api";
import { DeleteRangeRequest, LeaseGrantRequest, PutRequest, TxnRequest } from "@quorate/api/messages";
import { SimulatedMember } from "../testing/simulated-member.ts";
import { revokeUnneededLeases } from "./unneeded-leases.ts";

const KEY = Buffer.from("k");
const OTHER = Buffer.from("other");
const LEASE = oneWriteLeaseId(0xfedc_ba98);

async function memberWith(...leases: bigint[]): Promise<SimulatedMember> {
  const simulated = new SimulatedMember({ seed: 1 });
  await simulated.boot();
  for (const ID of leases) simulated.send("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, { ID, TTL: 86_400 });
  simulated.settle();
  return simulated;
}

function put(simulated: SimulatedMember, key: Uint8Array, lease: bigint): void {
  simulated.send("/etcdserverpb.KV/Put", PutRequest, { key, lease });
  simulated.settle();
}

function leasesAfter(simulated: SimulatedMember, seconds: number): Set<bigint> {
  for (let i = 0; i < 2 * seconds; i++) {
    simulated.platform.pass(500);
    simulated.settle();
  }
  return new Set(simulated.member.state.lessor.ids());
}

test("a one-write lease ends after its last key, and a user's lease does not", async () => {
  const simulated = await memberWith(LEASE, 7n);
  for (const lease of [7n, LEASE]) put(simulated, KEY, lease);
  put(simulated, OTHER, LEASE);

  put(simulated, KEY, 0n);
  assert.deepEqual(leasesAfter(simulated, 70), new Set([LEASE, 7n]));

  simulated.send("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, { key: OTHER });
  assert.deepEqual(leasesAfter(simulated, 4), new Set([LEASE, 7n]));
  assert.deepEqual(leasesAfter(simulated, 3), new Set([7n]));
});

test("a one-write lease waits a minute for its write", async () => {
  const simulated = await memberWith(LEASE);
  assert.deepEqual(leasesAfter(simulated, 59), new Set([LEASE]));
  assert.deepEqual(leasesAfter(simulated, 2), new Set());
});

test("a new leader ends the one-write leases that it finds without keys", async () => {
  const needed = oneWriteLeaseId(0);
  const simulated = await memberWith(LEASE, needed);
  put(simulated, KEY, needed);

  const { lessor } = simulated.member.state;
  lessor.demote();
  lessor.promote(0);
  assert.deepEqual(leasesAfter(simulated, 61), new Set([needed]));
});

test("a write that is ahead of the revocation keeps its lease, however far it has come", async (t) => {
  for (let eventCount = 0; eventCount < 6; eventCount++) {
    const simulated = await memberWith(LEASE);
    const { state, proposals } = simulated.member;
    const nested = { requestTxn: { success: [{ requestPut: { key: KEY, lease: LEASE } }] } };
    simulated.send("/etcdserverpb.KV/Txn", TxnRequest, { success: [nested] });
    for (let event = 0; event < eventCount; event++) simulated.runOneEvent(event % 3);

    t.mock.method(state.lessor, "unneeded", () => [LEASE], { times: 1 });
    revokeUnneededLeases(state.lessor, proposals);
    simulated.settle();
    assert.deepEqual([state.lessor.keyCount(LEASE), proposals.count], [1, 0], `after ${eventCount} events`);
  }
});
