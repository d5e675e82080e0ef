import assert from "node:assert/strict";
import { test } from "node:test";
import { ChunkedBody } from "./chunked-body.ts";

/** Decodes `text`, delivered in fragments of `partBytes`. Returns null if its chunks are malformed. */
function read(text: string, partBytes = text.length, body = new ChunkedBody()): string | null {
  const bytes = Buffer.from(text, "latin1");
  let data = "";
  for (let start = 0; start < bytes.length; start += partBytes) {
    const part = bytes.subarray(start, start + partBytes);
    for (let at = 0; at < part.length && !body.isDone;) {
      at = body.read(part, at);
      if (at < 0) return null;
      data += part.toString("latin1", body.pieceStart, body.pieceEnd);
    }
  }
  return data;
}

const WHOLE = "00000005\r\nhello\r\n6;name=value\r\n, worl\r\n1\r\nd\r\n00\r\nX-Trailer: of\r\nX-Another: one\r\n\r\n";

test("the data and the end of the body are decoded however the bytes are split", () => {
  for (let partBytes = 1; partBytes <= WHOLE.length; partBytes++) {
    const body = new ChunkedBody();
    assert.equal(read(WHOLE, partBytes, body), "hello, world", `in parts of ${partBytes}`);
    assert.ok(body.isDone);
  }
});

test("what follows the end does not belong to the body", () => {
  assert.equal(read(`${WHOLE}5\r\nmore!\r\n`), "hello, world");
});

test("the body is not complete until the trailers are", () => {
  for (let cut = 0; cut < WHOLE.length; cut++) {
    const body = new ChunkedBody();
    read(WHOLE.slice(0, cut), 7, body);
    assert.ok(!body.isDone, `cut at ${cut}`);
  }
});

test("line ends and digits inside the data are data", () => {
  assert.equal(read("8\r\n\r\n0\r\n\r\n5\r\n0\r\n\r\n", 3), "\r\n0\r\n\r\n5");
});

test("chunk sizes may be written in either case", () => {
  for (const size of ["1A", "1a"]) assert.equal(read(`${size}\r\n${"x".repeat(26)}\r\n0\r\n\r\n`), "x".repeat(26));
});

test("an endless body may have any number of chunk extensions, but not much more extension than data", () => {
  assert.equal(read("a;b=c\r\n0123456789\r\n".repeat(10_000))?.length, 100_000);
  assert.equal(read(`1;${"b".repeat(1000)}\r\n0\r\n`.repeat(20)), null);
});

for (const [problem, text] of [
  ["LF without CR", "5\nhello\r\n"],
  ["CR without LF", "5\rhello"],
  ["a chunk without a size", "\r\n"],
  ["a size that is no number", "x\r\n"],
  ["a negative size", "-1\r\n"],
  ["a blank before the size", " 1\r\n"],
  ["an extension without a size", ";a=b\r\n"],
  ["a chunk that is too large", "10000000000000\r\n"],
  ["a chunk that is longer than it said", "1\r\nab\r\n"],
  ["a long extension", `1;${"a".repeat(20_000)}`],
  ["many trailers", `0\r\n${"a: b\r\n".repeat(4000)}`],
] as const) {
  test(`${problem} is rejected`, () => {
    for (const partBytes of [1, text.length]) assert.equal(read(text, partBytes), null);
  });
}
