import assert from "node:assert/strict";
import { test } from "node:test";
import { BodyMemoryLimiter } from "../body-buffers.ts";
import { FakeExchange } from "../testing/fake-exchange.ts";
import { readUpload } from "./put-and-delete.ts";

const upload = (headers = {}): FakeExchange => new FakeExchange("PUT", "/kv/a", { headers });

const unwanted = (): never => assert.fail("nobody gets this body");

test("a body is assembled from its chunks, and then releases its memory", () => {
  const memory = new BodyMemoryLimiter(100);
  const bodies: string[] = [];
  const exchange = upload();
  readUpload(exchange, 10, memory, (body) => bodies.push(body.toString()));
  exchange.upload("ab").upload("cd");
  assert.deepEqual([bodies, memory.heldBytes], [[], 4]);
  exchange.uploaded();
  assert.deepEqual([bodies, memory.heldBytes], [["abcd"], 0]);
});

test("an oversized body is rejected before it is sent, or as soon as it exceeds the limit", () => {
  const memory = new BodyMemoryLimiter(100);
  const announced = upload({ "content-length": "11" });
  readUpload(announced, 10, memory, unwanted);
  assert.deepEqual([announced.status, announced.isBodyWanted], [413, false]);
  const growing = upload();
  readUpload(growing, 10, memory, unwanted);
  growing.upload("12345678").upload("90");
  assert.equal(growing.status, 0);
  growing.upload("1").uploaded();
  assert.deepEqual([growing.status, memory.heldBytes], [413, 0]);
});

test("all uploads share a memory limit, and the longest idle one is evicted first", () => {
  const memory = new BodyMemoryLimiter(20);
  const exchanges = Array.from({ length: 3 }, () => upload());
  const bodies: string[] = [];
  for (const exchange of exchanges) readUpload(exchange, 10, memory, (body) => bodies.push(body.toString()));
  const [first, second, third] = exchanges as [FakeExchange, FakeExchange, FakeExchange];
  first.upload("123456789");
  second.upload("1234567890");
  first.upload("0");
  third.upload("1");
  assert.deepEqual([first.status, second.status, third.status, memory.heldBytes], [0, 503, 0, 11]);
  third.uploaded();
  assert.deepEqual([bodies, memory.heldBytes], [["1"], 10]);
  first.leave();
  assert.equal(memory.heldBytes, 0, "clients that have gone hold nothing");
});
