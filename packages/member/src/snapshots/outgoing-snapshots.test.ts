import assert from "node:assert/strict";
import { test } from "node:test";
import type { SnapshotInfo } from "@quorate/mvcc";
import { ManualPlatform } from "@quorate/platform/simulated";
import { EMPTY_CONF_STATE, index, Message, MessageType, term } from "@quorate/raft";
import type { OutgoingSnapshot } from "../consensus/peer-network.ts";
import { Histogram } from "../counters/instruments.ts";
import { OutgoingSnapshots } from "./outgoing-snapshots.ts";
import { install, withLaggingFollower } from "./testing/lagging-follower.ts";

/** Outgoing snapshots over a storage that completes its files on demand. */
class Fixture {
  readonly platform = new ManualPlatform();
  readonly removed: string[] = [];
  readonly writes: ((error: Error | null, cut: SnapshotInfo | null) => void)[] = [];
  readonly given: { readonly index: number; readonly snapshot: OutgoingSnapshot }[] = [];
  readonly failures: string[] = [];
  flushedIndex = 0;
  confIndex = 0;
  readonly snapshots: OutgoingSnapshots;
  flush = (done: () => void): void => done();
  #count = 0;

  constructor() {
    const storage = {
      writeSnapshot: (_path: string, done: (error: Error | null, cut: SnapshotInfo | null) => void) => {
        this.writes.push(done);
        return { cancel: () => {} };
      },
    };
    const backend = { storage, flushedIndex: 0 };
    Object.defineProperty(backend, "flushedIndex", { get: () => this.flushedIndex });
    const membership = { members: () => [], removedIds: () => [], clusterVersion: null };
    const state = { backend, membership, whenFlushed: (done: () => void) => this.flush(done) };
    Object.defineProperty(state, "confIndex", { get: () => this.confIndex });
    this.snapshots = new OutgoingSnapshots(state as never, {
      databases: {
        outgoingPath: () => `file-${++this.#count}`,
        removeFile: (path) => this.removed.push(path),
      },
      clock: this.platform,
      timers: this.platform,
      sentSeconds: new Histogram([1]),
    });
  }

  open(to: bigint, atIndex: number): void {
    const message = new Message(MessageType.Snap, to, 1n);
    message.snapshot = {
      data: new Uint8Array(0),
      metadata: { index: index(atIndex), term: term(1), confState: EMPTY_CONF_STATE },
    };
    this.snapshots.open(message, (error, snapshot) => {
      if (snapshot === null) this.failures.push(error!.message);
      else this.given.push({ index: snapshot.message.snapshot!.metadata.index, snapshot });
    });
  }

  written(appliedIndex: number, voters = "1,2,3,4,5"): void {
    const done = this.writes.shift()!;
    const confState = Buffer.from(`{"voters":[${voters}]}`);
    done(null, { appliedIndex, appliedTerm: 1, confState, storageVersion: "3.7.0", revision: 1, sizeBytes: 10 });
  }

  fails(code: string): void {
    this.writes.shift()!(new Error(code), null);
  }

  get paths(): string[] {
    return this.given.map(({ snapshot }) => snapshot.path);
  }
}

test("one file serves every follower that it is recent enough for, and is removed after the last of them", () => {
  const fixture = new Fixture();
  fixture.open(2n, 5);
  fixture.open(3n, 6);
  fixture.written(7);
  fixture.open(4n, 7);
  assert.deepEqual(fixture.paths, ["file-1", "file-1", "file-1"]);
  assert.deepEqual(
    fixture.given.map((each) => each.index),
    [7, 7, 7],
  );
  for (const { snapshot } of fixture.given) {
    assert.deepEqual(fixture.removed, []);
    snapshot.release();
  }
  assert.deepEqual(fixture.removed, ["file-1"]);
});

test("while etcd before 3.6 may receive it, no file is sent that is older than the members in its message", () => {
  const fixture = new Fixture();
  fixture.open(2n, 5);
  fixture.confIndex = 8;
  fixture.written(7);
  fixture.written(8);
  fixture.confIndex = 9;
  fixture.open(3n, 5);
  fixture.written(9);
  assert.deepEqual([fixture.paths, fixture.removed], [["file-2", "file-3"], ["file-1"]]);
});

test("a newly added member gets a file that lists it, written after a flush", () => {
  const fixture = new Fixture();
  fixture.open(2n, 5);
  fixture.written(7, "1,2");
  const flushes: (() => void)[] = [];
  fixture.flush = (done) => void flushes.push(done);
  fixture.open(3n, 7);
  assert.deepEqual([fixture.paths, fixture.writes.length], [["file-1"], 0]);
  flushes.pop()!();
  fixture.written(8, "1,2,3");
  assert.deepEqual(fixture.paths, ["file-1", "file-2"]);
});

test("a follower that needs a newer state gets its own file, however long the first file is in use", () => {
  const fixture = new Fixture();
  fixture.open(2n, 5);
  fixture.open(3n, 9);
  fixture.written(7);
  fixture.written(9);
  fixture.open(4n, 8);
  assert.deepEqual(fixture.paths, ["file-1", "file-2", "file-2"]);
  assert.deepEqual(fixture.failures, []);
});

