import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { SeededRandom } from "@quorate/platform/simulated";
import { sweep } from "@quorate/platform/testing";
import { type Entry, type HardState, index, term } from "@quorate/raft";
import type { SnapshotMark } from "./records.ts";
import type { Replay } from "./replay.ts";
import { SimDisk, systemError } from "./testing/index.ts";
import {
  createWal,
  DIRECTORY,
  described,
  entry,
  finish,
  hardState,
  newDisk,
  openWal,
  SEGMENT_BYTES,
  save,
} from "./testing/wal-fixture.ts";
import { Wal } from "./wal.ts";

/** A reference model of what the WAL must contain. */
interface Twin {
  /** Entries since index 1 or since the snapshot that replaced the log. */
  readonly log: readonly Entry[];
  readonly lastIndex: number;
  readonly hardState: HardState | null;
  readonly mark: SnapshotMark | null;
}

interface Operation {
  readonly name: string;
  /** The states that the WAL may be in if this operation is interrupted. The last is the completed operation. */
  readonly outcomes: readonly Twin[];
  start(wal: Wal, done: (error: Error | null) => void): void;
}

const EMPTY: Twin = { log: [], lastIndex: 0, hardState: null, mark: null };

function draw(random: SeededRandom, twin: Twin): Operation {
  const commit = twin.hardState?.commit ?? 0;
  const currentTerm = twin.hardState?.term ?? 1;
  const kind = random.below(10);
  if (kind === 0 && commit > (twin.mark?.index ?? 0)) {
    const at = (twin.mark?.index ?? 0) + 1 + random.below(commit - (twin.mark?.index ?? 0));
    const entryThere = twin.log.find((each) => each.index === at);
    if (entryThere !== undefined) {
      const mark = { index: index(at), term: entryThere.term, confState: Buffer.alloc(random.below(200), 1) };
      return {
        name: `mark ${at}`,
        outcomes: [twin, { ...twin, mark }],
        start: (wal, done) => wal.saveSnapshotMark(mark, null, done),
      };
    }
  }
  if (kind === 1 && random.below(6) === 0) {
    const at = commit + 1 + random.below(40);
    const state = hardState(currentTerm + 1, at + random.below(2));
    const mark = { index: index(at), term: term(currentTerm + 1), confState: Buffer.alloc(random.below(200), 2) };
    const after = { log: [], lastIndex: at, hardState: { ...state, commit: mark.index }, mark };
    return {
      name: `replace ${at}`,
      outcomes: [twin, after],
      start: (wal, done) => wal.replaceWithSnapshot(mark, state, done),
    };
  }
  return drawSave(random, twin, commit, currentTerm);
}

function drawSave(random: SeededRandom, twin: Twin, commit: number, currentTerm: number): Operation {
  const inTerm = currentTerm + (random.below(8) === 0 ? 1 : 0);
  const isOverwrite = inTerm > currentTerm && random.below(2) === 0;
  const first = isOverwrite ? commit + 1 + random.below(twin.lastIndex - commit + 1) : twin.lastIndex + 1;
  const isLarge = random.below(25) === 0;
  const count = isLarge ? 20 + random.below(80) : random.below(6);
  const list: Entry[] = [];
  for (let i = 0; i < count; i++) list.push(entry(first + i, inTerm, drawSize(random)));
  const kept = count > 0 ? twin.log.filter((each) => each.index < first) : twin.log;
  const lastIndex = count > 0 ? first + count - 1 : twin.lastIndex;
  const hasState = count === 0 || inTerm > currentTerm || random.below(2) === 0;
  const state = hasState
    ? hardState(inTerm, commit + random.below(lastIndex - commit + 1), BigInt(random.below(9)))
    : null;
  const outcomes: Twin[] = [twin];
  for (let length = 1; length < count; length++) {
    const reached = first + length - 1;
    const partial = state === null ? twin.hardState : { ...state, commit: index(Math.min(state.commit, reached)) };
    outcomes.push({ ...twin, log: [...kept, ...list.slice(0, length)], lastIndex: reached, hardState: partial });
  }
  outcomes.push({ ...twin, log: [...kept, ...list], lastIndex, hardState: state ?? twin.hardState });
  return {
    name: `save ${count} from ${first} in term ${inTerm}`,
    outcomes,
    start: (wal, done) => wal.save(list, state, done),
  };
}

