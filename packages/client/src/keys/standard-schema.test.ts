import assert from "node:assert/strict";
import { test } from "node:test";
import { type } from "arktype";
import * as valibot from "valibot";
import { z } from "zod";
import { CodecError } from "../errors.ts";
import { ContendedStore } from "../testing/fake-store.ts";
import { type Codec, checkUpdate, decodeValue, encodeValue, json } from "./codec.ts";

const CODECS = {
  Zod: json(z.object({ limits: z.object({ port: z.number() }) })),
  Valibot: json(valibot.object({ limits: valibot.object({ port: valibot.number() }) })),
  ArkType: json(type({ limits: { port: "number" } })),
};

for (const [library, codec] of Object.entries(CODECS)) {
  test(`a schema of ${library} gives the type, and checks reads and writes`, () => {
    const read = decodeValue(codec, encodeValue(codec, { limits: { port: 80 } }, "k"), "k");
    assert.equal(read.limits.port satisfies number, 80);
    const refusal = { constructor: CodecError, message: /^the value .*"k".*: limits\.port\b/ };
    // @ts-expect-error: the port is a number
    assert.throws(() => encodeValue(codec, { limits: { port: "80" } }, "k"), refusal);
    assert.throws(() => decodeValue(codec, Buffer.from('{"limits":{}}'), "k"), refusal);
  });
}

test("a write is checked as it will be read, so that JSON cannot make it unreadable", () => {
  const date = new Date(0);
  assert.throws(() => json(z.date()).encode(date), /expected date/);
  assert.throws(() => json(valibot.array(valibot.number())).encode([Number.POSITIVE_INFINITY]), /^TypeError: 0: /);
  const coerced: Codec<Date> = json(z.coerce.date());
  assert.deepEqual(coerced.decode(coerced.encode(date)), date);
});

test("a schema may normalize what is written", () => {
  assert.equal(String(json(z.string().trim()).encode(" a ")), '" a "');
  assert.equal(String(json(z.object({ n: z.number().default(1) })).encode({} as never)), "{}");
  checkUpdate(json(z.string().trim()), Buffer.from('" a "'), " b ", "k");
});

const PARSERS = {
  Zod: z.object({ n: z.string().transform(Number) }),
  Valibot: valibot.object({ n: valibot.pipe(valibot.string(), valibot.transform(Number)) }),
  ArkType: type({ n: "string.numeric.parse" }),
};

for (const [library, schema] of Object.entries(PARSERS)) {
  test(`a transforming schema of ${library} stores its input, and refuses an output that it could not read`, () => {
    const codec = json<{ n: string | number }>(schema);
    const stored = codec.encode({ n: "5" });
    assert.equal(String(stored), '{"n":"5"}');
    assert.equal(json(schema).decode(stored).n satisfies number, 5);
    checkUpdate(codec, stored, { n: "6" }, "k");
    assert.throws(() => codec.encode({ n: 5 }), /^TypeError: n\b.*string/);
  });
}

test("a schema's output need not be JSON", () => {
  for (const output of [5n, undefined, new Set([5])]) {
    const codec = json<unknown>(z.string().transform(() => output));
    assert.equal(codec.decode(codec.encode("5")), output);
    checkUpdate(codec, codec.encode("5"), "6", "k");
  }
});

test("a schema that would transform its output again is written with a warning, and updated only with its stored input", (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  const toMs = (seconds: number): number => seconds * 1000;
  for (const schema of [
    z.number().transform(toMs),
    valibot.pipe(valibot.number(), valibot.transform(toMs)),
    type("number").pipe(toMs),
    type("number <= 3600").pipe(toMs),
  ]) {
    const codec = json<number>(schema);
    const stored = codec.encode(1);
    assert.equal(codec.decode(stored), 1000);
    const refusal = { constructor: CodecError, message: /once more at each update/ };
    assert.throws(() => checkUpdate(codec, stored, 1000, "k"), refusal);
    assert.throws(() => checkUpdate(codec, stored, 1001, "k"), refusal);
    assert.throws(() => checkUpdate(codec, stored, 2, "k"), refusal);
    checkUpdate(codec, stored, 1, "k");
    assert.throws(() => checkUpdate(codec, null, 1, "k"), refusal);
  }
  assert.equal(warn.mock.callCount(), 1);
});

