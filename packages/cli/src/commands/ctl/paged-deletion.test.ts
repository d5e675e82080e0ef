import assert from "node:assert/strict";
import { test } from "node:test";
import { DeleteRangeResponse, KeyValue, ResponseHeader } from "@quorate/api/messages";
import { MalformedMessage } from "@quorate/protobuf";
import { Printer } from "../../command/result-printer.ts";
import { deleteResult } from "./key-value.ts";
import { deletePiecesOf, splitIntoPages } from "./paged-deletion.ts";

function responseOf(deleted: number, value: Buffer): DeleteRangeResponse {
  const prevKvs = Array.from({ length: deleted }, (_, i) => ({ ...KeyValue.zero(), key: Buffer.from(`k${i}`), value }));
  return { header: { ...ResponseHeader.zero(), revision: 7 }, deleted, prevKvs };
}

for (const format of ["simple", "fields", "json", "protobuf"]) {
  test(`the pieces of a delete print the same bytes as one response: ${format}`, () => {
    const value = Buffer.from("[{}]\xff", "latin1");
    const withoutKeys = { ...responseOf(3, value), prevKvs: [] };

    for (const response of [withoutKeys, ...[0, 1, 700, 10_000].map((count) => responseOf(count, value))]) {
      const whole: Uint8Array[] = [];
      const printer = new Printer(format, false, (bytes) => whole.push(bytes));
      printer.print(deleteResult(response));

      const paged = splitIntoPages(DeleteRangeResponse.encode(response));
      const pieces = Array.from(deletePiecesOf(paged, printer), (piece) => Buffer.from(piece));
      assert.deepEqual(Buffer.concat(pieces), Buffer.concat(whole));
    }
  });
}

test("large values are printed a few at a time", () => {
  const printer = new Printer("simple", false, () => {});
  const paged = splitIntoPages(DeleteRangeResponse.encode(responseOf(50, Buffer.alloc(100_000))));
  const pieces = Array.from(deletePiecesOf(paged, printer));
  assert.ok(pieces.every(({ length }) => length < 400_000));
});

test("the keys stay in the response's buffer, and the other fields are found behind them too", () => {
  const { header, deleted, prevKvs } = responseOf(50, Buffer.alloc(100_000));
  const parts = [DeleteRangeResponse.encode({ prevKvs }), DeleteRangeResponse.encode({ header, deleted })];
  const bytes = Buffer.concat(parts);

  const { pages, ...rest } = splitIntoPages(bytes);
  assert.deepEqual(rest, { header, deleted, prevKvs: [] });
  assert.ok(pages!.every(({ buffer }) => buffer === bytes.buffer));

  assert.throws(() => splitIntoPages(bytes.subarray(0, 1000)), MalformedMessage);
});
