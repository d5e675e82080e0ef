import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { z } from "zod";
import type { Store } from "../store.ts";
import { FakeStore } from "../testing/fake-store.ts";
import { put } from "../txn/operation.ts";
import { type Codec, json } from "./codec.ts";

const STORED = '{"pool":1,"region":"eu","servers":[{"zone":"a"}]}';
const NEXT = { pool: 2, servers: [{}] };

function newSchema() {
  return z.object({ pool: z.number(), servers: z.array(z.object({})).optional() });
}

/** Returns the warnings of `use`, on a store whose key "k" has `stored`, and which accepts every write. */
async function warningsOf(t: TestContext, stored: string, use: (store: Store) => Promise<unknown>): Promise<string[]> {
  const warn = t.mock.method(process, "emitWarning", () => {});
  const { cluster, store } = new FakeStore();
  cluster.write({ k: stored });

  const { call } = cluster;
  const accept = async (method: { path: string }, request: object): Promise<unknown> => {
    if (method.path.endsWith("/Range")) return call(method as never, request, {});
    return { header: cluster.header(), succeeded: true, responses: [{ responsePut: {} }], TTL: 60 };
  };
  Object.assign(cluster, { call: accept });

  await use(store);
  warn.mock.restore();
  return warn.mock.calls.map((each) => String(each.arguments[0]));
}

const WRITES: Record<string, (store: Store, codec: Codec<unknown>) => Promise<unknown>> = {
  "a put": (store, codec) => store.put("k", NEXT, { codec }),
  "a put with ifRevision": (store, codec) => store.put("k", NEXT, { codec, ifRevision: 2 }),
  "a put with a ttl": (store, codec) => store.put("k", NEXT, { codec, ttl: "1m" }),
  putAll: (store, codec) => store.putAll({ k: NEXT }, { codec }),
  "a transaction": (store, codec) =>
    store
      .txn()
      .then(put("k", NEXT, { codec }))
      .commit(),
};

for (const [kind, write] of Object.entries(WRITES)) {
  test(`${kind} warns once of the fields that its schema stripped from a read`, async (t) => {
    const schema = newSchema();
    const warnings = await warningsOf(t, STORED, async (store) => {
      for (let round = 0; round < 2; round++) {
        await store.get("k", { codec: json(schema) });
        await write(store, json(schema));
      }
    });
    assert.equal(warnings.length, 1);
    assert.match(warnings[0]!, /^put\(\) of "k" drops the stored "region", "servers\[\]\.zone", which/);
  });
}

test("a list counts as a read, and a function as a schema", async (t) => {
  const codec = json(newSchema().parse);
  const warnings = await warningsOf(t, STORED, async (store) => {
    for (const { key, value } of await store.getAll("", { codec })) await store.put(key, value, { codec });
  });
  assert.equal(warnings.length, 1);
});

test("no write warns that drops nothing of what was hidden from the program", async (t) => {
  const codec = json<unknown>(newSchema());
  const warnings = await warningsOf(t, STORED, async (store) => {
    const key = store.key("k", codec);
    await key.put(NEXT);

    await key.get();
    await store.put("another", NEXT, { codec });
    await store.namespace("another/").put("k", NEXT, { codec });
    await key.create(NEXT);
    await key.update(() => NEXT);
    await key.put({ pool: 2, region: "us" });
  });
  assert.deepEqual(warnings, []);
});

test("a schema that renames a field does not warn when its input is written", async (t) => {
  const codec = json<unknown>(z.object({ size: z.number() }).transform(({ size }) => ({ pool: size })));
  const warnings = await warningsOf(t, '{"size":1}', async (store) => {
    await store.get("k", { codec });
    await store.put("k", { size: 2 }, { codec });
  });
  assert.deepEqual(warnings, []);
});
