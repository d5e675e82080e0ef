import assert from "node:assert/strict";
import { test } from "node:test";
import { UnavailableError } from "../errors.ts";
import {
  type Condition,
  compare,
  connect,
  get,
  type KeyName,
  type KeySelection,
  type LeaseOptions,
  type Operation,
  type Relation,
  remove,
} from "../index.ts";
import { counter } from "../recipes/counter.ts";
import { FakeStore } from "../testing/fake-store.ts";
import { type CallOptions, durationMs } from "./options.ts";

/** Returns an error created in a timer, whose stack lacks the caller. */
function lateError(): Promise<Error> {
  return new Promise((resolve) => {
    setImmediate(() => resolve(new UnavailableError("no member can serve", { code: "UNAVAILABLE" })));
  });
}

test("the stack of a failed call includes the call site", async () => {
  const { cluster, store } = new FakeStore();
  Object.assign(cluster, { timeoutMs: 1000, call: async () => Promise.reject(await lateError()) });
  const calls: (() => Promise<unknown>)[] = [
    () => store.get("a"),
    () => store.put("a", "b"),
    () => store.put("a", "b", { ifRevision: 1 }),
    () => store.delete("a"),
    () => store.key("a").update((value) => value),
    () => store.getAll("a"),
    () => store.getAll("a", { limit: 1 }),
    () => store.count("a"),
    () => store.txn().commit(),
    () => store.compact(1),
    () => counter(store, "a").add(),
  ];
  // Bun's stack traces end at an async generator.
  if (process.versions.bun === undefined) calls.push(() => store.list("a").next());
  for (const call of calls) {
    async function program(): Promise<void> {
      await call();
    }
    await assert.rejects(program, ({ stack }: Error) => stack?.includes("at async program") === true, String(call));
  }
});

test("an abort reason keeps its own stack", async () => {
  const { cluster, store } = new FakeStore();
  const reason = await lateError();
  const { stack } = reason;
  Object.assign(cluster, { call: () => Promise.reject(reason) });
  const options: CallOptions = { signal: AbortSignal.abort(reason) };
  await assert.rejects(store.get("a", options), reason);
  assert.equal(reason.stack, stack);
});

test("an invalid argument rejects the call with an error that says what is expected", async () => {
  await using store = connect("http://127.0.0.1:11400");
  const nothing = undefined as unknown as KeySelection & KeyName;
  const calls: [() => Promise<unknown>, RegExp][] = [
    [() => store.get(nothing), /a key is a string or a Uint8Array, not undefined/],
    [() => store.put("", "value"), /a key must not be empty/],
    [() => store.deleteAll(nothing), /keys are selected by the text they begin with, or by an object/],
    [() => store.getAll(nothing), /keys are selected by/],
    [() => store.txn().then(remove(nothing)).commit(), /keys are selected by/],
    [() => store.txn().then(get(nothing)).commit(), /a key is a string or a Uint8Array/],
    [() => store.get("a", { revision: -1 }), /revision is -1: it has to be a whole number from 0 on/],
    [() => store.count("a", { revision: Number.NaN }), /revision is NaN/],
    [() => store.getAll("a", { limit: 0 }), /limit is 0: .* from 1 on/],
    [() => store.list("a", { pageSize: 0 }).next(), /pageSize is 0/],
    [() => store.getAll("a", { sortBy: "name" as "key" }), /sortBy is "name": it has to be one of key, revision/],
    [async () => compare("a", "version", "==" as Relation, 1), /the relation is "==": it has to be one of =, !=, <, >/],
    [() => store.get("a", { timeout: "soon" }), /timeout is "soon"/],
    [() => store.get("a", { timeout: null as unknown as number }), /timeout is null: write milliseconds/],
    [() => store.lease(10_000 as unknown as LeaseOptions), /takes an object with options, not a number/],
    [
      () => store.get("a", { signal: new AbortController() as unknown as AbortSignal }),
      /pass the `signal` of the AbortController/,
    ],
    [() => store.put("a", "b", { lease: Promise.resolve() as unknown as bigint }), /lease is \[object Promise\]/],
    [() => store.put("a", "b", { lease: 5 as unknown as bigint }), /lease is 5: .* or its id, a bigint/],
    [
      () =>
        store
          .txn()
          .then(Promise.resolve() as unknown as Operation<number>)
          .commit(),
      /then\(\) and else\(\) take/,
    ],
    [
      () =>
        store
          .txn()
          .if("a" as unknown as Condition)
          .commit(),
      /if\(\) takes conditions, such as exists/,
    ],
  ];
  for (const [call, message] of calls) await assert.rejects(call, message);
});

test("an uppercase duration is parsed, with M as minutes", () => {
  const read = ["10S", "1H30M", "1M30S", "5MS", "5M"].map((text) => durationMs(text, "ttl"));
  assert.deepEqual(read, [10_000, 5_400_000, 90_000, 5, 300_000]);
});
