import assert from "node:assert/strict";
import { test } from "node:test";
import { sweep } from "@quorate/platform/testing";
import { NoSpaceError } from "../errors.ts";
import { FakeStore, FakeWaitQueue } from "../testing/fake-store.ts";
import { Deliveries } from "./queue-deliveries.ts";
import { QueueHeadCache, QueueRequeuer } from "./queue-maintenance.ts";

test("the cached head of a queue matches the store, despite additions, removals, compactions and disconnects", async () => {
  for (let seed = 1; seed <= sweep({ quick: 2, thorough: 5 }); seed++) {
    const fake = new FakeStore(seed);
    const { cluster, store } = fake;
    const { random } = cluster;
    const front = new QueueHeadCache(store, "key");
    for (let round = 0; round < 60; round++) {
      // The queue first grows beyond a page, and is then drained.
      const isGrowing = round < 30;
      const names = Array.from({ length: isGrowing ? 12 : 1 }, () => String(random.below(1000)).padStart(3, "0"));
      const taken = [...cluster.state().keys()].sort().slice(0, isGrowing ? 3 : 25);
      cluster.write({
        ...Object.fromEntries(names.map((name) => [name, "x"])),
        ...Object.fromEntries(taken.map((name) => [name, null])),
      });
      if (random.oneIn(8)) for (const stream of [...cluster.streams]) stream.break();
      if (random.oneIn(8)) cluster.compact(cluster.revision);
      await fake.settle(random.below(4));
      if (!random.oneIn(4)) continue;
      await fake.settle(200);
      const keys = [...cluster.state().keys()].sort();
      const seen = [...new Set(keys.map((_, i) => front.at(i)?.key))];
      assert.deepEqual(seen, keys.slice(0, seen.length), `seed ${seed}, round ${round}`);
      assert.equal(front.isEmpty, keys.length === 0);
    }
    front.close(new Error("enough"));
    await assert.rejects(front.changed(new AbortController().signal), /enough/);
    assert.equal(cluster.streams.length, 0);
  }
});

test("the items of a nested queue are not mistaken for those of its parent", async () => {
  const fake = new FakeStore();
  fake.cluster.write({ "urgent/1": "x" });
  const front = new QueueHeadCache(fake.store, "created");
  await fake.settle();
  fake.cluster.write({ "urgent/2": "x" });
  await fake.settle();
  assert(front.isEmpty);
  fake.cluster.write({ 3: "x" });
  await fake.settle();
  assert.equal(front.at(0)?.key, "3");
  front.close(new Error("enough"));
});

test("an abandoned item returns although the first attempt to requeue it is refused", async () => {
  const fake = new FakeWaitQueue();
  fake.cluster.write({ "__jobs/taken/1": "abandoned" });
  // The first transaction reads the item, and the second moves it.
  fake.faults = [null, new NoSpaceError("full", { code: "RESOURCE_EXHAUSTED" })];
  const requeuer = new QueueRequeuer(
    new Deliveries(fake.store.namespace("jobs/"), fake.store.namespace("__jobs/"), {}),
  );
  await fake.settle(200);
  assert.deepEqual([fake.faults, fake.keys], [[], ["__jobs/taken/1"]]);

  await fake.settle(1200);
  assert.match(fake.keys.join(" "), /^jobs\/1~1~\w+$/);
  requeuer.close();
});
