/** Keys, values, transactions and lists on a real store. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  absent,
  CompactedError,
  ConflictError,
  compare,
  connect,
  count,
  type Entry,
  get,
  getAll,
  json,
  type KeySelection,
  NotFoundError,
  put,
  type Relation,
  remove,
  type Store,
  TimeoutError,
  touch,
  UnknownOutcomeError,
} from "@quorate/client";
import { SeededRandom } from "@quorate/platform/simulated";
import { WAIT_TIMEOUT_MS } from "../harness/processes.ts";
import { ModelStore } from "./reference-model.ts";
import { endpointsOf, onBothStores } from "./test-clusters.ts";

onBothStores({ size: 1 }, (clusters) => {
  /** Runs `use` with an empty namespace of its own. */
  function testStore(claim: string, use: (store: Store, whole: Store) => Promise<void>): void {
    test(claim, () =>
      clusters.with(async (cluster) => {
        await using whole = connect(endpointsOf(cluster));
        await use(whole.namespace(`${claim}/`), whole);
      }),
    );
  }

  testStore("a codec may come with each call, in place of a handle for the key", async (store) => {
    const codec = json<{ readonly n: number }>();
    await store.put("a", { n: 1 }, { codec });
    assert.deepEqual((await store.get("a", { codec })).value, { n: 1 });
    assert.equal((await store.get("a")).value, '{"n":1}');
    const steps = [put("a", { n: 2 }, { codec, previous: true }), get("a", { codec })] as const;
    const [written, read] = (
      await store
        .txn()
        .then(...steps)
        .commit()
    ).results;
    assert.deepEqual([written.previous?.value, read.value], [{ n: 1 }, { n: 2 }]);
    const { previous } = await store.deleteAll("a", { codec, previous: true });
    assert.deepEqual(previous[0]?.value, { n: 2 });
  });

  testStore("random reads and writes match a Map, and stay in their namespace", async (store, whole) => {
    const random = new SeededRandom(7);
    const letters = ["a", "b", "\0", "\u{7f}", "ü", "\u{ffff}", "\u{10ffff}"];
    const name = (): string => Array.from({ length: 1 + random.below(3) }, () => random.pick(letters)).join("");
    const outside = ["random reads", "zzz", "random reads and writes are as on a map, and stay in their namespace0"];
    for (const key of outside) await whole.put(key, "outside");
    const model = new ModelStore((await whole.get("zzz")).readRevision);
    const first = model.revision;

    for (let step = 0; step < 180; step++) {
      const key = name();
      const value = String(step);
      const before = model.get(key);
      const { keys, isSelected } = randomSelection(random, name);
      switch (random.below(10)) {
        case 0: {
          const { revision, previous } = await store.put(key, value, { previous: true });
          assert.equal(previous?.value, before?.value);
          model.write(new Map([[key, value]]));
          assert.equal(revision, model.revision);
          break;
        }
        case 1: {
          assert.equal(await store.delete(key), before !== undefined);
          model.write(new Map([[key, undefined]]));
          break;
        }
        case 2: {
          const ifRevision = random.below(2) === 0 ? (before?.revision ?? 0) : model.revision + 1;
          const write = store.put(key, value, { ifRevision });
          if (ifRevision > model.revision) await assert.rejects(write, ConflictError);
          else {
            await write;
            model.write(new Map([[key, value]]));
          }
          break;
        }
        case 3: {
          const selected = model.select(isSelected);
          if (selected.length > 5) break;
          const { deleted, previous } = await store.deleteAll(keys, { previous: true });
          assert.equal(deleted, selected.length);
          assert.deepEqual(previous.map(shown), selected.map(shownModel));
          model.write(new Map(selected.map(([each]) => [each, undefined])));
          break;
        }
        case 4: {
          await store.key(key).update((current) => `${current}+`, { initial: value });
          model.write(new Map([[key, `${before?.value ?? value}+`]]));
          break;
        }
        case 5: {
          const other = `${key}x`;
          const result = await store
            .txn()
            .if(absent(key))
            .then(put(key, value), put(other, value))
            .else(remove(key))
            .commit();
          assert.equal(result.succeeded, before === undefined);
          model.write(
            new Map(
              result.succeeded
                ? [
                    [key, value],
                    [other, value],
                  ]
                : [[key, undefined]],
            ),
          );
          break;
        }
        case 6:
        case 7: {
          const than = random.below(2) === 0 ? random.below(3) : model.revision - random.below(10);
          const relation = random.pick(["=", "!=", "<", ">"] as const);
          const field = random.pick(["revision", "createRevision", "version", "value"] as const);
          const range = typeof keys === "string" ? { prefix: keys } : keys;
          const condition =
            field === "value" ? compare(range, field, relation, String(than)) : compare(range, field, relation, than);
          const { succeeded } = await store.txn().if(condition).commit();
          const holds = model.holds(isSelected, (entry) => related(entry[field], relation, than));
          assert.equal(succeeded, field === "value" ? holds && model.select(isSelected).length > 0 : holds);
          break;
        }
        default: {
          const revision = random.below(2) === 0 ? undefined : first + random.below(model.revision - first + 1);
          const expected = model.select(isSelected, revision).map(shownModel);
          assert.deepEqual((await store.getAll(keys, { revision })).map(shown), expected);
          assert.equal(await store.count(keys, { revision }), expected.length);
        }
      }
    }
    for (const key of outside) assert.equal((await whole.get(key)).version, 1);
  });

  testStore("a list of many keys shows one revision, page by page", async (store) => {
    const names = Array.from(
      { length: 2500 },
      (_, i) => [`big/${String(i).padStart(5, "0")}`, "x".repeat(1000)] as const,
    );
    const written = await store.putAll(names);
    assert.equal(written.count, 2500);
    const lengths: number[] = [];
    for await (const page of store.list("big/", { pageSize: 1000 })) {
      assert.equal(page.readRevision, written.revision);
      lengths.push(page.length);
      // Keys written during the listing are not included.
      await store.put(`big/${"9".repeat(lengths.length)}`, "late");
    }
    assert.deepEqual(lengths, [1000, 1000, 500]);
    const keys: string[] = [];
    for await (const { key, value } of store.entries({ prefix: "big/", after: "big/02400" }, { keysOnly: true })) {
      assert.equal(value, undefined);
      keys.push(key);
    }
    assert.deepEqual(keys.slice(0, 2), ["big/02401", "big/02402"]);
    assert.equal(keys.length, 102);
    for await (const page of store.list("none/")) assert.deepEqual([...page], []);
  });

  testStore("putAll counts the keys' bytes too, as members do", async (store) => {
    const prefix = "k".repeat(15_000);
    const { count } = await store.putAll(Array.from({ length: 128 }, (_, i) => [prefix + i, "x"] as const));
    assert.equal(count, 128);
  });

  testStore("a list fails clearly when its revision is compacted", async (store) => {
    await store.putAll(Array.from({ length: 200 }, (_, i) => [`big/${i}`, "x"] as const));
    const pages = store.list("big/", { pageSize: 10 });
    await pages.next();
    const { revision } = await store.put("other", "x");
    await store.compact(revision);
    await assert.rejects(
      async () => {
        for await (const _page of pages);
      },
      (error: Error) => error instanceof CompactedError && /list again/.test(error.message),
    );
  });

  testStore("concurrent updates are all applied, each exactly once", async (store) => {
    const counter = store.key("counter", json<number>());
    await Promise.all(
      Array.from({ length: 20 }, async () => {
        for (let i = 0; i < 5; i++) {
          await counter.update((current) => current + 1, { initial: 0, timeout: WAIT_TIMEOUT_MS });
        }
      }),
    );
    const { value, version } = await counter.get();
    assert.deepEqual({ value, version }, { value: 100, version: 100 });
  });

  testStore("an update stops on an error in its callback, on its timeout and on its abort signal", async (store) => {
    const key = store.key("key");
    await assert.rejects(
      key.update((current) => current),
      NotFoundError,
    );
    await key.put("theirs");
    await assert.rejects(
      key.update(() => Promise.reject(new Error("mine"))),
      /mine/,
    );
    // The timeout may also expire while a write is in flight.
    const isLate = (error: Error): boolean => error instanceof TimeoutError || error instanceof UnknownOutcomeError;
    const disturbed = async (): Promise<string> => (await key.put("theirs")) && "ours";
    await assert.rejects(key.update(disturbed, { timeout: 100 }), isLate);
    const controller = new AbortController();
    await assert.rejects(
      key.update(
        () => {
          controller.abort(new Error("enough"));
          return "ours";
        },
        { signal: controller.signal },
      ),
      /enough/,
    );
    assert.equal((await key.get()).value, "theirs");
  });

  testStore("a key keeps its lease through updates, and gets another without its value", async (store) => {
    await using lease = await store.lease({ ttl: "60s" });
    await using other = await store.lease({ ttl: "60s" });
    const key = store.key("key");
    await key.put("a", { lease });
    await key.update(() => "b");
    assert.equal((await key.get()).lease, lease.id);
    await store
      .txn()
      .then(touch(key, { lease: other }))
      .commit();
    const { value, lease: now } = await key.get();
    assert.deepEqual([value, now], ["b", other.id]);
    await key.put("c", { lease: "keep" });
    assert.equal((await key.get()).lease, other.id);
    await assert.rejects(store.put("none", "c", { lease: "keep" }), NotFoundError);
    await key.put("d");
    assert.equal((await key.get()).lease, 0n);
  });

  testStore("a transaction takes any comparisons, and can nest transactions", async (store) => {
    const config = store.key("config", json<{ a: number }>());
    await config.put({ a: 1 });
    await store.put("jobs/1", "x");
    const { readRevision } = await store.put("jobs/2", "y").then(() => store.get("jobs/2"));
    const result = await store
      .txn()
      .if(
        compare(config, "value", "=", { a: 1 }),
        compare(config, "version", "<", 2),
        compare({ prefix: "jobs/" }, "revision", "<", readRevision + 1),
        compare({ prefix: "jobs/" }, "lease", "=", 0n),
        absent({ prefix: "none/" }),
      )
      .then(
        store
          .txn()
          .if(compare("jobs/1", "value", "=", "other"))
          .then(put("inner", "then"))
          .else(put("inner", "else")),
        get(config),
        getAll("jobs/", { sortBy: "value", descending: true, limit: 1 }),
        count("jobs/"),
      )
      .commit();
    assert.ok(result.succeeded);
    const [inner, { value }, newest, jobs] = result.results;
    assert.equal(inner.succeeded, false);
    assert.deepEqual([value?.a, newest.map(({ key }) => key), newest.total, jobs], [1, ["jobs/2"], 2, 2]);
    assert.equal((await store.get("inner")).value, "else");
    const empty = await store.txn().if(absent("config")).then(put("a", "b")).commit();
    assert.deepEqual([empty.succeeded, empty.results], [false, []]);
  });

  testStore("a write that the member rejects fails with the cause", async (store) => {
    const puts = Array.from({ length: 129 }, (_, i) => put(String(i), "x"));
    await assert.rejects(
      store
        .txn()
        .then(...puts)
        .commit(),
      /129 operations in then.*max-txn-ops.*putAll/,
    );
    for (const sizeBytes of [2_000_000, 4_000_000]) {
      await assert.rejects(store.put("a", "x".repeat(sizeBytes)), /too large: members accept 1.5 MiB/);
    }
    await assert.rejects(store.txn().then(put("a", "1"), put("a", "2")).commit(), /writes a key twice/);
  });

  testStore("keys and values may be any bytes", async (store) => {
    const key = Uint8Array.of(0xff, 0x00, 0xfe);
    await store.put(key, "value");
    const [entry] = await store.getAll("");
    assert.equal(entry!.value, "value");
    assert.deepEqual(new Uint8Array(entry!.keyBytes), key);
    assert.equal((await store.get(entry!.keyBytes)).value, "value");
    assert.equal(await store.delete(key), true);
  });
});