/** Picks a random entry size, occasionally one that is written in chunks or needs a dedicated segment. */
function drawSize(random: SeededRandom): number {
  if (random.below(20) > 0) return random.below(500);
  return random.below(4) > 0 ? 4000 : SEGMENT_BYTES / 2 + random.below(2 * SEGMENT_BYTES);
}

function isSame(replay: Replay, twin: Twin): boolean {
  const after = twin.log.filter((each) => each.index > (twin.mark?.index ?? 0));
  try {
    assert.equal(replay.lastIndex, twin.lastIndex);
    assert.deepEqual(replay.hardState, twin.hardState);
    assert.deepEqual(replay.snapshotMark, twin.mark);
    assert.deepEqual(described(replay.entries), described(after));
    return true;
  } catch {
    return false;
  }
}

function fromReplay(replay: Replay): Twin {
  return {
    log: replay.entries,
    lastIndex: replay.lastIndex,
    hardState: replay.hardState,
    mark: replay.snapshotMark,
  };
}

// covers: WA-01, WA-06 (etcd#6368), WA-08, WA-09, WA-13, X-08, SN-01
test("every acknowledged save survives any sequence of crashes, kills and disk errors", () => {
  let interruptions = 0;
  let failures = 0;
  const seeds = sweep({ quick: 8, thorough: 60 });
  for (let seed = 1; seed <= seeds; seed++) {
    const random = new SeededRandom(seed);
    const disk = newDisk(seed + 1000);
    let wal = createWal(disk);
    let twin: Twin = EMPTY;
    for (let step = 0; step < 120; step++) {
      if (twin.mark !== null && random.below(8) === 0) wal.release(index(twin.mark.index - random.below(3)));
      const operation = draw(random, twin);
      const plan = random.below(12);
      let countdown = 1 + random.below(4);
      if (plan === 0) {
        const code = random.below(2) === 0 ? "EIO" : "ENOSPC";
        disk.onCall = (call, path) => (--countdown === 0 ? systemError(code, call, path) : null);
      }
      let outcome: Error | null | undefined;
      try {
        operation.start(wal, (error) => {
          outcome = error;
        });
        disk.runPending(plan === 1 ? random.below(3) : undefined);
      } catch (error) {
        outcome = error as Error;
      }
      disk.onCall = null;
      if (outcome === null) twin = operation.outcomes.at(-1)!;
      if (outcome === null && plan > 2 && wal.failure === null) continue;

      // After either a crash or an error, the process exits and the WAL is reopened.
      if (outcome !== null) interruptions++;
      if (wal.failure !== null) {
        failures++;
        assert.throws(() => wal.save([], twin.hardState ?? hardState(1, 0), () => {}), wal.failure);
      }
      if (random.below(2) === 0) disk.crash();
      else disk.kill();
      const opened = openWal(disk);
      const allowed = outcome === null ? [twin] : operation.outcomes;
      const found = allowed.find((each) => isSame(opened.replay, each));
      assert.ok(found !== undefined, `seed ${seed} step ${step}: ${operation.name}`);
      let current = opened;
      if (random.below(2) === 0) {
        // The recovered state must itself be durable: an immediate power failure must not roll it back.
        disk.crash();
        current = openWal(disk);
        assert.ok(isSame(current.replay, found), `seed ${seed} step ${step}: ${operation.name}, read again`);
      }
      wal = current.wal;
      twin = { ...fromReplay(current.replay), lastIndex: found.lastIndex };
    }
  }
  assert.ok(interruptions > 2 * seeds && failures > seeds, `${interruptions} interruptions, ${failures} failures`);
});

