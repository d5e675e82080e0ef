/**
 * Entries that change so many keys that they take many turns to apply. Other requests proceed, and no reader sees a
 * partial entry.
 */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { CompareTarget } from "@quorate/api";
import {
  AuthRoleAddRequest,
  AuthRoleDeleteRequest,
  AuthRoleGrantPermissionRequest,
  AuthUserAddRequest,
  AuthUserGrantRoleRequest,
  AuthUserListRequest,
  CompactionRequest,
  DeleteRangeRequest,
  DeleteRangeResponse,
  LeaseGrantRequest,
  LeaseRevokeRequest,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
  PutRequest,
  RangeRequest,
  RangeResponse,
  TxnRequest,
} from "@quorate/api/messages";
import { SeededRandom } from "@quorate/platform/simulated";
import { sweep } from "@quorate/platform/testing";
import type { FakeCall } from "../testing/fake-call.ts";
import { SimulatedMember } from "../testing/simulated-member.ts";

const KEYS = 300;
/** The number of keys applied per turn. */
const BUDGET = { applyBudget: 8 };
const FIRST = Buffer.from("k");
const END = Buffer.from("l");
const LEASE = 7n;
const SETTINGS = { maxTxnOps: 1000 };

async function filled(options: { seed?: number; lease?: bigint } = {}): Promise<SimulatedMember> {
  const simulated = new SimulatedMember({ seed: options.seed ?? 1, settings: SETTINGS });
  await simulated.boot(BUDGET);
  if (options.lease !== undefined) {
    simulated.send("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, { ID: options.lease, TTL: 1000 });
    simulated.settle();
  }
  fill(simulated, options.lease ?? 0n);
  return simulated;
}

function fill(simulated: SimulatedMember, lease: bigint): void {
  const success = Array.from({ length: KEYS }, (_, i) => ({
    requestPut: { key: Buffer.from(`k${i}`), value: FIRST, lease },
  }));
  simulated.send("/etcdserverpb.KV/Txn", TxnRequest, { success });
  simulated.settle();
}

/** Returns the key count directly from the member's store, without running a turn. */
function count(simulated: SimulatedMember): number {
  const request = { key: FIRST, rangeEnd: END, serializable: true };
  const call = simulated.send("/etcdserverpb.KV/Range", RangeRequest, request);
  const { kvs, count } = RangeResponse.decode(call.messages[0]!, 0, call.messages[0]!.length);
  assert.equal(kvs.length, count);
  return count;
}

function deleteAll(simulated: SimulatedMember): FakeCall {
  return simulated.send("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, { key: FIRST, rangeEnd: END });
}

/** Runs turns until the call completes, calling `between` for each. Returns the number of turns. */
function turnsUntil(simulated: SimulatedMember, call: FakeCall, between: () => void): number {
  let turns = 0;
  for (; call.status === null; turns++) {
    simulated.runOneEvent(turns % 3);
    if (call.status === null) between();
    assert.ok(turns < 10_000, "the call is answered");
  }
  return turns;
}

test("a delete of many keys does not block other requests, which see all of the keys and then none", async () => {
  const simulated = await filled();
  const { revision } = simulated.member.state.store;
  const call = deleteAll(simulated);
  const turns = turnsUntil(simulated, call, () => {
    assert.equal(count(simulated), KEYS);
    assert.equal(simulated.member.state.store.keyCount, KEYS);
    assert.equal(simulated.member.state.store.revision, revision);
  });
  assert.ok(turns >= KEYS / BUDGET.applyBudget, `${turns} turns for ${KEYS} keys`);
  assert.equal(DeleteRangeResponse.decode(call.messages[0]!, 0, call.messages[0]!.length).deleted, KEYS);
  assert.equal(count(simulated), 0);
  assert.equal(simulated.member.state.store.keyCount, 0);
  assert.equal(simulated.member.state.store.revision, revision + 1);
});

test("requests queued behind a delete of many keys complete after it, however long it takes", async () => {
  const simulated = await filled();
  const call = deleteAll(simulated);
  for (let step = 0; !simulated.member.state.store.isWriting; step++) simulated.runOneEvent(step % 3);
  const read = simulated.send("/etcdserverpb.KV/Range", RangeRequest, { key: FIRST, rangeEnd: END });
  const written = simulated.send("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from("k"), value: FIRST });
  // Each turn takes a second, which in total exceeds the request timeout.
  turnsUntil(simulated, call, () => simulated.platform.fireNext(simulated.platform.nowMs + 1000));
  simulated.settle();
  assert.deepEqual([call.status?.code, read.status?.code, written.status?.code], [0, 0, 0]);
  assert.equal(RangeResponse.decode(read.messages[0]!, 0, read.messages[0]!.length).count, 0);
  assert.equal(count(simulated), 1);
});

// covers: AP-01, AP-08
test("a member that crashes, is killed or is stopped during a delete has either all of the keys or none afterwards", async () => {
  const seen = new Set<number>();
  for (let seed = 0; seed < sweep({ quick: 12, thorough: 60 }); seed++) {
    const random = new SeededRandom(seed);
    const simulated = await filled({ seed });
    const { revision } = simulated.member.state.store;
    const call = deleteAll(simulated);
    if (random.below(2) === 0) simulated.send("/etcdserverpb.KV/Compact", CompactionRequest, { revision });
    for (let step = random.below(120); step > 0; step--) simulated.runOneEvent(random.below(4));
    const wasAnswered = call.status !== null;
    if (!wasAnswered) assert.equal(count(simulated), KEYS, `seed ${seed}`);
    const how = random.below(3);
    if (how === 0) simulated.crash();
    else if (how === 1) simulated.kill();
    else assert.equal(simulated.stop(), null);
    await simulated.boot(BUDGET);
    const left = count(simulated);
    assert.equal(simulated.member.state.store.revision, left === 0 ? revision + 1 : revision, `seed ${seed}`);
    assert.ok(left === 0 || (left === KEYS && !wasAnswered), `seed ${seed}: ${left} keys are left`);
    seen.add(left);
  }
  assert.deepEqual(seen, new Set([0, KEYS]));
});

test("a lease with many keys is revoked atomically with all of them", async () => {
  const simulated = await filled({ lease: LEASE });
  const revoke = simulated.send("/etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest, { ID: LEASE });
  simulated.runOneEvent(1);
  const asked: FakeCall[] = [];
  const turns = turnsUntil(simulated, revoke, () => {
    assert.equal(count(simulated), KEYS);
    assert.ok(simulated.member.state.lessor.exists(LEASE));
    const request = { ID: LEASE, keys: true };
    if (asked.length < 30)
      asked.push(simulated.send("/etcdserverpb.Lease/LeaseTimeToLive", LeaseTimeToLiveRequest, request));
  });
  assert.ok(turns >= KEYS / BUDGET.applyBudget, `${turns} turns for ${KEYS} keys`);
  assert.equal(count(simulated), 0);
  assert.equal(simulated.member.state.lessor.exists(LEASE), false);
  simulated.settle();
  for (const { status, messages } of asked) {
    assert.equal(status?.code, 0);
    const { keys } = LeaseTimeToLiveResponse.decode(messages[0]!, 0, messages[0]!.length);
    assert.ok(keys.length === 0 || keys.length === KEYS, `${keys.length} keys`);
  }
});

test("a turn applies at most one listing of many users", async () => {
  const simulated = new SimulatedMember();
  await simulated.boot(BUDGET);
  for (let i = 0; i < 10; i++) {
    const user = { name: `u${i}`, options: { noPassword: true } };
    simulated.send("/etcdserverpb.Auth/UserAdd", AuthUserAddRequest, user);
  }
  simulated.settle();
  const calls = Array.from({ length: 5 }, () => simulated.send("/etcdserverpb.Auth/UserList", AuthUserListRequest, {}));
  const answered = (): number => calls.filter(({ status }) => status !== null).length;
  turnsUntil(simulated, calls[0]!, () => assert.equal(answered(), 0));
  assert.equal(answered(), 1);
  simulated.settle();
  assert.equal(answered(), 5);
});

const HOLDERS = 40;

/** Returns a member whose users all have one role. */
async function withRole(seed: number): Promise<SimulatedMember> {
  const simulated = new SimulatedMember({ seed });
  await simulated.boot(BUDGET);
  simulated.send("/etcdserverpb.Auth/RoleAdd", AuthRoleAddRequest, { name: "r" });
  for (let i = 0; i < HOLDERS; i++) {
    const name = `u${i}`;
    simulated.send("/etcdserverpb.Auth/UserAdd", AuthUserAddRequest, { name, options: { noPassword: true } });
    simulated.send("/etcdserverpb.Auth/UserGrantRole", AuthUserGrantRoleRequest, { user: name, role: "r" });
  }
  // Wait until they are flushed, so that a restart does not apply them again.
  simulated.advance(2000);
  return simulated;
}

// covers: AP-01, AP-08
test("a role is deleted over many turns, and after an interruption either all users have it or none", async () => {
  const seen = new Set<number>();
  for (let seed = 0; seed < sweep({ quick: 6, thorough: 12 }); seed++) {
    const random = new SeededRandom(seed);
    const simulated = await withRole(seed);
    const { revision } = simulated.member.state.auth;
    const call = simulated.send("/etcdserverpb.Auth/RoleDelete", AuthRoleDeleteRequest, { role: "r" });
    for (let step = random.below(24); step > 0; step--) simulated.runOneEvent(random.below(3));
    const wasAnswered = call.status !== null;
    if (random.below(2) === 0) simulated.crash();
    else assert.equal(simulated.stop(), null);
    await simulated.boot(BUDGET);
    const { auth } = simulated.member.state;
    const names = Array.from({ length: HOLDERS }, (_, i) => `u${i}`);
    const holders = names.filter((name) => auth.rolesOf(name)!.length > 0).length;
    assert.equal(auth.revision, holders === 0 ? revision + 1 : revision, `seed ${seed}`);
    assert.equal(auth.permissionsOfRole("r") === null, holders === 0, `seed ${seed}`);
    assert.ok(holders === 0 || (holders === HOLDERS && !wasAnswered), `seed ${seed}: ${holders} hold it`);
    seen.add(holders);
  }
  assert.deepEqual(seen, new Set([0, HOLDERS]));
});

test("a turn applies only a few changes to a role with many permissions", async () => {
  const simulated = new SimulatedMember();
  await simulated.boot(BUDGET);
  simulated.send("/etcdserverpb.Auth/RoleAdd", AuthRoleAddRequest, { name: "r" });
  const grant = (i: number): FakeCall => {
    const perm = { key: Buffer.alloc(2000, i), permType: 2 };
    return simulated.send("/etcdserverpb.Auth/RoleGrantPermission", AuthRoleGrantPermissionRequest, {
      name: "r",
      perm,
    });
  };
  for (let i = 1; i < 20; i++) grant(i);
  simulated.settle();
  const calls = Array.from({ length: 5 }, (_, i) => grant(20 + i));
  const answered = (): number => calls.filter(({ status }) => status !== null).length;
  turnsUntil(simulated, calls[0]!, () => assert.equal(answered(), 0));
  assert.equal(answered(), 1);
});

test("a turn stores, copies or returns only a few long values, however short the requests are", async () => {
  const simulated = new SimulatedMember();
  await simulated.boot(BUDGET);
  const key = FIRST;
  const value = Buffer.alloc(100_000);
  const put = (request: object): FakeCall => simulated.send("/etcdserverpb.KV/Put", PutRequest, { key, ...request });
  const txn = (request: object): FakeCall => simulated.send("/etcdserverpb.KV/Txn", TxnRequest, request);
  const other = { requestPut: { key: END, value: FIRST } };
  const requests: (() => FakeCall)[] = [
    () => put({ value }),
    () => put({ ignoreValue: true }),
    () => txn({ success: [{ requestPut: { key, ignoreValue: true } }] }),
    () => txn({ success: [other, { requestRange: { key } }] }),
    () => txn({ success: [other, { requestRange: { key, rangeEnd: END } }] }),
    () => txn({ compare: [{ key, target: CompareTarget.VALUE, value: FIRST }], failure: [other] }),
    () => put({ value, prevKv: true }),
  ];
  for (const [i, request] of requests.entries()) {
    const calls = Array.from({ length: 5 }, request);
    const answered = (): number => calls.filter(({ status }) => status !== null).length;
    turnsUntil(simulated, calls[0]!, () => assert.equal(answered(), 0));
    assert.equal(answered(), 1, `request ${i}`);
    simulated.settle();
    assert.equal(answered(), 5);
  }
});
