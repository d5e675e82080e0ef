/** Tests the key index checkpoint on a running member. member.test.ts covers its use at startup. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { Backend, Store } from "@quorate/mvcc";
import { MemoryStorage } from "@quorate/mvcc/testing";
import { BrokenInvariant, silentLog } from "@quorate/platform";
import { ManualPlatform, SeededRandom } from "@quorate/platform/simulated";
import { property } from "@quorate/platform/testing";
import { SimDisk, systemError } from "@quorate/wal/testing";
import { IndexCheckpoint, type IndexCheckpointWriter } from "./index-checkpoint.ts";

const PATH = "/d/index";

class Fixture {
  readonly disk = new SimDisk({ random: new SeededRandom(1) });
  readonly platform = new ManualPlatform();
  readonly storage = new MemoryStorage();
  readonly backend = new Backend({ storage: this.storage });
  readonly store: Store;
  file: IndexCheckpointWriter;
  waiting: (() => void)[] = [];
  releases = 0;
  #index = 0;

  constructor() {
    this.disk.makeDirectory("/d");
    const leases = { exists: () => false, attach: () => {}, detach: () => {} };
    this.store = Store.open({ backend: this.backend, leases, log: silentLog });
    this.file = this.open();
  }

  get place(): IndexCheckpoint {
    const { disk, platform: timers } = this;
    return new IndexCheckpoint({
      disk,
      path: PATH,
      timers,
      log: silentLog,
      dueRevisions: 50,
      quietRevisions: 20,
      slice: 10,
    });
  }

  open(): IndexCheckpointWriter {
    return this.place.writerOf(this.store, {
      whenFlushed: (done) => this.waiting.push(done),
      released: () => this.releases++,
    });
  }

  put(count: number, keyCount = Number.POSITIVE_INFINITY): void {
    for (let i = 0; i < count; i++) {
      const key = Buffer.from(`k${this.#index++ % keyCount}`);
      const write = this.store.begin();
      write.put(key, 0, key.length, key, 0, key.length, 0n);
      write.commit();
      this.backend.applied(this.#index, 1);
    }
  }

  flush(): void {
    this.backend.flush(() => {});
    this.storage.step();
    const waiting = this.waiting;
    this.waiting = [];
    for (const done of waiting) done();
    this.disk.runPending();
  }

  saveAndClose(): void {
    let isClosed = false;
    this.file.saveAndClose(() => {
      isClosed = true;
      assert.equal(this.disk.pendingCount, 0);
    });
    this.disk.runPending();
    assert.ok(isClosed);
  }

  turns(): void {
    do this.disk.runPending();
    while (this.platform.runTurn());
  }

  /** Returns the number of keys that startup loads from the checkpoint, or null if it rejects the file. */
  keysOfFile(): number | null {
    let isRefused = false;
    const backend = new Backend({ storage: new MemoryStorage({ image: this.storage.image }) });
    const leases = { exists: () => false, attach: () => {}, detach: () => {} };
    const log = { ...silentLog, warn: () => (isRefused = true) };
    const checkpoint = this.place.reader();
    if (checkpoint === undefined) return null;
    const store = Store.open({ backend, leases, log, checkpoint });
    let count = 0;
    store.index.walk(Buffer.from("k"), null, { visit: () => ++count > 0 });
    return isRefused ? null : count;
  }
}

test("the checkpoint is written after enough changes, one slice per turn, and published once storage is flushed", () => {
  const fixture = new Fixture();
  fixture.put(48);
  fixture.file.saveIfDue();
  fixture.disk.runPending();
  assert.equal(fixture.disk.exists(`${PATH}.tmp`), false);
  fixture.put(61);
  fixture.file.saveIfDue();
  assert.equal(fixture.platform.runTurn(), true);
  assert.equal(fixture.platform.runTurn(), true);
  fixture.file.saveIfDue();
  fixture.turns();
  assert.equal(fixture.disk.exists(PATH), false);
  fixture.flush();
  assert.equal(fixture.disk.exists(PATH), true);
  assert.equal(fixture.disk.exists(`${PATH}.tmp`), false);
  assert.equal(fixture.keysOfFile(), 109);
  fixture.put(30);
  fixture.file.saveIfDue();
  fixture.disk.runPending();
  assert.equal(fixture.disk.exists(`${PATH}.tmp`), false, "not due again");
});

test("each key that a transaction changes counts toward the threshold, because startup reads each", () => {
  const fixture = new Fixture();
  const write = fixture.store.begin();
  for (let i = 0; i < 50; i++) write.put(Buffer.of(0x6b, i), 0, 2, Buffer.of(), 0, 0, 0n);
  write.commit();
  fixture.file.saveIfDue();
  fixture.disk.runPending();
  assert.equal(fixture.disk.exists(`${PATH}.tmp`), true);
});

