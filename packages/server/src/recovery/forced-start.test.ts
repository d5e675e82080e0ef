import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member, Witness } from "@quorate/membership";
import { warnOfMissedRevocations } from "./forced-start.ts";

const VOTER = { isLearner: false } as Member;

function warns(...removed: ("voter" | "learner")[]): boolean {
  const lines: string[] = [];
  const others = removed.map((role) => ({ isLearner: role === "learner" }) as Member);
  warnOfMissedRevocations({ own: VOTER, others, witness: null }, { warn: (line) => void lines.push(line) });
  return lines.length > 0;
}

test("--force-new-cluster warns of lost revocations only if the removed voters were a majority", () => {
  assert.deepEqual([warns(), warns("voter", "learner"), warns("voter", "voter")], [false, false, true]);
});

test("with a witness, one removed voter of two may have revoked on its own", () => {
  const others = [{ isLearner: false } as Member];
  assert.ok(warnOfMissedRevocations({ own: VOTER, others, witness: {} as Witness }, { warn: () => {} }));
});

test("a forced learner may have missed what a sole voter has revoked", () => {
  for (const own of [{ isLearner: true } as Member, undefined])
    assert.ok(warnOfMissedRevocations({ own, others: [VOTER], witness: null }, { warn: () => {} }));
});
