import assert from "node:assert/strict";
import { test } from "node:test";
import { exitReason } from "./member-process.ts";

const READY = '{"level":"info","msg":"ready"}';

for (const [what, written, reason] of [
  ["a refusal", `${READY}\n{"msg":"cannot start: no room"}\n{"msg":"discovery failed","error":"x"}\n`, "no room"],
  ["a wrong flag", "flag provided but not defined: -x\nUsage:\n\n  quorate\n", "flag provided but not defined: -x"],
  ["a crash", `${READY}\nnode:fs:1\n  throw\n\nError [E]: no such module\n    at x\n`, "no such module"],
  ["a wrong configuration", '{"msg":"failed to verify flags","error":"too short"}', "too short"],
  ["silence", "", "it wrote nothing"],
] as const) {
  test(`the exit reason of ${what} is found`, () => assert.equal(exitReason(written), reason));
}
