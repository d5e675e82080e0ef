import assert from "node:assert/strict";
import { test } from "node:test";
import { GarbagePacer, type HeapPolicy, type HeapSizes, type PacedHeap } from "./garbage-pacer.ts";
import { QUIET_INTERVAL_MS } from "./load-gauge.ts";

const MIB = 1024 * 1024;

class FakeHeap implements PacedHeap {
  objectBytes = 20 * MIB;
  liveBytes = 30 * MIB;
  youngBytes = 0;
  oldGarbageBytes = 0;
  unusedBytes = 0;
  busy = 0.2;
  youngCollections = 0;
  fullCollections = 0;
  trims = 0;
  releases = 0;
  policy: HeapPolicy = "default";
  peakGarbageBytes = 0;

  sizes(): HeapSizes {
    const bufferBytes = this.liveBytes + this.youngBytes + this.oldGarbageBytes;
    return { objectBytes: this.objectBytes, bufferBytes, unusedBytes: this.unusedBytes };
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

  setPolicy(policy: HeapPolicy): void {
    this.policy = policy;
  }

  get mayGrow(): boolean {
    return this.policy === "large";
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

test("a light load keeps a few megabytes of garbage, with at most three full collections a minute", () => {
  const heap = new FakeHeap();
  const pacer = new GarbagePacer(heap, 16_384 * MIB);
  for (let ms = 0; ms < 600_000; ms += pacer.check()) {
    heap.youngBytes += 80_000;
    heap.oldGarbageBytes += 40_000;
    assert.ok(heap.youngBytes < 2 * MIB && heap.oldGarbageBytes < 5 * MIB);
  }
  assert.ok(heap.fullCollections <= 30);
});

/** Allocates at these rates, in bytes per millisecond, and returns the policy at the end. */
function policyAfter(heap: FakeHeap, pacer: GarbagePacer, durationMs: number, young: number, old: number): HeapPolicy {
  for (let ms = 0; ms < durationMs;) {
    const delayMs = pacer.check();
    heap.youngBytes += young * delayMs;
    heap.oldGarbageBytes += old * delayMs;
    ms += delayMs;
  }
  return heap.policy;
}

test("the heap is kept small under a light load, but not in a member that has only been idle", () => {
  const heap = new FakeHeap();
  const pacer = new GarbagePacer(heap, 16_384 * MIB);
  assert.equal(policyAfter(heap, pacer, 600_000, 100, 5), "default");
  assert.equal(policyAfter(heap, pacer, 20_000, 2500, 150), "small");
});

test("a heap shrinks only under a light load, and only while much of it is unused", () => {
  const heap = heapWith({ unusedBytes: 30 * MIB });
  const pacer = new GarbagePacer(heap, 16_384 * MIB);
  assert.equal(policyAfter(heap, pacer, 600_000, 100, 5), "default");
  assert.equal(policyAfter(heap, pacer, 20_000, 400, 150), "shrinking");

  heap.unusedBytes = 4 * MIB;
  assert.equal(policyAfter(heap, pacer, 200, 400, 150), "small");

  heap.unusedBytes = 8 * MIB;
  assert.equal(policyAfter(heap, pacer, 200, 400, 150), "shrinking");
  assert.equal(policyAfter(heap, pacer, 1300, 20_000, 150), "default");
});

test("a small heap gives way to a busy event loop at once, and to a steady load within about a second", () => {
  for (const [busy, youngRate, durationMs] of [
    [0.9, 500_000, 250],
    [0.2, 20_000, 1300],
  ] as const) {
    const heap = heapWith({ busy });
    const pacer = new GarbagePacer(heap, 16_384 * MIB);
    assert.equal(policyAfter(heap, pacer, 20_000, 400, 150), "small");
    assert.equal(policyAfter(heap, pacer, durationMs, youngRate, 150), "default");
  }
});

test("a heap does not shrink while a burst interrupts a light load", () => {
  const heap = heapWith({ unusedBytes: 30 * MIB });
  const pacer = new GarbagePacer(heap, 16_384 * MIB);
  assert.equal(policyAfter(heap, pacer, 20_000, 400, 150), "shrinking");

  assert.equal(policyAfter(heap, pacer, 600, 20_000, 150), "small");
  assert.equal(policyAfter(heap, pacer, 600, 400, 150), "shrinking");
});

/** Returns a pacer that has seen a light load on `heap`. */
function pacerUnderLightLoad(heap: FakeHeap): GarbagePacer {
  const pacer = new GarbagePacer(heap, 16_384 * MIB);
  assert.equal(policyAfter(heap, pacer, 20_000, 400, 150), "small");
  return pacer;
}

test("a light load is checked at most 15 times a second, and only rarely once it has ended", () => {
  const heap = new FakeHeap();
  const pacer = pacerUnderLightLoad(heap);
  const checksInTenSeconds = (bytesPerMs: number): number => {
    let checks = 0;
    for (let ms = 0; ms < 10_000; checks++) {
      const delayMs = pacer.check();
      heap.youngBytes += bytesPerMs * delayMs;
      ms += delayMs;
    }
    return checks;
  };

  assert.ok(checksInTenSeconds(2500) <= 150);
  checksInTenSeconds(0);
  assert.equal(checksInTenSeconds(0), 10_000 / QUIET_INTERVAL_MS);
});

test("a small heap gives way to a steady load whose garbage V8 collects before a rare check sees it", () => {
  const heap = new FakeHeap();
  const pacer = pacerUnderLightLoad(heap);
  policyAfter(heap, pacer, 400, 20_000, 0);
  policyAfter(heap, pacer, 200, 0, 0);
  assert.equal(heap.policy, "small");

  for (let ms = 0; ms < 2500; ms += pacer.check()) heap.youngBytes = (heap.youngBytes + 300_000) % MIB;
  assert.equal(heap.policy, "default");
});

test("old buffers that arrive in lumps are collected from 12 MiB on, without waiting for ten seconds", () => {
  const heap = new FakeHeap();
  const pacer = pacerUnderLightLoad(heap);

  let nextLumpMs = 0;
  for (let ms = 0; ms < 60_000; ms += pacer.check()) {
    for (; nextLumpMs <= ms; nextLumpMs += 400) heap.oldGarbageBytes += MIB;
    assert.ok(heap.oldGarbageBytes <= 14 * MIB);
  }
});

test("lumps of young garbage cause no full collections in a nearly full heap under a light load", () => {
  const heap = heapWith({ liveBytes: 130 * MIB });
  const pacer = new GarbagePacer(heap, 256 * MIB);
  assert.equal(policyAfter(heap, pacer, 20_000, 400, 150), "small");

  heap.fullCollections = 0;
  for (let lump = 0; lump < 50; lump++) {
    heap.youngBytes += 2.5 * MIB;
    policyAfter(heap, pacer, 500, 0, 0);
  }
  assert.ok(heap.fullCollections <= 1);
});

test("a large key index that grows under a light load gets a full collection only every ten seconds", () => {
  const heap = heapWith({ liveBytes: 400 * MIB });
  const pacer = pacerUnderLightLoad(heap);

  heap.fullCollections = 0;
  policyAfter(heap, pacer, 60_000, 0, 3000);
  assert.ok(heap.fullCollections <= 6);
});

test("a heap without a light load is checked often after a small allocation", () => {
  const heap = new FakeHeap();
  const pacer = new GarbagePacer(heap, 16_384 * MIB);
  while (pacer.check() < QUIET_INTERVAL_MS);

  heap.youngBytes += MIB / 2;
  assert.ok(pacer.check() < QUIET_INTERVAL_MS);
});

test("a process whose checks run late neither shrinks nor trims, until they are nearly punctual again", () => {
  const heap = new FakeHeap();
  const pacer = pacerUnderLightLoad(heap);
  Object.assign(heap, { unusedBytes: 30 * MIB, youngCollections: 0, trims: 0 });

  for (let second = 0; second < 15; second++) {
    pacer.check(80);
    assert.equal(policyAfter(heap, pacer, 1000, 50, 100), "small");
  }
  assert.ok(heap.youngCollections > 0);
  assert.equal(heap.trims, 0);

  for (let ms = 0; ms < 6000;) ms += pacer.check(10);
  assert.equal(heap.policy, "shrinking");
});

test("a nearly full heap is trimmed even while its checks run late", () => {
  const heap = heapWith({ liveBytes: 160 * MIB });
  const pacer = new GarbagePacer(heap, 256 * MIB);

  for (let period = 0; period < 12; period++) {
    heap.trims = 0;
    for (let ms = 0; ms < 5000;) {
      const delayMs = pacer.check(80);
      heap.youngBytes += 400 * delayMs;
      ms += delayMs;
    }
    assert.ok(heap.trims > 0);
  }
});

test("a process whose checks run late puts off a full collection that is not worthwhile yet", () => {
  const heap = heapWith({ objectBytes: 15 * MIB, liveBytes: 5 * MIB });
  const pacer = pacerUnderLightLoad(heap);
  heap.fullCollections = 0;

  let peakBytes = 0;
  for (let ms = 0; ms < 60_000; ms += pacer.check(80)) {
    heap.oldGarbageBytes += 100_000;
    if (ms < 15_000) assert.equal(heap.fullCollections, 0);
    peakBytes = Math.max(peakBytes, heap.oldGarbageBytes);
  }
  assert.ok(peakBytes <= 14 * MIB);
});

test("a short job that keeps the event loop busy does not end a light load", () => {
  const heap = new FakeHeap();
  const pacer = pacerUnderLightLoad(heap);

  heap.busy = 0.9;
  heap.youngBytes += 2 * MIB;
  assert.equal(policyAfter(heap, pacer, 300, 40_000, 0), "small");
});

test("a heap of many objects is not kept small, because its full collections take long", () => {
  const heap = new FakeHeap();
  const pacer = new GarbagePacer(heap, 16_384 * MIB);
  assert.equal(policyAfter(heap, pacer, 20_000, 400, 150), "small");

  heap.objectBytes = 100 * MIB;
  assert.equal(policyAfter(heap, pacer, 20_000, 400, 150), "default");
});