test("a field is not transformed twice because the schema refuses the output of another", () => {
  const others = [
    z.string().transform(Number),
    z.string().transform(BigInt),
    z.string().transform((text) => text.split(",")),
    z.enum(["1", "2"]).transform((digit) => `level ${digit}`),
  ];
  const schemas = [
    type({ n: "string.numeric.parse", t: type("number").pipe((s) => s * 1000) }),
    ...others.map((n) => z.object({ n, t: z.number().transform((s) => Math.min(s * 1000, 60_000)) })),
  ];
  for (const schema of schemas) {
    const update = (t: number) =>
      checkUpdate(json<unknown>(schema), Buffer.from('{"n":"1","t":2}'), { n: "2", t }, "k");
    for (const t of [3, 2000, 2001]) assert.throws(() => update(t), /transform t once more/);
    update(2);
  }
});

test("an update may rely on a schema that sorts, but not on one that appends", () => {
  const update = (change: (list: number[]) => number[]) =>
    checkUpdate(json(z.array(z.number()).transform(change)), Buffer.from("[2]"), [2, 1], "k");
  update((list) => list.toSorted());
  assert.throws(() => update((list) => [...list, 1]), /once more/);
});

test("an asynchronous schema is refused, and a function checks only reads", () => {
  assert.throws(() => json(z.number().refine(async () => true)).encode(1), /asynchronous/);
  const codec = json(z.number().min(5).parse);
  assert.throws(() => codec.decode(codec.encode(1)), z.ZodError);
});

test("a message has three issues, and the cause has all", () => {
  assert.throws(
    () => json(z.array(z.number())).decode(Buffer.from('["","","","",""]')),
    ({ message, cause }: Error) => /^0: .*; 1: .*; 2: .*; 2 more$/.test(message) && (cause as unknown[]).length === 5,
  );
});

/** Returns the JSON that is stored after an update of `stored` through `codec`. */
async function afterUpdate<Value>(
  codec: Codec<Value>,
  stored: unknown,
  change: (old: Value) => Value,
): Promise<unknown> {
  const fake = new ContendedStore();
  const store = fake.connected();
  const run = async (): Promise<unknown> => {
    await store.key("k", json()).create(stored);
    await store.key("k", codec).update(change);
    return (await store.key("k", json()).get()).value;
  };
  const [result] = await Promise.all([run(), fake.passes(100)]);
  return result;
}

for (const [library, codec] of Object.entries({
  Zod: CODECS.Zod,
  Valibot: CODECS.Valibot,
  ArkType: json(type({ limits: { port: "number" } }).onDeepUndeclaredKey("delete")),
  "a function": json(z.object({ limits: z.object({ port: z.number() }) }).parse),
})) {
  test(`an update keeps the fields that ${library} strips, at any depth`, async () => {
    const stored = (port: number) => ({ region: "eu", limits: { port, burst: [1] } });
    assert.deepEqual(await afterUpdate(codec, stored(1), () => ({ limits: { port: 2 } })), stored(2));
  });
}

test("an update deletes a field that it saw, and keeps one of any name that it did not", async () => {
  const codec = json(z.object({ tls: z.object({}).optional() }));
  const odd = JSON.parse('{"__proto__":{"a":1},"constructor":2}');
  assert.deepEqual(await afterUpdate(codec, { ...odd, tls: { ca: "x" } }, () => ({})), odd);
});

test("stripped fields follow their element of an array, or the update is refused", async () => {
  const codec = json(z.array(z.object({ name: z.string(), port: z.number() })));
  const a = { name: "a", port: 1, zone: "x" };
  const b = { name: "b", port: 1, zone: "y" };
  const c = { name: "c", port: 1 };
  assert.deepEqual(await afterUpdate(codec, [a, b], (old) => [c, ...old.reverse()]), [c, b, a]);
  assert.deepEqual(await afterUpdate(codec, [a, b], () => [{ name: "b", port: 2 }]), [{ ...b, port: 2 }]);

  await assert.rejects(
    afterUpdate(codec, [a, b], (old) => old.with(0, c)),
    { constructor: CodecError, message: /"k" cannot preserve "\[\]\.zone"/ },
  );
});

