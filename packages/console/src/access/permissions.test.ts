/** Tests parsing and displaying key ranges. */
import assert from "node:assert/strict";
import { describe as group, it } from "node:test";
import { ALL_KEYS, combined, describe, type Permission, type RangeKind, rangeOf } from "./permissions.ts";

function granted(kind: RangeKind, text: string, rights: "r" | "w" | "rw"): Permission {
  return { ...rangeOf(kind, text)!, canRead: rights.includes("r"), canWrite: rights.includes("w") };
}

group("a range", () => {
  it("is described as it was typed", () => {
    for (const [kind, text] of [
      ["key", "/app/ключ"],
      ["prefix", "/app/"],
      ["prefix", "\\xffa"],
      ["from", "m"],
    ] as const) {
      assert.deepEqual(describe(rangeOf(kind, text)!), { kind, text });
    }
    assert.deepEqual(describe(rangeOf("range", "a", "c")!), { kind: "range", text: "a", end: "c" });
    assert.deepEqual(describe(rangeOf("all", "")!), { kind: "all" });
    assert.deepEqual(describe({ key: new Uint8Array(1), end: new Uint8Array(1) }), { kind: "all" });
  });

  it("may be typed as a prefix followed by an asterisk or dots", () => {
    for (const text of ["/app/*", "/app/…", "/app/..."]) {
      assert.deepEqual(describe(rangeOf("prefix", text)!), { kind: "prefix", text: "/app/" });
    }
    assert.deepEqual(describe(rangeOf("prefix", "/a\\x2a")!), { kind: "prefix", text: "/a*" });
    assert.deepEqual(rangeOf("prefix", "*"), ALL_KEYS);
  });

  it("is rejected if it is empty, or if its end is before its start", () => {
    assert.equal(rangeOf("prefix", ""), null);
    assert.equal(rangeOf("key", ""), null);
    assert.equal(rangeOf("range", "b", "a"), null);
  });
});

group("the permissions of several roles", () => {
  it("are shown without those that others include", () => {
    const app = granted("prefix", "/app/", "r");
    const key = granted("key", "/app/a", "r");
    const writable = granted("key", "/app/b", "rw");
    assert.deepEqual(combined([writable, key, app]), [app, writable]);
    assert.deepEqual(combined([app, ALL_KEYS, key, writable]), [ALL_KEYS]);
  });

  it("add up for the same range", () => {
    const [only, ...others] = combined([granted("prefix", "a", "r"), granted("prefix", "a", "w")]);
    assert.deepEqual([only?.canRead, only?.canWrite, others], [true, true, []]);
  });
});
