import assert from "node:assert/strict";
import test from "node:test";
import type { Metadata } from "../grpc/headers.ts";
import { HpackDecoder } from "../hpack/decoder.ts";
import { HpackEncoder } from "../hpack/encoder.ts";
import { RequestHeads } from "./header-cache.ts";

function sentFields(decoder: HpackDecoder, block: Buffer): string[] {
  const fields: string[] = [];
  const sink = { field: ({ name, value }: { name: string; value: string }) => void fields.push(`${name}=${value}`) };
  decoder.decode(block, 0, block.length, sink);
  return fields;
}

test("the server decodes a call's headers correctly after any changes to the dynamic table", () => {
  const heads = new RequestHeads({ scheme: "http", authority: "a:1", userAgent: "u" });
  const token: Metadata = [["token", "secret"]];
  const encoder = new HpackEncoder();
  const decoder = new HpackDecoder();
  const ask = (path: string, metadata: Metadata, timeoutMs: number, expected: string[]) => {
    const fields = sentFields(decoder, heads.of(path, metadata).encode(encoder, timeoutMs));
    const fixed = [
      "content-type=application/grpc",
      "te=trailers",
      "user-agent=u",
      "grpc-accept-encoding=identity,gzip",
    ];
    const pseudo = [":method=POST", ":scheme=http", ":authority=a:1", `:path=${path}`];
    assert.deepEqual(fields, [...pseudo, ...fixed, ...expected]);
  };
  for (const tableBytes of [4096, 4096, 100, 0, 4096]) {
    encoder.setPeerTableSize(tableBytes);
    for (let i = 0; i < 3; i++) {
      ask("/a/b", [], Number.POSITIVE_INFINITY, []);
      ask("/a/b", token, Number.POSITIVE_INFINITY, ["token=secret"]);
      ask("/a/c", token, 9_999.5, ["token=secret", "grpc-timeout=10000000u"]);
      ask("/a/c", token, 20.5, ["token=secret", "grpc-timeout=20500u"]);
    }
  }
});

test("identical calls send the same short header block", () => {
  const heads = new RequestHeads({ scheme: "http", authority: "a:1", userAgent: "u" });
  const encoder = new HpackEncoder();
  const block = (leftMs: number) => heads.of("/a/b").encode(encoder, leftMs).toString("latin1");
  block(10_000);
  const first = block(9_999.99);
  assert.ok(first.length < 32, `${first.length} bytes`);
  assert.equal(block(9_999.3), first);
});

test("the header cache stays bounded and correct when tokens and paths keep changing", () => {
  const heads = new RequestHeads({ scheme: "http", authority: "a:1", userAgent: "u" });
  const encoder = new HpackEncoder();
  const decoder = new HpackDecoder();
  for (let i = 0; i < 200; i++) {
    const metadata: Metadata = [["token", String(i % 20)]];
    const fields = sentFields(decoder, heads.of(`/a/${i}`, metadata).encode(encoder, Number.POSITIVE_INFINITY));
    assert.ok(fields.includes(`:path=/a/${i}`) && fields.includes(`token=${i % 20}`));
  }
});
