import assert from "node:assert/strict";
import { test } from "node:test";
import { KeyValue, type RangeResponse, ResponseHeader } from "@quorate/api/messages";
import { Printer } from "../../command/result-printer.ts";
import { getResult } from "./key-value.ts";
import { batchesIn, encodePage, isWholeRange, piecesOf } from "./paged-range.ts";

function responseOf(count: number): RangeResponse {
  const value = Buffer.from("[{}]\xff", "latin1");
  const kvs = Array.from({ length: count }, (_, i) => ({ ...KeyValue.zero(), key: Buffer.from(`k${i}`), value }));
  return { header: { ...ResponseHeader.zero(), revision: 7 }, kvs, more: count === 1, count };
}

for (const format of ["simple", "fields", "json", "protobuf"]) {
  test(`pages print the same bytes as one response: ${format}`, () => {
    for (const response of [0, 1, 700].map(responseOf)) {
      const whole: Uint8Array[] = [];
      const printer = new Printer(format, false, (bytes) => whole.push(bytes));
      printer.print(getResult(response));

      const { kvs } = response;
      const paged = { ...response, kvs: kvs.slice(0, 8), laterPages: [kvs.slice(8), []].map(encodePage) };
      const batches = batchesIn(paged);
      const pieces = Array.from(piecesOf(paged, batches, printer), (piece) => Buffer.from(piece));
      assert.deepEqual(Buffer.concat(pieces), Buffer.concat(whole));
    }
  });
}

test("a request that pages would answer differently is not read in pages", () => {
  const range = { key: Buffer.from("a"), rangeEnd: Buffer.from("b") };
  assert.ok(isWholeRange({ ...range, revision: 5, keysOnly: true }));

  for (const option of [{ limit: 1 }, { sortOrder: 2 }, { sortTarget: 1 }, { minModRevision: 1 }]) {
    assert.ok(!isWholeRange({ ...range, ...option }));
  }
});
