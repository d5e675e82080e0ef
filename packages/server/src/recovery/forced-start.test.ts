import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member } from "@quorate/membership";
import { warnOfMissedRevocations } from "./forced-start.ts";

function warns(...removed: ("voter" | "learner")[]): boolean {
  const lines: string[] = [];
  const others = removed.map((role) => ({ isLearner: role === "learner" }) as Member);
  warnOfMissedRevocations({ others }, { warn: (line) => void lines.push(line) });
  return lines.length > 0;
}

test("--force-new-cluster warns of lost revocations only if the removed voters were a majority", () => {
  assert.deepEqual([warns(), warns("voter", "learner"), warns("voter", "voter")], [false, false, true]);
});
