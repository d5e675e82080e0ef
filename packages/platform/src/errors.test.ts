import assert from "node:assert/strict";
import test from "node:test";
import { Rejection } from "./errors.ts";

class Full extends Rejection {
  readonly kind = "Full";
}

test("a rejection has a message and a cause but no stack, and later errors still have stacks", () => {
  const refusal = new Full("no room", { cause: 1 });
  assert.ok(refusal instanceof Error);
  assert.deepEqual([refusal.message, refusal.cause], ["no room", 1]);
  assert.doesNotMatch(refusal.stack ?? "", /\n/);
  assert.match(new Error("other").stack ?? "", /errors\.test/);
});
