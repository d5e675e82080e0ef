import assert from "node:assert/strict";
import { SortTarget } from "@quorate/api";
import { type SlicedWork, WorkBudget } from "@quorate/platform";
import { property, sweep } from "@quorate/platform/testing";
import { RecordSpan } from "../backend/storage.ts";
import type { RangeResult } from "./range.ts";
import type { CompareInput, DeleteRangeInput, OpInput, PutInput, RangeInput, TxnInput } from "./requests.ts";
import type { Store } from "./store.ts";
import { bytes, compare, decode, decodeAll, deleteRange, op, put, range, TestStore, txn } from "./testing/harness.ts";
import { NaiveStore, outcome } from "./testing/naive-store.ts";
import type { OpResult, TxnResult } from "./txn.ts";
import { checkTxn } from "./txn-check.ts";
import type { ChangeList } from "./write-txn.ts";

// covers: AP-07, AP-08, AP-11, ST-01, ST-02, ST-03, ST-05, ST-13, MV-03, MV-05, MV-06, MV-07, MV-08, MV-09, MV-10

const KEYS = ["a", "aa", "a\0", "b", "c", "d", "\0", "\xff", "\xff\xff", "\xd8\x00", "k1", "k2"] as const;
const ENDS = ["", "", "", "\0", "b", "c", "z", "\xff", "aa", "a\0"] as const;
const LEASES = [7n, -3n, 2n ** 62n + 1n] as const;

/** Generates all random choices of a test run from its seed. */
class TestRandom {
  #state: number;
  constructor(seed: number) {
    this.#state = seed * 2654435761 + 1;
  }
  below(bound: number): number {
    // mulberry32
    this.#state = (this.#state + 0x6d2b79f5) | 0;
    let t = Math.imul(this.#state ^ (this.#state >>> 15), 1 | this.#state);
    t = (t + Math.imul(t ^ (t >>> 7), 61 | t)) ^ t;
    return ((t ^ (t >>> 14)) >>> 0) % bound;
  }
  of<T>(choices: readonly T[]): T {
    return choices[this.below(choices.length)]!;
  }
  percent(chance: number): boolean {
    return this.below(100) < chance;
  }
}

class Requests {
  readonly #chance: TestRandom;
  readonly #naive: NaiveStore;

  constructor(chance: TestRandom, naive: NaiveStore) {
    this.#chance = chance;
    this.#naive = naive;
  }

  #revision(): number {
    return this.#chance.below(this.#naive.revision + 4) - 1;
  }

  put(): PutInput {
    const chance = this.#chance;
    const ignoreValue = chance.percent(15);
    const ignoreLease = chance.percent(15);
    const lease = ignoreLease || chance.percent(60) ? 0n : chance.percent(10) ? 99n : chance.of(LEASES);
    const value = ignoreValue ? "" : "v".repeat(chance.below(40)) + String(chance.below(9));
    return put(chance.of(KEYS), value, { lease, ignoreValue, ignoreLease, prevKv: chance.percent(30) });
  }

