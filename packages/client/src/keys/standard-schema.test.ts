import assert from "node:assert/strict";
import { test } from "node:test";
import { type } from "arktype";
import * as valibot from "valibot";
import { z } from "zod";
import { CodecError } from "../errors.ts";
import { type Codec, decodeValue, encodeValue, json } from "./codec.ts";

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

test("a schema may normalize what is written, but not change it at each read", () => {
  assert.equal(String(json(z.string().trim()).encode(" a ")), '" a "');
  assert.equal(String(json(z.object({ n: z.number().default(1) })).encode({} as never)), "{}");
  const toMs = json(z.number().transform((seconds) => seconds * 1000));
  assert.throws(() => toMs.encode(toMs.decode(Buffer.from("1"))), /only for reading/);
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
