import assert from "node:assert/strict";
import { test } from "node:test";
import { BodyBuffer, BodyMemoryLimiter, type IncomingBody } from "./body-buffers.ts";

test("a body that arrives byte by byte uses at most twice its size, and never more than the size limit", () => {
  const body = new BodyBuffer(1500);
  const piece = Buffer.alloc(1);
  for (let i = 0; i < 1500; i++) {
    piece[0] = i % 251;
    body.add(piece);
    assert.ok(body.memoryBytes <= Math.min(2 * body.length, 1500));
  }
  assert.deepEqual(body.take(), Buffer.from(Array.from({ length: 1500 }, (_, i) => i % 251)));
  assert.deepEqual([body.length, body.memoryBytes], [0, 0]);
});

test("bytes that were taken from the buffer are not changed by later additions", () => {
  const body = new BodyBuffer(10);
  body.add(Buffer.from("first"));
  const first = body.take();
  body.add(Buffer.from("other"));
  assert.equal(first.toString(), "first");
});

test("at the memory limit, idle bodies are evicted, the longest idle first", () => {
  const memory = new BodyMemoryLimiter(10);
  const givenUp: string[] = [];
  const bodyOf = (name: string): IncomingBody => ({ giveUp: () => givenUp.push(name) });
  const [a, b, c, d] = ["a", "b", "c", "d"].map(bodyOf) as [IncomingBody, IncomingBody, IncomingBody, IncomingBody];
  memory.grew(a, 3);
  memory.grew(b, 3);
  memory.grew(c, 3);
  memory.grew(a, 4);
  assert.deepEqual([givenUp, memory.heldBytes], [[], 10]);
  memory.grew(d, 5);
  assert.deepEqual([givenUp, memory.heldBytes], [["b", "c"], 9]);
  memory.release(a);
  memory.release(a);
  assert.equal(memory.heldBytes, 5);
  memory.grew(d, 11);
  assert.deepEqual([givenUp.at(-1), memory.heldBytes], ["d", 0]);
});
