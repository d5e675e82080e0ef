/**
 * Runs ranges and read-only transactions in slices of any size, interleaved with writes, flushes and compactions, and
 * compares each result with the reference store's result at the time the read began.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { sweep } from "@quorate/platform/testing";
import { Rng } from "../backend/testing/records.ts";
import type { RangeResult, RangeScan } from "./range.ts";
import type { ReadTxn } from "./read-txn.ts";
import type { CompareInput, RangeInput, TxnInput } from "./requests.ts";
import { bytes, compare, decodeAll, deleteRange, op, put, range, TestStore, txn } from "./testing/harness.ts";
import { NaiveStore, outcome, select } from "./testing/naive-store.ts";

const LEASE = 7n;
const KEYS = 60;

/** Values that differ in an early byte, in a late byte, only in length, or not at all. */
const VALUES = ["", "a", "a\0", "a\0\0\0\0\0\0", "a\0\0\0\0\0\0\0", "b", "\xff", "same", `${"x".repeat(40)}1`];

class Reading {
  readonly scan: RangeScan | ReadTxn;
  readonly expected: unknown;

  constructor(scan: RangeScan | ReadTxn, expected: unknown) {
    this.scan = scan;
    this.expected = expected;
  }
}

class Life {
  readonly #rng: Rng;
  readonly #it: TestStore;
  readonly #naive = new NaiveStore([LEASE]);
  readonly #readings: Reading[] = [];
  finished = 0;
  pauses = 0;

  constructor(seed: number) {
    this.#rng = new Rng(seed);
    this.#it = new TestStore({ leases: [LEASE], cacheBytes: 4096 * this.#rng.below(3) });
  }

