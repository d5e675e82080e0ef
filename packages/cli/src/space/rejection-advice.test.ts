import assert from "node:assert/strict";
import { test } from "node:test";
import type { Voter } from "./member-usage.ts";
import { rejectionAdvice } from "./rejection-advice.ts";

const REVISION = 9;
const MEGABYTE = 1e6;
const FULL = { hasRoom: false };
const LAGGING = { compactRevision: 0 };

/** Returns a voter that has a leader, has compacted and has room, except for what `differences` says. */
function voter(name: string, { leader = 1n, ...differences }: Record<string, unknown> = {}): Voter {
  const usage = {
    compactRevision: REVISION,
    isCompacting: false,
    hasRoom: true,
    volumeMissingBytes: 0,
    compactionMissingBytes: 0,
    ...differences,
  };
  return { name, state: { status: { leader }, usage } } as unknown as Voter;
}

function adviceFor(...voters: Voter[]): string {
  return rejectionAdvice(voters, REVISION);
}

test("a voter that is still full after its compaction is a reason to free another prefix", () => {
  const advice = adviceFor(voter("a", { ...FULL, ...LAGGING }), voter("b", FULL));
  assert.match(advice, /Free another prefix/);
});

test("a full voter that has not finished its compaction is no reason to delete keys", () => {
  for (const unfinished of [LAGGING, { isCompacting: true }]) {
    const advice = adviceFor(voter("a"), voter("b", { ...FULL, ...unfinished }));
    assert.match(advice, /^b has not finished the compaction/);
    assert.doesNotMatch(advice, /prefix/);
  }
});

test("a full volume is named even if its voter has not received the compaction, because waiting may not help", () => {
  const advice = adviceFor(voter("a"), voter("b", { ...FULL, ...LAGGING, volumeMissingBytes: 5 * MEGABYTE }));
  assert.match(advice, /more have to be free on the volume of b\./);
});

test("a volume that is too full for the compaction is named before one that is only low on space", () => {
  const low = { ...FULL, volumeMissingBytes: 5 * MEGABYTE };
  const advice = adviceFor(voter("a", low), voter("b", { ...low, compactionMissingBytes: MEGABYTE }));
  assert.match(advice, /^the volume of b is full/);
});

test("an unreachable or cut-off voter is not named in place of one that lags", () => {
  const unreachable = { id: 1n, name: "a", state: null };
  const cutOff = voter("b", { ...FULL, ...LAGGING, leader: 0n });
  const advice = adviceFor(unreachable, cutOff, voter("c", { ...FULL, ...LAGGING }));
  assert.match(advice, /^c has not finished the compaction/);
});
