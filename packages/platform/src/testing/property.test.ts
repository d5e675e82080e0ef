import assert from "node:assert/strict";
import { test } from "node:test";
import { Round } from "./property.ts";

const GOOD = Buffer.from("some valid input");

test("a round's seed decides its cases, and the next round has others", () => {
  const inputsOf = (seed: number): Buffer[] => [...new Round(seed).cases(20)].map((random) => random.mutated(GOOD));
  assert.deepEqual(inputsOf(5), inputsOf(5));
  assert.notDeepEqual(inputsOf(5), inputsOf(6));
});

test("only the errors that are named count as refusals", () => {
  const round = new Round(1);
  const read = (): unknown => JSON.parse("{");
  assert.deepEqual([round.attempt(read, SyntaxError), round.refusalCount], [undefined, 1]);
  assert.throws(() => round.attempt(read, RangeError, /^Error: /), SyntaxError);
});

test("a reader that believes a length fails", () => {
  assert.throws(() => new Round(1).attempt(() => Buffer.allocUnsafe(2 ** 30)), /has allocated/);
});
