/**
 * Tests of reads and lists that span several time slices: other clients are served in between, and the response is
 * unchanged.
 */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { ERRORS, PermissionType } from "@quorate/api";
import {
  AuthRoleGetRequest,
  AuthRoleGetResponse,
  AuthUserListRequest,
  AuthUserListResponse,
  CompactionRequest,
  DeleteRangeRequest,
  DeleteRangeResponse,
  LeaseGrantRequest,
  LeaseLeasesRequest,
  LeaseLeasesResponse,
  LeaseRevokeRequest,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
  RangeRequest,
  RangeResponse,
  RangeStreamResponse,
  TxnRequest,
  TxnResponse,
} from "@quorate/api/messages";
import type { RecordList } from "@quorate/mvcc";
import { AuthClient, callWith } from "../testing/auth-client.ts";
import { FakeCall } from "../testing/fake-call.ts";
import { SimulatedMember } from "../testing/simulated-member.ts";
import { LIST_ITEMS_PER_SLICE, respondRecords } from "./large-response.ts";
import { SLICE_KEYS } from "./long-reads.ts";

const RANGE = "/etcdserverpb.KV/Range";
const TXN = "/etcdserverpb.KV/Txn";
const ALL = { key: Buffer.from([0]), rangeEnd: Buffer.from([0]) };
const KEYS = SLICE_KEYS * 2 + 5;

const keyOf = (i: number): Buffer => Buffer.from(`k${100_000 + i}`);

/** Writes keys straight into the store: thirty thousand proposals would take longer than the tests themselves. */
async function withMany(): Promise<SimulatedMember> {
  const simulated = await SimulatedMember.serving();
  const { store, backend } = simulated.member.state;
  for (let i = 0; i < KEYS; i++) {
    const key = keyOf((i * 7919) % KEYS);
    const write = store.begin();
    write.put(key, 0, key.length, key, 0, key.length, 0n);
    write.commit();
  }
  backend.applied(backend.appliedIndex, backend.appliedTerm);
  return simulated;
}

/** Runs turns until the call has ended; in each of them another client reads a key. Returns the number of turns. */
function turnsBeside(simulated: SimulatedMember, call: FakeCall): number {
  let turns = 0;
  for (; call.status === null; turns++) {
    const other = simulated.send(RANGE, RangeRequest, { key: keyOf(turns), serializable: true });
    assert.equal(other.status?.code, 0, "a small read is answered at once");
    assert.ok(simulated.platform.runTurn(), "the long read goes on");
    simulated.member.state.store.compactionStep(1_000_000);
  }
  return turns;
}

function decoded(call: FakeCall): RangeResponse {
  assert.deepEqual(call.status, { code: 0, message: "" });
  return RangeResponse.decode(call.messages[0]!, 0, call.messages[0]!.length);
}

test("a huge read does not block other clients, and does not see their concurrent writes", async () => {
  const simulated = await withMany();
  const { store, backend } = simulated.member.state;
  const { revision } = store;
  const call = simulated.send(RANGE, RangeRequest, ALL);
  const counted = simulated.send(RANGE, RangeRequest, { ...ALL, countOnly: true });
  const sorted = simulated.send(RANGE, RangeRequest, { ...ALL, sortTarget: 3, sortOrder: 2, limit: 2 });
  store.deleteRange({ key: keyOf(0), rangeEnd: keyOf(SLICE_KEYS), prevKv: false });
  store.compact(store.revision);
  backend.applied(backend.appliedIndex, backend.appliedTerm);
  assert.ok(turnsBeside(simulated, call) >= 5, "two more slices to find the keys, three to add up their sizes");
  simulated.settle();
  const { kvs, count, header } = decoded(call);
  assert.deepEqual([kvs.length, count, header!.revision], [KEYS, KEYS, revision]);
  for (const [i, { key, value }] of kvs.entries()) assert.ok(keyOf(i).equals(key) && keyOf(i).equals(value));
  assert.equal(decoded(counted).count, KEYS);
  const newest = [KEYS - 1, KEYS - 2].map((i) => keyOf((i * 7919) % KEYS).toString());
  assert.deepEqual(
    decoded(sorted).kvs.map((kv) => Buffer.from(kv.key).toString()),
    newest,
  );
});

