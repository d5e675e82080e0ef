import assert from "node:assert/strict";
import { test } from "node:test";
import { CUT_OFF_POLLS, untilCompacted } from "./compaction-wait.ts";
import type { VoterStatus } from "./member-usage.ts";

const REVISION = 9;

function status({ leader = 1n, compactRevision = 0, isCompacting = false, errors = [] as string[] } = {}): VoterStatus {
  return { status: { leader, errors }, usage: { compactRevision, isCompacting } } as unknown as VoterStatus;
}

const LAGGING = status();
const LEADERLESS = status({ leader: 0n });
const COMPACTING = status({ compactRevision: REVISION, isCompacting: true });
const COMPACTED = status({ compactRevision: REVISION });

function times(count: number, state: VoterStatus): VoterStatus[] {
  return Array(count).fill(state);
}

/** Waits for a voter that reports these statuses in turn, and is unreachable afterwards. */
async function waitFor(first: VoterStatus, later: VoterStatus[], { hasQuorum = true, isPastDeadline = false } = {}) {
  let confirmedReads = 0;
  const voter = {
    nextStatus: async () => later.shift() ?? null,
    isPastDeadline: () => isPastDeadline,
    async confirmQuorum() {
      if (!hasQuorum) throw new Error("no leader");
      confirmedReads++;
    },
  };

  const result = await untilCompacted(voter, first, REVISION);
  return { ...result, confirmedReads };
}

test("a lagging voter is awaited until its compaction has finished", async () => {
  const result = await waitFor(LAGGING, [...times(2 * CUT_OFF_POLLS, LAGGING), COMPACTING, COMPACTED]);
  assert.deepEqual(result, { state: COMPACTED, isCutOff: false, confirmedReads: 0 });
});

test("a voter that stays without a leader beside a working quorum is cut off", async () => {
  const result = await waitFor(LEADERLESS, times(2 * CUT_OFF_POLLS, LEADERLESS));
  assert.deepEqual(result, { state: LEADERLESS, isCutOff: true, confirmedReads: CUT_OFF_POLLS });
});

test("a voter that lacks a leader only during elections is awaited", async () => {
  const election = times(CUT_OFF_POLLS - 1, LEADERLESS);
  const { state, isCutOff } = await waitFor(LAGGING, [...election, LAGGING, ...election, COMPACTED]);
  assert.deepEqual([state, isCutOff], [COMPACTED, false]);
});

test("without a quorum, the wait fails instead of taking the voter for cut off", async () => {
  await assert.rejects(waitFor(LEADERLESS, times(2 * CUT_OFF_POLLS, LEADERLESS), { hasQuorum: false }), /no leader/);
});

test("the deadline ends the wait for a lagging voter, but not the check of one that has no leader", async () => {
  const lagging = await waitFor(LAGGING, [COMPACTED], { isPastDeadline: true });
  assert.deepEqual([lagging.state, lagging.isCutOff], [LAGGING, false]);

  const leaderless = await waitFor(LEADERLESS, times(CUT_OFF_POLLS, LEADERLESS), { isPastDeadline: true });
  assert.ok(leaderless.isCutOff);
});

test("a voter that loses its leader after its compaction is cut off too", async () => {
  const compacted = status({ leader: 0n, compactRevision: REVISION });
  assert.ok((await waitFor(compacted, times(CUT_OFF_POLLS, compacted))).isCutOff);
});

test("a corrupt voter, which does not compact, is not awaited", async () => {
  const corrupt = status({ errors: ["this member's database is damaged at revision 2"] });
  assert.equal((await waitFor(corrupt, [COMPACTED])).state, corrupt);
  assert.equal((await waitFor(LAGGING, [corrupt, COMPACTED])).state, corrupt);
});

test("a voter that becomes unreachable ends the wait", async () => {
  const { state, isCutOff } = await waitFor(LAGGING, []);
  assert.deepEqual([state, isCutOff], [null, false]);
});
