import assert from "node:assert/strict";
import { test } from "node:test";
import { Round } from "./property.ts";

const GOOD = Buffer.from("some valid input");

test("a round's seed determines its cases, and the next round has different ones", () => {
  const inputsOf = (seed: number): Buffer[] => [...new Round(seed).cases(20)].map((random) => random.mutated(GOOD));
  assert.deepEqual(inputsOf(5), inputsOf(5));
  assert.notDeepEqual(inputsOf(5), inputsOf(6));
});

test("only the listed errors count as rejections", () => {
  const round = new Round(1);
  const read = (): unknown => JSON.parse("{");
  assert.deepEqual([round.attempt(read, SyntaxError), round.refusalCount], [undefined, 1]);
  assert.throws(() => round.attempt(read, RangeError, /^Error: /), SyntaxError);
});

test("a parser that trusts a length field fails the test", () => {
  assert.throws(() => new Round(1).attempt(() => Buffer.allocUnsafe(2 ** 30)), /has allocated/);
});
