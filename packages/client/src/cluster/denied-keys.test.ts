import assert from "node:assert/strict";
import { test } from "node:test";
import { ERRORS } from "@quorate/api";
import type { Init } from "@quorate/api/messages";
import { AccessError } from "../errors.ts";
import { type KeySelection, KeySpace } from "../keys/key-space.ts";
import { deniedKeysText, withDeniedRequest } from "./denied-keys.ts";
import { deleteRange, leaseRevoke, type Method, put, range, txn } from "./rpc-methods.ts";

function denied<Request extends object>(method: Method<Request, object>, request: Init<Request>): string {
  const error = new AccessError(ERRORS.PermissionDenied.message, { code: "PERMISSION_DENIED" });
  return deniedKeysText(withDeniedRequest(error, method, method.request.encode(request))).replace(
    "the request would ",
    "",
  );
}

const key = (name: string): Buffer => Buffer.from(name, "latin1");

test("a denied read names its key, prefix or range, with the namespace", () => {
  const cases: [string, KeySelection, string][] = [
    ["pay/", { key: "a" }, 'read "pay/a"'],
    ["pay/", "jobs/", 'read the prefix "pay/jobs/"'],
    ["pay/", "", 'read the prefix "pay/"'],
    ["", "", "read all keys"],
    ["", { from: "a", to: "c" }, 'read the keys from "a" to "c"'],
    ["", { from: "a" }, 'read the keys from "a" on'],
  ];
  for (const [namespace, selection, expected] of cases) {
    assert.equal(denied(range, new KeySpace(namespace).range(selection)), expected);
  }
});

test("a denied write names its key as printable text of a limited length, and never its value", () => {
  assert.equal(denied(put, { key: key("a\x1b[2J\n\xff"), value: key("secret") }), 'write "a\\x1b[2J\\n\\xff"');
  assert.equal(denied(put, { key: key("k".repeat(5000)) }), `write "${"k".repeat(200)}"...`);
  assert.equal(denied(deleteRange, { key: key("a"), prevKv: true }), 'read and write "a"');
});

test("a denied transaction names its lowest and highest keys, from all its branches", () => {
  const puts = [..."cdef"].map((name) => ({ requestPut: { key: key(name), value: key("secret") } }));
  const nested = { requestTxn: { success: [{ requestRange: { key: key("a") } }] } };
  const compare = [{ key: key("f"), value: key("secret") }];

  assert.equal(denied(txn, { compare, failure: [nested] }), 'read "a", read "f"');
  assert.equal(denied(txn, { success: puts.slice(0, 3) }), 'write "c", write "d", write "e"');
  assert.equal(
    denied(txn, { compare, success: puts, failure: [nested] }),
    'read "a", write "c", write "e", read and write "f", and use 1 more between them',
  );
});

test("a denied request without keys keeps the member's text", () => {
  assert.deepEqual([denied(txn, {}), denied(leaseRevoke, { ID: 1n })], ["", ""]);
});
