import assert from "node:assert/strict";
import { test } from "node:test";
import { caSourceFor } from "./recovered-ca.ts";

const ca = (name: string, hasKey: boolean) => ({ exists: name !== "", hasKey, fingerprint: Buffer.from(name) });

test("a new machine takes the first CA key among the copies, and a learner only the key of its own CA", () => {
  const copies = [ca("old", false), ca("other", true), ca("old", true)];
  assert.deepEqual(caSourceFor(ca("", false), copies, true), { kind: "copy", from: copies[1] });
  assert.deepEqual(caSourceFor(ca("old", false), copies, true), { kind: "copy", from: copies[2] });
});

test("a CA is created only if neither a copy nor a voter has the old key", () => {
  assert.equal(caSourceFor(ca("old", false), [ca("other", true)], true).kind, "voter");
  assert.equal(caSourceFor(ca("old", false), [ca("other", true)], false).kind, "create");
});
