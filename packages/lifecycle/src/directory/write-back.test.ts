import assert from "node:assert/strict";
import { test } from "node:test";
import { planWriteBack, type Remains, type WriteBackPlan } from "./write-back.ts";

const ANY = [false, true];
const TABLE: readonly (readonly [
  Remains["files"][],
  otherWal: boolean[],
  claimed: boolean[],
  staged: boolean[],
  WriteBackPlan,
])[] = [
  [["lost", "copied"], [false], [false], [false], { kind: "writeBack" }],
  [["lost", "copied"], [false], [false], [true], { kind: "saveBeside", mustExit: false }],
  [["lost", "copied"], [false], [true], ANY, { kind: "saveBeside", mustExit: true }],
  [["lost"], [true], ANY, ANY, { kind: "saveBeside", mustExit: true }],
  [["moved"], [false], ANY, ANY, { kind: "exit", cause: "moved" }],
  [["moved", "copied"], [true], ANY, ANY, { kind: "exit", cause: "replaced" }],
];

test("held files are written back only if they are nowhere else and nothing has taken their place", () => {
  const seen = new Set<string>();
  for (const [kinds, otherWals, claims, stagings, plan] of TABLE)
    for (const files of kinds)
      for (const hasOtherWal of otherWals)
        for (const isClaimed of claims)
          for (const isStaged of stagings) {
            const remains = { files, hasOtherWal, isClaimed, isStaged };
            assert.deepEqual(planWriteBack(remains), plan, JSON.stringify(remains));
            seen.add(JSON.stringify(remains));
          }
  assert.equal(seen.size, 3 * 2 * 2 * 2);
});
