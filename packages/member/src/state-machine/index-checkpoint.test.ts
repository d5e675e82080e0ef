/** The checkpoint of the key index while the member runs; what a start makes of one is in member.test.ts. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { Backend, MemoryStorage, Store } from "@quorate/mvcc";
import { BrokenInvariant, silentLog } from "@quorate/platform";
import { ManualPlatform, SeededRandom } from "@quorate/platform/simulated";
import { property } from "@quorate/platform/testing";
import { SimDisk, systemError } from "@quorate/wal/testing";
import { IndexFile, type IndexFileWriter } from "./index-checkpoint.ts";

const PATH = "/d/index";

class Bench {
  readonly disk = new SimDisk({ random: new SeededRandom(1) });
  readonly world = new ManualPlatform();
  readonly storage = new MemoryStorage();
  readonly backend = new Backend({ storage: this.storage });
  readonly store: Store;
  file: IndexFileWriter;
  waiting: (() => void)[] = [];
  releases = 0;
  #index = 0;

  constructor() {
    this.disk.makeDirectory("/d");
    const leases = { exists: () => false, attach: () => {}, detach: () => {} };
    this.store = Store.open({ backend: this.backend, leases, log: silentLog });
    this.file = this.open();
  }

  get place(): IndexFile {
    const { disk, world: timers } = this;
    return new IndexFile({ disk, path: PATH, timers, log: silentLog, dueRevisions: 50, quietRevisions: 20, slice: 10 });
  }

  open(): IndexFileWriter {
    return this.place.writerOf(this.store, {
      whenFlushed: (done) => this.waiting.push(done),
      released: () => this.releases++,
    });
  }

  put(count: number): void {
    for (let i = 0; i < count; i++) {
      const key = Buffer.from(`k${this.#index++}`);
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
  }

  turns(): void {
    while (this.world.runTurn()) {
      // All of them.
    }
  }

  /** Keys a start finds by the file in place; null if it refuses the file. */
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

test("the file is written when enough is new, a slice a turn, and put in place when storage has caught up", () => {
  const bench = new Bench();
  bench.put(48);
  bench.file.saveIfDue();
  assert.equal(bench.disk.exists(`${PATH}.tmp`), false);
  bench.put(61);
  bench.file.saveIfDue();
  assert.equal(bench.world.runTurn(), true);
  assert.equal(bench.world.runTurn(), true);
  bench.file.saveIfDue();
  bench.turns();
  assert.equal(bench.disk.exists(PATH), false);
  bench.flush();
  assert.equal(bench.disk.exists(PATH), true);
  assert.equal(bench.disk.exists(`${PATH}.tmp`), false);
  assert.equal(bench.keysOfFile(), 109);
  bench.put(30);
  bench.file.saveIfDue();
  assert.equal(bench.disk.exists(`${PATH}.tmp`), false, "not due again");
});

test("a transaction counts with each key that it changes, because a start reads each", () => {
  const bench = new Bench();
  const write = bench.store.begin();
  for (let i = 0; i < 50; i++) write.put(Buffer.of(0x6b, i), 0, 2, Buffer.of(), 0, 0, 0n);
  write.commit();
  bench.file.saveIfDue();
  assert.equal(bench.disk.exists(`${PATH}.tmp`), true);
});

test("a file being written holds compaction back, and says when it no longer does", () => {
  const bench = new Bench();
  bench.put(60);
  bench.file.saveIfDue();
  bench.store.compact(50);
  assert.equal(bench.store.compactionStep(1000), false);
  assert.deepEqual([bench.store.pendingCompactions, bench.releases], [1, 0]);
  bench.turns();
  assert.equal(bench.releases, 1);
  while (bench.store.compactionStep(1000)) {
    // To the end.
  }
  assert.equal(bench.store.pendingCompactions, 0);
  bench.flush();
  assert.equal(bench.keysOfFile(), 60);
});

