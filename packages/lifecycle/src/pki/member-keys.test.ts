import assert from "node:assert/strict";
import { test } from "node:test";
import { MemberKeys } from "./member-keys.ts";

test("a changed key is remembered across restarts, until the member presents its first key again", () => {
  let stored: string | null = null;
  const restarted = (): MemberKeys =>
    new MemberKeys({
      read: () => stored,
      write: (text) => {
        stored = text;
      },
    });
  const [first, second] = ["a".repeat(32), "b".repeat(32)];
  for (const key of [first, second, second, first]) {
    restarted().record("1", key, () => false);
    assert.deepEqual([restarted().keyOf("1"), restarted().hasChanged("1")], [first, key !== first]);
  }
});