test("closing, reopening, trimming and limiting the spares between any two background operations loses nothing", () => {
  let waits = 0;
  const seeds = sweep({ quick: 4, thorough: 15 });
  for (let seed = 1; seed <= seeds; seed++) {
    const random = new SeededRandom(seed);
    const pending: (() => void)[] = [];
    const runOne = (): void => {
      assert.ok(pending.length > 0, `seed ${seed}: a call hangs`);
      pending.splice(random.below(pending.length), 1)[0]!();
    };
    const disk = new SimDisk({ random, defer: (end) => pending.push(end) });
    disk.makeDirectory("/data");
    disk.syncDirectory("/");
    let wal = createWal(disk);
    let twin: Twin = EMPTY;
    for (let step = 0; step < 150; step++) {
      const operation = draw(random, twin);
      let outcome: Error | null | undefined;
      operation.start(wal, (error) => {
        outcome = error;
      });
      while (outcome === undefined) {
        if (random.below(20) === 0) wal.keepSpares({ count: random.below(3), prepares: random.below(2) === 0 });
        else if (random.below(10) === 0) wal.keepSpares(null);
        if (random.below(5) === 0) wal.trimSpares();
        runOne();
      }
      assert.equal(outcome, null, `seed ${seed} step ${step}: ${operation.name}`);
      twin = operation.outcomes.at(-1)!;
      if (twin.mark !== null && random.below(3) === 0) wal.release(twin.mark.index);
      if (random.below(3) === 0) wal.trimSpares();
      if (random.below(8) > 0) continue;

      let isClosed = false;
      wal.close(() => {
        isClosed = true;
      });
      if (!isClosed) waits++;
      while (!isClosed) runOne();
      const paths = disk.paths();
      while (pending.length > 0) runOne();
      assert.deepEqual(disk.paths(), paths, "a closed WAL leaves its directory alone");
      if (random.below(2) === 0) disk.crash();
      const opened = openWal(disk);
      assert.ok(isSame(opened.replay, twin), `seed ${seed} step ${step}`);
      wal = opened.wal;
    }
  }
  assert.ok(waits > 0.7 * seeds, `${waits} closes had to wait`);
});

// covers: WA-08, WA-10
test("an error in any disk call makes the WAL unusable but loses nothing, and the WAL works after reopening", () => {
  for (const code of ["ENOSPC", "EIO"]) {
    for (let failAt = 1; ; failAt++) {
      const disk = newDisk(failAt);
      let wal = createWal(disk);
      let calls = 0;
      disk.onCall = (call, path) => (++calls === failAt ? systemError(code, call, path) : null);
      let last = 0;
      let failure: Error | null = null;
      while (last < 60 && failure === null) {
        try {
          wal.save([entry(last + 1, 1, 600)], hardState(1, last), (error) => {
            if (error === null) last++;
            else failure = error;
          });
          disk.runPending();
          if (failure === null && last === 40) {
            wal.saveSnapshotMark({ index: index(38), term: term(1), confState: Buffer.alloc(3) }, null, (error) => {
              failure = error;
            });
            disk.runPending();
            if (failure === null) wal.release(index(38));
          }
        } catch (error) {
          failure = error as Error;
        }
      }
      disk.onCall = null;
      if (calls < failAt) {
        assert.ok(failAt > 60);
        break;
      }
      failure ??= wal.failure;
      if (failure !== null) {
        const { kind, message } = failure as Error & { kind: string };
        assert.match(kind, code === "EIO" ? /^WalIo$/ : /^Wal(NoSpace|Io)$/);
        assert.match(message, /\.wal/);
        assert.throws(() => wal.save([entry(last + 1)], null, () => {}), failure);
      } else {
        // Only preallocation of the next segment may tolerate a full disk.
        assert.equal(code, "ENOSPC", `call ${failAt}`);
        assert.equal(last, 60);
      }
      if (failAt % 2 === 0) disk.crash();
      else disk.kill();
      const opened = openWal(disk);
      wal = opened.wal;
      assert.ok(opened.replay.lastIndex === last || opened.replay.lastIndex === last + 1, `call ${failAt}`);
      // Write into the next segments, so that any file left behind by the error is used.
      let next: number = opened.replay.lastIndex;
      for (let i = 0; i < 50; i++) save(disk, wal, [entry(++next, 1, 600)]);
      disk.crash();
      const { replay } = openWal(disk);
      assert.equal(replay.lastIndex, next, `call ${failAt}`);
    }
  }
});