  live(steps: number): void {
    for (let i = 0; i < KEYS; i++) this.#write();
    for (let i = 0; i < steps; i++) {
      const kind = this.#rng.below(20);
      if (kind < 5) this.#write();
      else if (kind < 6) this.#compact();
      else if (kind < 8) this.#it.store.compactionStep(1 + this.#rng.below(40));
      else if (kind < 9) this.#it.flush();
      else if (kind < 11) this.#begin();
      else this.#advance(1 + this.#rng.below(12));
    }
    while (this.#readings.length > 0) this.#advance(3);
    this.#it.compactAll();
    assert.equal(this.#it.store.pendingCompactions, 0, "nothing is pinned any more");
  }

  #write(): void {
    const { store } = this.#it;
    const rng = this.#rng;
    if (rng.below(5) === 0) {
      const request = deleteRange(this.#key(), rng.below(6) === 0 ? this.#key() : "");
      store.deleteRange(request);
      this.#naive.deleteRange(request);
    } else {
      const request = put(this.#key(), this.#value(), { lease: rng.below(4) === 0 ? LEASE : 0n });
      store.put(request);
      this.#naive.put(request);
    }
    this.#it.applied();
  }

  #compact(): void {
    const revision = this.#naive.revision - this.#rng.below(20);
    const expected = outcome(() => this.#naive.compact(revision));
    assert.deepEqual(
      outcome(() => this.#it.store.compact(revision)),
      expected,
    );
  }

  #begin(): void {
    const { store } = this.#it;
    if (this.#rng.below(3) === 0) {
      const request = this.#txn();
      const expected = outcome(() => this.#naive.txn(request));
      this.#add(store.startReadTxn(request), expected);
      return;
    }
    const request = this.#range();
    const expected = outcome(() => this.#naive.range(request));
    const scan = outcome(() => store.startRange(request));
    if (typeof scan === "string") assert.equal(scan, expected);
    else this.#add(scan, expected);
  }

  #add(scan: RangeScan | ReadTxn, expected: unknown): void {
    this.#it.store.pin(scan.readRevision);
    this.#readings.push(new Reading(scan, expected));
  }

  /** Advances some of the reads by one step, so that several are in progress concurrently. */
  #advance(budget: number): void {
    const at = this.#rng.below(Math.max(1, this.#readings.length));
    const reading = this.#readings[at];
    if (reading === undefined) return;
    const { scan, expected } = reading;
    const isMore = outcome(() => scan.step(budget));
    if (isMore === true) {
      this.pauses++;
      return;
    }
    this.#readings.splice(at, 1);
    const result = isMore === false ? resultOf(scan) : isMore;
    assert.deepEqual(result, expected);
    this.finished++;
    this.#it.store.unpin(scan.readRevision);
  }

  #range(): RangeInput {
    const rng = this.#rng;
    const bound = (): number => (rng.below(5) === 0 ? 1 + rng.below(this.#naive.revision) : 0);
    const [key, rangeEnd] = rng.below(3) === 0 ? ["\0", "\0"] : [this.#key(), rng.below(5) === 0 ? "" : this.#key()];
    return range(key, rangeEnd, {
      limit: rng.below(2) === 0 ? 0 : 1 + rng.below(20),
      revision: rng.below(3) === 0 ? this.#naive.revision - rng.below(12) : 0,
      sortOrder: rng.below(3),
      sortTarget: rng.below(5),
      keysOnly: rng.below(4) === 0,
      countOnly: rng.below(8) === 0,
      minModRevision: bound(),
      maxModRevision: bound(),
      minCreateRevision: bound(),
      maxCreateRevision: bound(),
    });
  }

  #txn(): TxnInput {
    const ops = () => Array.from({ length: this.#rng.below(4) }, () => op(this.#range()));
    const compares = Array.from({ length: this.#rng.below(3) }, () => this.#compare());
    return txn(ops(), ops(), compares);
  }

  #compare(): CompareInput {
    const rng = this.#rng;
    const rangeEnd = rng.below(2) === 0 ? bytes("\0") : bytes(rng.below(2) === 0 ? "" : this.#key());
    const revision = rng.below(this.#naive.revision);
    return compare(this.#key(), {
      rangeEnd,
      result: rng.below(4),
      target: rng.below(5),
      version: rng.below(3),
      createRevision: revision,
      modRevision: revision,
      value: bytes(this.#value()),
      lease: LEASE,
    });
  }

  #key(): string {
    return `k${String(this.#rng.below(KEYS)).padStart(2, "0")}`;
  }

  #value(): string {
    return VALUES[this.#rng.below(VALUES.length)]!;
  }
}

function resultOf(scan: RangeScan | ReadTxn): unknown {
  const { result } = scan;
  if (!("responses" in result)) return rangeResult(result);
  const responses = result.responses.map(({ responseRange }) => rangeResult(responseRange!));
  return { succeeded: result.succeeded, responses, revision: result.revision };
}

function rangeResult({ revision, count, more, records }: RangeResult): unknown {
  return { revision, count, more, kvs: decodeAll(records) };
}

for (let seed = 1; seed <= sweep({ quick: 5, thorough: 30 }); seed++) {
  test(`an incremental read sees the state at its start, whatever happens between its steps (seed ${seed})`, () => {
    const life = new Life(seed);
    life.live(1500);
    assert.ok(life.finished > 20 && life.pauses > 100, `${life.finished} readings, ${life.pauses} pauses`);
  });
}

test("a limited range over more rows than the sort buffer holds returns the right rows, in every sort order", () => {
  const it = new TestStore();
  const rng = new Rng(3);
  for (let i = 0; i < 12_000; i++) {
    it.put(`k${rng.below(2 ** 20).toString(16)}`, `${"same/".repeat(rng.below(3))}${rng.below(500)}`);
  }
  const all = decodeAll(it.store.range(range("\0", "\0")).records);
  for (const sortTarget of [0, 1, 2, 3, 4]) {
    for (const sortOrder of [1, 2]) {
      const sorted = select(all, range("\0", "\0", { sortTarget, sortOrder })).kvs;
      for (const limit of [1, 100, 5000]) {
        const scan = it.store.startRange(range("\0", "\0", { sortTarget, sortOrder, limit }));
        while (scan.step(1000)) {
          // Step until the range is complete.
        }
        assert.deepEqual(decodeAll(scan.result.records), sorted.slice(0, limit));
        assert.deepEqual([scan.result.more, scan.result.count], [true, all.length]);
      }
    }
  }
});

test("a paginated list traverses old revisions incrementally for the first page, and not at all for later pages", () => {
  const it = new TestStore();
  for (let i = 0; i < 100; i++) it.put(`k${100 + i}`);
  const { revision } = it.store;
  for (let round = 0; round < 30; round++) for (let i = 0; i < 100; i++) it.put(`k${100 + i}`);
  const stepsOf = (request: Partial<RangeInput>): number => {
    const scan = it.store.startRange(range("k", "l", { revision, ...request }));
    let steps = 1;
    while (scan.step(200)) steps++;
    assert.equal(scan.result.count, 100);
    return steps;
  };
  // The first page has to traverse 3,000 revisions.
  assert.ok(stepsOf({ limit: 10 }) >= 15);
  for (let i = 0; i < 100; i++) it.put(`k${100 + i}`);
  assert.deepEqual([stepsOf({ limit: 10 }), stepsOf({ countOnly: true }), stepsOf({ minModRevision: 50 })], [1, 1, 1]);
});
