/** Plans and writes random states against a model store, with lost and late transactions and another writer. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type KeyValue, TxnRequest, TxnResponse } from "@quorate/api/messages";
import * as fc from "fast-check";
import { Plan } from "./plan.ts";
import { failureOf, newList, StoreFailure } from "./testing/model-store.ts";
import { type Target, writeAtomically } from "./transaction.ts";

const NAMES = ["a", "a/", "a/b", "a\0", "b", "\xff"];
const name = fc.constantFrom(...NAMES);
const content = fc.record({ value: fc.constantFrom("", "1", "2"), lease: fc.constantFrom(0n, 0n, 0n, 7n) });
const state = fc.dictionary(name, content);
/** What happens at one transaction: its fate, and another client's put or deletion just before it. */
const step = fc.record({
  fate: fc.constantFrom("answered", "answered", "lost", "unanswered", "late"),
  rival: fc.option(fc.tuple(name, fc.option(content, { freq: 3 })), { freq: 2 }),
});

type Content = { value: string; lease: bigint };
type Step = { fate: string; rival: [string, Content | null] | null };

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1");

class Model implements Target {
  readonly keys = new Map<string, KeyValue>();
  /** The keys of each transaction that has written. */
  readonly writes: string[][] = [];
  readonly failureOf = failureOf;
  readonly late: TxnRequest[] = [];
  readonly #rivalKeys = new Set<string>();
  readonly #steps: Step[];
  #revision = 1;

  constructor(contents: Partial<Record<string, Content>>, steps: readonly Step[] = []) {
    for (const [key, each] of Object.entries(contents)) this.#set(key, each!);
    this.#steps = [...steps];
  }

  get sorted(): KeyValue[] {
    return [...this.keys.values()].sort((a, b) => Buffer.compare(a.key, b.key));
  }

  async txn(init: Parameters<Target["txn"]>[0]): Promise<TxnResponse> {
    const request = TxnRequest.decode(TxnRequest.encode(init));
    const { fate, rival } = this.#steps.shift() ?? { fate: "answered", rival: null };
    if (rival !== null) {
      this.#set(...rival);
      if (rival[1] === null) this.#rivalKeys.delete(rival[0]);
      else this.#rivalKeys.add(rival[0]);
    }

    if (fate === "answered") return this.apply(request);
    if (fate === "unanswered") this.apply(request);
    if (fate === "late") this.late.push(request);
    throw new StoreFailure("lost");
  }

  apply({ compare, success }: TxnRequest): TxnResponse {
    const succeeded = compare.every(
      ({ key, modRevision }) => (this.keys.get(text(key))?.modRevision ?? 0) === modRevision,
    );
    const written: string[] = [];
    const responses = (succeeded ? success : []).map(({ requestRange, requestPut, requestDeleteRange }) => {
      const key = text((requestRange ?? requestPut ?? requestDeleteRange)!.key);
      const present = this.keys.get(key);
      if (requestRange) return { responseRange: { kvs: present ? [present] : [] } };

      assert.ok(!this.#rivalKeys.has(key), "a write after the plan is kept");
      assert.ok(!present?.lease, "a leased key is left alone");
      this.#set(key, requestPut ? { value: text(requestPut.value), lease: requestPut.lease } : null);
      written.push(key);
      return {};
    });

    if (written.length > 0) this.writes.push(written);
    return TxnResponse.decode(TxnResponse.encode({ header: { revision: this.#revision }, succeeded, responses }));
  }

  calm(): void {
    for (const request of this.late) this.apply(request);
    this.#steps.length = 0;
    this.#rivalKeys.clear();
  }

  async pause(): Promise<void> {}
  settled(): void {}
  isStopped = (): boolean => false;

  #set(key: string, content: Content | null): void {
    this.#revision++;
    if (content === null) return void this.keys.delete(key);

    const bytes = { key: Buffer.from(key, "latin1"), value: Buffer.from(content.value) };
    this.keys.set(key, { ...bytes, lease: content.lease, modRevision: this.#revision, createRevision: 1, version: 1 });
  }
}

async function planOf(desired: Model, store: Model, prunes: boolean): Promise<Plan> {
  async function* pages() {
    yield store.sorted.slice(0, 2);
    yield store.sorted.slice(2);
  }
  return Plan.of(desired.sorted, pages(), { revision: 0, prunes, newList });
}

function targetOf(store: Model): Target {
  return {
    txn: (request) => store.txn(request),
    failureOf,
    pause: store.pause,
    settled: store.settled,
    isStopped: store.isStopped,
  };
}

test("only planned keys are written, a later write survives, and a rerun reaches the desired state", async () => {
  const cases = fc.record({
    wanted: state,
    start: state,
    steps: fc.array(step, { maxLength: 4 }),
    prunes: fc.boolean(),
    isAtomic: fc.boolean(),
  });
  const property = fc.property(cases, async ({ wanted, start, steps, prunes, isAtomic }) => {
    const desired = new Model(wanted);
    const store = new Model(start, steps);
    const plan = await planOf(desired, store, prunes);
    const changes = [...plan.list("create", "update", "delete")];
    const planned = changes.map(({ key }) => text(key));

    if (isAtomic && changes.length > 0) {
      const outcome = await writeAtomically(changes, store);
      if (outcome === "refused") assert.deepEqual(store.writes, []);
      for (const written of store.writes) assert.deepEqual(written, planned);
    } else await plan.writeInParts(targetOf(store));
    store.calm();
    assert.ok(store.writes.flat().every((key) => planned.includes(key)));

    const before = new Map(store.keys);
    await (await planOf(desired, store, prunes)).writeInParts(targetOf(store));
    for (const key of NAMES) {
      const isLeftAlone = wanted[key]?.lease || before.get(key)?.lease || (!prunes && !wanted[key]);
      if (isLeftAlone) assert.equal(store.keys.get(key), before.get(key));
      else assert.deepEqual(store.keys.get(key)?.value, desired.keys.get(key)?.value);
    }
    assert.equal((await planOf(desired, store, prunes)).changeCount, 0);
  });
  await fc.assert(property, { seed: 1, numRuns: 400 });
});

test("a renamed key is not deleted if its new name could not be written", async () => {
  const one = { value: "1", lease: 0n };
  const store = new Model({ a: one }, [{ fate: "answered", rival: ["b", { ...one, value: "2" }] }]);
  await (await planOf(new Model({ b: one }), store, true)).writeInParts(targetOf(store));
  assert.deepEqual([store.writes, [...store.keys.keys()]], [[], ["a", "b"]]);
});