  delete(): DeleteRangeInput {
    return deleteRange(this.#chance.of(KEYS), this.#chance.of(ENDS), this.#chance.percent(50));
  }

  range(): RangeInput {
    const chance = this.#chance;
    const bound = () => (chance.percent(15) ? this.#revision() : 0);
    return range(chance.of(KEYS), chance.of(ENDS), {
      limit: chance.percent(50) ? chance.below(5) - 1 : 0,
      revision: chance.percent(50) ? this.#revision() : 0,
      sortOrder: chance.below(3),
      sortTarget: chance.percent(50) ? 0 : chance.below(5),
      keysOnly: chance.percent(25),
      countOnly: chance.percent(10),
      minModRevision: bound(),
      maxModRevision: bound(),
      minCreateRevision: bound(),
      maxCreateRevision: bound(),
    });
  }

  compare(): CompareInput {
    const chance = this.#chance;
    const small = () => (chance.percent(40) ? 0 : this.#revision());
    return compare(chance.of(KEYS), {
      rangeEnd: bytes(chance.of(ENDS)),
      result: chance.below(5),
      target: chance.below(6),
      version: chance.below(4),
      createRevision: small(),
      modRevision: chance.percent(5) ? Number.MAX_SAFE_INTEGER : small(),
      value: bytes(chance.percent(50) ? "" : `vv${chance.below(9)}`),
      lease: chance.of([0n, ...LEASES]),
    });
  }

  op(depth: number): OpInput {
    const kind = this.#chance.below(depth > 0 ? 5 : 4);
    if (kind === 4) return op(this.txn(depth - 1));
    // Use key order, so that there is only one correct result. Other sort orders are tested in a separate step.
    return op(kind === 0 ? { ...this.range(), sortTarget: SortTarget.KEY } : kind === 1 ? this.delete() : this.put());
  }

  txn(depth: number): TxnInput {
    const chance = this.#chance;
    const ops = () => Array.from({ length: chance.below(4) }, () => this.op(depth));
    return txn(
      ops(),
      ops(),
      Array.from({ length: chance.below(3) }, () => this.compare()),
    );
  }

  /** A txn that validation accepts. */
  validTxn(): TxnInput {
    for (;;) {
      const candidate = this.txn(2);
      if (outcome(() => checkTxn(candidate, 128)) === undefined) return candidate;
    }
  }
}

function plainRange(result: RangeResult): object {
  const { records, revision, more, count } = result;
  for (let i = 0; i < records.length; i++) assert.equal(records.toBytes(i).length, records.sizeBytes(i));
  return { revision, count, more, kvs: decodeAll(records) };
}

function plainOp(result: OpResult): object {
  if (result.responseRange !== null) return plainRange(result.responseRange);
  if (result.responsePut !== null) {
    const { revision, prevKv } = result.responsePut;
    return { revision, prevKv: prevKv && decodeAll(prevKv) };
  }
  if (result.responseDeleteRange !== null) {
    const { revision, deleted, prevKvs } = result.responseDeleteRange;
    return { revision, deleted, prevKvs: prevKvs && decodeAll(prevKvs) };
  }
  if (result.responseTxn !== null) return plainNested(result.responseTxn);
  return {};
}

function plainNested(result: TxnResult): object {
  return { succeeded: result.succeeded, responses: result.responses.map(plainOp) };
}

/**
 * Compares two range results. Keys that tie in the sort order may be in any order, so in that case only the sets of
 * records must match.
 */
function assertSameRange(ours: object | string, naive: object | string, input: RangeInput): void {
  if (typeof ours === "string" || typeof naive === "string" || input.sortTarget === 0) {
    assert.deepEqual(ours, naive);
    return;
  }
  const isCut = (naive as { more: boolean }).more;
  const normal = (of: object) => {
    const { kvs, ...rest } = of as { kvs: { key: string }[] };
    const keys = isCut ? kvs.length : [...kvs].sort((a, b) => (a.key < b.key ? -1 : 1));
    return { ...rest, keys, targets: kvs.map((kv) => sortedBy(kv, input)) };
  };
  assert.deepEqual(normal(ours), normal(naive));
}

function sortedBy(kv: object, input: RangeInput): unknown {
  const name = ["key", "version", "create", "mod", "value"][input.sortTarget]!;
  return input.keysOnly && name === "value" ? null : (kv as Record<string, unknown>)[name];
}

function checkEverything(it: TestStore, naive: NaiveStore): void {
  assert.deepEqual(it.leases.attachments(), naive.attachments());
  checkReads(it.store, naive);
}

/** Compares reads at every revision that can be read. */
function checkReads(store: Store, naive: NaiveStore): void {
  assert.equal(store.revision, naive.revision);
  assert.equal(store.compactRevision, naive.compactRevision);
  const all = range("\0", "\0");
  for (let revision = Math.max(1, naive.compactRevision); revision <= naive.revision; revision++) {
    const at = { ...all, revision };
    assert.deepEqual(plainRange(store.range(at)), naive.range(at));
  }
  checkHistory(store, naive);
}

/** Checks that a watch from any readable revision sees exactly the changes made, each with its previous value. */
function checkHistory(store: Store, naive: NaiveStore): void {
  const from = Math.max(1, naive.compactRevision);
  const seen: object[] = [];
  store.changesFrom(from, {
    visit: (main, sub, isTombstone, buffer, start, end) => {
      const kv = decode(buffer, start, end);
      seen.push({ main, sub, key: kv.key, kv: isTombstone ? null : kv });
      return true;
    },
  });
  const atCompacted = naive.compactRevision;
  const expected = naive.changesFrom(from).filter((change) => {
    if (change.main !== atCompacted) return true;
    // At the compact revision itself, changes overwritten within the same transaction are gone.
    return naive.changes.filter((c) => c.key === change.key && c.main === atCompacted).at(-1) === change;
  });
  const stillThere = seen.filter(
    (change) => (change as { main: number }).main !== atCompacted || expected.some((e) => same(e, change)),
  );
  assert.deepEqual(stillThere, expected);
  const span = new RecordSpan();
  for (const change of expected) {
    const key = bytes(change.key);
    const before = change.main - 1 < atCompacted ? null : naive.at(change.key, change.main - 1);
    const found = store.previous(key, 0, key.length, change.main, span);
    assert.deepEqual(found ? decode(span.buffer, span.start, span.end) : null, before);
  }
}

function same(a: { main: number; sub: number }, b: object): boolean {
  return a.main === (b as typeof a).main && a.sub === (b as typeof a).sub;
}

/** Listens to commits and compares each with the reference store's changes. */
function listenTo(it: TestStore, naive: NaiveStore): { check(): void } {
  const heard: { main: number; sub: number; key: string; isTombstone: boolean }[] = [];
  const span = new RecordSpan();
  const listen = (revision: number, changes: ChangeList) => {
    for (let i = 0; i < changes.length; i++) {
      it.store.read(changes.node(i), span);
      const kv = decode(span.buffer, span.start, span.end);
      heard.push({ main: revision, sub: i, key: kv.key, isTombstone: changes.isTombstone(i) });
    }
  };
  it.store.listen({ committed: listen, committedMany: () => assert.fail("so few changes are listed") });
  const from = naive.changes.length;
  return {
    check: () => {
      const expected = naive.changes.slice(from).map(({ main, sub, key, kv }) => {
        return { main, sub, key, isTombstone: kv === null };
      });
      assert.deepEqual(heard, expected);
    },
  };
}

function run(seed: number, steps: number): void {
  const chance = new TestRandom(seed);
  const naive = new NaiveStore(LEASES);
  const requests = new Requests(chance, naive);
  let it = new TestStore({
    leases: LEASES,
    cacheBytes: chance.of([0, 16 * 1024]),
    restoreChunkRecords: 1 + chance.below(7),
  });
  let listener = listenTo(it, naive);
  let checkpoint: Uint8Array[] | null = null;
  const restart = (): void => {
    listener.check();
    it = it.reopen(checkpoint === null ? {} : { checkpoint: readerOf(checkpoint) });
    listener = listenTo(it, naive);
  };
  /**
   * Runs a time-sliced write. Its partial effects must be invisible to reads, hashes and checkpoints, and after a
   * crash.
   */
  const slowly = <T>(begin: (store: Store, budget: WorkBudget) => SlicedWork<T>): T => {
    for (;;) {
      it.flush();
      const budget = new WorkBudget(0);
      const work = begin(it.store, budget);
      for (let isCrashed = false; !isCrashed;) {
        budget.left = 1 + chance.below(4);
        const step = work.next();
        if (step.done === true) return step.value;
        checkReads(it.store, naive);
        const input = txn([op(range("a", "z"))], [op(range("k", "\0"))], [requests.compare(), requests.compare()]);
        const read = it.store.startReadTxn(input);
        assert.equal(read.step(Number.POSITIVE_INFINITY), false);
        const { result } = read;
        assert.deepEqual({ ...plainNested(result), revision: result.revision }, naive.txn(input));
        if (chance.percent(20)) it.flushSealed();
        if (chance.percent(20)) checkpoint = takeCheckpoint(it.store, chance) ?? checkpoint;
        const hash = chance.percent(20) && it.store.compactionHashes().length === 0 ? naive.hash(0) : null;
        if (hash !== null) assert.equal(it.hashKv().hash, hash);
        isCrashed = chance.percent(20);
      }
      restart();
      checkEverything(it, naive);
    }
  };
  for (let step = 0; step < steps; step++) {
    switch (chance.below(14)) {
      case 0:
      case 1:
      case 2: {
        const input = requests.put();
        const ours = outcome(() => it.store.put(input));
        const plain = typeof ours === "string" ? ours : { ...ours, prevKv: ours.prevKv && decodeAll(ours.prevKv) };
        assert.deepEqual(
          plain,
          outcome(() => naive.put(input)),
        );
        break;
      }
      case 3: {
        const input = requests.delete();
        const ours = chance.percent(50)
          ? it.store.deleteRange(input)
          : slowly((store, budget) => store.deleteRangeIncrementally(input, true, budget));
        assert.deepEqual({ ...ours, prevKvs: ours.prevKvs && decodeAll(ours.prevKvs) }, naive.deleteRange(input));
        break;
      }
      case 4:
      case 5:
      case 6:
      case 7: {
        const input = requests.validTxn();
        const ours = outcome(() =>
          chance.percent(50)
            ? it.store.txn(input)
            : slowly((store, budget) => store.txnIncrementally(input, true, budget)),
        );
        const plain = typeof ours === "string" ? ours : { ...plainNested(ours), revision: ours.revision };
        const expected = outcome(() => naive.txn(input));
        assert.deepEqual(plain, expected);
        break;
      }
      case 8:
      case 9: {
        const input = requests.range();
        const ours = outcome(() => plainRange(it.store.range(input)));
        assertSameRange(
          ours,
          outcome(() => naive.range(input)),
          input,
        );
        break;
      }
      case 10: {
        const revision = chance.percent(50) ? naive.revision - chance.below(8) : chance.below(naive.revision + 2) - 1;
        assert.equal(
          outcome(() => it.store.compact(revision)),
          outcome(() => naive.compact(revision)),
        );
        break;
      }
      case 11:
        for (let slices = chance.below(4); slices >= 0; slices--) it.store.compactionStep(1 + chance.below(9));
        break;
      case 12: {
        const revision = chance.percent(50) ? 0 : naive.compactRevision + chance.below(5);
        const isAskable = revision <= naive.revision && revision >= Math.max(0, naive.compactRevision);
        const isCached = it.store.compactionHashes().some((hash) => hash.revision === revision);
        const expected = isAskable && !isCached ? naive.hash(revision) : null;
        if (expected !== null) assert.equal(it.hashKv(revision, 1 + chance.below(9)).hash, expected);
        break;
      }
      default:
        if (chance.percent(50)) {
          if (chance.percent(50)) checkpoint = takeCheckpoint(it.store, chance) ?? checkpoint;
          it.flush();
        }
        if (chance.percent(20)) {
          it.flush();
          restart();
        }
    }
    it.applied();
    if (chance.percent(4)) checkEverything(it, naive);
  }
  listener.check();
  checkEverything(it, naive);
  it.compactAll(2);
  checkEverything(it, naive);
  it.flush();
  checkEverything(it.reopen(), naive);
}

function takeCheckpoint(store: Store, chance: TestRandom): Uint8Array[] | null {
  const chunks: Uint8Array[] = [];
  const task = store.startCheckpoint((chunk) => chunks.push(Uint8Array.from(chunk)));
  if (task === null) return null;
  while (task.step(1 + chance.below(5))) {
    // Step until the checkpoint is written.
  }
  return chunks;
}

function readerOf(chunks: readonly Uint8Array[]): (length: number) => Uint8Array {
  const all = Buffer.concat(chunks);
  let at = 0;
  return (length) => {
    const piece = all.subarray(at, at + length);
    at += piece.length;
    return piece;
  };
}

property("the store agrees with a naive one under random requests, compactions, flushes and restarts", (round) => {
  for (const { seed } of round.cases(sweep({ quick: 6, thorough: 24 }))) run(seed, 250);
});
