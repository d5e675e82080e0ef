/** The option `ttl`, and the warnings of options that a call ignores, on a real store. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ConflictError, connect, count, get, getAll, json, put, remove, type Store, touch } from "@quorate/client";
import { methods } from "@quorate/client/cluster";
import * as recipes from "@quorate/client/recipes";
import { z } from "zod";
import { until } from "../harness/processes.ts";
import { endpointsOf, onBothStores } from "./test-clusters.ts";

async function warningsOf(calls: () => Promise<unknown>): Promise<string[]> {
  const texts: string[] = [];
  const hear = ({ name, message }: Error): unknown => name === "QuorateWarning" && texts.push(message);
  process.on("warning", hear);
  try {
    await calls();
    await new Promise(setImmediate);
  } finally {
    process.off("warning", hear);
  }
  return texts;
}

async function leaseCount(store: Store): Promise<number> {
  return (await store.core.cluster.call(methods.leaseLeases, {})).leases.length;
}

let runCount = 0;

onBothStores({ size: 1 }, (clusters) => {
  const isFirstRun = runCount++ === 0;
  function testStore(claim: string, use: (store: Store, endpoints: string[]) => Promise<void>): void {
    test(claim, () =>
      clusters.with(async (cluster) => {
        const endpoints = [endpointsOf(cluster)].flat();
        await using store = connect(endpoints, { namespace: `${claim}/` });
        await use(store, endpoints);
      }),
    );
  }

  testStore("an update applies no transformation twice, with or without a TTL", async (store) => {
    await store.put("timeout", "2");
    const key = store.key("timeout", json(z.number().transform((seconds) => seconds * 1000)));
    for (const options of [{}, { ttl: "1h" }])
      await assert.rejects(
        key.update((ms) => ms, options),
        /once more at each update/,
      );
    assert.equal((await key.get()).value, 2000);
  });

  testStore("a write with a TTL that is refused leaves no lease and no key", async (store) => {
    const ttl = "1h";
    await store.put("k", "1");
    const before = await leaseCount(store);
    await assert.rejects(store.put("k", "2", { ttl, ifRevision: 1 }), ConflictError);
    await assert.rejects(store.key("k").create("2", { ttl }), ConflictError);
    await assert.rejects(store.put("other", "2", { ttl: 30 }), /numbers are milliseconds/);
    await assert.rejects(store.put("k", "x".repeat(1_800_000), { ttl }), /large/);
    await assert.rejects(store.put("k", "2", { ttl, ifRevision: -1 }), RangeError);
    let attempts = 0;
    const change = async (): Promise<string> => {
      if (++attempts === 1) await store.put("k", "concurrent");
      return "3";
    };
    await store.key("k").update(change, { ttl });
    assert.deepEqual([attempts, await leaseCount(store), await store.count("")], [2, before + 1, 1]);
  });

  testStore("a write with a TTL has the value of the moment of its call", async (store) => {
    const value = { n: 1 };
    const writing = store.put("k", value, { ttl: "1h", codec: json() });
    value.n = 2;
    await writing;
    assert.equal((await store.get("k")).value, '{"n":1}');
  });

  testStore("keys with a TTL expire while their client runs, unless they were written again", async (store) => {
    const ttl = "2s";
    await store.put("permanent again", "1", { ttl });
    await store.put("permanent again", "2");
    await store.put("renewed", "1", { ttl });
    await store.put("renewed", "2", { ttl: "1h" });
    await store.put("put", "1", { ttl });
    await store.put("compared", 1, { ttl, ifRevision: 0, codec: json() });
    await store.put("had no lease", "1", { ttl, lease: 0n });
    await store.key("created").create("1", { ttl });
    await store.key("updated").update(() => "1", { ttl, initial: "" });
    await store.putAll(
      Array.from({ length: 200 }, (_, i) => [`all/${i}`, "1"] as const),
      { ttl },
    );
    await until("the keys expire", async () => (await store.count("")) === 2);
    assert.deepEqual(
      (await store.getAll("")).map(({ key }) => key),
      ["permanent again", "renewed"],
    );
  });

  // A process emits each warning once.
  if (!isFirstRun) return;

  testStore("valid options cause no warning, also where one call makes others", async (store) => {
    const call = { signal: new AbortController().signal, timeout: "20s" };
    const texts = await warningsOf(async () => {
      const codec = json<number>();
      await using lease = await store.lease({ ...call, ttl: "1m" });
      const { revision } = await store.put("k", 1, { ...call, codec, ifRevision: 0, previous: true, ttl: "1m" });
      await store.delete("k", { ...call, ifRevision: revision });
      await store.key("k", codec).create(1, call);
      await store.key("new", codec).update((old) => old + 1, { ...call, initial: 0 });
      await store.putAll({ a: 1 }, { ...call, codec, lease });
      await store.putAll({ b: "1" });
      await store.deleteAll("a", { ...call, codec, previous: true });
      await recipes.priorityQueue(store, "jobs").add("job", { ...call, priority: 1 });
      await recipes.oncePer(store, "daily", "1d", () => {}, { ...call, ttl: "1m", value: "me" });
      await recipes.whileLeader(store, "task", () => {}, { value: 1, codec, ttl: "1m", lockDelay: "1s" });
    });
    assert.deepEqual(texts, []);
  });

  testStore("a misspelled option is named with the nearest one, once, and the call goes on", async (store) => {
    const misspelled: object = { ifRevison: 9 };
    const texts = await warningsOf(async () => {
      for (const value of ["1", "2"]) await store.put("k", value, misspelled);
    });
    assert.deepEqual(texts, [
      'put() ignores the unknown option "ifRevison". The nearest is "ifRevision"; it also has codec, lease, previous, signal, timeout, ttl.',
    ]);
    assert.equal((await store.get("k")).value, "2");
  });

  testStore("a misspelled end of a range, and a number in place of the options, cause warnings", async (store) => {
    const texts = await warningsOf(async () => [
      await store.count({ from: "a", too: "b" } as never),
      await store.put("k", "v", 30 as never),
    ]);
    assert.match(texts.join("\n"), /"too"\. The nearest is "to".*\nput\(\) ignores a number/);
  });

  testStore("every call warns of an unknown option", async (store, endpoints) => {
    const odd: object = { odd: 1 };
    const key = store.key("k");
    const calls: Record<string, () => unknown> = {
      connect: () => connect(endpoints, odd).close(),
      create: () => key.create("1", odd),
      update: () => key.update(String, odd),
      get: () => store.get("k", odd),
      getAll: () => store.getAll("", odd),
      count: () => store.count("", odd),
      list: () => store.list("", odd),
      entries: () => store.entries("", odd),
      putAll: () => store.putAll({}, odd),
      delete: () => store.delete("k", odd),
      deleteAll: () => store.deleteAll("", odd),
      watch: () => store.watch("", odd).close(),
      replica: async () => (await store.replica("", odd)).close(),
      lease: async () => (await store.lease({ ...odd, ttl: "1m" })).close(),
      commit: () => store.txn().commit(odd),
      touch: () => touch("k", odd),
      remove: () => remove("k", odd),
      lock: async () => (await recipes.lock(store, "l", odd)).close(),
      election: () => recipes.election(store, "e", odd),
      queue: () => recipes.queue(store, "q", odd),
      add: () => recipes.counter(store, "c").add(1, odd),
      joinGroup: async () => (await recipes.joinGroup(store, "g", odd)).close(),
    };
    for (const [name, call] of Object.entries(calls)) {
      const texts = await warningsOf(async () => call());
      assert.match(texts.join("\n"), new RegExp(`^${name}\\(\\) ignores the unknown option "odd"[^\\n]*$`));
    }
    const inTxn = await warningsOf(async () => [
      put("k", "", { ttl: "1s" } as object),
      get("k", odd),
      getAll("", odd),
      count("", odd),
    ]);
    assert.equal(inTxn.filter((text) => text.includes("() in a transaction ignores")).length, 4);
  });

  testStore("writing back a copy's missing lease causes a warning, whose advice keeps the lease", async (store) => {
    await using lease = await store.lease({ ttl: "1m" });
    await store.put("k", "1", { lease });
    const copy: { leaseId: string; lease?: bigint } = { ...(await store.get("k")) };
    const texts = await warningsOf(() => store.put("k", "2", { lease: copy.lease }));
    assert.match(texts.join(), /never expires.*BigInt\(copy\.leaseId\)/);
    await store.put("k", "3", { lease: BigInt(copy.leaseId) });
    assert.equal((await store.get("k")).lease, lease.id);
    assert.match(
      (await warningsOf(() => store.put("k", "4", { lease, ttl: "1s" }))).join(),
      /ignores the option "ttl"/,
    );
    assert.equal((await store.get("k")).lease, lease.id);
  });
});
