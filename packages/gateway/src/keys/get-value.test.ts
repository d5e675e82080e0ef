import assert from "node:assert/strict";
import { test } from "node:test";
import { byteRangeOf, contentTypeOf } from "./get-value.ts";

test("the Range header selects the right bytes of a value", () => {
  for (const [header, size, expected] of [
    [undefined, 10, "whole"],
    ["bytes=0-3", 10, [0, 4]],
    ["bytes=3-3", 10, [3, 4]],
    ["bytes=3-", 10, [3, 10]],
    ["bytes=3-99", 10, [3, 10]],
    ["bytes=-3", 10, [7, 10]],
    ["bytes=-99", 10, [0, 10]],
    ["bytes=10-", 10, "none"],
    ["bytes=-0", 10, "none"],
    ["bytes=0-", 0, "none"],
    ["bytes=-1", 0, "whole"],
    ["bytes=4-3", 10, "whole"],
    ["bytes=0-1,3-4", 10, "whole"],
    ["bytes=-", 10, "whole"],
    ["lines=1-2", 10, "whole"],
  ] as const) {
    const range = byteRangeOf(header, size);
    assert.deepEqual(typeof range === "string" ? range : [range.start, range.end], expected, `${header} of ${size}`);
  }
});

test("a value's content type is detected from its bytes", () => {
  const text = "text/plain; charset=utf-8";
  const bytes = "application/octet-stream";
  for (const [value, expected] of [
    ["", text],
    ["hello\n", text],
    ["Grüße 🌍", text],
    ["\x1b[31mred\x1b[0m", text],
    ["42", text],
    ["<!doctype html><script>alert(1)</script>", text],
    ['<svg xmlns="http://www.w3.org/2000/svg" onload="alert(1)"/>', text],
    ['{"a": [1]}', "application/json"],
    ["\n[]", "application/json"],
    ["[server]\nport = [1]", text],
    [`["${"x".repeat(300_000)}"]`, text],
    ["k8s\0\n\f", bytes],
    [Buffer.from([0xe4, 0x20]), bytes],
    [Buffer.concat([Buffer.alloc(5000, "a"), Buffer.from([0xff])]), bytes],
    [Buffer.from("\x89PNG\r\n\x1a\n\0\0", "latin1"), "image/png"],
    [Buffer.from("\xff\xd8\xff\xe0", "latin1"), "image/jpeg"],
    ["GIF89a", "image/gif"],
    ["RIFF\0\0\0\0WEBPVP8 ", "image/webp"],
    ["RIFF\0\0\0\0WAVE", bytes],
    [Buffer.from([0x1f, 0x8b, 8, 0]), "application/gzip"],
  ] as const) {
    assert.equal(contentTypeOf(Buffer.from(value as string)), expected, JSON.stringify(`${value}`.slice(0, 40)));
  }
});
