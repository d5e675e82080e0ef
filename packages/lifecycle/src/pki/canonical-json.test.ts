import assert from "node:assert/strict";
import { test } from "node:test";
import { canonicalJson } from "./canonical-json.ts";

// Stored signatures and digests depend on the expected texts in this file.

test("keys are sorted at every depth, and arrays keep their order", () => {
  const value = { b: [3, { z: null, y: true }, 1], a: { d: {}, c: [] } };
  assert.equal(canonicalJson(value), '{"a":{"c":[],"d":{}},"b":[3,{"y":true,"z":null},1]}');
});

test("array indexes come first in numeric order, and other keys follow by UTF-16 code unit", () => {
  const keys = ["\uff5e", "\u{1f511}", "\u00e9", "a", "_", "B", "1f", "10", "9", "01", "4294967295", ""];
  assert.equal(
    canonicalJson(Object.fromEntries(keys.map((key) => [key, 0]))),
    '{"9":0,"10":0,"":0,"01":0,"1f":0,"4294967295":0,"B":0,"_":0,"a":0,"\u00e9":0,"\u{1f511}":0,"\uff5e":0}',
  );
});

test("strings and numbers have their usual JSON form, and undefined fields are left out", () => {
  const value = { text: '"\\/\n\u0001\u00e9\ud800', numbers: [1798372800000, -0, 0.5, 1e21], absent: undefined };
  assert.equal(
    canonicalJson(value),
    '{"numbers":[1798372800000,0,0.5,1e+21],"text":"\\"\\\\/\\n\\u0001\u00e9\\ud800"}',
  );
});
