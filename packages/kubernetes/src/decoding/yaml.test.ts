import assert from "node:assert/strict";
import { test } from "node:test";
import { property } from "@quorate/platform/testing";
import { parse } from "yaml";
import { trickyValue } from "./testing/tricky-values.ts";
import { inlineOf, yamlOf } from "./yaml.ts";

test("YAML is laid out as kubectl's", () => {
  const object = {
    spec: { ports: [{ port: 80, names: ["a", ["b"]] }], none: [], empty: {}, nothing: null, big: 2n ** 60n },
    data: { a10: "on", a9: "0755", B: "*", "a.b": "one\n\ntwo\n", c: "one\ntwo", d: "10.0.0.1", e: "\x1b[2J\u009b" },
  };
  const expected = String.raw`data:
  B: '*'
  a.b: |
    one

    two
  a9: "0755"
  a10: "on"
  c: |-
    one
    two
  d: 10.0.0.1
  e: "\u001b[2J\u009b"
spec:
  big: 1152921504606846976
  empty: {}
  none: []
  nothing: null
  ports:
  - names:
    - a
    - - b
    port: 80
`;
  assert.equal(yamlOf(object), expected);
});

property("YAML and inline JSON are read back as the same value, and have no control characters", (round) => {
  for (const random of round.cases(150)) {
    const value = { x: trickyValue(random) };
    const [yaml, inline] = [yamlOf(value), inlineOf(value)];
    assert.deepEqual(parse(yaml), value, yaml);
    assert.deepEqual(JSON.parse(inline), value);
    assert.doesNotMatch(yaml, /[^\P{Cc}\n\t]|\u202e/u);
    assert.doesNotMatch(inline, /[\p{Cc}\u202e]/u);
  }
});
