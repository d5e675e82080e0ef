import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { Backend, type Store } from "@quorate/mvcc";
import { MemoryStorage } from "@quorate/mvcc/testing";
import { silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { EMPTY_CONF_STATE, type HardState } from "@quorate/raft";
import { configOf } from "../../../host/src/config/config.ts";
import { CompactionTimes } from "../counters/member-counters.ts";
import { FULL_QUEUE_LIMITS, type QueueLimits } from "../queue-limits.ts";
import { CompactionDriver } from "./compaction-driver.ts";
import { WriteBehind, type WriteBehindDeps } from "./write-behind.ts";

/** Far more than one commit should have. */
const TOO_MANY = 140_000;
const RECORD = Buffer.alloc(300);

let platform: ManualPlatform;
let storage: MemoryStorage;
let backend: Backend;
let writeBehind: WriteBehind;
let firstLogIndex: number;

beforeEach(() => start(FULL_QUEUE_LIMITS));

function start(limits: QueueLimits): void {
  platform = new ManualPlatform();
  storage = new MemoryStorage();
  backend = new Backend({ storage });
  const walWriter = { markerIndex: 0, writeMarker: () => {} };
  firstLogIndex = 1;
  const compact = (index: number): void => {
    firstLogIndex = index + 1;
  };
  const logStorage = { sizeBytes: 0, firstIndex: () => firstLogIndex, compact };
  const deps = {
    backend,
    keyIndex: { liveBytes: 0 },
    walWriter,
    logStorage,
    wal: null,
    indexCheckpoint: { saveIfDue: () => {}, abandon: () => {} },
  };
  const { flushIntervalMs, flushOperations } = configOf(new Map(), true);
  const options = { flushIntervalMs, flushOperations, snapshotCount: 1e6, snapshotCatchupEntries: 5000 };
  writeBehind = new WriteBehind(
    deps as unknown as WriteBehindDeps,
    { ...options, limits, clock: platform, timers: platform },
    {
      confState: () => EMPTY_CONF_STATE,
      hardStateForMarker: (): HardState => assert.fail("nothing is marked here"),
      neededIndex: () => Number.POSITIVE_INFINITY,
      isFollowerInactive: () => false,
      windowBytes: () => Number.POSITIVE_INFINITY,
      hasSpaceForCaches: () => true,
      flushRejected: (error) => assert.fail(error),
      flushed: () => {},
      markerWritten: () => {},
      failed: (error) => assert.fail(error),
    },
  );
}

test("writes to many keys of small tables get backpressure before a batch grows large", () => {
  let written = 0;
  for (; written < TOO_MANY && !writeBehind.isLagging; written++) {
    const key = Buffer.alloc(4);
    key.writeUInt32BE(written);
    backend.put("lease", key, key);
    backend.applied(written + 1, 1);
    writeBehind.applied(4);
  }
  assert.ok(written < 30_000, `${written} keys in one batch`);
  while (storage.step()) {
    // Complete the current flush and the following ones.
  }
  assert.equal(writeBehind.isLagging, false);
});

test("an entry that deletes very many keys causes no backpressure, but other writes still do", () => {
  const unflushedBytes = 4 * 1024 * 1024;
  start({ ...FULL_QUEUE_LIMITS, unflushedBytes });
  const value = Buffer.alloc(64 * 1024);
  const endOf = (...args: unknown[]): number => (args.at(-1) as number) + 30;
  const keys = { copyTombstone: endOf, readTombstone: endOf };
  for (let sub = 0; sub < 260_000; sub++) backend.appendTombstone(2, sub, 30, sub, keys);
  assert.equal(writeBehind.isLagging, false, "while it is applied");
  backend.applied(1, 1);
  writeBehind.applied(10);
  assert.equal(writeBehind.isLagging, false, "while it is flushed");
  let main = 3;
  for (; !writeBehind.isLagging; main++) {
    backend.append(main, 0, false, value, 0, value.length);
    backend.applied(main, 1);
  }
  assert.ok(main < 70, `${main} values of 64 KiB`);
  while (storage.step() || platform.fireNext(platform.nowMs + 1000)) {
    // Complete the current flush and the following ones.
  }
  assert.equal(writeBehind.isLagging, false);
});

test("a light write load commits the database once a second, compared with a hundred WAL fsyncs", () => {
  let commits = 0;
  for (let written = 1; written <= 500; written++) {
    backend.append(written + 1, 0, false, RECORD, 0, RECORD.length);
    backend.applied(written, 1);
    writeBehind.applied(RECORD.length);
    const untilMs = platform.nowMs + 10;
    while (platform.fireNext(untilMs)) {
      // Fire all timers due by then.
    }
    while (storage.step()) commits++;
  }
  assert.equal(commits, 5);
  assert.ok(backend.flushedIndex >= 400);
});

test("under a light write load, the Raft log keeps the entries for slow followers, and at most a tenth more", () => {
  for (let written = 100; written <= 20_000; written += 100) {
    backend.applied(written, 1);
    writeBehind.applied(RECORD.length);
    while (storage.step() || platform.fireNext(platform.nowMs + 1000)) {
      // Complete the flush.
    }

    const keptCount = written - firstLogIndex + 1;
    assert.ok(keptCount >= Math.min(written, 5000) && keptCount <= 5500, `${keptCount} entries`);
  }
});

test("the higher the write load, the larger a compaction's slices and the shorter its pauses", () => {
  // Each step has the writes during a pause, whether another compaction is queued, and the expected result.
  const steps = [
    { written: 0, pending: 1, budget: 1000, pauseMs: 10 },
    { written: 333, pending: 1, budget: 1000, pauseMs: 10 },
    { written: 333, pending: 2, budget: 1000, pauseMs: 0 },
    { written: 334, pending: 1, budget: 1002, pauseMs: 0 },
    { written: 1500, pending: 2, budget: 4500, pauseMs: 0 },
    { written: 90_000, pending: 1, budget: 5000, pauseMs: 0 },
    { written: 0, pending: 1, budget: 1000, pauseMs: 10 },
  ];
  let writtenRecords = 77_000;
  const budgets: number[] = [];
  const beganMs: number[] = [];
  const store = {
    compactRevision: 7,
    counts: { recordSlices: 0, indexSlices: 0 },
    get pendingCompactions() {
      return budgets.length > steps.length ? 0 : steps[Math.max(0, budgets.length - 1)]!.pending;
    },
    get writtenRecords() {
      return writtenRecords;
    },
    compactionStep: (budget: number) => {
      budgets.push(budget);
      beganMs.push(platform.nowMs);
      return budgets.length <= steps.length;
    },
  };
  const options = {
    batchLimit: 1000,
    sleepMs: 10,
    timers: platform,
    log: silentLog,
    times: new CompactionTimes(platform),
  };
  new CompactionDriver(store as unknown as Store, {
    ...options,
    mayContinue: () => true,
    stepped: () => {},
    stuck: assert.ifError,
    finished: () => {},
  }).run();
  for (const { written } of steps) {
    writtenRecords += written;
    assert.ok(platform.fireNext(platform.nowMs + 1000));
  }
  while (platform.fireNext(platform.nowMs + 1000)) {
    // Run to completion.
  }
  const seen = steps.map(({ written, pending }, i) => ({
    written,
    pending,
    budget: budgets[i],
    pauseMs: beganMs[i + 1]! - beganMs[i]!,
  }));
  assert.deepEqual(seen, steps);
});

test("a compaction waits for storage to flush the dropped records, and then runs to completion", () => {
  let left = TOO_MANY;
  const store = {
    get pendingCompactions() {
      return left > 0 ? 1 : 0;
    },
    writtenRecords: TOO_MANY,
    compactRevision: 7,
    counts: { recordSlices: 0, indexSlices: 0 },
    compactionStep: (budget: number) => {
      for (let i = 0; i < budget && left > 0; i++) backend.drop(left--, 0, false);
      backend.applied(backend.appliedIndex, backend.appliedTerm);
      return left > 0;
    },
  };
  const driver = new CompactionDriver(store as unknown as Store, {
    batchLimit: 1000,
    sleepMs: 10,
    timers: platform,
    log: silentLog,
    times: new CompactionTimes(platform),
    mayContinue: () => writeBehind.acceptsDrops,
    stepped: () => writeBehind.applied(0),
    stuck: assert.ifError,
    finished: () => {},
  });
  driver.run();
  for (let i = 0; i < 1000; i++) platform.fireNext(platform.nowMs + 1000);
  assert.ok(left > TOO_MANY - 60_000, `${TOO_MANY - left} records dropped in one batch`);

  while (left > 0) assert.ok(storage.step() || platform.fireNext(platform.nowMs + 1000), "nothing goes on");
});