test("a stop gives up the file being written, at any slice, and writes the present one", () => {
  for (let slices = 0; slices < 9; slices++) {
    const bench = new Bench();
    bench.put(60);
    bench.file.saveIfDue();
    for (let i = 0; i < slices; i++) bench.world.runTurn();
    bench.put(5);
    bench.flush();
    // The file may have been put in place by that; what was put since is then in a new one.
    bench.file.saveNow();
    assert.equal(bench.keysOfFile(), 65, `${slices} slices`);
    bench.waiting = [];
    bench.turns();
    assert.deepEqual(bench.waiting, [], "nothing is asked of a member that has stopped");
    assert.equal(bench.disk.exists(`${PATH}.tmp`), false);
    bench.store.compact(bench.store.revision);
    while (bench.store.compactionStep(1000)) {
      // To the end.
    }
    assert.equal(bench.store.pendingCompactions, 0, "nothing is held back");
  }
});

test("a file that cannot be written, whatever the disk refuses, is no file and no harm", () => {
  const bench = new Bench();
  bench.put(60);
  bench.flush();
  let count = 0;
  for (let fail = 0; fail < 20; fail++) {
    count = 0;
    bench.disk.onCall = (call, path) => (count++ === fail ? systemError("ENOSPC", call, path) : null);
    bench.file.saveNow();
    bench.disk.onCall = null;
    assert.equal(bench.keysOfFile() ?? 60 + fail, 60 + fail);
    bench.put(1);
    bench.flush();
    bench.file.saveNow();
    assert.equal(bench.keysOfFile(), 61 + fail);
    bench.disk.remove(PATH);
    bench.file = bench.open();
  }
  bench.store.compact(bench.store.revision);
  while (bench.store.compactionStep(1000)) {
    // To the end.
  }
  assert.equal(bench.store.pendingCompactions, 0);
});

test("a broken invariant ends the process, also while the file is read or written", () => {
  const bench = new Bench();
  bench.put(60);
  bench.flush();
  const isBroken = { name: "BrokenInvariant" };
  let count = 0;
  const failAt = (fail: number): void => {
    count = 0;
    bench.disk.onCall = () => {
      if (count++ === fail) throw new BrokenInvariant("made up");
      return null;
    };
  };
  // The file is looked for, created, written and renamed.
  for (const fail of [1, 2, 3]) {
    failAt(fail);
    assert.throws(() => bench.file.saveNow(), isBroken);
    bench.disk.onCall = null;
    bench.file = bench.open();
  }
  bench.file.saveNow();
  failAt(0);
  assert.throws(() => bench.place.reader()!(16), isBroken);
});

test("a read of more than the file has takes no more memory than the file", () => {
  const bench = new Bench();
  bench.put(5);
  bench.flush();
  bench.file.saveNow();
  const bytes = bench.place.reader()!(0x0200_0000);
  assert.equal(bytes.length, bench.disk.contents(PATH).length);
  assert.ok(bytes.buffer.byteLength <= Buffer.poolSize);
});

property("a damaged file is refused, or gives all keys", (round) => {
  const bench = new Bench();
  bench.put(5);
  bench.flush();
  bench.file.saveNow();
  const good = bench.disk.contents(PATH);
  for (const chance of round.cases(200)) {
    const bytes = chance.mutated(good);
    bench.disk.replace(PATH, bytes);
    const isAsWritten = bytes.subarray(0, good.length).equals(good);
    assert.equal(
      round.attempt(() => bench.keysOfFile()),
      isAsWritten ? 5 : null,
    );
  }
});

test("a quiet member writes the file long before it is due, and a busy one does not", () => {
  const bench = new Bench();
  const look = () => {
    bench.file.saveIfQuiet();
    while (bench.world.runTurn());
    bench.flush();
    return bench.releases;
  };
  bench.put(18);
  assert.equal(look(), 0);
  bench.put(2);
  assert.equal(look(), 1);
  assert.ok(bench.disk.exists(PATH));
  assert.equal(look(), 1);
  bench.put(600);
  assert.equal(look(), 1);
  assert.equal(look(), 2);
  // That is less than a tenth of the keys.
  bench.put(30);
  assert.equal(look(), 2);
});
