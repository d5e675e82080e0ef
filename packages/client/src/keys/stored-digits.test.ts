import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { CodecError } from "../errors.ts";
import { type Codec, encodeUpdate, json } from "./codec.ts";

/** Three IDs that JavaScript reads as one number. */
const A = "1234567890123456789";
const B = "1234567890123456790";
const C = "1234567890123456791";

type Row = Record<string, unknown>;

function updated<Value = Row>(stored: string, change: (old: Value) => unknown, codec: Codec<unknown> = json()): string {
  const bytes = Buffer.from(stored);
  return String(encodeUpdate(codec, bytes, change(codec.decode(bytes) as Value), "k"));
}

test("an untouched number keeps its digits, whether a schema declares it, passes it or strips it", () => {
  const codecs: Codec<unknown>[] = [
    json(),
    json((stored) => stored),
    json(z.looseObject({ seats: z.number() })),
    json(z.object({ seats: z.number() })),
  ];
  for (const number of ["9007199254740993", "0.12345678901234567890123", "1.0", "1E3", "-0", `1${"0".repeat(30)}`]) {
    const stored = (seats: number): string => `{"seats":${seats},"id":${number}}`;
    for (const codec of [...codecs, json<unknown>(z.object({ seats: z.number(), id: z.number() }))]) {
      assert.equal(
        updated(stored(1), (old) => ({ ...old, seats: 2 }), codec),
        stored(2),
      );
    }
  }
  assert.equal(
    updated('{"a":1e999,"b":null}', (old) => old, json<unknown>(z.object({}))),
    '{"a":1e999,"b":null}',
  );
  assert.equal(
    updated(A, (old) => old),
    A,
  );
});

test("a long number keeps its digits where it is moved or copied, and a short one gives them to no other field", () => {
  assert.equal(
    updated(`{"id":${A}}`, ({ id }) => ({ ids: [id, id] })),
    `{"ids":[${A},${A}]}`,
  );
  const price = "99.99999999999999999999";
  assert.equal(
    updated(`{"price":${price}}`, (old) => ({ ...old, n: 100 })),
    `{"price":${price},"n":100}`,
  );
  assert.equal(
    updated("[1,1.0,2.50]", (old) => old),
    "[1,1.0,2.50]",
  );
});

test("a number that is changed, or written as raw JSON, has its new digits", () => {
  assert.equal(
    updated(`{"id":${A}}`, () => ({ id: 7 })),
    '{"id":7}',
  );
  const stripping = json<unknown>(z.object({ id: z.number() }));
  assert.equal(
    updated(`{"id":${A},"x":1}`, () => ({ id: JSON.rawJSON(B) }), stripping),
    `{"id":${B},"x":1}`,
  );
});

test("IDs that read the same follow their objects", () => {
  const [a, b, c] = [`{"id":${A},"n":1}`, `{"id":${B},"n":2}`, `{"id":${C},"n":3}`];
  const after = (change: (old: Row[]) => unknown): string => updated(`[${a},${b},${c}]`, change);
  assert.equal(
    after((old) => old.toReversed()),
    `[${c},${b},${a}]`,
  );
  assert.equal(
    after((old) => old.slice(2)),
    `[${c}]`,
  );
  assert.equal(
    after((old) => old.with(1, { ...old[1], n: 9 })),
    `[${a},{"id":${B},"n":9},${c}]`,
  );

  const stored = (n: number): string => `{"owner":${A},"parent":${C},"item":{"id":${B},"n":${n}}}`;
  assert.equal(
    updated<{ item: Row }>(stored(1), (old) => ({ ...old, item: { ...old.item, n: 2 } })),
    stored(2),
  );
});

test("an update is refused if nothing tells such IDs apart", () => {
  const refusal = { constructor: CodecError, message: /several stored numbers are rounded/ };
  assert.throws(() => updated<number[]>(`[${A},${B}]`, (old) => old.slice(1)), refusal);
  const pair = `{"primary":${A},"standby":${B}}`;
  assert.throws(() => updated(pair, ({ standby }) => ({ primary: standby, standby: null })), refusal);
  const nested = `{"primary":{"id":${A}},"standby":${B}}`;
  assert.throws(() => updated(nested, ({ standby }) => ({ primary: { id: standby } })), refusal);
  const rows = `[{"id":${A},"n":1},{"id":${B},"n":2}]`;
  assert.throws(() => updated<Row[]>(rows, (old) => old.toReversed().map((row) => ({ ...row, n: 0 }))), refusal);
  assert.throws(() => updated<Row[]>(rows, (old) => [{ ...old[1], n: 0 }]), refusal);
});