function related(found: string | number, relation: Relation, than: number): boolean {
  const [a, b] = typeof found === "string" ? [found, String(than)] : [found, than];
  return relation === "=" ? a === b : relation === "!=" ? a !== b : relation === "<" ? a < b : a > b;
}

interface RandomSelection {
  readonly keys: KeySelection;
  isSelected(key: string): boolean;
}

function randomSelection(random: SeededRandom, name: () => string): RandomSelection {
  const [from, to] = [name(), name()].sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
  const isFrom = (key: string): boolean => Buffer.compare(Buffer.from(key), Buffer.from(from!)) >= 0;
  switch (random.below(5)) {
    case 0:
      return { keys: "", isSelected: () => true };
    case 1:
      return { keys: from!, isSelected: (key) => key.startsWith(from!) };
    case 2:
      return { keys: { from: from! }, isSelected: isFrom };
    case 3:
      return { keys: { key: from! }, isSelected: (key) => key === from };
    default: {
      const end = `${to}\0`;
      const isBefore = (key: string): boolean => Buffer.compare(Buffer.from(key), Buffer.from(end)) < 0;
      return { keys: { from: from!, to: end }, isSelected: (key) => isFrom(key) && isBefore(key) };
    }
  }
}

function shown({ key, value, revision, createRevision, version }: Entry<string>): unknown {
  return [key, value, revision, createRevision, version];
}

function shownModel([key, { value, revision, createRevision, version }]: [
  string,
  { value: string; revision: number; createRevision: number; version: number },
]): unknown {
  return [key, value, revision, createRevision, version];
}