test("a checkpoint being written blocks compaction, and reports when it no longer does", () => {
  const fixture = new Fixture();
  fixture.put(60);
  fixture.file.saveIfDue();
  fixture.store.compact(50);
  assert.equal(fixture.store.compactionStep(1000), false);
  assert.deepEqual([fixture.store.pendingCompactions, fixture.releases], [1, 0]);
  fixture.turns();
  assert.equal(fixture.releases, 1);
  while (fixture.store.compactionStep(1000)) {
    // Run to completion.
  }
  assert.equal(fixture.store.pendingCompactions, 0);
  fixture.flush();
  assert.equal(fixture.keysOfFile(), 60);
});

test("a stop abandons the checkpoint being written, at any slice, and writes a current one", () => {
  for (let slices = 0; slices < 9; slices++) {
    const fixture = new Fixture();
    fixture.put(60);
    fixture.file.saveIfDue();
    for (let i = 0; i < slices; i++) fixture.platform.runTurn();
    fixture.put(5);
    fixture.flush();
    // That may have published the checkpoint. Later puts then go into a new one.
    fixture.saveAndClose();
    assert.equal(fixture.keysOfFile(), 65, `${slices} slices`);
    fixture.waiting = [];
    fixture.turns();
    assert.deepEqual(fixture.waiting, [], "nothing is asked of a member that has stopped");
    assert.equal(fixture.disk.exists(`${PATH}.tmp`), false);
    fixture.store.compact(fixture.store.revision);
    while (fixture.store.compactionStep(1000)) {
      // Run to completion.
    }
    assert.equal(fixture.store.pendingCompactions, 0, "nothing is held back");
  }
});

test("a checkpoint that fails on any disk error leaves no file and does no harm", () => {
  const fixture = new Fixture();
  fixture.put(60);
  fixture.flush();
  let count = 0;
  for (let fail = 0; fail < 20; fail++) {
    count = 0;
    fixture.disk.onCall = (call, path) => (count++ === fail ? systemError("ENOSPC", call, path) : null);
    fixture.saveAndClose();
    fixture.disk.onCall = null;
    assert.equal(fixture.keysOfFile() ?? 60 + fail, 60 + fail);
    fixture.put(1);
    fixture.flush();
    fixture.saveAndClose();
    assert.equal(fixture.keysOfFile(), 61 + fail);
    fixture.disk.remove(PATH);
    fixture.file = fixture.open();
  }
  fixture.store.compact(fixture.store.revision);
  while (fixture.store.compactionStep(1000)) {
    // Run to completion.
  }
  assert.equal(fixture.store.pendingCompactions, 0);
});

test("a background checkpoint that fails on any disk error is not published, and unblocks compaction", () => {
  for (let fail = 0; fail < 5; fail++) {
    const fixture = new Fixture();
    let count = 0;
    fixture.disk.onCall = (call, path) => (count++ === fail ? systemError("ENOSPC", call, path) : null);
    fixture.put(60);
    fixture.file.saveIfDue();
    fixture.turns();
    fixture.flush();
    fixture.disk.onCall = null;
    // The disk calls are: remove a leftover, create, write and rename.
    assert.equal(fixture.keysOfFile(), fail === 0 || fail === 4 ? 60 : null, `call ${fail}`);
    assert.equal(fixture.releases, 1);
    fixture.put(60);
    fixture.file.saveIfDue();
    fixture.turns();
    fixture.flush();
    assert.equal(fixture.keysOfFile(), 120);
  }
});

test("a new checkpoint or a stop waits for the file operations of the previous checkpoint", () => {
  for (let completed = 0; completed < 6; completed++) {
    for (const isStop of [false, true]) {
      const fixture = new Fixture();
      const complete = (count: number): void => {
        for (let i = 0; i < count; i++) {
          while (fixture.platform.runTurn());
          for (const done of fixture.waiting.splice(0)) done();
          fixture.disk.runPending(1);
          assert.ok(fixture.disk.pendingCount <= 1);
        }
      };
      fixture.put(60);
      fixture.flush();
      fixture.file.saveIfDue();
      complete(completed);
      fixture.put(5);
      fixture.backend.flush(() => {});
      fixture.storage.step();
      if (isStop) fixture.saveAndClose();
      else fixture.file.save();
      complete(12);
      assert.equal(fixture.keysOfFile(), 65);
      assert.deepEqual(fixture.disk.paths(), [PATH]);
    }
  }
});

