import assert from "node:assert/strict";
import { test } from "node:test";
import { RangeRequest, ResponseOp, TxnRequest, WatchResponse } from "@quorate/api/messages";
import { fromWire, toWire } from "./message-conversion.ts";

test("numbers may be given as text, and enums by name or number", () => {
  const given = { key: Buffer.from("a"), limit: "5", revision: 7, sort_order: "Descend", sort_target: 3 };
  assert.deepEqual(toWire(RangeRequest, given), {
    key: Buffer.from("a"),
    limit: 5,
    revision: 7,
    sortOrder: 2,
    sortTarget: 3,
  });
});

test("nested messages are converted, and null or unknown fields are dropped", () => {
  const compare = [{ key: Buffer.from("a"), result: "NotEqual", target: "Lease", lease: "7587822556486125056" }];
  const given = { compare, success: [{ request_put: { ignore_value: true, lease: null } }], unheard: 1 };
  assert.deepEqual(toWire(TxnRequest, given), {
    compare: [{ key: Buffer.from("a"), result: 3, target: 4, lease: 7587822556486125056n }],
    success: [{ requestPut: { ignoreValue: true } }],
  });
});

test("a non-numeric string or an unknown enum name is rejected, naming the field", () => {
  assert.throws(
    () => toWire(RangeRequest, { limit: "many" }),
    /^ClientRuntimeError: limit is many, not a whole number$/,
  );
  assert.throws(
    () => toWire(RangeRequest, { sort_order: "Up" }),
    /sort_order is "Up", not one of "None", "Ascend", "Descend"/,
  );
});

test("responses have every field, and name the oneof case that is set", () => {
  const response = fromWire(ResponseOp, {
    ...ResponseOp.zero(),
    responsePut: { header: undefined, prevKv: undefined },
  });
  assert.deepEqual(response, { response: "response_put", response_put: { header: null, prev_kv: null } });
  const { events, compact_revision, canceled } = fromWire(WatchResponse, {
    ...WatchResponse.zero(),
    compactRevision: 9,
    events: [{ type: 1, kv: undefined, prevKv: undefined }],
  }) as Record<string, unknown>;
  assert.deepEqual([events, compact_revision, canceled], [[{ type: "Delete", kv: null, prev_kv: null }], "9", false]);
});
