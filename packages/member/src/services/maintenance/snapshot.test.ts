/**
 * Tests of Maintenance.Snapshot: the database and its digest arrive, and disconnecting, stalled or numerous clients do
 * no harm.
 */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { PutRequest, SnapshotRequest, SnapshotResponse } from "@quorate/api/messages";
import { BboltReader } from "@quorate/bbolt";
import type { Storage } from "@quorate/mvcc";
import { collect } from "@quorate/mvcc/testing";
import { BrokenInvariant } from "@quorate/platform";
import {
  CLIENT_SNAPSHOT_FILES_MAX,
  CLIENT_SNAPSHOT_FILES_USUAL,
  CLIENT_SNAPSHOT_IDLE_MS,
} from "../../snapshots/client-snapshots.ts";
import { FakeCall } from "../../testing/fake-call.ts";
import { MEMBER_DIRECTORY, SimulatedMember } from "../../testing/simulated-member.ts";
import { SNAPSHOT_BLOB_BYTES } from "./snapshot.ts";

const SNAPSHOT = "/etcdserverpb.Maintenance/Snapshot";
const PUT = "/etcdserverpb.KV/Put";
const DIGEST_BYTES = 32;

async function withKeys(count: number, valueBytes = 1000): Promise<SimulatedMember> {
  const simulated = await SimulatedMember.serving();
  for (let i = 0; i < count; i++) put(simulated, `key-${String(i).padStart(5, "0")}`, valueBytes);
  return simulated;
}

function put(simulated: SimulatedMember, key: string, valueBytes = 10): void {
  simulated.send(PUT, PutRequest, { key: Buffer.from(key), value: Buffer.alloc(valueBytes, key) });
  simulated.settle();
}

function ask(simulated: SimulatedMember, call: FakeCall = new FakeCall(SNAPSHOT)): FakeCall {
  return simulated.send(SNAPSHOT, SnapshotRequest, {}, call);
}

function received(call: FakeCall): SnapshotResponse[] {
  return call.messages.map((each) => SnapshotResponse.decode(each, 0, each.length));
}

/** The records in the file that the call has received. */
function recordsOf(call: FakeCall): number {
  const bytes = Buffer.concat(received(call).map(({ blob }) => blob));
  const reader = new BboltReader({
    sizeBytes: () => bytes.length,
    read: (into, length, position) => bytes.copy(into, 0, position, position + length),
  });
  reader.check();
  let count = 0;
  reader.visit(Buffer.from("key"), {
    visit: () => {
      count++;
      return true;
    },
  });
  return count;
}

function filesOf(simulated: SimulatedMember): string[] {
  return simulated.disk.readDirectory(MEMBER_DIRECTORY).filter((name) => name.startsWith("outgoing"));
}

test("the chunks count remaining bytes down to zero, each has the version, and the digest follows", async () => {
  const simulated = await withKeys(200);
  const call = ask(simulated);
  simulated.settle();
  assert.deepEqual(call.status, { code: 0, message: "" });
  const messages = received(call);
  const blobs = messages.map(({ blob }) => blob);
  const digest = blobs.pop()!;
  assert.deepEqual(createHash("sha256").update(Buffer.concat(blobs)).digest(), Buffer.from(digest));
  let left = blobs.reduce((sum, { length }) => sum + length, 0);
  assert.equal(left % 4096, 0, "the saved file's size says that a digest ends it");
  for (const [i, { remainingBytes, version, header }] of messages.entries()) {
    if (i < blobs.length) left -= blobs[i]!.length;
    assert.deepEqual([remainingBytes, version, header], [left, "3.7.0", undefined]);
  }
  for (const blob of blobs.slice(0, -1)) assert.equal(blob.length, SNAPSHOT_BLOB_BYTES);
  assert.equal(recordsOf(call), 200);
  assert.deepEqual(filesOf(simulated), []);
});

test("a snapshot has everything that was applied when it was requested, whether flushed or not", async () => {
  const simulated = await withKeys(20);
  assert.deepEqual(collect(simulated.storage), [], "nothing is in storage yet");
  const call = ask(simulated);
  simulated.settle();
  assert.equal(recordsOf(call), 20);
});

test("the snapshot file is not read ahead of a client that stops reading", async () => {
  const simulated = await withKeys(1000, 2000);
  const call = new FakeCall(SNAPSHOT);
  call.isReading = false;
  ask(simulated, call);
  simulated.settle();
  const sent = call.messages.length;
  assert.ok(call.queuedBytes < 512 * 1024 && call.status === null, `${call.queuedBytes} bytes are queued`);
  // Writes continue meanwhile, and are not in the snapshot.
  put(simulated, "later");
  assert.equal(call.messages.length, sent);
  call.isReading = true;
  call.take();
  simulated.settle();
  assert.equal(recordsOf(call), 1000);
  assert.equal(received(call).at(-1)!.blob.length, DIGEST_BYTES);
});

test("a client that disconnects before or during the transfer leaves no file behind", async () => {
  const simulated = await withKeys(1000, 2000);
  const early = ask(simulated);
  early.cancel();
  simulated.settle();
  assert.deepEqual([early.messages.length, filesOf(simulated)], [0, []]);
  const late = new FakeCall(SNAPSHOT);
  late.isReading = false;
  ask(simulated, late);
  simulated.settle();
  late.cancel();
  simulated.settle();
  assert.deepEqual(filesOf(simulated), []);
});

/** Requests a snapshot, and stops reading once the connection's buffer is full. */
function stall(simulated: SimulatedMember): FakeCall {
  const call = new FakeCall(SNAPSHOT);
  call.isReading = false;
  ask(simulated, call);
  simulated.settle();
  assert.ok(call.messages.length > 0 && call.status === null);
  return call;
}

