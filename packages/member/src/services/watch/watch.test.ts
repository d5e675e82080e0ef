/** Tests that a watch stream behaves like etcd's: ordering, watch IDs, cancellation and slow clients. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import {
  CompactionRequest,
  CompactionResponse,
  DeleteRangeRequest,
  type Init,
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseRevokeRequest,
  LeaseRevokeResponse,
  PutRequest,
  TxnRequest,
  type WatchCreateRequest,
  WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import type { SharedEvents, Watcher, WatchSink } from "@quorate/mvcc";
import { SeededRandom } from "@quorate/platform/simulated";
import { sweep } from "@quorate/platform/testing";
import { type FakeStream, SimulatedMember } from "../../testing/simulated-member.ts";

const WATCH = "/etcdserverpb.Watch/Watch";

function put(simulated: SimulatedMember, key: string, value = "v", lease = 0n): void {
  simulated.send("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from(key), value: Buffer.from(value), lease });
  simulated.settle();
}

function compact(simulated: SimulatedMember, revision: number): void {
  simulated.call("/etcdserverpb.KV/Compact", CompactionRequest, { revision }, CompactionResponse);
}

function create(stream: FakeStream, key: string, fields: Init<WatchCreateRequest> = {}): void {
  stream.send(WatchRequest, { createRequest: { key: Buffer.from(key), ...fields } });
}

function cancel(stream: FakeStream, watchId: bigint): void {
  stream.send(WatchRequest, { cancelRequest: { watchId } });
}

function askProgress(stream: FakeStream): void {
  stream.send(WatchRequest, { progressRequest: {} });
}

/** The responses as text, such as "0 created@1" and "0 +a=v@2 @2": the watch's id, the content, and the header's revision. */
function seen(stream: FakeStream): string[] {
  return stream.received(WatchResponse).map((each) => {
    const words = [`${each.watchId}`];
    if (each.created) words.push("created");
    if (each.canceled) words.push("canceled");
    if (each.compactRevision > 0) words.push(`compacted ${each.compactRevision}`);
    if (each.cancelReason !== "") words.push(`(${each.cancelReason})`);
    if (each.fragment) words.push("fragment");
    for (const { type, kv, prevKv } of each.events) {
      const value = type === 0 ? `+${kv!.key}=${kv!.value}` : `-${kv!.key}`;
      words.push(`${value}:${kv!.modRevision}${prevKv === undefined ? "" : `(${prevKv.value})`}`);
    }
    return `${words.join(" ")} @${each.header!.revision}`;
  });
}

