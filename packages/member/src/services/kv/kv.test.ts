/**
 * Tests of which requests are rejected when the database is full and which still work, and of guarantees for all
 * writes.
 *
 * A 2 MB request can contain a million empty values. It is rejected before they are all decoded into objects. An entry
 * that another member has admitted to the Raft log is applied regardless of how many values it has.
 */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import {
  AlarmAction,
  AlarmType,
  encodeRaftRequest,
  RaftOp,
  REQUEST_VALUES_MAX,
  StatusCode,
  TXN_PARTS_MAX,
} from "@quorate/api";
import {
  AlarmRequest,
  AlarmResponse,
  ClusterMemberAttrSetRequest,
  CompactionRequest,
  DeleteRangeRequest,
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  LeaseRevokeRequest,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  TxnRequest,
} from "@quorate/api/messages";
import { Writer } from "@quorate/protobuf";
import { Entry, EntryType, index, Message, MessageType, term } from "@quorate/raft";
import { FakeCall } from "../../testing/fake-call.ts";
import { type ClusterMachine, SimulatedCluster } from "../../testing/simulated-cluster.ts";
import type { MachineSettings } from "../../testing/simulated-machine.ts";
import { SimulatedMember } from "../../testing/simulated-member.ts";

const PUT = "/etcdserverpb.KV/Put";
const TXN = "/etcdserverpb.KV/Txn";
const RANGE = "/etcdserverpb.KV/Range";
const GRANT = "/etcdserverpb.Lease/LeaseGrant";
const ALARM = "/etcdserverpb.Maintenance/Alarm";
const a = Buffer.from("a");
const NO_SPACE = "etcdserver: mvcc: database space exceeded";

const putOp = { requestPut: { key: a, value: a } };
const rangeOp = { requestRange: { key: a } };
const deleteOp = { requestDeleteRange: { key: a } };
const nested = (inner: object): object => ({ requestTxn: { success: [{ requestTxn: { failure: [inner] } }] } });

