/**
 * Type-level tests of transactions: if an invalid line compiles, the type check fails on its unused "@ts-expect-error".
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, type Entry, json, type Store, type Watch, type WatchEvent } from "../index.ts";
import { absent, compare, exists } from "./condition.ts";
import { count, get, getAll, put, remove, touch } from "./operation.ts";

interface Config {
  readonly replicas: number;
}

/** Never called. */
async function types(store: Store): Promise<void> {
  const config = store.key("config", json<Config>());

  const reads = await store.txn().then(get(config), get("name"), count("jobs/")).commit();
  const entry: Entry<Config | undefined> = reads.results[0];
  const name: string | undefined = reads.results[1].value;
  const jobs: number = reads.results[2];
  // @ts-expect-error: a transaction without conditions has no other branch.
  reads.succeeded satisfies false;
  // @ts-expect-error: there is no fourth operation.
  reads.results[3];

  const result = await store
    .txn()
    .if(config.unchangedSince(1))
    .then(put(config, { replicas: 1 }))
    .else(get(config))
    .commit();
  if (result.succeeded) result.results[0].revision satisfies number;
  else result.results[0].value?.replicas satisfies number | undefined;
  // @ts-expect-error: which branch was taken has to be looked at first.
  result.results[0].value;

  const nested = await store
    .txn()
    .then(store.txn().if(exists("a")).then(remove("a")).else(get("b")))
    .commit();
  const [inner] = nested.results;
  if (inner.succeeded) inner.results[0].deleted satisfies number;
  else inner.results[0].value satisfies string | undefined;

  const many = await store
    .txn()
    .then(...["a", "b"].map((key) => get(key)))
    .commit();
  many.results.map(({ value }) => value satisfies string | undefined);

  // @ts-expect-error: a transaction does nothing until it is committed.
  await store.txn().then(get("a"));
  // @ts-expect-error: a number is no Config.
  put(config, 1);
  // @ts-expect-error: a condition is no operation.
  store.txn().then(absent("a"));
  // @ts-expect-error: an operation is no condition.
  store.txn().if(get("a"));
  // @ts-expect-error: a version is a number.
  compare(config, "version", "=", "1");
  // @ts-expect-error: a value is compared with one of its type.
  compare(config, "value", "=", "1");
  const keys = await store
    .txn()
    .then(getAll("a", { keysOnly: true }))
    .commit();
  // @ts-expect-error: there are no values.
  keys.results[0][0]?.value satisfies string;
  touch(config, { lease: 1n });

  const codec = json<Config>();
  const named = await store
    .txn()
    .then(put("a", { replicas: 1 }, { codec }), get("a", { codec }), remove("a", { codec }))
    .commit();
  named.results[0].previous satisfies Entry<Config> | undefined;
  named.results[1].value satisfies Config | undefined;
  named.results[2].previous satisfies readonly Entry<Config>[];
  (await store.get("a", { codec })).value satisfies Config | undefined;
  (await store.deleteAll("a", { codec })).previous satisfies readonly Entry<Config>[];
  // @ts-expect-error: a number is no Config.
  store.put("a", 1, { codec });
  // @ts-expect-error: without a codec, values are text.
  store.put("a", 1);
  // Without a type argument, the value type defaults to string.
  let read: Entry = await store.get("a");
  [read = read] = await store.getAll("a");
  const watch: Watch = store.watch("a");
  for await (const event of watch) event satisfies WatchEvent;
  assert.ok(entry && name && jobs && read);
}

test("a transaction that is awaited without commit() rejects and says so", async () => {
  assert.equal(typeof types, "function");
  await using store = connect("http://127.0.0.1:11400");
  const txn: unknown = store.txn().then(get("a"));
  await assert.rejects(async () => await txn, /a transaction does nothing until commit\(\) is called/);
  await assert.rejects(Promise.resolve(store.txn() as unknown), /commit\(\)/);
});
