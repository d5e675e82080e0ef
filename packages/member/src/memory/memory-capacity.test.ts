import assert from "node:assert/strict";
import { test } from "node:test";
import { type Balance, MemoryCapacity, type MemoryReading } from "./memory-capacity.ts";

const MIB = 1024 * 1024;
/** Its budget is 800 MiB. */
const LIMIT_MIB = 1064;

function balanceOf(chargedMiB: number, { reservedMiB = 0, spareMiB = 0 } = {}): Balance {
  return { chargedBytes: chargedMiB * MIB, reservedBytes: reservedMiB * MIB, spareBytes: spareMiB * MIB };
}

function startedWith(balance: Balance, { setAsideBytes = 0 } = {}) {
  const waiting: ((reading: MemoryReading) => void)[] = [];
  const limits = {
    limitBytes: LIMIT_MIB * MIB,
    heapBytes: Infinity,
    setAsideBytes,
    measure: waiting.push.bind(waiting),
  };
  const capacity = new MemoryCapacity(limits, balance);

  /** Returns the capacity after this reading, in MiB. */
  const read = (now: Balance, freeMiB: number | null, limitMiB = LIMIT_MIB): number => {
    capacity.measure(now);
    waiting.shift()!({ limitBytes: limitMiB * MIB, freeBytes: freeMiB === null ? null : freeMiB * MIB });
    return capacity.bytes / MIB;
  };
  return { capacity, waiting, read };
}

test("the capacity is the budget, or what the free memory holds beside the margin and the reserve", () => {
  const { read } = startedWith(balanceOf(0));
  assert.equal(read(balanceOf(100), 900), 800);
  assert.equal(read(balanceOf(100), 500), 100 + 500 - 24);
  assert.equal(read(balanceOf(100, { reservedMiB: 30 }), 500), 70 + 500 - 24);
  assert.equal(read(balanceOf(100, { reservedMiB: 30, spareMiB: 20 }), 500), 90 + 500 - 24);
});

test("what is set aside for backups stays free, and costs nothing while the budget leaves as much", () => {
  const { read } = startedWith(balanceOf(0), { setAsideBytes: 64 * MIB });
  assert.equal(read(balanceOf(100), 900), 800);
  assert.equal(read(balanceOf(100), 500), 100 + 500 - 24 - 64);
});

test("in a small container, what is set aside for backups lowers the budget, which the warnings go by", () => {
  const { capacity, read } = startedWith(balanceOf(0), { setAsideBytes: 64 * MIB });
  read(balanceOf(0), 192, 256);
  assert.equal(capacity.budgetBytes / MIB, 256 - 64 - 24 - 64);
});

test("a shortage leaves a quarter of the free memory for growth, once, and ends with its cause", () => {
  const { read } = startedWith(balanceOf(0));
  assert.equal(read(balanceOf(300), 20), 305);
  assert.equal(read(balanceOf(304), 16), 305);
  assert.equal(read(balanceOf(304), 700), 800);
});

test("data that is beyond the budget at the start, or after the limit was lowered, may keep its size", () => {
  assert.equal(startedWith(balanceOf(900)).capacity.bytes / MIB, 925);

  const { read } = startedWith(balanceOf(0));
  assert.equal(read(balanceOf(500), 40, 600), 510);
  assert.equal(read(balanceOf(100), 440, 564), 400);
});

test("a small state fits however little is free", () => {
  assert.equal(startedWith(balanceOf(0)).read(balanceOf(1), 0), 16);
});

test("a gauge that could not look changes nothing, and growth still counts against the last reading", () => {
  const { capacity, read } = startedWith(balanceOf(0));
  assert.equal(read(balanceOf(100), 224), 300);
  assert.equal(read(balanceOf(200), null, 64_000), 300);
  assert.equal(capacity.freeBytes(balanceOf(200)), 124 * MIB);
});

test("the gauge is read when an eighth of the room is used, at each check of a large state, and else once a minute", () => {
  const { capacity, waiting, read } = startedWith(balanceOf(0));
  read(balanceOf(0), 1000);
  assert.deepEqual([capacity.isOutdated(99 * MIB), capacity.isOutdated(101 * MIB)], [false, true]);

  const readingCountIn = (checkCount: number, balance: Balance): number => {
    let count = 0;
    for (let i = 0; i < checkCount; i++) {
      capacity.check(balance);
      count += waiting.length;
      waiting.shift()?.({ limitBytes: LIMIT_MIB * MIB, freeBytes: 1000 * MIB });
    }
    return count;
  };
  assert.equal(readingCountIn(240, balanceOf(1)), 2);
  assert.equal(readingCountIn(240, balanceOf(300)), 240);
});