// covers: WA-06
test("after a kill before any disk call, the next process's writes survive a power failure at any time", () => {
  const killed = new Error("killed");
  const saveCounts = [3, 12, 22, 30, 50];
  for (let killAt = 1; ; killAt++) {
    let isKilled = false;
    for (const savesAfter of sweep({ quick: [saveCounts[killAt % saveCounts.length]!], thorough: saveCounts })) {
      const disk = newDisk(killAt * 100 + savesAfter);
      const wal = createWal(disk);
      let calls = 0;
      let last = 0;
      disk.onCall = (call, path) => {
        if (++calls === killAt) throw killed;
        // Fail the preallocation of the first segments, so that the rollover during a save must create them.
        return call === "open" && !isInSave && last < 20 ? systemError("ENOSPC", call, path) : null;
      };
      let isInSave = false;
      try {
        while (last < 65) {
          isInSave = true;
          wal.save([entry(last + 1, 1, 600)], hardState(1, last), (error) => {
            assert.equal(error, null);
            last++;
            isInSave = false;
          });
          disk.runPending();
          if (wal.failure !== null) throw wal.failure;
        }
        const mark = { index: index(60), term: term(1), confState: Buffer.alloc(3) };
        finish(disk, (done) => wal.saveSnapshotMark(mark, null, done));
        wal.release(index(60));
        disk.runPending();
        if (wal.failure !== null) throw wal.failure;
      } catch {
        assert.ok(calls >= killAt);
        isKilled = true;
      }
      disk.onCall = null;
      disk.kill();
      const opened = openWal(disk);
      assert.ok(opened.replay.lastIndex >= last);
      let next: number = opened.replay.lastIndex;
      for (let i = 0; i < savesAfter; i++) save(disk, opened.wal, [entry(++next, 1, 600)]);
      disk.crash();
      assert.equal(openWal(disk).replay.lastIndex, next, `killed before call ${killAt}, then ${savesAfter} saves`);
    }
    if (!isKilled) {
      assert.ok(killAt > 70);
      break;
    }
  }
});

test("a power failure during concurrent releases and saves leaves no gap and loses no segment file", () => {
  for (let seed = 1; seed <= sweep({ quick: 1, thorough: 4 }); seed++) {
    for (let steps = 0; steps < 30; steps++) {
      // The disk completes in-flight operations in random order.
      const random = new SeededRandom(seed * 100 + steps);
      const pending: (() => void)[] = [];
      const run = (count: number): void => {
        for (let i = 0; i < count && pending.length > 0; i++) pending.splice(random.below(pending.length), 1)[0]!();
      };
      const disk = new SimDisk({ random, defer: (end) => pending.push(end) });
      disk.makeDirectory("/data");
      disk.syncDirectory("/");
      const wal = createWal(disk);
      let last = 0;
      const saveUntil = (until: number): void => {
        if (last === until) return;
        wal.save([entry(last + 1, 1, 1900)], hardState(1, last), (error) => {
          assert.equal(error, null);
          last++;
          saveUntil(until);
        });
      };
      saveUntil(55);
      run(Number.POSITIVE_INFINITY);
      wal.saveSnapshotMark({ index: index(54), term: term(1), confState: Buffer.alloc(3) }, null, () => {});
      run(Number.POSITIVE_INFINITY);
      wal.release(index(54));
      saveUntil(100);
      run(steps);
      disk.crash();
      assert.ok(openWal(disk).replay.lastIndex >= last, `seed ${seed}, ${steps} steps`);
    }
  }
});