// covers: SN-05
test("the Raft log is retained during a snapshot transfer, and for a while after", () => {
  const fixture = new Fixture();
  fixture.flushedIndex = 4;
  assert.equal(fixture.snapshots.heldIndex, Number.POSITIVE_INFINITY);
  fixture.open(2n, 4);
  assert.equal(fixture.snapshots.heldIndex, 4);
  fixture.written(7);
  assert.equal(fixture.snapshots.heldIndex, 7);
  fixture.given[0]!.snapshot.release();
  assert.equal(fixture.snapshots.heldIndex, 7);
  fixture.platform.nowMs += 60_000;
  assert.equal(fixture.snapshots.heldIndex, Number.POSITIVE_INFINITY);
});

test("a failed snapshot write fails each waiter once, with the reason and the retry delay", () => {
  const fixture = new Fixture();
  fixture.open(2n, 5);
  fixture.open(3n, 5);
  fixture.fails("ENOSPC");
  const text = "cannot write a snapshot for another member, the next attempt is in 1s: ENOSPC";
  assert.deepEqual(fixture.failures, [text, text]);
  assert.deepEqual(fixture.removed, ["file-1"]);
  assert.equal(
    fixture.snapshots.heldIndex,
    Number.POSITIVE_INFINITY,
    "nobody has a file whose next entry must be kept",
  );
});

test("after a failed snapshot write, requests back off: one second, doubling each time, up to 30 seconds", () => {
  const fixture = new Fixture();
  const waitsMs: number[] = [];
  fixture.open(2n, 5);
  for (let i = 0; i < 7; i++) {
    fixture.fails("ENOSPC");
    const failedMs = fixture.platform.nowMs;
    // Raft requests again at the next heartbeat, and so does another follower, whose file would be on the same disk.
    fixture.platform.nowMs += 100;
    fixture.open(2n, 5);
    fixture.open(3n, 5);
    assert.equal(fixture.writes.length, 0);
    assert.ok(fixture.platform.fireNext(failedMs + 60_000));
    assert.equal(fixture.writes.length, 1);
    waitsMs.push(fixture.platform.nowMs - failedMs);
  }
  assert.deepEqual(waitsMs, [1000, 2000, 4000, 8000, 16_000, 30_000, 30_000]);
  assert.equal(fixture.failures.length, 1 + 2 * 6);
  fixture.written(5);
  assert.deepEqual(fixture.paths, ["file-8", "file-8"]);
});

test("a successful write resets the backoff to one second", () => {
  const fixture = new Fixture();
  fixture.open(2n, 5);
  for (const _ of [1, 2]) {
    fixture.fails("EIO");
    fixture.open(2n, 5);
    fixture.platform.fireNext(fixture.platform.nowMs + 60_000);
  }
  fixture.written(5);
  fixture.given[0]!.snapshot.release();
  fixture.open(2n, 6);
  fixture.fails("EIO");
  assert.match(fixture.failures.at(-1)!, /the next attempt is in 1s: EIO$/);
  fixture.platform.fireNext(fixture.platform.nowMs + 60_000);
  fixture.open(2n, 6);
  assert.equal(fixture.writes.length, 1, "nobody asked in time to wait");
});

test("an existing file is still served during the backoff, if it is recent enough", () => {
  const fixture = new Fixture();
  fixture.open(2n, 5);
  fixture.written(7);
  fixture.open(3n, 9);
  fixture.fails("ENOSPC");
  fixture.open(4n, 6);
  assert.deepEqual(fixture.paths, ["file-1", "file-1"]);
});

test("a request waiting for the backoff fails when the member stops", () => {
  const fixture = new Fixture();
  fixture.open(2n, 5);
  fixture.fails("ENOSPC");
  fixture.open(2n, 5);
  fixture.snapshots.stop();
  assert.equal(fixture.failures.at(-1), "the member stops");
  assert.equal(fixture.platform.timerCount, 0);
});

test("a leader with a full disk retries a follower's snapshot with backoff, and sends it once there is space", async () => {
  const { cluster, follower } = await withLaggingFollower();
  const { storage } = cluster.leader;
  const triedMs: number[] = [];
  const write = storage.writeSnapshot.bind(storage);
  storage.writeSnapshot = (path, done) => {
    triedMs.push(cluster.platform.nowMs);
    if (triedMs.length > 4) return write(path, done);
    done(new Error("ENOSPC"), null);
    return { cancel: () => {} };
  };
  install(cluster, follower);
  const waitsMs = triedMs.slice(1).map((at, i) => Math.floor((at - triedMs[i]!) / 1000));
  assert.deepEqual(waitsMs, [1, 2, 4, 8]);
});

test("only the leader tells the network that a follower needs a snapshot, and only until it is installed", async () => {
  const { cluster, follower } = await withLaggingFollower();
  const { leader } = cluster;
  const other = cluster.machines.find((each) => each !== leader && each !== follower)!;
  assert.equal(leader.networkCallbacks!.needsSnapshot(follower.id), true);
  assert.equal(leader.networkCallbacks!.needsSnapshot(other.id), false);
  assert.equal(other.networkCallbacks!.needsSnapshot(follower.id), false);
  install(cluster, follower);
  cluster.advance(1000);
  assert.equal(leader.networkCallbacks!.needsSnapshot(follower.id), false);
});