/** Every kind of request that needs or frees space, and whether it works during a NOSPACE alarm. */
function attempts(simulated: SimulatedMember): [string, boolean, FakeCall][] {
  const txn = (success: object[], failure: object[] = []): FakeCall =>
    simulated.send(TXN, TxnRequest, { success, failure } as never);
  return [
    ["put", false, simulated.send(PUT, PutRequest, { key: a })],
    ["grant", false, simulated.send(GRANT, LeaseGrantRequest, { ID: 9n, TTL: 60 })],
    ["txn with a put", false, txn([putOp])],
    ["txn with a put in the branch not taken", false, txn([rangeOp], [putOp])],
    ["txn with a put deep inside", false, txn([nested(putOp)])],
    ["txn without puts", true, txn([deleteOp, rangeOp], [nested(deleteOp)])],
    ["read-only txn", true, txn([rangeOp])],
    ["range", true, simulated.send("/etcdserverpb.KV/Range", RangeRequest, { key: a })],
    ["delete", true, simulated.send("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, { key: a })],
    ["compact", true, simulated.send("/etcdserverpb.KV/Compact", CompactionRequest, { revision: 2 })],
    ["revoke", true, simulated.send("/etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest, { ID: 7n })],
    ["question", true, simulated.send(ALARM, AlarmRequest, { action: AlarmAction.GET })],
  ];
}

async function withLeases(settings: Partial<MachineSettings> = {}): Promise<SimulatedMember> {
  const simulated = await SimulatedMember.serving({ settings });
  for (const ID of [7n, 8n]) simulated.call(GRANT, LeaseGrantRequest, { ID, TTL: 60 }, LeaseGrantResponse);
  simulated.call(PUT, PutRequest, { key: a }, PutResponse);
  return simulated;
}

// covers: QU-01, QU-02 (etcd#14884), QU-03 (etcd#22134)
test("a NOSPACE alarm on any member rejects puts, grants and txns that contain a put, and nothing else", async () => {
  const simulated = await withLeases();
  const raise = { action: AlarmAction.ACTIVATE, memberID: 12345n, alarm: AlarmType.NOSPACE };
  simulated.call(ALARM, AlarmRequest, raise, AlarmResponse);
  const made = attempts(simulated);
  simulated.settle();
  for (const [what, passes, call] of made) {
    assert.equal(call.status!.message, passes ? "" : NO_SPACE, what);
    if (!passes) assert.equal(call.status!.code, StatusCode.ResourceExhausted, what);
  }
  const stream = simulated.openStream("/etcdserverpb.Lease/LeaseKeepAlive");
  stream.send(LeaseKeepAliveRequest, { ID: 8n });
  assert.equal(stream.received(LeaseKeepAliveResponse)[0]!.TTL, 60);
  simulated.call(ALARM, AlarmRequest, { ...raise, action: AlarmAction.DEACTIVATE }, AlarmResponse);
  simulated.call(PUT, PutRequest, { key: a }, PutResponse);
});

// covers: AP-04, QU-01
test("rejected entries advance the applied index, and are rejected again on replay after a crash", async () => {
  const simulated = await withLeases();
  const raise = { action: AlarmAction.ACTIVATE, memberID: 1n, alarm: AlarmType.NOSPACE };
  simulated.call(ALARM, AlarmRequest, raise, AlarmResponse);
  const before = simulated.member.state.backend.appliedIndex;
  const { revision } = simulated.member.state.store;
  for (let i = 0; i < 5; i++) simulated.send(PUT, PutRequest, { key: a });
  simulated.settle();
  assert.equal(simulated.member.state.backend.appliedIndex, before + 5);
  simulated.advance(1000);
  assert.equal(simulated.member.state.backend.flushedIndex, before + 5);
  simulated.crash();
  await simulated.boot();
  assert.equal(simulated.member.state.store.revision, revision);
});

// covers: QU-01, QU-02
test("exceeding the quota raises the alarm through the Raft log, and requests that free space still work", async () => {
  const simulated = await withLeases({ quotaBytes: 40_000 });
  const value = Buffer.alloc(5000, 1);
  const calls: FakeCall[] = [];
  for (let i = 0; i < 6; i++) {
    calls.push(simulated.send(PUT, PutRequest, { key: Buffer.from(`k${i}`), value }));
    simulated.settle();
  }
  assert.deepEqual(
    calls.map((each) => each.status!.message),
    ["", "", "", NO_SPACE, NO_SPACE, NO_SPACE],
  );
  const alarms = simulated.call(ALARM, AlarmRequest, { action: AlarmAction.GET }, AlarmResponse).alarms;
  assert.deepEqual(alarms, [{ memberID: simulated.member.id, alarm: AlarmType.NOSPACE }]);
  for (const [what, passes, call] of attempts(simulated)) {
    simulated.settle();
    assert.equal(call.status!.message, passes ? "" : NO_SPACE, what);
  }
});

// covers: QU-04
test("proposed writes count against the quota before they are applied", async () => {
  const simulated = await withLeases({ quotaBytes: 40_000 });
  const value = Buffer.alloc(5000, 1);
  const calls = [...Array(6).keys()].map((i) => simulated.send(PUT, PutRequest, { key: Buffer.from(`k${i}`), value }));
  simulated.settle();
  const rejection = calls.filter((each) => each.status!.message === NO_SPACE);
  assert.equal(rejection.length, 3);
});

test("without a quota, no request is rejected for lack of space", async () => {
  const simulated = await withLeases({ quotaBytes: -1 });
  for (let i = 0; i < 20; i++) {
    const request = { key: Buffer.from(`k${i}`), value: Buffer.alloc(5000, 1) };
    simulated.call(PUT, PutRequest, request, PutResponse);
  }
});

// covers: WA-05
test("the size limit applies to a request's log entry, and the largest accepted request survives a restart", async () => {
  const simulated = await SimulatedMember.serving({ settings: { maxRequestBytes: 10000 } });
  let largest = 0;
  for (let size = 9900; size <= 10_010; size++) {
    const call = simulated.send(PUT, PutRequest, { key: a, value: Buffer.alloc(size, 1) });
    simulated.settle();
    if (call.status!.code === 0) largest = size;
    else assert.equal(call.status!.message, "etcdserver: request is too large");
  }
  assert.ok(largest > 9950 && largest < 10_000, `${largest}`);
  simulated.crash();
  await simulated.boot();
  const { kvs } = simulated.call("/etcdserverpb.KV/Range", RangeRequest, { key: a }, RangeResponse);
  assert.equal(kvs[0]!.value.length, largest);
});

// covers: AP-09
test("a write whose client has disconnected is still applied, without a response", async () => {
  const simulated = await SimulatedMember.serving();
  const call = simulated.send(PUT, PutRequest, { key: a, value: a });
  call.cancel("deadline");
  simulated.settle();
  assert.equal(call.messages.length, 0);
  assert.equal(simulated.call("/etcdserverpb.KV/Range", RangeRequest, { key: a }, RangeResponse).count, 1);
});

// covers: AP-06, AP-13
test("a write is neither acknowledged nor visible before it is durable", async () => {
  const simulated = await SimulatedMember.serving();
  const call = simulated.send(PUT, PutRequest, { key: a, value: a });
  simulated.runTurns();
  assert.equal(call.status, null);
  const read = simulated.send("/etcdserverpb.KV/Range", RangeRequest, { key: a, serializable: true });
  assert.equal(RangeResponse.decode(read.messages[0]!, 0, read.messages[0]!.length).count, 0);
  simulated.saveLog();
  assert.equal(call.status!.code, 0);
});

// covers: WA-05
test("a request larger than a WAL segment is accepted, and survives a restart", async () => {
  const simulated = await SimulatedMember.serving({ segmentBytes: 16 * 1024 });
  simulated.call(PUT, PutRequest, { key: a, value: Buffer.alloc(100_000, 1) }, PutResponse);
  simulated.crash();
  await simulated.boot();
  const { kvs } = simulated.call("/etcdserverpb.KV/Range", RangeRequest, { key: a }, RangeResponse);
  assert.equal(kvs[0]!.value.length, 100_000);
});

test("a txn nested deeper than the stack is checked, applied and answered", async () => {
  const simulated = await SimulatedMember.serving({ settings: { maxTxnOps: 10000 } });
  const writer = new Writer();
  const starts: number[] = [];
  for (let level = 1; level < 4999; level++) starts.push(writer.begin(0x12), writer.begin(0x22));
  // An empty value is not canonical, so the txn is re-encoded before it is proposed.
  writer.raw(Buffer.from("120712050a01611200", "hex"), 0, 9);
  for (const start of starts.reverse()) writer.finish(start);
  const call = simulated.sendBytes(TXN, writer.copy());
  simulated.settle();
  assert.equal(call.status!.message, "");
  assert.equal(call.messages[0]!.length, 56_703);
  assert.equal(simulated.call(RANGE, RangeRequest, { key: a }, RangeResponse).kvs[0]?.version, 1);
});

function fanOut(bytes: readonly number[], count: number): Buffer {
  return Buffer.concat(Array.from({ length: count }, () => Buffer.from(bytes)));
}

/** Encodes `content` as a length-delimited protobuf field. */
function field(tag: number, content: Buffer): Buffer {
  const length: number[] = [];
  let rest = content.length;
  for (; rest > 0x7f; rest >>>= 7) length.push((rest & 0x7f) | 0x80);
  return Buffer.concat([Buffer.from([tag, ...length, rest]), content]);
}

const TOO_LARGE = "3 etcdserver: request is too large";
const TOO_MANY = "3 etcdserver: too many operations in txn request";
/** An operation that is itself a txn, with no operations. */
const EMPTY_TXN = [0x12, 2, 0x22, 0];
/** An operation that puts the key "a", one that deletes it, and a compare that holds if it does not exist. */
const PUT_OP = [0x12, 5, 0x12, 3, 0x0a, 1, 0x61];
const DELETE_OP = [0x12, 5, 0x1a, 3, 0x0a, 1, 0x61];
const IS_MISSING = [0x0a, 7, 0x10, 1, 0x1a, 1, 0x61, 0x20, 0];

const cases: readonly (readonly [string, string, Buffer, string])[] = [
  ["addresses of a member", "Cluster/MemberAdd", fanOut([0x0a, 0], REQUEST_VALUES_MAX + 1), TOO_LARGE],
  ["uses of one field", "Auth/RoleGrantPermission", fanOut([0x12, 0], REQUEST_VALUES_MAX + 1), TOO_LARGE],
  ["compares", "KV/Txn", fanOut([0x0a, 0], TXN_PARTS_MAX + 1), TOO_MANY],
  ["operations", "KV/Txn", fanOut([0x12, 0], TXN_PARTS_MAX + 1), TOO_MANY],
  ["ranges in one operation", "KV/Txn", field(0x12, fanOut([0x0a, 0], TXN_PARTS_MAX + 1)), TOO_MANY],
  ["txns in a txn", "KV/Txn", field(0x12, field(0x22, fanOut(EMPTY_TXN, TXN_PARTS_MAX))), TOO_MANY],
];

for (const [what, method, request, refusal] of cases) {
  test(`too many ${what} are rejected by their count`, async () => {
    const simulated = await SimulatedMember.serving();
    const path = `/etcdserverpb.${method}`;
    const handler = simulated.methods.get(path)!;
    const call = new FakeCall(path);
    assert.ok(handler.kind === "unary");
    handler.handle(call, request, 0, request.length);
    assert.equal(`${call.status?.code} ${call.status?.message}`, refusal);
  });
}

test("each list of a txn accepts up to max-txn-ops compares or operations", async () => {
  const maxTxnOps = TXN_PARTS_MAX + 1;
  const simulated = await SimulatedMember.serving({ settings: { maxTxnOps } });
  const success = fanOut(DELETE_OP, maxTxnOps);
  const failure = Buffer.from(success);
  for (let at = 0; at < failure.length; at += DELETE_OP.length) failure[at] = 0x1a;
  const txn = (count: number): Buffer => Buffer.concat([fanOut(IS_MISSING, count), success, failure]);
  const call = simulated.sendBytes("/etcdserverpb.KV/Txn", txn(maxTxnOps));
  simulated.settle();
  assert.equal(`${call.status?.code} ${call.status?.message}`, "0 ");
  const rejection = simulated.sendBytes("/etcdserverpb.KV/Txn", txn(maxTxnOps + 1));
  assert.equal(`${rejection.status?.code} ${rejection.status?.message}`, TOO_MANY);
});

test("an entry that another member proposed is applied everywhere, however many values it has", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const { leader } = cluster;
  const [follower] = cluster.followers as [ClusterMachine];
  const { id } = follower;
  const clientUrls = Array.from({ length: REQUEST_VALUES_MAX + 1 }, (_, i) => `http://m:${i}`);
  const attributes = { memberID: id, memberAttributes: { name: "m", clientUrls } };
  const operations: readonly (readonly [RaftOp, Uint8Array])[] = [
    [RaftOp.Txn, Buffer.concat([Buffer.from(PUT_OP), fanOut(EMPTY_TXN, TXN_PARTS_MAX)])],
    [RaftOp.ClusterMemberAttrSet, ClusterMemberAttrSetRequest.encode(attributes)],
  ];
  for (const [op, bytes] of operations) {
    const message = new Message(MessageType.Prop, leader.id, id);
    const data = encodeRaftRequest(1, 1, Buffer.alloc(0), 0, op, bytes, 0, bytes.length);
    message.entries = [new Entry(EntryType.Normal, term(0), index(0), data)];
    leader.networkCallbacks!.step(message);
    cluster.settle();
  }
  for (const machine of cluster.machines) {
    const request = { key: Buffer.from("a"), serializable: true };
    const { count } = cluster.call(machine, "/etcdserverpb.KV/Range", RangeRequest, request, RangeResponse);
    assert.equal(count, 1);
    const known = machine.member.state.membership.members().find((each) => each.id === id);
    assert.equal(known?.clientUrls.length, clientUrls.length);
  }
});
