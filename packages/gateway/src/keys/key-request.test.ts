import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { FakeExchange } from "../testing/fake-exchange.ts";
import { bytesOf, KeyRequest, pathOf } from "./key-request.ts";

/** The unit "binary" of fast-check would take over a second to set up. */
const codePoint = fc.integer({ min: 0, max: 0x10ffff }).map((code) => String.fromCodePoint(code));

const part = fc.constantFrom(..."./%?#\\ a~\0\xff".split(""));

const key = fc.oneof(fc.string({ unit: part }), fc.string({ unit: codePoint }));

test("every key except . and .. survives a round trip through its path, also via a URL parser", async () => {
  await fc.assert(
    fc.property(key, (text) => {
      fc.pre(text !== "." && text !== "..");
      const key = Buffer.from(text, "latin1");
      const { pathname } = new URL(`http://localhost/kv/${pathOf(key)}`);
      assert.deepEqual(bytesOf(pathname.slice("/kv/".length)), key);
    }),
  );
});

test("a request has a key, parameters and a user", () => {
  const headers = { authorization: `Basic ${btoa("alice:a:b")}` };
  const request = new KeyRequest(new FakeExchange("GET", "/kv//a%FFb?revision=2", { headers }));
  assert.deepEqual([request.key.toString("latin1"), request.parameters.get("revision")], ["/a\xffb", "2"]);
  assert.deepEqual([request.user, request.shownKey], ["alice", "/kv//a%FFb"]);
  const byCertificate = new KeyRequest(new FakeExchange("GET", `/kv/${"a".repeat(1000)}`, { peerCommonName: "bob" }));
  assert.deepEqual([byCertificate.user, byCertificate.shownKey.length], ["bob", 203]);
  assert.equal(new KeyRequest(new FakeExchange("GET", "/kv/a", { peerCommonName: "" })).user, null);
});

test("services see a request's token, but not its other headers", () => {
  const headers = { authorization: "bearer t.1", token: "t.2", "grpcgateway-accept": "x" };
  const request = new KeyRequest(new FakeExchange("GET", "/kv/a", { headers }));
  assert.equal(request.metadata("authorization"), "Bearer t.1");
  assert.equal(`${request.metadataBytes("authorization")}`, "Bearer t.1");
  assert.deepEqual([request.metadata("token"), request.metadata("grpcgateway-accept")], [undefined, undefined]);
});
