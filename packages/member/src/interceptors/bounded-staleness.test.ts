/** Tests of bounded staleness for reads and watches, on followers and observers of simulated clusters. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { AGE, ERRORS, MAX_AGE, MIN_REVISION, PermissionType, StatusCode } from "@quorate/api";
import {
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  TxnRequest,
  WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import { parseDurationMs } from "@quorate/platform";
import { AuthClient } from "../testing/auth-client.ts";
import { FakeCall } from "../testing/fake-call.ts";
import { type ClusterMachine, SimulatedCluster } from "../testing/simulated-cluster.ts";

const RANGE = "/etcdserverpb.KV/Range";
const TXN = "/etcdserverpb.KV/Txn";
const WATCH = "/etcdserverpb.Watch/Watch";
const KEY = Buffer.from("k");
const LOCAL = { key: KEY, serializable: true };
const TWO_SECONDS = { [MAX_AGE]: "2s" };
type Metadata = Record<string, string>;

async function served(kind: "follower" | "observer" = "follower") {
  const cluster = await SimulatedCluster.serving(3);
  const machine = kind === "follower" ? cluster.followers[0]! : await cluster.observe("o1");
  cluster.advance(300);
  const put = (value: string): number => {
    const request = { key: KEY, value: Buffer.from(value) };
    return cluster.call(cluster.leader, "/etcdserverpb.KV/Put", PutRequest, request, PutResponse).header!.revision;
  };
  return { cluster, machine, put };
}

function read(machine: ClusterMachine, metadata: Metadata): FakeCall {
  return machine.send(RANGE, RangeRequest, LOCAL, new FakeCall(RANGE, metadata));
}

function valueIn(call: FakeCall): string {
  assert.deepEqual(call.status, { code: 0, message: "" });
  return Buffer.from(RangeResponse.decode(call.messages[0]!).kvs[0]?.value ?? []).toString();
}

function watch(machine: ClusterMachine, metadata: Metadata) {
  const stream = machine.openStream(WATCH, new FakeCall(WATCH, metadata));
  stream.send(WatchRequest, { createRequest: { key: KEY } });
  return stream;
}

function assertBehind(call: FakeCall, why: RegExp): void {
  assert.equal(call.status?.code, StatusCode.Unavailable);
  assert.match(call.status.message, /^etcdserver: member is behind: /);
  assert.match(call.status.message, why);
}

for (const kind of ["follower", "observer"] as const) {
  test(`a partitioned ${kind} serves reads within the bound, then rejects them, and serves again after reconnecting`, async () => {
    const { cluster, machine, put } = await served(kind);
    put("1");
    const first = read(machine, { [MAX_AGE]: "0" });
    assert.equal(first.status, null);
    cluster.settle();
    assert.equal(valueIn(first), "1");
    assert.equal(first.headers[AGE], "0s");

    cluster.partition(machine);
    put("2");
    cluster.advance(1000);
    const old = read(machine, TWO_SECONDS);
    assert.equal(valueIn(old), "1");
    assert.equal(old.headers[AGE], "1s");

    cluster.advance(1000);
    const late = read(machine, TWO_SECONDS);
    cluster.advance(900);
    assert.equal(late.status, null);
    cluster.advance(200);
    assertBehind(late, /its data may be 3(\.\d+)?s old, and at most 2s is allowed$/);
    assertBehind(read(machine, TWO_SECONDS), /old/);
    assertBehind(read(machine, { [MIN_REVISION]: "3" }), /it has revision 2, and at least 3 was asked for$/);
    assert.equal(valueIn(read(machine, { [MIN_REVISION]: "2" })), "1");
    assert.equal(valueIn(read(machine, {})), "1");
    assert.equal(machine.member.counters.boundRefusals, 3);

    cluster.reconnect(machine);
    cluster.advance(10_000);
    const again = read(machine, TWO_SECONDS);
    cluster.settle();
    assert.equal(valueIn(again), "2");
  });

  test(`a watch on a partitioned ${kind} fails when its bound is exceeded, and a watch without a bound stays open`, async () => {
    const { cluster, machine } = await served(kind);
    const [tight, loose, free] = [TWO_SECONDS, { [MAX_AGE]: "1m" }, {}].map((each) => watch(machine, each).call);
    cluster.advance(10_000);
    assert.ok(tight!.isOpen);
    cluster.partition(machine);
    cluster.advance(1300);
    assert.ok(tight!.isOpen);
    cluster.advance(900);
    assertBehind(tight!, /at most 2s is allowed/);
    assert.ok(loose!.isOpen && free!.isOpen);
    assert.equal(machine.member.counters.boundWatchesEnded, 1);
  });
}

test("a steady flow of reads costs about one ReadIndex round per bound, and only the first read waits", async () => {
  const { cluster, machine } = await served();
  for (let i = 0; i < 300; i++) {
    const call = read(machine, TWO_SECONDS);
    cluster.advance(50);
    assert.ok(parseDurationMs(call.headers[AGE]!)! < 2000);
  }
  assert.equal(machine.member.counters.boundWaits, 1);
  assert.equal(machine.member.consensus.readRounds.count, 10);
});

test("a read waits for its minimum revision, and a future revision is rejected after one ReadIndex round", async () => {
  const { cluster, machine, put } = await served();
  cluster.partition(machine);
  const revision = put("1");
  const awaited = read(machine, { [MIN_REVISION]: `${revision}` });
  const future = read(machine, { [MIN_REVISION]: `${revision + 1}` });
  cluster.advance(200);
  assert.deepEqual([awaited.status, future.status], [null, null]);
  cluster.reconnect(machine);
  cluster.advance(500);
  assert.equal(valueIn(awaited), "1");
  assert.deepEqual(future.status, { code: StatusCode.OutOfRange, message: ERRORS.FutureRevision.message });
});

test("a sole voter has zero staleness, and rejects a future revision immediately", async () => {
  const { leader } = await SimulatedCluster.serving(1);
  assert.equal(read(leader, { [MAX_AGE]: "0s" }).headers[AGE], "0s");
  assert.equal(read(leader, { [MIN_REVISION]: "2" }).status?.code, StatusCode.OutOfRange);
  assert.equal(leader.member.consensus.readRounds.count, 0);
});

test("a machine that was suspended does not trust its monotonic clock", async (t) => {
  const { cluster, machine } = await served();
  read(machine, TWO_SECONDS);
  cluster.settle();
  const wallMs = cluster.platform.wallMs();
  t.mock.method(cluster.platform, "wallMs", () => wallMs + 60_000);
  const call = read(machine, TWO_SECONDS);
  assert.equal(call.status, null);
  cluster.settle();
  assert.equal(call.headers[AGE], "0s");
});

test("bounds apply to RangeStream and read-only transactions, but not to writes", async () => {
  const { cluster, machine } = await served();
  cluster.partition(machine);
  const stream = "/etcdserverpb.KV/RangeStream";
  const txn = (op: object) => machine.send(TXN, TxnRequest, { success: [op] }, new FakeCall(TXN, TWO_SECONDS));
  const reads = [
    machine.send(stream, RangeRequest, LOCAL, new FakeCall(stream, TWO_SECONDS)),
    txn({ requestRange: LOCAL }),
  ];
  const write = txn({ requestPut: { key: KEY } });
  cluster.advance(1200);
  for (const call of reads) assertBehind(call, /of any age/);
  assert.equal(write.status, null);
});

test("a malformed bound is rejected with the expected format", async () => {
  const { cluster, machine } = await served();
  const refusal = (metadata: Metadata) => {
    const [call, { call: stream }] = [read(machine, metadata), watch(machine, metadata)];
    assert.equal(call.status?.code, StatusCode.InvalidArgument);
    assert.deepEqual(stream.status, call.status);
    return call.status.message;
  };
  assert.match(refusal({ [MAX_AGE]: "2" }), /quorate-max-age needs a unit, such as 2s or 2ms/);
  assert.match(refusal({ [MAX_AGE]: "-1s" }), /must not be negative/);
  assert.match(refusal({ [MAX_AGE]: "" }), /must be a duration/);
  for (const text of ["", "-1", "1e3", "9007199254740992"]) assert.match(refusal({ [MIN_REVISION]: text }), /whole/);
  const typed = read(machine, { [MAX_AGE]: "2 S", [MIN_REVISION]: " 1" });
  cluster.settle();
  assert.equal(valueIn(typed), "");
});

test("a caller without read permission may not wait, and a token revoked during the wait is rejected", async () => {
  const { cluster, machine } = await served();
  const on = (each: ClusterMachine) =>
    new AuthClient({ send: each.send.bind(each), settle: () => cluster.advance(100) });
  const root = on(cluster.leader);
  root.enable();
  for (const name of ["ann", "bob"]) root.add(name);
  root.addRole("reader", [{ key: "k", permType: PermissionType.READ }]);
  root.grant("ann", "reader");
  const [ann, bob] = ["ann", "bob"].map((name) => ({ token: on(machine).logIn(name), [MAX_AGE]: "0" }));
  assert.equal(read(machine, bob!).status?.message, ERRORS.PermissionDenied.message);
  assert.ok(watch(machine, bob!).received(WatchResponse)[0]!.canceled);
  assert.equal(machine.member.counters.boundWaits, 0);

  const [call, stream] = [read(machine, ann!), watch(machine, ann!)];
  machine.member.options.tokens.dropUser("ann");
  cluster.advance(200);
  assert.equal(call.status?.message, ERRORS.InvalidAuthToken.message);
  assert.ok(stream.received(WatchResponse)[0]!.canceled);
});

test("a watch without a start revision starts after the minimum revision, and later messages keep their order", async () => {
  const { cluster, machine, put } = await served();
  cluster.partition(machine);
  const revision = put("1");
  const stream = watch(machine, { [MIN_REVISION]: `${revision}` });
  stream.send(WatchRequest, { cancelRequest: { watchId: 0n } });
  stream.send(WatchRequest, { createRequest: { key: KEY } });
  cluster.reconnect(machine);
  cluster.advance(500);
  const answers = stream
    .received(WatchResponse)
    .map(({ header, created, events }) => [header!.revision, created, events]);
  assert.deepEqual(answers, [
    [revision, true, []],
    [revision, false, []],
    [revision, true, []],
  ]);
});

test("a thousand watches share ReadIndex rounds, and survive an election and clients that do not read", async () => {
  const { cluster, machine, put } = await served();
  const calls = Array.from({ length: 1000 }, () => watch(machine, { [MAX_AGE]: "4s" }).call);
  for (const call of calls) call.isReading = false;
  put("1");
  cluster.advance(10_000);
  assert.equal(machine.member.consensus.readRounds.count, 10);
  cluster.partition(cluster.leader);
  cluster.advance(10_000);
  assert.ok(calls.every(({ isOpen }) => isOpen));
  for (const call of calls) call.cancel();
  cluster.advance(1100);
  const { count } = machine.member.consensus.readRounds;
  cluster.advance(10_000);
  assert.equal(machine.member.consensus.readRounds.count, count);
});

test("buffered requests have a size limit, and a stopping member fails the waiting calls", async () => {
  const { cluster, machine } = await served();
  cluster.partition(machine);
  const large = { key: Buffer.alloc(1_000_000, "k"), serializable: true };
  const calls = Array.from({ length: 17 }, () =>
    machine.send(RANGE, RangeRequest, large, new FakeCall(RANGE, TWO_SECONDS)),
  );
  assert.equal(calls.filter(({ status }) => status?.message === ERRORS.TooManyRequests.message).length, 1);
  machine.member.stop(() => {});
  assert.equal(calls.filter(({ status }) => status?.message === ERRORS.Stopped.message).length, 16);
});

test("a stream whose watchers wait for their bound is paused, and all of them begin in order", async () => {
  const { cluster, machine } = await served();
  const stream = machine.openStream(WATCH, new FakeCall(WATCH, { [MAX_AGE]: "0" }));
  const ids = Array.from({ length: 20_000 }, (_, i) => BigInt(i + 1));
  const key = Buffer.alloc(1000, "k");
  for (const watchId of ids) stream.send(WatchRequest, { createRequest: { key, watchId } });
  assert.equal(stream.call.inbox.isBuffering, true);
  cluster.advance(1000);
  assert.deepEqual(
    stream.received(WatchResponse).map(({ watchId }) => watchId),
    ids,
  );
});
