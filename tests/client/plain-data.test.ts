/** What the client returns can be copied, compared, printed and sent to a worker. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { MessageChannel, receiveMessageOnPort } from "node:worker_threads";
import { bytes, CodecError, connect, get, getAll, json, put, remove, type Store } from "@quorate/client";
import { election, featureFlags, joinGroup, lock, queue, watchGroup } from "@quorate/client/recipes";
import { endpointsOf, onBothStores } from "./test-clusters.ts";

function posted<Value>(value: Value): Value {
  const { port1, port2 } = new MessageChannel();
  port1.postMessage(value);
  const { message } = receiveMessageOnPort(port2)!;
  port1.close();
  return message;
}

function copiesOf<Value extends object>(value: Value): Value[] {
  return [{ ...value }, structuredClone(value), structuredClone({ ...value }), posted(value)];
}

function parsed(value: unknown): Record<string, unknown> {
  return JSON.parse(JSON.stringify(value));
}

onBothStores({ size: 1 }, (clusters) => {
  function testStore(claim: string, use: (store: Store) => Promise<void>): void {
    test(claim, () =>
      clusters.with(async (cluster) => {
        await using store = connect(endpointsOf(cluster), { namespace: `${claim}/` });
        await use(store);
      }),
    );
  }

  testStore("every copy of an entry or event has its value, wherever it came from", async (store) => {
    const codec = json<{ readonly n: number }>();
    await using lease = await store.lease({ ttl: "1m" });
    const { revision } = await store.put("k", { n: 1 }, { codec, lease });
    const written = await store.put("k", { n: 1 }, { codec, lease, previous: true });
    await using watch = store.watch("k", { from: revision + 1, codec, previous: true });
    await using replica = await store.replica("k", { codec });
    const event = (await watch.next()).value!;
    const entries = [await store.get("k", { codec }), written.previous!, event, event.previous!, replica.entry("k")!];
    entries.push(...(await store.getAll("k", { codec })));
    for await (const page of store.list("k", { codec })) entries.push(...page);
    const steps = [get("k", { codec }), getAll("k", { codec }), remove("k", { codec, previous: true })] as const;
    const outcome = await store
      .txn()
      .then(...steps, put("other", ""))
      .commit();
    entries.push(outcome.results[0], ...outcome.results[1], ...outcome.results[2].previous);

    assert.equal(entries.length, 10);
    for (const entry of entries) {
      assert.deepEqual({ ...entry }, entry);
      assert.equal(entry.lease, lease.id);
      assert.deepEqual([parsed(entry).value, parsed(entry).lease], [{ n: 1 }, String(lease.id)]);
      assert.match(inspect(entry), /value: \{\s+n: 1,?\s+\}/);
      for (const copy of copiesOf(entry)) {
        assert.deepEqual([copy.key, copy.value, copy.leaseId], ["k", { n: 1 }, String(lease.id)]);
        assert.deepEqual([...copy.keyBytes, ...copy.bytes], [...Buffer.from('k{"n":1}')]);
        assert.deepEqual(parsed(copy).value, { n: 1 });
      }
    }
    for (const { type, previous } of copiesOf(event)) assert.deepEqual([type, previous!.value], ["put", { n: 1 }]);
    for (const { results } of copiesOf(outcome)) {
      assert.deepEqual([results[1][0]!.value, results[1].total], [{ n: 1 }, 1]);
    }
    const fields = ["key", "value", "revision", "createRevision", "version", "lease"];
    assert.deepEqual(Object.keys(entries[0]!.toJSON()), fields);
    assert.deepEqual(Object.keys(event.toJSON()), ["type", ...fields, "previous"]);
  });

  testStore("entries are deeply equal only if their values are", async (store) => {
    const { revision } = await store.put("k", "1");
    assert.deepEqual(await store.get("k", { revision }), await store.get("k", { revision }));
    assert.notDeepEqual(await store.get("k", { revision }), await store.get("k", { revision, codec: json() }));
  });

  testStore("a value that cannot be decoded throws only where it is read", async (store) => {
    const { revision } = await store.put("bad", Uint8Array.of(0xff), { codec: bytes });
    await store.put("good", "\uFEFF\uFFFD");
    const all = await store.getAll("");
    await using watch = store.watch("", { from: revision });
    await using replica = await store.replica("");
    for (const bad of [all[0]!, (await watch.next()).value!, replica.entry("bad")!]) {
      assert.throws(() => bad.value, CodecError);
      assert.throws(() => JSON.stringify(bad), CodecError);
      assert.match(inspect(bad), /CodecError/);
      for (const copy of copiesOf(bad)) assert.deepEqual(["value" in copy, ...copy.bytes], [false, 0xff]);
    }
    assert.equal(structuredClone(all)[1]!.value, "\uFEFF\uFFFD");
    assert.equal((await watch.next()).value!.key, "good");
    assert.deepEqual([replica.size, replica.has("bad")], [2, true]);
    assert.throws(() => replica.get("bad"), CodecError);
    assert.deepEqual([...structuredClone(replica).keys(), ...Object.keys(parsed(replica))], ["good", "good"]);
    assert.match(inspect(replica), /good/);

    await queue(store, "jobs").add("no JSON");
    await using item = await queue(store, "jobs", { codec: json() }).take();
    assert.throws(() => item.value, CodecError);
    assert.deepEqual({ ...item }, { token: item.token });
  });

  testStore("an asynchronous schema check rejects only where its value is read", async (store) => {
    await store.put("k", "1");
    const entry = await store.get("k", { codec: json(() => Promise.reject(new RangeError("too small"))) });
    // Node reports an unhandled rejection at the end of the turn.
    await new Promise(setImmediate);
    await assert.rejects(entry.value!, RangeError);
  });

  testStore("a replica is copied and compared as a Map, and cannot be written", async (store) => {
    await store.putAll({ a: "1", b: "2" });
    await using replica = await store.replica("");
    await using other = await store.replica("");
    await using part = await store.replica("a");
    assert.deepEqual(replica, other);
    assert.notDeepEqual(replica, part);
    await store.delete("b");
    await replica.sync();
    for (const copy of [structuredClone(replica), posted(replica)]) assert.deepEqual(copy, new Map([["a", "1"]]));
    assert.deepEqual(Reflect.construct(replica.constructor, [replica]), new Map([["a", "1"]]));
    assert.deepEqual(parsed(replica), { a: "1" });
    assert.equal(inspect(replica), inspect({ keys: ["a"], revision: replica.revision }), "values may be secrets");
    assert.throws(() => Reflect.get(replica, "set").call(replica, "c", "3"), TypeError);
  });

  testStore("a copy of a lease or of a recipe's result has its current data", async (store) => {
    const shows = (result: object, expected: object, asJson: object = expected): void => {
      for (const copy of copiesOf(result)) assert.deepEqual(copy, expected);
      assert.deepEqual(parsed(result), asJson);
      assert.equal(inspect(result), inspect(expected));
    };
    await using lease = await store.lease({ ttl: "1m" });
    const ofLease = { id: lease.id, ttlMs: 60_000, state: "safe" };
    shows(lease, ofLease, { ...ofLease, id: String(lease.id) });

    for (const held of [await lock(store, "lock"), await election(store, "election").campaign("me")]) {
      shows(held, { key: held.key, token: held.token, state: "safe" });
      await held.close();
      shows(held, { key: held.key, token: held.token, state: "lost" });
    }

    await queue(store, "jobs").add("job");
    await using item = await queue(store, "jobs").take();
    for (const copy of [...copiesOf(item), parsed(item)]) assert.deepEqual(copy, { token: item.token, value: "job" });

    await using registration = await joinGroup(store, "group", { id: "me", data: 1 });
    shows(registration, { id: "me", state: "safe", isListed: true });
    await using roster = await watchGroup(store, "group");
    const { revision } = roster;
    shows(roster, { members: new Map([["me", 1]]), revision }, { members: { me: 1 }, revision });

    await using flags = featureFlags(store, "flags", { theme: "light", size: 1 });
    await flags.set("theme", "dark");
    await flags.reach();
    for (const result of [flags, await flags.at(flags.revisions)]) {
      for (const { values } of [...copiesOf(result), parsed(result)])
        assert.deepEqual(values, { theme: "dark", size: 1 });
    }
  });
});
