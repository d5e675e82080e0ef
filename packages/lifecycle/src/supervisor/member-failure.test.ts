import assert from "node:assert/strict";
import { test } from "node:test";
import { MemberHalted } from "@quorate/member";
import type { StorageCorruptError } from "@quorate/mvcc";
import { interruptionOf } from "./member-failure.ts";

test("a member that halts is repaired, and an observer that halts is resynced", () => {
  const error = new MemberHalted(new Error("a checksum differs") as StorageCorruptError);
  assert.deepEqual(interruptionOf(error, false), { kind: "halted", error });
  assert.deepEqual(interruptionOf(error, true), { kind: "obsolete", cause: "damaged", why: error.message });
});

test("no recovery is attempted after a failed fsync", () => {
  for (const isObserver of [false, true]) assert.equal(interruptionOf(new Error("EIO: fsync"), isObserver), null);
});
