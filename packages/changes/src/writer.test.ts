import assert from "node:assert/strict";
import { test } from "node:test";
import { CompareResult } from "@quorate/api";
import { type KeyValue, TxnRequest, TxnResponse } from "@quorate/api/messages";
import { failureOf, StoreFailure } from "./testing/model-store.ts";
import { type Change, type Target, writeAtomically } from "./transaction.ts";
import { writeChanges } from "./writer.ts";

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

/** Returns rows with descending names, so that creation order differs from key order. */
function rowsOf(count: number, createRevisionOf = (i: number): number => i + 1): Change[] {
  return Array.from({ length: count }, (_, i) => {
    const [key, value] = [Buffer.from(`k${9999 - i}`), Buffer.from(`old ${i}`)];
    return { key, value, createRevision: createRevisionOf(i), modRevision: 0, lease: 0n, tag: "" };
  });
}

const lost = (): Error => new StoreFailure("lost");

/** A fake store that applies the transactions of a round once all of them have arrived. */
class FakeStore implements Target {
  readonly keys = new Map<string, Pick<KeyValue, "value" | "createRevision" | "modRevision">>();
  readonly fates: Record<string, number> = {};
  waveCount = 0;
  /** Determines the order in which a round's transactions are applied. */
  arrange = (round: (() => void)[]): (() => void)[] => round;
  /** Applies one transaction, or throws. */
  serve = (request: TxnRequest): TxnResponse => this.apply(request);
  readonly failureOf = failureOf;
  isStopped = (): boolean => false;
  #revision = 1;
  #wave: (() => void)[] = [];

  write(key: Uint8Array, value: Uint8Array, revision: number = ++this.#revision): void {
    assert.ok(!this.keys.has(text(key)), "no key is overwritten");
    this.keys.set(text(key), { value, createRevision: revision, modRevision: revision });
  }

  apply({ compare, success }: TxnRequest): TxnResponse {
    const reads = success.filter(({ requestRange }) => requestRange);
    const succeeded = compare.every(({ key, result, createRevision = 0 }) => {
      const own = this.keys.get(text(key))?.createRevision ?? 0;
      return result === CompareResult.EQUAL ? own === createRevision : own > createRevision;
    });
    const writes = succeeded && reads.length === 0;
    if (writes) this.#revision++;
    for (const { requestPut } of writes ? success : []) this.write(requestPut!.key, requestPut!.value, this.#revision);
    const responses = reads.map(({ requestRange }) => {
      const present = this.keys.get(text(requestRange!.key));
      return { responseRange: { kvs: present === undefined ? [] : [present] } };
    });
    return TxnResponse.decode(TxnResponse.encode({ header: { revision: this.#revision }, succeeded, responses }));
  }

  async txn(request: Parameters<Target["txn"]>[0]): Promise<TxnResponse> {
    await new Promise<void>((resolve) => {
      if (this.#wave.push(resolve) > 1) return;
      queueMicrotask(() => {
        this.waveCount++;
        for (const go of this.arrange(this.#wave.splice(0))) go();
      });
    });
    return this.serve(TxnRequest.decode(TxnRequest.encode(request)));
  }

  async pause(): Promise<void> {}

  settled(_row: Change, outcome: string): void {
    this.fates[outcome] = (this.fates[outcome] ?? 0) + 1;
  }

  assertInOrder(rows: readonly Change[]): void {
    const revisions = rows.map(({ key }) => this.keys.get(text(key))!.createRevision);
    assert.deepEqual(
      revisions,
      [...new Set(revisions)].sort((a, b) => a - b),
    );
  }
}

test("1,000 keys take about a dozen rounds, and each key gets its own create revision", async () => {
  const [bench, rows] = [new FakeStore(), rowsOf(1000)];
  await writeChanges(rows, bench, "creation");
  bench.assertInOrder(rows);
  assert.deepEqual([bench.fates, bench.waveCount], [{ applied: 1000 }, 11]);
});

test("creation order is preserved even if transactions are reordered", async () => {
  const [bench, rows] = [new FakeStore(), rowsOf(200)];
  bench.arrange = (round) => (bench.waveCount % 3 === 0 ? round.reverse() : round);
  await writeChanges(rows, bench, "creation");
  bench.assertInOrder(rows);
});

test("keys written concurrently keep their values, and keys created together with them are still restored", async () => {
  const [bench, rows] = [new FakeStore(), rowsOf(300, (i) => 1 + Math.floor(i / 50))];
  bench.arrange = (round) => {
    if (bench.waveCount !== 2) return round;
    for (const i of [70, 99]) bench.write(rows[i]!.key, Buffer.from("new"));
    bench.write(rows[200]!.key, rows[200]!.value);
    return round;
  };
  await writeChanges(rows, bench, "creation");
  assert.deepEqual(bench.fates, { applied: 297, conflict: 2, already: 1 });
});

test("lost requests and responses lose no key and preserve the order, and each key is counted once", async () => {
  const [bench, rows] = [new FakeStore(), rowsOf(200)];
  let count = 0;
  bench.serve = (request) => {
    if (++count % 13 === 0) throw lost();
    const response = bench.apply(request);
    if (count % 7 === 0) throw lost();
    return response;
  };
  await writeChanges(rows, bench, "creation");
  bench.assertInOrder(rows);
  assert.deepEqual(bench.fates, { applied: 200 });
});

test("size limits and expired leases affect only the keys concerned", async () => {
  for (const operationsMax of [1, 5]) {
    const [bench, rows] = [new FakeStore(), rowsOf(100, () => 1)];
    rows[20] = { ...rows[20]!, lease: 7n };
    rows[40] = { ...rows[40]!, value: Buffer.alloc(2000) };
    bench.serve = (request) => {
      if (request.compare.length > operationsMax) throw new StoreFailure("too-large");
      if (TxnRequest.encode(request).length > 1000) throw new StoreFailure("too-large");
      if (request.success.some(({ requestPut }) => requestPut?.lease)) throw new StoreFailure("lease-ended");
      return bench.apply(request);
    };
    await writeChanges(rows, bench, "creation");
    assert.deepEqual(bench.fates, { applied: 98, "lease-ended": 1, "too-large": 1 });
  }
});

test("a full quota, an unresponsive cluster or a stop request ends the restore with an accurate count", async () => {
  for (const error of [new Error("no space"), lost(), null]) {
    const [bench, rows] = [new FakeStore(), rowsOf(100)];
    bench.isStopped = () => error === null && bench.keys.size >= 15;
    bench.serve = (request) => {
      if (bench.keys.size === 15) throw error;
      return bench.apply(request);
    };
    assert.equal(
      await writeChanges(rows, bench, "creation").then(
        () => null,
        (thrown) => thrown,
      ),
      error,
    );
    assert.deepEqual(bench.fates, { applied: 15 });
  }
});

test("after a lost response, keys that the transaction may have written are not called conflicts", async () => {
  const [bench, rows] = [new FakeStore(), rowsOf(3)];
  bench.serve = (request) => {
    bench.apply(request);
    bench.keys.delete(text(rows[1]!.key));
    bench.write(rows[1]!.key, Buffer.from("a rival's"));
    bench.serve = (repeated) => bench.apply(repeated);
    throw lost();
  };
  assert.equal(await writeAtomically(rows, bench), "unknown");
  assert.deepEqual(bench.fates, { conflict: 1 });
});
