/** The option `ttl`, and the refusal of options that a call would ignore, on a real store. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ConflictError, connect, count, get, getAll, json, put, remove, type Store, touch } from "@quorate/client";
import { methods } from "@quorate/client/cluster";
import * as recipes from "@quorate/client/recipes";
import { z } from "zod";
import { until } from "../harness/processes.ts";
import { endpointsOf, onBothStores } from "./test-clusters.ts";

async function leaseCount(store: Store): Promise<number> {
  return (await store.core.cluster.call(methods.leaseLeases, {})).leases.length;
}

onBothStores({ size: 1 }, (clusters) => {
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

  testStore("a long number keeps its digits however its value is written back", async (store) => {
    const stored = (seats: number): string => `{"id":9007199254740993,"seats":${seats}}`;
    const codec = json<{ id: number; seats: number }>();
    const key = store.key("k", codec);
    await store.put("k", stored(1));
    const { value } = await key.get();
    const next = { ...value!, seats: 2 };

    const writes: ((ifRevision: number) => Promise<unknown>)[] = [
      () => key.update((old) => ({ ...old, seats: 2 })),
      () => key.put(next),
      (ifRevision) => key.put(next, { ifRevision, ttl: "1h" }),
      () => store.putAll({ k: next }, { codec }),
      () =>
        store
          .txn()
          .then(store.txn().then(put("k", next, { codec })))
          .commit(),
    ];
    for (const write of writes) {
      await write((await store.put("k", stored(1))).revision);
      assert.equal((await store.get("k")).value, stored(2), String(write));
    }
  });

  testStore("valid options are accepted, also where one call makes others", async (store) => {
    const call = { signal: new AbortController().signal, timeout: "20s" };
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

  testStore("a misspelled option is named with the nearest one, and nothing is written", async (store) => {
    await assert.rejects(store.put("k", "1", { ifRevison: 5 } as object), {
      constructor: TypeError,
      message:
        'put() has no option "ifRevison". The nearest is "ifRevision"; it also has codec, lease, previous, signal, timeout, ttl',
    });
    await assert.rejects(store.put("k", "v", 30 as never), /put\(\) takes an object with options, not a number/);
    assert.equal(await store.count(""), 0);
  });

  testStore("a revision that is undefined makes no write unconditional", async (store) => {
    await store.put("k", "1");
    const refusal = { constructor: TypeError, message: /ifRevision is undefined/ };
    await assert.rejects(store.put("k", "2", { ifRevision: undefined }), refusal);
    await assert.rejects(store.put("k", "2", { ifRevision: undefined, ttl: "1m" }), refusal);
    await assert.rejects(store.delete("k", { ifRevision: undefined }), refusal);
    assert.equal((await store.get("k")).value, "1");
  });

  testStore("a range with a misspelled end deletes nothing", async (store) => {
    await store.put("z", "1");
    await assert.rejects(store.deleteAll({ from: "a", too: "b" } as never), /"too"\. The nearest is "to"/);
    assert.equal(await store.count(""), 1);
  });

  testStore("every call refuses an unknown option", async (store, endpoints) => {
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
      await assert.rejects(async () => call(), new RegExp(`^TypeError: ${name}\\(\\) has no option "odd"`));
    }
    for (const call of [
      () => put("k", "", { ttl: "1s" } as object),
      () => get("k", odd),
      () => getAll("", odd),
      () => count("", odd),
    ]) {
      assert.throws(call, /\(\) in a transaction has no option/);
    }
    assert.equal(await store.count(""), 0);
  });

  testStore("a copy's missing lease is refused, with advice that keeps the lease", async (store) => {
    await using lease = await store.lease({ ttl: "1m" });
    await store.put("k", "1", { lease });
    const copy: { leaseId: string; lease?: bigint } = { ...(await store.get("k")) };
    await assert.rejects(store.put("k", "2", { lease: copy.lease }), /never expire.*BigInt\(copy\.leaseId\)/);
    await store.put("k", "3", { lease: BigInt(copy.leaseId) });
    assert.equal((await store.get("k")).lease, lease.id);
  });

  testStore("a TTL beside a lease is refused, by writes and recipes alike", async (store) => {
    await using lease = await store.lease({ ttl: "1m" });
    const both = { lease, ttl: "1s" };
    for (const call of [
      () => store.put("k", "", both),
      () => recipes.lock(store, "l", both),
      () => recipes.queue(store, "q", both),
    ]) {
      await assert.rejects(async () => call(), /takes "ttl" or "lease", not both/);
    }
    assert.equal(await store.count(""), 0);
  });
});
