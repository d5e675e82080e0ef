/**
 * A program that writes through ArkType's transforming types.
 * client-compatibility.test.ts compiles and runs it with today's build. Its argument is a member's endpoint.
 */
import assert from "node:assert/strict";
import { compare, connect, json, put } from "@quorate/client";
import { election, joinGroup, queue } from "@quorate/client/recipes";
import { type } from "arktype";

const Count = type({ n: "string.numeric.parse" });
const codec = json<typeof Count.inferIn | typeof Count.infer | type.errors>(Count);
await using store = connect(process.argv[2]!);
const key = store.key("count", codec);

async function assertCount(name: string, n: number): Promise<void> {
  assert.equal((await store.get(name)).value, `{"n":"${n}"}`);
  const { value } = await store.get(name, { codec: json(Count) });
  if (value instanceof type.errors) assert.fail(value.summary);
  assert.equal(value?.n satisfies number | undefined, n);
}

await key.create({ n: "1" });
await assertCount("count", 1);
await key.put({ n: "2" });
await assertCount("count", 2);
await key.update((old) => {
  if (old instanceof type.errors) assert.fail(old.summary);
  old.n = String(Number(old.n) + 1);
  return old;
});
await assertCount("count", 3);
await store
  .txn()
  .if(compare(key, "value", "=", { n: "3" }))
  .then(put(key, { n: "4" }))
  .commit();
await assertCount("count", 4);
await store.putAll({ count: { n: "5" } }, { codec });
await assertCount("count", 5);

const jobs = queue(store, "jobs", { codec });
await jobs.add({ n: "6" });
assert.deepEqual((await jobs.take()).value, { n: 6 });
const leadership = await election(store, "leader", { codec }).campaign({ n: "7" });
await leadership.proclaim({ n: "8" });
await assertCount(leadership.key, 8);
await joinGroup(store, "group", { id: "a", data: { n: "9" }, codec });
await assertCount("group/a", 9);

const timeout = store.key("timeout", json(type("number").pipe((seconds) => seconds * 1000)));
await timeout.put(2);
assert.equal((await timeout.get()).value, 2000);
