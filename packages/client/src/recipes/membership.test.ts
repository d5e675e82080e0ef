import assert from "node:assert/strict";
import { test } from "node:test";
import { FakeStore } from "../testing/fake-store.ts";
import { watchGroup } from "./membership.ts";

test("a roster reports joins, updates and departures, but not members that register again in time", async () => {
  const fake = new FakeStore();
  const { cluster } = fake;
  cluster.write({ "workers/b": "1", "workers/broken": "{" });
  cluster.write({ "workers/a": "1", "workers-of-others/c": "1" });
  const opening = watchGroup<number>(fake.store, "workers");
  await fake.settle();
  const workers = await opening;
  const told: unknown[] = [];
  const loop = (async () => {
    for await (const { members, joined, updated, left } of workers.changes())
      told.push([[...members], joined, updated, left]);
  })();
  const now = workers.members;
  await fake.settle();
  cluster.write({ "workers/a": "1" });
  await fake.settle();
  cluster.write({ "workers/a": "2", "workers/b": null, "workers/c": "3" });
  await fake.settle();
  workers.close();
  await loop;
  assert.deepEqual(told, [
    [
      [
        ["b", 1],
        ["a", 1],
      ],
      ["b", "a"],
      [],
      [],
    ],
    [
      [
        ["a", 2],
        ["c", 3],
      ],
      ["c"],
      ["a"],
      ["b"],
    ],
  ]);
  assert.deepEqual(
    [...now],
    [
      ["b", 1],
      ["a", 1],
    ],
  );
});
