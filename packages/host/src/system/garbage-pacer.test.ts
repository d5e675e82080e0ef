import assert from "node:assert/strict";
import { test } from "node:test";
import { GarbagePacer, type HeapSizes, type PacedHeap } from "./garbage-pacer.ts";

const MIB = 1024 * 1024;

class FakeHeap implements PacedHeap {
  objectBytes = 20 * MIB;
  liveBytes = 30 * MIB;
  youngBytes = 0;
  oldGarbageBytes = 0;
  busy = 0.2;
  youngCollections = 0;
  fullCollections = 0;
  trims = 0;
  releases = 0;
  mayGrow = false;
  peakGarbageBytes = 0;

  sizes(): HeapSizes {
    const bufferBytes = this.liveBytes + this.youngBytes + this.oldGarbageBytes;
    return { objectBytes: this.objectBytes, bufferBytes };
  }

  expectLoad(): void {}

  collectYoung(): void {
    this.youngCollections++;
    this.youngBytes = 0;
  }

  startFullCollection(done: () => void): void {
    this.fullCollections++;
    this.oldGarbageBytes = 0;
    done();
  }

  collectAll(): void {
    this.youngBytes = 0;
    this.oldGarbageBytes = 0;
  }

  async releaseMemory(): Promise<void> {
    this.releases++;
  }

  allowGrowth(isAllowed: boolean): void {
    this.mayGrow = isAllowed;
  }

  trim(): void {
    this.trims++;
  }

  rest(): void {
    this.trims++;
  }

  busyShare(): number {
    return this.busy;
  }

  /** Allocates 1,000 MiB of buffers under a pacer. `oldShare` of them survive young collections, and then die. */
  run(oldShare: number, limitBytes = 16_384 * MIB): this {
    const pacer = new GarbagePacer(this, limitBytes);
    for (let i = 0; i < 1000; i++) {
      this.youngBytes += (1 - oldShare) * MIB;
      this.oldGarbageBytes += oldShare * MIB;
      this.peakGarbageBytes = Math.max(this.peakGarbageBytes, this.youngBytes + this.oldGarbageBytes);
      pacer.check();
    }
    return this;
  }
}

const heapWith = (fields: Partial<FakeHeap>): FakeHeap => Object.assign(new FakeHeap(), fields);

test("buffers that die young stay within a few megabytes, without a full collection", () => {
  const heap = new FakeHeap().run(0);
  assert.ok(heap.peakGarbageBytes <= 5 * MIB);
  assert.equal(heap.fullCollections, 0);
});

test("old buffers are collected while the event loop has time to spare", () => {
  assert.ok(new FakeHeap().run(0.25).peakGarbageBytes <= 20 * MIB);
});

test("a busy event loop gets fewer young collections and, after the first three, a full one every ten seconds", () => {
  const heap = heapWith({ busy: 0.9 }).run(0.25);
  assert.ok(heap.youngCollections < new FakeHeap().run(0.25).youngCollections / 2);
  assert.equal(heap.fullCollections, 4);
});

test("free pages are trimmed only while the event loop has time to spare", () => {
  assert.ok(new FakeHeap().run(0).trims > 0);
  assert.equal(heapWith({ busy: 0.9 }).run(0).trims, 0);
});

test("under a low memory limit, old buffers are collected however busy the event loop is", () => {
  assert.ok(heapWith({ busy: 0.9 }).run(0.25, 256 * MIB).peakGarbageBytes <= 56 * MIB);
});

test("the heap may triple only under sustained load, and with ample memory", () => {
  assert.ok(new FakeHeap().run(0).mayGrow);
  assert.ok(!heapWith({ busy: 0.9 }).run(0, 256 * MIB).mayGrow);
  const heap = heapWith({ busy: 0.9 });
  const pacer = new GarbagePacer(heap, 16_384 * MIB);
  const allocate = (turns: number): boolean => {
    for (let i = 0; i < turns; i++) {
      heap.youngBytes += 7 * MIB;
      pacer.check();
    }
    return heap.mayGrow;
  };
  assert.deepEqual([allocate(10), allocate(30)], [false, true]);
  for (let i = 0; i < 20; i++) pacer.check();
  assert.ok(!heap.mayGrow);
});

test("a modest load counts as sustained although V8's own collections preempt the pacer's", () => {
  const heap = new FakeHeap();
  const pacer = new GarbagePacer(heap, 16_384 * MIB);
  const load = (durationMs: number): boolean => {
    for (let ms = 0; ms < durationMs; ms += pacer.check()) {
      heap.youngBytes += MIB / 4;
      if (heap.youngBytes > 3 * MIB) heap.collectAll();
    }
    return heap.mayGrow;
  };
  assert.deepEqual([load(1000), load(2000), heap.youngCollections], [false, true, 0]);
  for (let i = 0; i < 20; i++) pacer.check();
  assert.ok(!load(1000));
});

test("a full collection waits until it frees 12 MiB of buffers", () => {
  const { fullCollections } = heapWith({ objectBytes: MIB, liveBytes: 40 * MIB }).run(0.25);
  assert.ok(fullCollections >= 250 / 16 && fullCollections <= 250 / 12);
});