test("a transaction over very many keys does not block other clients, and reads at one revision", async () => {
  const simulated = await withMany();
  const compare = { ...ALL, target: 1, result: 1, createRevision: 0 };
  const { counts } = simulated.member.state.store;
  const before = { txns: counts.txns, ranges: counts.ranges };
  const ranges = [{ ...ALL, countOnly: true }, { ...ALL, keysOnly: true }, { key: keyOf(3) }];
  const call = simulated.send(TXN, TxnRequest, {
    compare: [compare],
    success: ranges.map((requestRange) => ({ requestRange })),
  } as never);
  const turns = turnsBeside(simulated, call);
  assert.ok(turns >= 6);
  assert.equal(counts.txns - before.txns, 1, "counted once");
  assert.equal(counts.ranges - before.ranges, ranges.length + turns);
  simulated.settle();
  const { succeeded, responses } = TxnResponse.decode(call.messages[0]!, 0, call.messages[0]!.length);
  assert.equal(succeeded, true);
  const answers = responses.map((each) => [each.responseRange!.count, each.responseRange!.kvs.length]);
  assert.deepEqual(answers, [
    [KEYS, 0],
    [KEYS, KEYS],
    [1, 1],
  ]);
});

test("the previous values of a deletion or transaction are also sent in chunks", async () => {
  const simulated = await withMany();
  const half = { key: keyOf(0), rangeEnd: keyOf(SLICE_KEYS + 10), prevKv: true };
  const deletion = simulated.send("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, half);
  simulated.settle();
  const { deleted, prevKvs } = DeleteRangeResponse.decode(deletion.messages[0]!, 0, deletion.messages[0]!.length);
  assert.deepEqual([deleted, prevKvs.length], [SLICE_KEYS + 10, SLICE_KEYS + 10]);
  assert.ok(prevKvs.every(({ key, value }, i) => keyOf(i).equals(key) && keyOf(i).equals(value)));
  const rest = { ...ALL, prevKv: true };
  const txn = new FakeCall(TXN);
  txn.isReading = false;
  simulated.send(TXN, TxnRequest, { success: [{ requestRange: ALL }, { requestDeleteRange: rest }] } as never, txn);
  simulated.settle();
  simulated.send("/etcdserverpb.KV/Compact", CompactionRequest, { revision: simulated.member.state.store.revision });
  simulated.advance(1000);
  txn.pull(Number.POSITIVE_INFINITY, 1000);
  simulated.settle();
  const { responses } = TxnResponse.decode(txn.messages[0]!, 0, txn.messages[0]!.length);
  const left = KEYS - SLICE_KEYS - 10;
  assert.deepEqual([responses[0]!.responseRange!.kvs.length, responses[1]!.responseDeleteRange!.deleted], [left, left]);
  const encoded = (kvs: RangeResponse["kvs"]): Uint8Array => RangeResponse.encode({ kvs });
  const [read, removed] = [responses[0]!.responseRange!.kvs, responses[1]!.responseDeleteRange!.prevKvs];
  assert.equal(Buffer.compare(encoded(removed), encoded(read)), 0);
  simulated.advance(1000);
  assert.equal(simulated.member.state.store.pendingCompactions, 0, "nothing is held any more");
});

test("a RangeStream whose next key is far away does not block other clients", async () => {
  const simulated = await withMany();
  const { store, backend } = simulated.member.state;
  store.deleteRange({ key: keyOf(20), rangeEnd: keyOf(KEYS - 20), prevKv: false });
  backend.applied(backend.appliedIndex, backend.appliedTerm);
  const call = simulated.send("/etcdserverpb.KV/RangeStream", RangeRequest, ALL);
  assert.equal(call.status, null);
  assert.ok(turnsBeside(simulated, call) >= 1);
  const kvs = call.messages.flatMap(
    (each) => RangeStreamResponse.decode(each, 0, each.length).rangeResponse?.kvs ?? [],
  );
  assert.equal(kvs.length, 40);
});

test("a RangeStream of very many keys shares the event loop with other clients", async () => {
  const simulated = await withMany();
  const call = simulated.send("/etcdserverpb.KV/RangeStream", RangeRequest, ALL);
  assert.ok(turnsBeside(simulated, call) >= KEYS / 1000 / 2);
  const parts = call.messages.map((each) => RangeStreamResponse.decode(each, 0, each.length).rangeResponse!);
  const keys = parts.flatMap(({ kvs }) => kvs.map(({ key }) => Buffer.from(key).toString()));
  assert.deepEqual([keys.length, parts.at(-1)!.count], [KEYS, KEYS]);
  assert.deepEqual(keys, keys.toSorted());
});

test("a long read unpins its revision when the client disconnects", async () => {
  const simulated = await withMany();
  const call = simulated.send(RANGE, RangeRequest, ALL);
  simulated.platform.runTurn();
  call.cancel();
  simulated.platform.runTurn();
  assert.equal(simulated.member.longReads.count, 0);
  simulated.send("/etcdserverpb.KV/Compact", CompactionRequest, { revision: simulated.member.state.store.revision });
  simulated.advance(1000);
  assert.equal(simulated.member.state.store.pendingCompactions, 0);
});

test("a long read aborted by shutdown or load shedding returns the reason", async () => {
  const simulated = await withMany();
  const { longReads, state } = simulated.member;
  for (const [reason, error] of [
    ["stopped", ERRORS.Stopped],
    ["tooMuch", ERRORS.TooManyRequests],
  ] as const) {
    longReads.add = (read) => read.abandon(reason);
    const call = simulated.send(RANGE, RangeRequest, ALL);
    simulated.settle();
    assert.deepEqual([call.status?.message, state.store.pinCount], [error.message, 0]);
  }
});

test("a long read fails if permissions change before it completes", async () => {
  const simulated = await withMany();
  const users = new AuthClient(simulated);
  users.enable();
  const calls = [0, 1, 2, 3].map(() => simulated.send(RANGE, RangeRequest, ALL, callWith(RANGE, users.token)));
  for (const call of calls) assert.equal(call.status, null);
  users.addRole("another", []);
  for (const call of calls) assert.match(call.status!.message, /revision of auth store is old/);
});

test("a response above the message size limit fails as in etcd, as soon as its size is known", async () => {
  const simulated = await SimulatedMember.serving();
  const call = new FakeCall(RANGE);
  let measured = 0;
  const records = {
    length: 10_000_000,
    heldBytes: 0,
    get measuredBytes() {
      return measured * 1000;
    },
    measure: (budget: number) => {
      measured += budget;
      return true;
    },
  } as unknown as RecordList;
  respondRecords(simulated.member, call, [records], 1, () => assert.fail("nothing is written"));
  simulated.settle();
  assert.deepEqual(call.status, {
    code: 8,
    message: "grpc: trying to send message larger than max (2160000000 vs. 2147483647)",
  });
  assert.ok(measured < 2_200_000, `${measured} records looked at`);
});

const COUNT = LIST_ITEMS_PER_SLICE * 3 + 1;
const TIME_TO_LIVE = "/etcdserverpb.Lease/LeaseTimeToLive";

/** Runs event-loop turns until a proposed request is applied and its long list has started. */
function untilApplied({ member, platform, disk }: SimulatedMember): void {
  for (let turns = 0; member.longReads.count === 0; turns++) {
    assert.ok(turns < 100, "the list is too long for one turn");
    platform.runTurn();
    disk.runPending(1);
  }
}

async function withLongLease(): Promise<SimulatedMember> {
  const simulated = await SimulatedMember.serving();
  const { lessor } = simulated.member.state;
  lessor.grant(7n, 600);
  for (let i = 0; i < COUNT; i++) lessor.attach(7n, Buffer.from(`\xff${i}`, "latin1"));
  return simulated;
}

test("the keys of a lease are listed in slices, however many there are", async () => {
  const simulated = await withLongLease();
  const call = simulated.send(TIME_TO_LIVE, LeaseTimeToLiveRequest, { ID: 7n, keys: true });
  assert.ok(turnsBeside(simulated, call) >= 3);
  const { ID, TTL, grantedTTL, keys } = LeaseTimeToLiveResponse.decode(call.messages[0]!, 0, call.messages[0]!.length);
  assert.deepEqual([ID, TTL, grantedTTL, keys.length], [7n, 600, 600, COUNT]);
  const listed = new Set(keys.map((key) => Buffer.from(key).toString("latin1")));
  for (let i = 0; i < COUNT; i++) assert.ok(listed.has(`\xff${i}`));
});

test("a list of several chunks contains each item once", async () => {
  const simulated = await SimulatedMember.serving();
  const { lessor } = simulated.member.state;
  const due = Array.from({ length: COUNT }, (_, i) => `${i}`.padStart(100, "0"));
  lessor.grant(7n, 600);
  for (const key of due) lessor.attach(7n, Buffer.from(key));
  const { keys } = simulated.call(
    TIME_TO_LIVE,
    LeaseTimeToLiveRequest,
    { ID: 7n, keys: true },
    LeaseTimeToLiveResponse,
  );
  assert.equal(keys.length, COUNT);
  assert.deepEqual(keys.map((key) => String(Buffer.from(key))).sort(), due);
});

test("long lists of a lease's keys, and of leases, are denied to a user who may not read one of the keys", async () => {
  const simulated = await withLongLease();
  const { lessor } = simulated.member.state;
  for (let i = 8; i < COUNT; i++) lessor.grant(BigInt(i), 600);
  const root = new AuthClient(simulated);
  root.add("ann");
  root.addRole("reader", [{ key: "b", rangeEnd: "\0", permType: PermissionType.READ }]);
  root.grant("ann", "reader");
  root.enable();
  const token = root.logIn("ann");
  const told = (): unknown[] => {
    const leases = "/etcdserverpb.Lease/LeaseLeases";
    const calls = [
      simulated.send(TIME_TO_LIVE, LeaseTimeToLiveRequest, { ID: 7n, keys: true }, callWith(TIME_TO_LIVE, token)),
      simulated.send(leases, LeaseLeasesRequest, {}, callWith(leases, token)),
    ];
    simulated.settle();
    return calls.map(({ status }) => status?.message);
  };
  assert.deepEqual(told(), ["", ""]);
  lessor.attach(7n, Buffer.from("a"));
  assert.deepEqual(told(), [ERRORS.PermissionDenied.message, ERRORS.PermissionDenied.message]);
});

test("a list is dropped and its memory freed when the client disconnects", async () => {
  const simulated = await withLongLease();
  const call = simulated.send(TIME_TO_LIVE, LeaseTimeToLiveRequest, { ID: 7n, keys: true });
  simulated.runTurns();
  assert.equal(call.status?.code, 0);
  const gone = simulated.send(TIME_TO_LIVE, LeaseTimeToLiveRequest, { ID: 7n, keys: true });
  simulated.platform.runTurn();
  gone.cancel();
  simulated.platform.runTurn();
  assert.equal(simulated.member.longReads.count, 0);
});

test("leases are listed in slices too", async () => {
  const simulated = await SimulatedMember.serving();
  for (let i = 1; i <= COUNT; i++) simulated.member.state.lessor.grant(BigInt(i), 600);
  const call = simulated.send("/etcdserverpb.Lease/LeaseLeases", LeaseLeasesRequest, {});
  assert.ok(turnsBeside(simulated, call) >= 3);
  const { header, leases } = LeaseLeasesResponse.decode(call.messages[0]!, 0, call.messages[0]!.length);
  assert.equal(header!.memberId, simulated.member.id);
  assert.equal(new Set(leases.map(({ ID }) => ID)).size, COUNT);
});

test("users and a role's permissions are listed in slices and in order", async () => {
  const simulated = await SimulatedMember.serving();
  const { auth } = simulated.member.state;
  const names = Array.from({ length: COUNT }, (_, i) => `\u{1f600}${i}`);
  for (const name of names) auth.addUser(name, null, { noPassword: true });
  const permissions = names
    .map((name) => ({ permType: 0, key: Buffer.from(name), rangeEnd: Buffer.alloc(0) }))
    .reverse();
  auth.addRole("r");
  auth.permissionsOfRole = () => permissions;
  const users = simulated.send("/etcdserverpb.Auth/UserList", AuthUserListRequest, {});
  untilApplied(simulated);
  assert.ok(turnsBeside(simulated, users) >= 3);
  assert.deepEqual(AuthUserListResponse.decode(users.messages[0]!).users, names.toSorted());
  const role = simulated.send("/etcdserverpb.Auth/RoleGet", AuthRoleGetRequest, { role: "r" });
  untilApplied(simulated);
  assert.ok(turnsBeside(simulated, role) >= 3);
  const { perm } = AuthRoleGetResponse.decode(role.messages[0]!);
  assert.deepEqual(
    perm.map(({ key }) => `${key}`),
    names.toReversed(),
  );
});

for (const [how, path, schema, request] of [
  ["a revocation", "/etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest, { ID: 7n }],
  [
    "a deletion",
    "/etcdserverpb.KV/DeleteRange",
    DeleteRangeRequest,
    { key: Buffer.from("k"), rangeEnd: Buffer.from("l") },
  ],
] as const) {
  test(`a lease's keys are listed completely or not at all, although ${how} removes them meanwhile`, async () => {
    const simulated = new SimulatedMember({ seed: 1, settings: { maxTxnOps: COUNT } });
    await simulated.boot({ applyBudget: 2000 });
    simulated.send("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, { ID: 7n, TTL: 1000 });
    const success = Array.from({ length: COUNT }, (_, i) => ({
      requestPut: { key: Buffer.from(`k${i}`), value: Buffer.from("v"), lease: 7n },
    }));
    simulated.settle();
    simulated.send("/etcdserverpb.KV/Txn", TxnRequest, { success });
    simulated.settle();
    const list = simulated.send(TIME_TO_LIVE, LeaseTimeToLiveRequest, { ID: 7n, keys: true });
    simulated.send<object>(path, schema, request);
    for (let step = 0; list.status === null; step++) simulated.runOneEvent(step % 3);
    const { keys } = LeaseTimeToLiveResponse.decode(list.messages[0]!, 0, list.messages[0]!.length);
    assert.equal(keys.length, COUNT);
  });
}