test("a checkpoint of long keys is written in small pieces", () => {
  const fixture = new Fixture();
  const write = fixture.store.begin();
  for (let i = 0; i < 60; i++) write.put(Buffer.alloc(100_000, `k${i}/`), 0, 100_000, Buffer.of(), 0, 0, 0n);
  write.commit();
  fixture.backend.applied(1, 1);
  const { disk, platform: timers } = fixture;
  const callbacks = { whenFlushed: (done: () => void) => fixture.waiting.push(done), released: () => {} };
  let writes = 0;
  disk.onCall = (call) => {
    if (call === "writeDurably") writes++;
    return null;
  };
  new IndexCheckpoint({ disk, path: PATH, timers, log: silentLog }).writerOf(fixture.store, callbacks).save();
  fixture.turns();
  fixture.flush();
  assert.ok(writes >= 10, `${writes} writes`);
  assert.equal(fixture.keysOfFile(), 60);
});

test("the history of a single key is written in small pieces, while the key keeps changing", () => {
  const fixture = new Fixture();
  const { disk, platform: timers, store } = fixture;
  const key = Buffer.from("k");
  const put = (): void => {
    const write = store.begin();
    write.put(key, 0, key.length, key, 0, 0, 0n);
    write.commit();
    fixture.backend.applied(store.revision, 1);
  };
  for (let i = 0; i < 60_000; i++) put();
  let writes = 0;
  disk.onCall = (call) => {
    if (call === "writeDurably") writes++;
    return null;
  };
  const callbacks = { whenFlushed: (done: () => void) => fixture.waiting.push(done), released: () => {} };
  new IndexCheckpoint({ disk, path: PATH, timers, log: silentLog }).writerOf(store, callbacks).save();
  do {
    put();
    disk.runPending();
  } while (timers.runTurn());
  fixture.turns();
  fixture.flush();
  assert.ok(writes >= 6, `${writes} writes`);
  assert.equal(fixture.keysOfFile(), 1);
});

test("a broken invariant crashes the process, even while the checkpoint is read or written", () => {
  const fixture = new Fixture();
  fixture.put(60);
  fixture.flush();
  const isBroken = { name: "BrokenInvariant" };
  let count = 0;
  const failAt = (fail: number): void => {
    count = 0;
    fixture.disk.onCall = () => {
      if (count++ === fail) throw new BrokenInvariant("made up");
      return null;
    };
  };
  // The disk calls are: check for the file, create, write and rename.
  for (const fail of [1, 2, 3]) {
    failAt(fail);
    assert.throws(() => fixture.saveAndClose(), isBroken);
    fixture.disk.onCall = null;
    fixture.file = fixture.open();
  }
  fixture.saveAndClose();
  failAt(0);
  assert.throws(() => fixture.place.reader()!(16), isBroken);
});

test("a read beyond the end of the file allocates no more memory than the file's size", () => {
  const fixture = new Fixture();
  fixture.put(5);
  fixture.flush();
  fixture.saveAndClose();
  const bytes = fixture.place.reader()!(0x0200_0000);
  assert.equal(bytes.length, fixture.disk.contents(PATH).length);
  const poolBytes = Buffer.allocUnsafe(1).buffer.byteLength;
  assert.ok(bytes.buffer.byteLength <= poolBytes);
});

property("a damaged file is refused, or gives all keys", (round) => {
  const fixture = new Fixture();
  fixture.put(5);
  fixture.flush();
  fixture.saveAndClose();
  const good = fixture.disk.contents(PATH);
  for (const chance of round.cases(200)) {
    const bytes = chance.mutated(good);
    fixture.disk.replace(PATH, bytes);
    const isAsWritten = bytes.subarray(0, good.length).equals(good);
    assert.equal(
      round.attempt(() => fixture.keysOfFile()),
      isAsWritten ? 5 : null,
    );
  }
});

test("a quiet member writes the checkpoint long before it is due, and a busy one does not", () => {
  const fixture = new Fixture();
  const look = () => {
    fixture.file.saveIfQuiet();
    fixture.turns();
    fixture.flush();
    return fixture.releases;
  };
  fixture.put(18);
  assert.equal(look(), 0);
  fixture.put(2);
  assert.equal(look(), 1);
  assert.ok(fixture.disk.exists(PATH));
  assert.equal(look(), 1);
  fixture.put(600, 20);
  assert.equal(look(), 1);
  assert.equal(look(), 2);
  // That is more than the number of keys, but less than a tenth of their revisions.
  fixture.put(30);
  assert.equal(look(), 2);
});
