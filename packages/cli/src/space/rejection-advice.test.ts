import assert from "node:assert/strict";
import { test } from "node:test";
import type { Voter } from "./member-usage.ts";
import { rejectionAdvice } from "./rejection-advice.ts";

const REVISION = 9;
const MEGABYTE = 1e6;
const FULL = { hasRoom: false };
const LOW_ON_DISK = { ...FULL, volumeMissingBytes: 5 * MEGABYTE };
const LAGGING = { compactRevision: 0 };
const CUT_OFF = { leader: 0n };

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

function unreachable(name: string): Voter {
  return { id: 1n, name, state: null };
}

function etcd(name: string, leader = 1n): Voter {
  return { name, state: { status: { leader }, usage: null } } as unknown as Voter;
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

test("a voter that is low on disk space after its compaction is named with what it lacks", () => {
  const advice = adviceFor(voter("a", { ...LOW_ON_DISK, ...LAGGING }), voter("b", LOW_ON_DISK));
  assert.match(advice, /^5(\.0)? MB more have to be free on the volume of b\. Enlarge it, .* or free a prefix/);
});

test("the full volume of a voter that has not compacted is named, and is no reason to delete keys", () => {
  const advice = adviceFor(voter("a"), voter("b", { ...LOW_ON_DISK, ...LAGGING }));
  assert.match(advice, /more have to be free on the volume of b\..*cluster status.*--history/);
  assert.doesNotMatch(advice, /prefix/);
});

test("a volume that is too full for the compaction is named before one that is only low on space", () => {
  const advice = adviceFor(
    voter("a", LOW_ON_DISK),
    voter("b", { ...LOW_ON_DISK, compactionMissingBytes: 2 * MEGABYTE }),
  );
  assert.match(advice, /^the volume of b is full\..* 2(\.0)? MB/);
});

test("the volume of a cut-off voter does not hide that the others are over their quota", () => {
  const advice = adviceFor(voter("a", { ...LOW_ON_DISK, ...CUT_OFF }), voter("b", FULL), voter("c", FULL));
  assert.match(advice, /^a tenth of the quota/);
});

test("an unreachable or cut-off voter is not named in place of one that lags", () => {
  const advice = adviceFor(unreachable("a"), voter("b", { ...FULL, ...CUT_OFF }), voter("c", { ...FULL, ...LAGGING }));
  assert.match(advice, /^c has not finished the compaction/);
});

test("voters that could not be checked are named, and are no reason to delete keys", () => {
  const advice = adviceFor(unreachable("a"), voter("b", { ...FULL, ...CUT_OFF }), voter("c"));
  assert.match(advice, /^a, b could not be checked/);
  assert.doesNotMatch(advice, /prefix/);
});

test("no delete is advised while every voter reports room", () => {
  const advice = adviceFor(voter("a"), voter("b"));
  assert.match(advice, /^no voter says that it is full/);
  assert.doesNotMatch(advice, /prefix/);
});

test("a defragmented etcd member, which reports no usage, is the full one if all other voters have room", () => {
  assert.match(adviceFor(voter("a"), etcd("b")), /Free another prefix/);
});

test("an etcd member is no reason to delete keys while another voter lags or could not be checked", () => {
  assert.match(adviceFor(etcd("a"), voter("b", { ...FULL, ...LAGGING })), /^b has not finished the compaction/);
  assert.match(adviceFor(etcd("a"), unreachable("b")), /^b could not be checked/);
  assert.match(adviceFor(etcd("a"), etcd("b", 0n)), /^b could not be checked/);
});
