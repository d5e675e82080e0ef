import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import type { Member as ClusterMember } from "@quorate/membership";
import { silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import type { PeerNetworkCallbacks } from "./consensus/peer-network.ts";
import { PeerManager, Publisher } from "./peer-manager.ts";
import type { PendingProposal, ProposalHandler } from "./proposals/pending-proposals.ts";
import type { ApplyResult } from "./state-machine/apply-result.ts";

const SELF = {
  id: 1n,
  name: "m1",
  clientUrls: ["http://m1:2379"],
  peerUrls: ["http://m1:2380"],
  isLearner: false,
} satisfies ClusterMember;

let proposals: ProposalHandler[];
let publishedCount: number;
let publisher: Publisher;

beforeEach(() => {
  proposals = [];
  publishedCount = 0;
  publisher = new Publisher(
    { memberId: SELF.id, name: SELF.name, advertiseClientUrls: SELF.clientUrls, log: silentLog },
    {
      propose: (_op, _bytes, handler) => proposals.push(handler),
      mayPropose: () => true,
      published: () => publishedCount++,
    },
  );
  publisher.begin();
});

test("a lost publish proposal is retried until it is applied", () => {
  proposals[0]!.failed({} as PendingProposal, "Timeout");
  assert.equal(proposals.length, 2);
  proposals[1]!.applied({} as PendingProposal, {} as ApplyResult);
  assert.equal(publishedCount, 1);
});

test("a publish entry that a snapshot covers is not waited for", () => {
  publisher.replaced(SELF);
  assert.equal(publishedCount, 1);
  proposals[0]!.failed({} as PendingProposal, "Timeout");
  assert.deepEqual([publishedCount, proposals.length], [1, 1]);
});

test("a snapshot that lists the member with other URLs, or as unstarted, does not count as published", () => {
  publisher.replaced({ ...SELF, clientUrls: ["http://elsewhere:2379"] });
  publisher.replaced({ ...SELF, name: "", clientUrls: [] });
  publisher.replaced(undefined);
  assert.equal(publishedCount, 0);
});

// covers: MB-19
test("a member trusts a report of its removal from most other voters, but not from one of several", () => {
  const removalOf = (
    voterIds: readonly bigint[],
    learnerIds: readonly bigint[],
    removers: readonly bigint[],
    { witness = null as object | null, mayBeForced = false } = {},
  ): boolean => {
    const platform = new ManualPlatform();
    const members = [...voterIds, ...learnerIds].map((id) => ({ ...SELF, id, isLearner: learnerIds.includes(id) }));
    let isRemoved = false;
    let network: PeerNetworkCallbacks;
    const deps = {
      memberId: SELF.id,
      state: { membership: { members: () => members, witness } },
      network: (callbacks: PeerNetworkCallbacks) => {
        network = callbacks;
      },
    };
    const callbacks = { removed: () => (isRemoved = true) };
    new PeerManager(deps as never, { log: silentLog, timers: platform }, callbacks as never);
    for (const id of removers) network!.removedFromCluster(id, mayBeForced);
    platform.fireNext(Number.POSITIVE_INFINITY);
    return isRemoved;
  };
  assert.equal(removalOf([1n, 2n, 3n], [], [2n]), false);
  assert.equal(removalOf([1n, 2n, 3n], [], [2n, 2n]), false);
  assert.equal(removalOf([1n, 2n, 3n], [], [2n, 3n]), true);
  assert.equal(removalOf([1n, 2n, 3n, 4n, 5n], [], [2n, 3n]), false);
  assert.equal(removalOf([1n, 2n, 3n, 4n, 5n], [], [2n, 3n, 5n]), true);
  // With two voters, both have every acknowledged write.
  assert.equal(removalOf([1n, 2n], [], [2n]), true);
  assert.equal(removalOf([1n, 2n], [], [2n], { mayBeForced: true }), true);
  // With a witness, either may hold writes alone.
  assert.equal(removalOf([1n, 2n], [], [2n], { witness: {} }), true);
  assert.equal(removalOf([1n, 2n], [], [2n], { witness: {}, mayBeForced: true }), false);
  assert.equal(removalOf([2n, 3n], [1n, 4n], [2n, 4n]), false);
  assert.equal(removalOf([2n, 3n], [1n, 4n], [2n, 3n]), true);
  // A sole voter acknowledges writes before its learners have them.
  assert.equal(removalOf([1n], [2n], [2n]), false);
  // The Raft log lists no members yet, so there is nothing to lose.
  assert.equal(removalOf([], [], [2n]), true);
});

test("a removed learner exits without the last voter's confirmation, unless it was or may have been promoted", () => {
  const endsAfter = (history: (peers: PeerManager, become: (role: string) => void) => void): boolean => {
    const platform = new ManualPlatform();
    let role = "learner";
    let hasEnded = false;
    const membership = {
      clusterId: 9n,
      members: () => [],
      voters: () => [{ id: 2n }],
      member: () => (role === "removed" ? undefined : { ...SELF, isLearner: role === "learner" }),
      isRemoved: () => role === "removed",
    };
    const deps = { memberId: SELF.id, state: { membership }, consensus: { trustLogOf: () => {} }, network: () => {} };
    const callbacks = { removed: () => (hasEnded = true) };
    const peers = new PeerManager(deps as never, { log: silentLog, timers: platform }, callbacks as never);
    peers.begin([]);
    history(peers, (next) => (role = next));
    platform.fireNext(Number.POSITIVE_INFINITY);
    return hasEnded;
  };
  const asLearner = endsAfter((peers, become) => {
    become("removed");
    peers.changed({ kind: "remove", id: SELF.id });
  });
  const asVoter = endsAfter((peers, become) => {
    become("voter");
    peers.changed({ kind: "promote", id: SELF.id });
    become("removed");
    peers.changed({ kind: "remove", id: SELF.id });
  });
  const bySnapshot = endsAfter((peers, become) => {
    become("removed");
    peers.replaced({ members: () => [] } as never);
  });
  assert.deepEqual([asLearner, asVoter, bySnapshot], [true, false, false]);
});