function resume(simulated: SimulatedMember, call: FakeCall): void {
  call.isReading = true;
  call.take();
  simulated.settle();
}

/** Starts `count` stalled snapshot downloads, each at a different revision. */
function stallMany(simulated: SimulatedMember, count: number): FakeCall[] {
  return Array.from({ length: count }, (_, i) => {
    put(simulated, `night-${i}`);
    simulated.advance(1000);
    return stall(simulated);
  });
}

const fullDisk: Storage["writeSnapshot"] = (path, done) => {
  const error = new Error(`snapshot ${path} was not written: no space`);
  queueMicrotask(() => done(Object.assign(error, { code: "ENOSPC" }), null));
  return { cancel: () => {} };
};

test("stalled clients do not block other snapshots, and get the rest of their own when they resume", async () => {
  const simulated = await withKeys(100, 6000);
  const stalled = stallMany(simulated, CLIENT_SNAPSHOT_FILES_USUAL + 3);
  simulated.advance(CLIENT_SNAPSHOT_IDLE_MS);
  put(simulated, "the last");
  const next = ask(simulated);
  simulated.settle();
  assert.equal(recordsOf(next), 100 + stalled.length + 1);
  for (const [i, call] of stalled.entries()) {
    resume(simulated, call);
    assert.deepEqual([call.status!.code, recordsOf(call)], [0, 101 + i]);
  }
});

test("clients share one snapshot file if nothing was written in between, or the file is still pending", async () => {
  const simulated = await withKeys(100, 6000);
  const { storage } = simulated;
  const write = storage.writeSnapshot.bind(storage);
  let written = 0;
  storage.writeSnapshot = (...given) => {
    written++;
    return write(...given);
  };
  const slow = stall(simulated);
  const same = Array.from({ length: 5 }, () => ask(simulated));
  simulated.settle();
  assert.equal(written, 1);
  put(simulated, "new");
  const first = ask(simulated);
  simulated.send(PUT, PutRequest, { key: Buffer.from("newer") });
  simulated.saveLog();
  const later = Array.from({ length: 5 }, () => ask(simulated));
  simulated.settle();
  assert.equal(written, 3);
  resume(simulated, slow);
  for (const call of [slow, ...same]) assert.equal(recordsOf(call), 100);
  assert.ok(recordsOf(first) >= 101);
  for (const call of later) assert.equal(recordsOf(call), 102);
});

test("when disk space is short, the snapshot file that has been idle longest is deleted", async () => {
  const simulated = await withKeys(100, 6000);
  simulated.databases.reportedFreeBytes = 256 * 1024;
  const stalled = stallMany(simulated, CLIENT_SNAPSHOT_FILES_USUAL);
  put(simulated, "a");
  assert.deepEqual(ask(simulated).status, { code: 2, message: "etcdserver: too many requests" }, "all have just read");
  simulated.advance(CLIENT_SNAPSHOT_IDLE_MS);
  // The first client has read a little meanwhile.
  const [first, second, ...others] = stalled as [FakeCall, FakeCall, ...FakeCall[]];
  first.take();
  simulated.settle();
  const next = ask(simulated);
  simulated.settle();
  assert.equal(next.status!.code, 0);
  assert.equal(second.status!.code, 14, "UNAVAILABLE: to be asked for again");
  for (const call of [first, ...others]) {
    resume(simulated, call);
    assert.equal(call.status!.code, 0);
  }
});

test("on a full disk, an unread snapshot file is deleted to make space for a new one", async () => {
  const simulated = await withKeys(100, 6000);
  const { storage } = simulated;
  const write = storage.writeSnapshot;
  const silent = stall(simulated);
  simulated.advance(CLIENT_SNAPSHOT_IDLE_MS);
  put(simulated, "a");
  storage.writeSnapshot = fullDisk;
  const next = ask(simulated);
  simulated.settle();
  storage.writeSnapshot = write;
  await Promise.resolve();
  simulated.settle();
  assert.equal(silent.status!.code, 14);
  assert.equal(recordsOf(next), 101);
});

test("the number of snapshot files that are being read is limited", async () => {
  const simulated = await withKeys(100, 6000);
  const stalled = stallMany(simulated, CLIENT_SNAPSHOT_FILES_MAX);
  put(simulated, "a");
  assert.equal(ask(simulated).status!.code, 2);
  resume(simulated, stalled[0]!);
  const next = ask(simulated);
  simulated.settle();
  assert.equal(next.status!.code, 0);
});

test("a full disk fails the client's snapshot, and the member keeps running", async () => {
  const simulated = await withKeys(10);
  const { storage } = simulated;
  const write = storage.writeSnapshot;
  storage.writeSnapshot = fullDisk;
  const call = ask(simulated);
  simulated.settle();
  await Promise.resolve();
  assert.equal(call.status!.code, 8);
  assert.match(call.status!.message, /^etcdserver: .*no space/);
  storage.writeSnapshot = write;
  put(simulated, "goes on");
  const again = ask(simulated);
  simulated.settle();
  assert.equal(recordsOf(again), 11);
});

test("a stopping member fails the calls that wait for a snapshot", async () => {
  const simulated = await withKeys(10);
  const call = ask(simulated);
  simulated.member.stop(() => {});
  simulated.settle();
  assert.deepEqual(call.status, { code: 14, message: "etcdserver: server stopped" });
});

test("a broken invariant crashes the process instead of returning a retryable error", async () => {
  const simulated = await withKeys(10);
  simulated.databases.openOutgoing = () => {
    throw new BrokenInvariant("made up");
  };
  ask(simulated);
  assert.throws(() => simulated.settle(), { name: "BrokenInvariant" });
});
