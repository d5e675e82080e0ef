import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { CodecError } from "../errors.ts";
import { bytes, type Codec, decodeValue, encodeValue, json, text } from "./codec.ts";

function throughStore<Value>(codec: Codec<Value>, value: Value): Value {
  return decodeValue(codec, encodeValue(codec, value, "key"), "key");
}

test("values survive a round trip", () => {
  for (const value of ["", "häß 🎄", "\ufeffwith a mark", "\0", "x".repeat(1_000_000)]) {
    assert.equal(throughStore(text, value), value);
  }
  for (const value of [null, false, "", 0, 1.5, [], { a: [{ b: null }] }]) {
    assert.deepEqual(throughStore(json<unknown>(), value), value);
  }
  assert.deepEqual(throughStore(bytes, Uint8Array.of(0, 255)), Uint8Array.of(0, 255));
});

test("a value that would not survive a round trip is rejected", () => {
  const refused: [unknown, RegExp][] = [
    [undefined, /the value for "key" cannot be stored: JSON has no undefined/],
    [() => 1, /JSON has no function/],
    [Number.NaN, /JSON has no NaN/],
    [10n, /BigInt/],
  ];
  for (const [value, message] of refused) {
    assert.throws(() => encodeValue(json<unknown>(), value, "key"), { name: "CodecError", message });
  }
  assert.throws(() => encodeValue(text, "\ud800", "key"), /half a surrogate pair/);
  assert.throws(() => encodeValue(text as Codec<unknown>, null, "key"), /expected a string, not null/);
  assert.throws(() => encodeValue(bytes as Codec<unknown>, "text", "key"), /expected a Uint8Array, not string/);
});

test("a codec error names the key, and never quotes the value", () => {
  const secret = Buffer.from("hunter2 is the password");
  for (const stored of [secret, Buffer.concat([secret, Buffer.of(0xff)])]) {
    assert.throws(
      () => decodeValue(json(), stored, "db/password"),
      (error: CodecError) => {
        assert.match(error.message, /^the value of "db\/password" is not what was expected: it is no/);
        assert.doesNotMatch(inspect(error), /hunter2/);
        return error instanceof CodecError;
      },
    );
  }
});

test("a schema check types the value or rejects it", () => {
  const port = json((stored) => {
    if (typeof stored !== "number") throw new Error("a port is a number");
    return stored;
  });
  const value: number = throughStore(port, 80);
  assert.equal(value, 80);
  assert.throws(() => decodeValue(port, Buffer.from('"80"'), "port"), /the value of "port" .*: a port is a number/);
});

test("a number that JSON would turn into null is refused at any depth", () => {
  assert.throws(() => json().encode({ rollout: { percent: Number.NaN } }), /JSON has no NaN/);
  assert.throws(() => json().encode([null, Number.POSITIVE_INFINITY]), /JSON has no Infinity/);
  assert.equal(String(json().encode({ percent: null })), '{"percent":null}');
});