// covers: WA-01, WA-06
test("the WAL recovers from a power failure at any point in writing a large entry, and from another during recovery", () => {
  const power = new Error("power");
  let interrupted = 0;
  const seeds = sweep({ quick: 12, thorough: 60 });
  for (let seed = 1; seed <= seeds; seed++) {
    const sizeBytes = seed % 2 === 0 ? SEGMENT_BYTES / 4 : SEGMENT_BYTES;
    let isDone = false;
    for (let writes = 0; !isDone; writes++) {
      const disk = newDisk(seed);
      const wal = createWal(disk);
      save(disk, wal, [entry(1)]);
      wal.save([entry(2, 1, sizeBytes)], null, () => {
        isDone = true;
      });
      disk.runPending(writes);
      // Crash during the next write, and then during the fsyncs of recovery. Any of their sectors may have reached the
      // disk.
      disk.crash();
      let syncs = 1 + (seed % 4);
      disk.onCall = (call) => {
        if (call === "sync" && --syncs === 0) throw power;
        return null;
      };
      try {
        openWal(disk).wal.close();
      } catch {
        interrupted++;
      }
      disk.onCall = null;
      disk.crash();
      const { replay } = openWal(disk);
      const isExpected: boolean = replay.lastIndex === 2 || (replay.lastIndex === 1 && !isDone);
      assert.ok(isExpected, `seed ${seed}: ${replay.lastIndex} after ${writes} writes`);
    }
  }
  assert.ok(interrupted > 1.7 * seeds, `${interrupted}`);
});

// covers: WA-10
test("creating a WAL on a full disk reports the directory and the space needed, and leaves no files", () => {
  const disk = newDisk(50);
  disk.capacityBytes = 9000;
  assert.throws(() => createWal(disk), {
    kind: "WalNoSpace",
    message: /^no space left in .*wal for the log, which needs 1 MiB: cannot create /,
  });
  assert.deepEqual(disk.readDirectory(DIRECTORY), []);
  disk.capacityBytes = Number.POSITIVE_INFINITY;
  createWal(disk).close();
});

test("on a full disk the WAL fills its preallocated segments, fails with a named error, and resumes once there is space", () => {
  const disk = newDisk(50);
  let wal = createWal(disk);
  disk.capacityBytes = 16_384 + 9000;
  let last = 0;
  let failure: Error | null = null;
  while (failure === null) {
    try {
      wal.save([entry(last + 1, 1, 600)], null, (error) => {
        if (error === null) last++;
        else failure = error;
      });
      disk.runPending();
    } catch (error) {
      failure = error as Error;
    }
    assert.ok(last < 100);
  }
  assert.equal((failure as { kind?: string }).kind, "WalNoSpace");
  assert.match(String(failure), /no space left in .* for the log: cannot/);
  assert.ok(last >= 12);
  disk.kill();
  // The WAL must be readable while the disk is still full, so that the problem can be reported to the operator.
  const full = openWal(disk);
  assert.equal(full.replay.lastIndex, last);
  full.wal.close();
  disk.capacityBytes = Number.POSITIVE_INFINITY;
  wal = openWal(disk).wal;
  wal.save([entry(last + 1, 1, 600)], null, (error) => {
    assert.equal(error, null);
    last++;
  });
  disk.runPending();
  wal.close();
  disk.runPending();
  assert.equal(openWal(disk).replay.lastIndex, last);
});

// covers: WA-07 (etcd#12578)
test("a crash at any point of creation leaves no WAL or a complete one, and creation can be retried", () => {
  const power = new Error("power");
  for (let seed = 0; seed < sweep({ quick: 6, thorough: 20 }); seed++) {
    for (let stopAt = 1; ; stopAt++) {
      const disk = newDisk(seed);
      let calls = 0;
      disk.onCall = () => {
        if (++calls === stopAt) throw power;
        return null;
      };
      let isCreated = false;
      try {
        createWal(disk);
        isCreated = true;
      } catch {
        assert.ok(calls >= stopAt);
      }
      disk.onCall = null;
      disk.crash();
      const exists = Wal.exists({ disk, directory: DIRECTORY });
      if (isCreated) assert.ok(exists);
      if (!exists) createWal(disk).close();
      openWal(disk).wal.close();
      if (isCreated && calls < stopAt) break;
    }
  }
});

test("the reference model distinguishes different states", () => {
  const disk = new SimDisk({ random: new SeededRandom(1) });
  disk.makeDirectory("/data");
  createWal(disk).close();
  const { replay } = openWal(disk);
  assert.ok(isSame(replay, EMPTY));
  assert.ok(!isSame(replay, { ...EMPTY, lastIndex: 1 }));
  assert.ok(!isSame(replay, { ...EMPTY, hardState: hardState(1, 0) }));
});