test("ten seconds after a busy period, its garbage is collected and trimmed once, although a few writes continue", () => {
  const heap = heapWith({ busy: 0.9 });
  const pacer = new GarbagePacer(heap, 16_384 * MIB);
  for (let i = 0; i < 100; i++) {
    heap.youngBytes += 7 * MIB;
    pacer.check();
  }
  heap.oldGarbageBytes = 3 * MIB;
  heap.youngBytes = 0;
  const trickle = (durationMs: number): number[] => {
    for (let passedMs = 0; passedMs < durationMs; passedMs += pacer.check()) heap.youngBytes += 1000;
    return [heap.fullCollections, heap.trims, heap.oldGarbageBytes / MIB];
  };
  assert.deepEqual(trickle(9000), [0, 0, 3]);
  assert.deepEqual(trickle(2000), [1, 1, 0]);
  assert.deepEqual(trickle(50_000), [1, 1, 0]);
});

test("a heap of many objects is collected only for a comparable amount of garbage", () => {
  assert.equal(heapWith({ objectBytes: 400 * MIB }).run(0.25).fullCollections, 1);
});

test("a small heap is left alone, and a quiet one is checked less often", () => {
  const heap = heapWith({ objectBytes: 10 * MIB, liveBytes: 5 * MIB });
  const pacer = new GarbagePacer(heap, 16_384 * MIB);
  pacer.check();
  heap.youngBytes = 20 * MIB;
  const activeMs = pacer.check();
  assert.equal(heap.youngCollections, 0);
  for (let i = 0; i < 20; i++) pacer.check();
  assert.ok(pacer.check() > activeMs);
  heap.youngBytes += MIB;
  assert.equal(pacer.check(), activeMs);
});

test("an idle heap is collected and trimmed once a minute, unless it has many objects, and a young collection does not wake the pacer", () => {
  for (const [objectBytes, expected] of [
    [20 * MIB, 10],
    [100 * MIB, 0],
  ] as const) {
    const heap = heapWith({ objectBytes, youngBytes: MIB });
    const pacer = new GarbagePacer(heap, 16_384 * MIB);
    let elapsedMs = 0;
    while (elapsedMs < 600_000) elapsedMs += pacer.check();
    assert.deepEqual([heap.fullCollections, heap.trims], [expected, expected]);
    const quietMs = pacer.check();
    heap.youngBytes = 0;
    assert.equal(pacer.check(), quietMs);
  }
});

test("garbage stays within a small memory limit, although an incremental collection never finishes", () => {
  const heap = heapWith({ busy: 0.9, startFullCollection: () => {} }).run(1, 300 * MIB);
  assert.ok(heap.peakGarbageBytes <= 45 * MIB, String(heap.peakGarbageBytes));
});

test("a heap that nearly fills the memory limit keeps little garbage, and is trimmed however busy the event loop is", () => {
  const heap = heapWith({ busy: 0.9, liveBytes: 160 * MIB }).run(1, 256 * MIB);
  assert.ok(heap.peakGarbageBytes <= 12 * MIB);
  assert.equal(heap.trims, heap.fullCollections + heap.youngCollections);
});

test("a heap is nearly full with fewer bytes of objects than of buffers", () => {
  assert.ok(heapWith({ busy: 0.9, objectBytes: 70 * MIB, liveBytes: 20 * MIB }).run(0, 256 * MIB).trims > 0);
  assert.equal(heapWith({ busy: 0.9, objectBytes: 20 * MIB, liveBytes: 70 * MIB }).run(0, 256 * MIB).trims, 0);
});

test("the pages of objects are released once when a nearly full heap has lost half of them, and not with ample memory", () => {
  const releasesIn = (limitMiB: number, ...sizesMiB: number[]): number => {
    const heap = new FakeHeap();
    const pacer = new GarbagePacer(heap, limitMiB * MIB);
    for (const sizeMiB of sizesMiB) {
      heap.objectBytes = sizeMiB * MIB;
      pacer.check();
    }
    return heap.releases;
  };

  assert.equal(releasesIn(256, 80, 60, 41), 0);
  assert.equal(releasesIn(256, 80, 60, 40, 15), 1);
  assert.equal(releasesIn(256, 80, 40, 80, 80, 40, 80, 80, 40), 1);
  assert.equal(releasesIn(256, 80, 40, 80, 80, ...Array(50).fill(40)), 1, "not again after eight seconds");
  assert.equal(releasesIn(256, 80, 40, 80, 80, ...Array(100).fill(40)), 2, "again after ten seconds");
  assert.equal(releasesIn(256, 20, 80, 20), 0, "a burst of young objects");
  assert.equal(releasesIn(16_384, 80, 60, 40, 15), 0);
});

test("a nearly full heap gets no full collection for garbage that dies young", () => {
  assert.equal(heapWith({ busy: 0.9, liveBytes: 160 * MIB }).run(0, 256 * MIB).fullCollections, 0);
});

test("old buffers stay bounded under a light load, although the heap is checked rarely", () => {
  const heap = new FakeHeap();
  const pacer = new GarbagePacer(heap, 16_384 * MIB);
  for (let ms = 0; ms < 600_000; ms += pacer.check()) {
    heap.youngBytes += 80_000;
    heap.oldGarbageBytes += 40_000;
    assert.ok(heap.youngBytes + heap.oldGarbageBytes < 20 * MIB);
  }
});

test("a lowered limit takes effect at the next check", () => {
  const heap = heapWith({ busy: 0.9, liveBytes: 160 * MIB });
  const pacer = new GarbagePacer(heap, 16_384 * MIB);
  pacer.check();
  heap.youngBytes = 3 * MIB;
  pacer.check();
  assert.equal(heap.youngCollections, 0);

  pacer.limitBytes = 256 * MIB;
  pacer.check();
  assert.equal(heap.youngCollections, 1);
});
