import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member } from "@quorate/member";
import { silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { bootstrapHistory, type History } from "./history.ts";
import { HistoryTracker } from "./history-tracker.ts";
import type { Profile } from "./identity-protocol.ts";
import { identityOn, newDisk } from "./testing/identities.ts";

const RESTORED: History = { id: "a1", by: "restore", atMs: 1, formerUrls: [], unusedAtRevision: 10 };

/**
 * Creates member 1 of three. `others` are the histories of the connected peers, and `requests` created the revisions
 * from 11 on.
 */
function scene(history: History | null, others: readonly (History | null)[] = []) {
  const identity = identityOn(newDisk());
  identity.update({ history, nonce: "aa" });
  const requests: string[] = [];
  const consensus = { isLeader: true, leader: 1n, appliedIndex: 5, lastEntry: { term: 2, index: 5 } };
  const auth = { revision: 1, isEnabled: false };
  const state = {
    auth,
    membership: { clusterId: 0xcn, members: () => [1n, 2n, 3n].map((id) => ({ id })) },
    backend: {
      revisionMetadata: { of: (revisions: number[]) => revisions.map((each) => ({ request: requests[each - 11] })) },
    },
    get store() {
      return { revision: 10 + requests.length };
    },
  };
  const member = { id: 1n, upstream: null, consensus, state, options: { clock: new ManualPlatform(), log: silentLog } };
  const keeper = new HistoryTracker({
    identity,
    member: () => member as unknown as Member,
    gate: { claimedNonce: () => undefined, urlWithClaimOf: (id) => (id - 2n < others.length ? `${id}` : null) },
    ask: async (url) => {
      const from = { clusterId: "c", memberId: url, history: others[Number(url) - 2] } as Profile;
      return { kind: "answered", answer: { from } };
    },
  });
  identity.update({ history: keeper.completed() });
  const learned = async (): Promise<string | undefined> => keeper.learn().then(() => identity.record.history?.id);
  return { keeper, requests, consensus, auth, learned };
}

test("a client's write marks a history as used, and a lease expiry does not", () => {
  const { keeper, requests } = scene(RESTORED);
  requests.push("lease-expiry");
  assert.equal(keeper.use, "unused");
  requests.push("put", "lease-expiry");
  assert.equal(keeper.use, "used");
});

test("an auth change marks a history as used, and unapplied entries leave that undecided", () => {
  const { keeper, consensus, auth } = scene(RESTORED);
  consensus.lastEntry.index++;
  assert.equal(keeper.use, "undecided");
  auth.revision++;
  assert.equal(keeper.use, "used");
});

test("a leader adopts the bootstrap history only if all other members respond, and none has another history", async () => {
  assert.equal(await scene(null, [null, bootstrapHistory(0xcn)]).learned(), "c");
  assert.equal(await scene(null, [null]).learned(), undefined);
  assert.equal(await scene(null, [null, RESTORED]).learned(), undefined);
});

test("a follower takes its leader's history, and no other member's", async () => {
  const learnedUnder = (leader: bigint): Promise<string | undefined> => {
    const { consensus, learned } = scene(null, [null, RESTORED]);
    Object.assign(consensus, { isLeader: false, leader });
    return learned();
  };
  assert.deepEqual([await learnedUnder(3n), await learnedUnder(2n)], ["a1", undefined]);
});