test("a field that the schema migrates does not come back to undo an update", async () => {
  const fields = z.object({ size: z.number(), pool: z.number() }).partial();
  const codec = json(fields.transform(({ size, pool }) => ({ pool: size ?? pool })));
  assert.deepEqual(await afterUpdate(codec, { size: 1, region: "eu" }, () => ({ pool: 2 })), { pool: 2, region: "eu" });
});

test("an update refuses to lose the stripped fields of a part that the schema renames or unwraps", async () => {
  const fields = z.object({ db_conf: z.object({ pool: z.number(), tls: z.boolean().optional() }) });
  const stored = { db_conf: { pool: 1, tls: true, region: "eu" } };
  type Reshape = (all: z.infer<typeof fields>) => unknown;
  const reshapes: Reshape[] = [(all) => ({ db: all.db_conf }), (all) => all.db_conf, (all) => JSON.stringify(all)];
  for (const reshape of reshapes) {
    const updating = afterUpdate(json(fields.transform(reshape)), stored, () => ({ db_conf: { pool: 2 } }));
    await assert.rejects(updating, /cannot preserve "db_conf\.region", which/);
  }
});

test("a field that an update deletes does not come back because the schema's output hides it", async () => {
  const tokens = z.record(z.string(), z.string()).transform((all) => ({ all, toJSON: () => "redacted" }));
  const codec = json<unknown>(z.object({ tokens }));
  const next = { tokens: { a: "1" } };
  await assert.rejects(
    afterUpdate(codec, { tokens: { a: "1", b: "2" } }, () => next),
    /"tokens\.b".*put\(\)/,
  );
});

test("stripped fields follow an element to another array, or the update is refused", async () => {
  const tasks = z.array(z.object({ id: z.number().optional(), text: z.string() }));
  const codec = json(z.object({ pending: tasks, done: tasks }));
  const move = (task: object, edit: object) =>
    afterUpdate(codec, { pending: [task], done: [] }, (old) => ({
      pending: [],
      done: [{ ...old.pending[0]!, ...edit }],
    }));

  const task = { text: "a", by: "ann" };
  assert.deepEqual(await move(task, {}), { pending: [], done: [task] });
  assert.deepEqual(await move({ ...task, id: 1 }, { text: "b" }), {
    pending: [],
    done: [{ id: 1, text: "b", by: "ann" }],
  });

  await assert.rejects(move(task, { text: "b" }), /cannot preserve/);
});

test("swapped objects never get each other's stripped fields", async () => {
  const server = z.object({ id: z.number().optional(), host: z.string() });
  const codec = json(z.object({ primary: server, standby: server }));
  const swap = (primary: object, standby: object) =>
    afterUpdate(codec, { primary, standby }, (old) => ({ primary: old.standby, standby: old.primary }));

  const a = { host: "a", zone: "x" };
  const b = { host: "b", zone: "y" };
  assert.deepEqual(await swap({ ...a, id: 1 }, { ...b, id: 2 }), {
    primary: { ...b, id: 2 },
    standby: { ...a, id: 1 },
  });
  const edited = await afterUpdate(codec, { primary: a, standby: b }, (old) => ({ ...old, standby: { host: "a" } }));
  assert.deepEqual(edited, { primary: a, standby: { ...b, host: "a" } });

  await assert.rejects(swap(a, b), /"primary.zone", "standby.zone"/);
});

test("stripped fields pass neither to a replacement with another ID, nor to a swapped namesake", async () => {
  const withId = json(z.object({ primary: z.object({ id: z.number() }) }));
  const replacement = { primary: { id: 2 } };
  await assert.rejects(
    afterUpdate(withId, { primary: { id: 1, zone: "x" } }, () => replacement),
    /cannot preserve/,
  );

  const server = z.object({ name: z.string(), host: z.string() });
  const a = { name: "db", host: "a", zone: "x" };
  const b = { name: "db", host: "b", zone: "y" };
  const swapped = await afterUpdate(json(z.object({ a: server, b: server })), { a, b }, (old) => ({
    a: old.b,
    b: old.a,
  }));
  assert.deepEqual(swapped, { a: b, b: a });
});