test("the created response precedes the events, and each revision is one response", async () => {
  const simulated = await SimulatedMember.serving();
  put(simulated, "a", "1");
  const stream = simulated.openStream(WATCH);
  create(stream, "a", { startRevision: 2 });
  create(stream, "a", { rangeEnd: Buffer.from("c") });
  assert.deepEqual(seen(stream), ["0 created @2", "1 created @2"]);
  simulated.advance(150);
  assert.deepEqual(seen(stream), ["0 +a=1:2 @2"]);
  const op = (key: string): object => ({ requestPut: { key: Buffer.from(key), value: Buffer.from("x") } });
  simulated.send("/etcdserverpb.KV/Txn", TxnRequest, { success: [op("a"), op("b"), op("z")] } as never);
  simulated.settle();
  assert.deepEqual(seen(stream).sort(), ["0 +a=x:3 @3", "1 +a=x:3 +b=x:3 @3"]);
  simulated.send("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, { key: Buffer.from("a") });
  simulated.settle();
  assert.deepEqual(seen(stream).sort(), ["0 -a:4 @4", "1 -a:4 @4"]);
});

test("many watchers of one key each get their own ID and the events that they requested", async () => {
  const simulated = await SimulatedMember.serving();
  const stream = simulated.openStream(WATCH);
  const ids = [0n, 1n, 2n, 3n, 4n, 5n, 127n, 128n, 6n, 20_000n, -1n, 2n ** 30n - 1n, 2n ** 40n, 129n, 7n];
  for (const watchId of ids) create(stream, "a", { watchId });
  for (const watchId of [8n, 9n, 10n, 11n, 12n]) create(stream, "a", { watchId, prevKv: true });
  put(simulated, "a", "1");
  for (const [revision, before] of [
    [3, 1],
    [4, 3],
  ]) {
    seen(stream);
    put(simulated, "a", `${revision}`);
    const event = `+a=${revision}:${revision}`;
    assert.deepEqual(seen(stream), [
      ...ids.map((id) => `${id} ${event} @${revision}`),
      ...[8, 9, 10, 11, 12].map((id) => `${id} ${event}(${before}) @${revision}`),
    ]);
  }
});

// covers: AP-13
test("no event is sent before its entry is durable", async () => {
  const simulated = await SimulatedMember.serving();
  const stream = simulated.openStream(WATCH);
  create(stream, "a");
  seen(stream);
  simulated.send("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from("a") });
  simulated.runTurns();
  simulated.advanceStalled(400);
  assert.deepEqual(seen(stream), []);
  simulated.saveLog();
  assert.deepEqual(seen(stream), ["0 +a=:2 @2"]);
});

// covers: WT-11 (etcd#14562), WT-13
test("watch IDs are per stream, client-chosen or counted from 0, and unique", async () => {
  const simulated = await SimulatedMember.serving();
  const stream = simulated.openStream(WATCH);
  create(stream, "a");
  create(stream, "a", { watchId: 1n });
  create(stream, "a");
  create(stream, "a", { watchId: 2n });
  create(stream, "a", { watchId: 2n ** 62n });
  assert.deepEqual(seen(stream), [
    "0 created @1",
    "1 created @1",
    "2 created @1",
    "-1 created canceled (mvcc: duplicate watch ID provided on the WatchStream) @1",
    `${2n ** 62n} created @1`,
  ]);
  cancel(stream, 1n);
  cancel(stream, 1n);
  cancel(stream, 77n);
  assert.deepEqual(seen(stream), ["1 canceled @1"], "an id not in use gets no answer");
  create(stream, "a", { watchId: 1n });
  cancel(stream, 0n);
  assert.deepEqual(seen(stream), ["1 created @1", "0 canceled @1"]);
  put(simulated, "a");
  assert.deepEqual(
    seen(stream)
      .map((each) => each.split(" ")[0])
      .sort(),
    ["1", "2", `${2n ** 62n}`],
  );
  const other = simulated.openStream(WATCH);
  create(other, "b");
  assert.deepEqual(seen(other), ["0 created @2"]);
});

// covers: WT-13
test("an invalid create gets a created-and-canceled response without an ID, and the stream stays open", async () => {
  const simulated = await SimulatedMember.serving();
  put(simulated, "a");
  const stream = simulated.openStream(WATCH);
  create(stream, "a", { startRevision: -1 });
  create(stream, "b", { rangeEnd: Buffer.from("a") });
  create(stream, "b", { rangeEnd: Buffer.from("b") });
  stream.send(WatchRequest, {});
  create(stream, "a");
  assert.deepEqual(seen(stream), [
    "-1 created canceled (etcdserver: mvcc: required revision has been compacted) @2",
    "-1 created canceled (mvcc: watcher range is empty) @2",
    "-1 created canceled (mvcc: watcher range is empty) @2",
    "0 created @2",
  ]);
});

// covers: WT-01
test("a watch at a compacted revision is created, notified once, and keeps its ID until it is cancelled", async () => {
  const simulated = await SimulatedMember.serving();
  for (let i = 0; i < 5; i++) put(simulated, "a", `${i}`);
  compact(simulated, 4);
  const stream = simulated.openStream(WATCH);
  create(stream, "a", { startRevision: 3 });
  create(stream, "a", { startRevision: 4 });
  assert.deepEqual(seen(stream), ["0 created @6", "1 created @6"]);
  simulated.advance(100);
  assert.deepEqual(seen(stream), ["0 canceled compacted 4 @0", "1 +a=2:4 +a=3:5 +a=4:6 @6"]);
  askProgress(stream);
  simulated.advance(1000);
  assert.deepEqual(seen(stream), [], "it stands in the way of progress answers");
  create(stream, "a", { watchId: 0n });
  cancel(stream, 0n);
  askProgress(stream);
  assert.deepEqual(seen(stream), ["2 created @6", "0 canceled @6", "-1 @6"]);
});

// covers: WT-14
test("a watch from revision 0 starts now, and one from a later revision starts there", async () => {
  const simulated = await SimulatedMember.serving();
  put(simulated, "a");
  const stream = simulated.openStream(WATCH);
  create(stream, "a", { startRevision: 0 });
  create(stream, "a", { startRevision: 4 });
  create(stream, "a", { startRevision: 2 ** 53 });
  for (let i = 0; i < 3; i++) put(simulated, "a", `${i}`);
  assert.deepEqual(seen(stream).slice(3), ["0 +a=0:3 @3", "0 +a=1:4 @4", "1 +a=1:4 @4", "0 +a=2:5 @5", "1 +a=2:5 @5"]);
});

test("an empty key watches from the first key on, and a zero-byte range end up to the last key", async () => {
  const simulated = await SimulatedMember.serving();
  const stream = simulated.openStream(WATCH);
  create(stream, "", { rangeEnd: Buffer.from([0]) });
  create(stream, "");
  create(stream, "b", { rangeEnd: Buffer.from([0]) });
  seen(stream);
  put(simulated, "a");
  put(simulated, "\0");
  put(simulated, "c");
  assert.deepEqual(
    seen(stream)
      .map((each) => JSON.stringify(each))
      .sort(),
    ['"0 +\\u0000=v:3 @3"', '"0 +a=v:2 @2"', '"0 +c=v:4 @4"', '"1 +\\u0000=v:3 @3"', '"2 +c=v:4 @4"'],
  );
});

// covers: WT-19
test("filters and prev_kv apply per watch", async () => {
  const simulated = await SimulatedMember.serving();
  const stream = simulated.openStream(WATCH);
  create(stream, "a", { filters: [0] });
  create(stream, "a", { filters: [1, 9] });
  create(stream, "a", { prevKv: true });
  create(stream, "a", { filters: [0, 1] });
  seen(stream);
  put(simulated, "a", "1");
  put(simulated, "a", "2");
  simulated.send("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, { key: Buffer.from("a") });
  simulated.settle();
  assert.deepEqual(seen(stream).sort(), [
    "0 -a:4 @4",
    "1 +a=1:2 @2",
    "1 +a=2:3 @3",
    "2 +a=1:2 @2",
    "2 +a=2:3(1) @3",
    "2 -a:4(2) @4",
  ]);
});

test("a revoked lease's keys are deleted in one watch response", async () => {
  const simulated = await SimulatedMember.serving();
  simulated.call("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, { ID: 7n, TTL: 60 }, LeaseGrantResponse);
  for (const key of ["b", "a"]) put(simulated, key, "v", 7n);
  const stream = simulated.openStream(WATCH);
  create(stream, "a", { rangeEnd: Buffer.from([0]) });
  simulated.call("/etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest, { ID: 7n }, LeaseRevokeResponse);
  assert.deepEqual(seen(stream), ["0 created @3", "0 -a:4 -b:4 @4"]);
});

test("a half-close does not end the stream", async () => {
  const simulated = await SimulatedMember.serving();
  const stream = simulated.openStream(WATCH);
  create(stream, "a");
  stream.halfClose();
  put(simulated, "a");
  assert.deepEqual(seen(stream), ["0 created @1", "0 +a=v:2 @2"]);
  assert.equal(stream.call.status, null);
});

// covers: WT-05 (etcd#15237), WT-06
test("a progress request gets a response only when every watch of the stream is synced", async () => {
  const simulated = await SimulatedMember.serving();
  for (let i = 0; i < 3; i++) put(simulated, "a", `${i}`);
  const stream = simulated.openStream(WATCH);
  askProgress(stream);
  assert.deepEqual(seen(stream), [], "there is no watch");
  create(stream, "quiet");
  askProgress(stream);
  assert.deepEqual(seen(stream), ["0 created @4", "-1 @4"]);
  create(stream, "a", { startRevision: 2 });
  askProgress(stream);
  assert.deepEqual(seen(stream), ["1 created @4"], "not answered, not remembered");
  simulated.advance(150);
  askProgress(stream);
  assert.deepEqual(seen(stream), ["1 +a=0:2 +a=1:3 +a=2:4 @4", "-1 @4"]);
  create(stream, "a", { startRevision: 100 });
  askProgress(stream);
  assert.deepEqual(seen(stream), ["2 created @4"], "one watch has not begun");
});

test("an idle watch with progress_notify gets its revision, and a busy watch only in the next interval", async () => {
  const simulated = await SimulatedMember.serving({ settings: { progressNotifyMs: 10000 } });
  const stream = simulated.openStream(WATCH);
  create(stream, "quiet", { progressNotify: true });
  create(stream, "busy", { progressNotify: true });
  create(stream, "silent");
  create(stream, "quiet", { progressNotify: true, startRevision: 100 });
  seen(stream);
  put(simulated, "busy");
  put(simulated, "other");
  assert.deepEqual(seen(stream), ["1 +busy=v:2 @2"]);
  simulated.advance(9999);
  assert.deepEqual(seen(stream), []);
  simulated.advance(1001);
  assert.deepEqual(seen(stream), ["0 @3"]);
  simulated.advance(11_000);
  assert.deepEqual(seen(stream), ["0 @3", "1 @3"]);
});

const BACKLOG_BYTES = 8 * 1024 * 1024;
/** About a dozen values of this size fill one stream's share of {@link BACKLOG_BYTES}. */
const LARGE_BYTES = 75_000;

async function withSmallBacklog(): Promise<SimulatedMember> {
  const simulated = new SimulatedMember();
  await simulated.boot({ watchLimits: { backlogBytes: BACKLOG_BYTES } });
  return simulated;
}

/** Writes large values until the stream's send queue is full. */
function fill(simulated: SimulatedMember, stream: FakeStream): number {
  stream.call.isReading = false;
  let count = 0;
  while (simulated.member.state.hub.slowWatcherCount === 0) {
    put(simulated, "a", `${count++}`.padEnd(LARGE_BYTES, "."));
    assert.ok(count < 100);
  }
  return count;
}

function numbers(stream: FakeStream): number[] {
  const found: number[] = [];
  for (const { events } of stream.received(WatchResponse)) {
    for (const { kv } of events) found.push(Number.parseInt(Buffer.from(kv!.value).toString(), 10));
  }
  return found;
}

// covers: WT-01, WT-07, WT-16 (etcd#17563)
test("a client that stops reading is sent nothing more, and later gets all events once and in order", async () => {
  const simulated = await withSmallBacklog();
  const stream = simulated.openStream(WATCH);
  create(stream, "a");
  let count = fill(simulated, stream);
  const queued = stream.call.queuedBytes;
  for (let i = 0; i < 30; i++) put(simulated, "a", `${count++}`.padEnd(LARGE_BYTES, "."));
  simulated.advance(2000);
  assert.equal(stream.call.queuedBytes, queued);
  for (let i = 0; i < 200; i++) {
    stream.call.take();
    simulated.advance(10);
  }
  assert.deepEqual(numbers(stream), [...Array(count).keys()]);
  put(simulated, "a", `${count}`);
  assert.deepEqual(numbers(stream), [count]);
  assert.equal(simulated.member.state.hub.slowWatcherCount, 0);
});

// covers: WT-05
test("a progress request gets no response while events are pending for a slow client", async () => {
  const simulated = await withSmallBacklog();
  const stream = simulated.openStream(WATCH);
  create(stream, "a");
  fill(simulated, stream);
  put(simulated, "a", "last");
  numbers(stream);
  askProgress(stream);
  assert.deepEqual(seen(stream), []);
  for (let i = 0; i < 20; i++) {
    stream.call.take();
    simulated.advance(10);
  }
  assert.match(seen(stream).at(-1)!, /\+a=last:\d+ @\d+$/);
  askProgress(stream);
  assert.deepEqual(seen(stream), [`-1 @${simulated.member.state.store.revision}`]);
});

// covers: WT-01
test("a slow client whose position is compacted is notified exactly once, even while it is not reading", async () => {
  const simulated = await withSmallBacklog();
  const stream = simulated.openStream(WATCH);
  create(stream, "a");
  let count = fill(simulated, stream);
  for (let i = 0; i < 30; i++) put(simulated, "a", `${count++}`.padEnd(LARGE_BYTES, "."));
  compact(simulated, simulated.member.state.store.revision);
  simulated.advance(2000);
  for (let i = 0; i < 100; i++) {
    stream.call.take();
    simulated.advance(10);
  }
  put(simulated, "a", "later");
  const responses = stream.received(WatchResponse);
  const ends = responses.filter((each) => each.canceled);
  assert.equal(ends.length, 1);
  assert.equal(ends[0]!.compactRevision, count + 1);
  assert.equal(responses.at(-1), ends[0], "nothing follows the end");
  const given = responses.flatMap((each) => each.events.map((event) => event.kv!.modRevision));
  assert.deepEqual(
    given,
    [...Array(given.length).keys()].map((i) => i + 2),
    "no gap before the end",
  );
});

// covers: WT-01
test("a client that pauses while large values are written and history is compacted misses nothing", async () => {
  for (const [count, sizeBytes] of [
    [3, 1_000_000],
    [30, 100_000],
  ] as const) {
    const simulated = await SimulatedMember.serving();
    const stream = simulated.openStream(WATCH);
    create(stream, "a");
    stream.call.isReading = false;
    for (let i = 0; i < count; i++) put(simulated, "a", `${i}`.padEnd(sizeBytes, "."));
    compact(simulated, simulated.member.state.store.revision);
    simulated.advance(2000);
    for (let i = 0; i < count; i++) {
      stream.call.take();
      simulated.advance(10);
    }
    assert.deepEqual(numbers(stream), [...Array(count).keys()]);
  }
});

// covers: WT-16
test("the total backlog of many slow clients is bounded, and each gets all events when it resumes", async () => {
  const simulated = await withSmallBacklog();
  const streams = Array.from({ length: 40 }, () => simulated.openStream(WATCH));
  for (const stream of streams) {
    create(stream, "a");
    stream.call.isReading = false;
  }
  const waiting = (): number => streams.reduce((sum, { call }) => sum + call.queuedBytes, 0);
  for (let i = 0; i < 30; i++) put(simulated, "a", "x".repeat(20_000));
  assert.ok(waiting() <= BACKLOG_BYTES + 40 * 10_000, `${waiting()} bytes wait`);
  for (let i = 0; i < 40; i++) {
    for (const { call } of streams) call.take();
    simulated.advance(10);
  }
  for (const stream of streams) {
    const revisions = stream.received(WatchResponse).flatMap(({ events }) => events.map(({ kv }) => kv!.modRevision));
    assert.deepEqual(
      revisions,
      [...Array(30).keys()].map((i) => i + 2),
    );
  }
});

test("progress notifications stop for a client that does not read", async () => {
  const simulated = await SimulatedMember.serving({ settings: { progressNotifyMs: 1000 } });
  const stream = simulated.openStream(WATCH);
  for (let i = 0; i < 2500; i++) create(stream, "quiet", { progressNotify: true });
  seen(stream);
  simulated.advance(1100);
  assert.equal(new Set(seen(stream)).size, 2500, "each is told once");
  stream.call.isReading = false;
  simulated.advance(60_000);
  const { queuedBytes } = stream.call;
  assert.ok(queuedBytes < 1_100_000, `${queuedBytes} bytes wait`);
  for (let i = 0; i < 100; i++) askProgress(stream);
  simulated.advance(10_000);
  assert.equal(stream.call.queuedBytes, queuedBytes);
});

/** Sends up to `most` requests without reading a response. Returns the number sent before the stream was paused. */
function askUnread(stream: FakeStream, most: number): number {
  stream.call.isReading = false;
  const request = WatchRequest.encode({ createRequest: { key: Buffer.from("a"), startRevision: -1 } });
  let count = 0;
  while (!stream.call.inbox.isBuffering && count < most) {
    stream.sendBytes(request);
    count++;
  }
  return count;
}

test("a client that keeps sending requests without reading is paused, and gets all responses when it reads", async () => {
  const simulated = await SimulatedMember.serving();
  const stream = simulated.openStream(WATCH);
  create(stream, "a");
  const count = askUnread(stream, 1_000_000);
  assert.ok(count > 50_000 && count < 1_000_000, `${count} answers were kept`);
  create(stream, "b");
  assert.deepEqual([stream.call.messages.length, simulated.member.state.hub.watcherCount], [count, 1]);
  stream.call.take();
  assert.deepEqual([stream.call.messages.length, simulated.member.state.hub.watcherCount], [count + 2, 2]);
  assert.equal(stream.call.isOpen, true);
});

test("streams with unread responses share one budget until their clients read", async () => {
  const simulated = await SimulatedMember.serving();
  const others = [simulated.openStream(WATCH), simulated.openStream(WATCH)];
  for (const other of others) askUnread(other, 50_000);
  const beside = askUnread(simulated.openStream(WATCH), 1_000_000);
  for (const other of others) other.call.take();
  const alone = askUnread(simulated.openStream(WATCH), 1_000_000);
  assert.ok(beside < alone * 0.95, `${beside} beside others, ${alone} alone`);
  assert.ok(others.every(({ call }) => call.isOpen));
});

test("whatever is written, read and cancelled in whatever order, each watch gets its events once and in order", async () => {
  for (let seed = 0; seed < sweep({ quick: 2, thorough: 12 }); seed++) {
    const random = new SeededRandom(seed);
    const simulated = await SimulatedMember.serving({ seed });
    const stream = simulated.openStream(WATCH);
    const starts = new Map<bigint, number>();
    const got = new Map<bigint, number[]>();
    const written: { readonly revision: number; readonly key: string }[] = [];
    let nextId = 1n;
    for (let step = 0; step < 250; step++) {
      const choice = random.below(12);
      if (choice < 7) {
        const key = `k${random.below(3)}`;
        put(simulated, key, "x".repeat(random.below(5) === 0 ? 200_000 : 100));
        written.push({ revision: simulated.member.state.store.revision, key });
      } else if (choice === 7 && starts.size < 6) {
        const id = nextId++;
        const current = simulated.member.state.store.revision;
        const startRevision = random.below(2) * (1 + random.below(current + 3));
        create(stream, `k${id % 3n}`, { watchId: id, startRevision });
        starts.set(id, startRevision === 0 ? current + 1 : startRevision);
        got.set(id, []);
      } else if (choice === 8) {
        stream.call.isReading = !stream.call.isReading;
        if (stream.call.isReading) stream.call.take();
      } else if (choice === 9) {
        stream.call.take();
      } else {
        simulated.advance(random.below(120));
      }
    }
    stream.call.isReading = true;
    for (let i = 0; i < 60; i++) {
      stream.call.take();
      simulated.advance(20);
    }
    for (const { watchId, events } of stream.received(WatchResponse)) {
      got.get(watchId)!.push(...events.map((each) => each.kv!.modRevision));
    }
    for (const [id, start] of starts) {
      const expected = written.filter((each) => each.key === `k${id % 3n}` && each.revision >= start);
      assert.deepEqual(
        got.get(id),
        expected.map((each) => each.revision),
        `seed ${seed}, watch ${id}`,
      );
    }
  }
});

// covers: WT-08
test("a large revision is fragmented for watches that requested it, with all but the last fragment marked, and sent in one piece to others", async () => {
  const simulated = await SimulatedMember.serving({ settings: { maxRequestBytes: 400000 } });
  const stream = simulated.openStream(WATCH);
  create(stream, "a", { rangeEnd: Buffer.from("b"), fragment: true });
  create(stream, "a", { rangeEnd: Buffer.from("b") });
  seen(stream);
  simulated.call("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, { ID: 7n, TTL: 60 }, LeaseGrantResponse);
  for (let i = 0; i < 10; i++) put(simulated, `a${i}`, "x".repeat(300_000), 7n);
  stream.received(WatchResponse);
  const prev = simulated.openStream(WATCH);
  create(prev, "a", { rangeEnd: Buffer.from("b"), fragment: true, prevKv: true });
  create(prev, "a", { rangeEnd: Buffer.from("b"), prevKv: true });
  seen(prev);
  simulated.call("/etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest, { ID: 7n }, LeaseRevokeResponse);
  const responses = prev.received(WatchResponse);
  const pieces = responses.filter((each) => each.watchId === 0n);
  const whole = responses.filter((each) => each.watchId === 1n);
  assert.ok(pieces.length > 1);
  assert.deepEqual(
    pieces.map((each) => each.fragment),
    pieces.map((_, i) => i < pieces.length - 1),
  );
  for (const each of pieces) assert.ok(WatchResponse.encode(each).length < 400_000 + 512 * 1024);
  assert.equal(whole.length, 1);
  assert.deepEqual(
    pieces.flatMap((each) => each.events),
    whole[0]!.events,
  );
});

// covers: WT-17
test("a closed stream leaves nothing behind, however it closed", async () => {
  const simulated = await SimulatedMember.serving();
  put(simulated, "a");
  const timers = simulated.platform.timerCount;
  for (let i = 0; i < 1000; i++) {
    const stream = simulated.openStream(WATCH);
    create(stream, "a", { progressNotify: true, startRevision: i % 3 });
    create(stream, "b", { rangeEnd: Buffer.from([0]) });
    if (i % 4 === 0) stream.sendBytes(Buffer.from([0xff]));
    else if (i % 4 === 1) cancel(stream, 0n);
    if (i % 100 === 0) simulated.settle();
    stream.call.cancel(i % 2 === 0 ? "connection" : "cancelled");
    stream.call.cancel();
  }
  simulated.settle();
  const { hub } = simulated.member.state;
  assert.deepEqual([hub.streamCount, hub.watcherCount, hub.groupCount, hub.slowWatcherCount], [0, 0, 0, 0]);
  assert.equal(simulated.platform.timerCount, timers);
});

test("a compaction right after a large deletion completes once a watch has received all of the deletion", async () => {
  const simulated = await SimulatedMember.serving();
  const stream = simulated.openStream(WATCH);
  create(stream, "k", { rangeEnd: Buffer.from("l"), prevKv: true });
  const keys = Array.from({ length: 10_000 }, (_, i) => Buffer.from(`k${i}`));
  for (let i = 0; i < keys.length; i += 100) {
    const success = keys.slice(i, i + 100).map((key) => ({ requestPut: { key, value: Buffer.from("v") } }));
    simulated.send("/etcdserverpb.KV/Txn", TxnRequest, { success });
  }
  simulated.settle();
  stream.received(WatchResponse);
  const range = { key: Buffer.from("k"), rangeEnd: Buffer.from("l") };
  simulated.send("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, range);
  const revision = simulated.member.state.store.revision + 1;
  const compaction = simulated.send("/etcdserverpb.KV/Compact", CompactionRequest, { revision, physical: true });
  while (simulated.member.state.store.compactRevision < revision) {
    if (!simulated.platform.runTurn()) simulated.disk.runPending(1);
  }
  while (simulated.platform.fireNext(simulated.platform.nowMs));
  assert.deepEqual(stream.received(WatchResponse), [], "there was no time to tell it");
  assert.equal(simulated.member.state.store.pendingCompactions, 1);
  simulated.settle();
  simulated.advance(1000);
  const events = stream.received(WatchResponse).flatMap((response) => response.events);
  assert.equal(events.filter(({ prevKv }) => prevKv !== undefined).length, keys.length);
  assert.deepEqual([simulated.member.state.store.pendingCompactions, compaction.status?.code], [0, 0]);
});

test("a revision larger than the message size limit fails the stream and its watches with the reason", async () => {
  const simulated = await SimulatedMember.serving();
  const stream = simulated.openStream(WATCH);
  create(stream, "a");
  const sizeBytes = 2 ** 31;
  const events = { count: 1, sizeBytes, endOf: (count: number) => count * sizeBytes, pieces: () => [] };
  const sink = stream.call.owner as unknown as WatchSink;
  sink.deliver({ notes: 0, id: 0n, smallId: 0 } as unknown as Watcher, 2, events as unknown as SharedEvents);
  assert.match(stream.call.status!.message, /^grpc: trying to send message larger than max/);
  simulated.settle();
  assert.equal(simulated.member.state.hub.watcherCount, 0);
});

test("a malformed message fails the stream and its watches, and later messages are ignored", async () => {
  const simulated = await SimulatedMember.serving();
  const stream = simulated.openStream(WATCH);
  create(stream, "a");
  seen(stream);
  stream.sendBytes(Buffer.from([0xff]));
  assert.notEqual(stream.call.status!.code, 0);
  put(simulated, "a");
  simulated.advance(500);
  assert.deepEqual(seen(stream), []);
  assert.equal(simulated.member.state.hub.watcherCount, 0);
});
