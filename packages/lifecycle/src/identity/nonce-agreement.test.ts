import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member } from "@quorate/member";
import { SeededRandom } from "@quorate/platform/simulated";
import type { Profile } from "./identity-protocol.ts";
import { NonceAgreement } from "./nonce-agreement.ts";
import { identityOn, newDisk } from "./testing/identities.ts";

type Peer = "unstarted" | "silent" | "of 1.3.0" | "without a nonce" | { readonly nonce: string };

/** Creates member 1, which leads term 2 and has applied its first entry. The peers are members 2 and 3. */
function scene(...peers: Peer[]) {
  const disk = newDisk();
  const identity = identityOn(disk);
  const proposals: bigint[] = [];
  const consensus = { isLeader: true, leadsInRaft: true, leader: 1n, term: 2 };
  const members = [{ nonce: "" }, ...peers].map((peer, at) => ({
    id: BigInt(at + 1),
    clientUrls: peer === "unstarted" ? [] : ["url"],
  }));
  const backend = { appliedTerm: 2 };
  const member = {
    id: 1n,
    upstream: null,
    consensus,
    state: { backend, membership: { members: () => members } },
    options: { random: new SeededRandom(1) },
    proposeHistoryNonce: (nonce: bigint) => proposals.push(nonce),
  };
  const peerWith = (id: bigint): Peer | undefined => peers[Number(id) - 2];
  const nonceOf = (peer: Peer | undefined) => (typeof peer === "object" ? peer.nonce : undefined);
  const profileOf = (peer: Peer | undefined) =>
    ({ claim: { nonce: nonceOf(peer) }, startedIds: peer === "of 1.3.0" ? undefined : [] }) as unknown as Profile;
  const agreement = new NonceAgreement({
    identity,
    member: () => member as unknown as Member,
    gate: { claimedNonce: (id) => nonceOf(peerWith(id)) },
    profilesOf: async (ids) => (ids.map(peerWith).includes("silent") ? null : ids.map(peerWith).map(profileOf)),
  });
  return { agreement, proposals, consensus, backend, stored: () => identityOn(disk).record.nonce };
}

test("the first leader of a new history proposes at once, and the first committed nonce is stored for good", () => {
  const { agreement, proposals, stored } = scene("unstarted", "unstarted");
  agreement.termBegan();
  assert.deepEqual([proposals.length, stored()], [1, undefined]);

  agreement.committed(0xaan);
  agreement.committed(0xbbn);
  agreement.termBegan();
  assert.deepEqual([proposals.length, stored()], [1, "aa"]);
});

test("a leader of an older history proposes only when every started member has said that it has no nonce", async () => {
  for (const [peer, count] of [
    ["without a nonce", 1],
    ["unstarted", 1],
    ["silent", 0],
    ["of 1.3.0", 0],
  ] as const) {
    const { agreement, proposals } = scene("without a nonce", peer);
    agreement.termBegan();
    await agreement.learn();
    assert.equal(proposals.length, count, peer);
  }
});

test("a leader copies the nonce of any member, and proposes none before it has applied earlier terms", async () => {
  const late = scene("of 1.3.0", { nonce: "aa" });
  await late.agreement.learn();
  assert.deepEqual([late.proposals, late.stored()], [[], "aa"]);

  const replaying = scene("unstarted", "unstarted");
  replaying.backend.appliedTerm = 1;
  replaying.agreement.termBegan();
  await replaying.agreement.learn();
  assert.deepEqual(replaying.proposals, []);
});

test("a repeated proposal has the same nonce", async () => {
  const { agreement, proposals } = scene("without a nonce");
  await agreement.learn();
  await agreement.learn();
  assert.deepEqual(proposals, [proposals[0], proposals[0]]);
});

test("a follower takes its leader's nonce, also in place of an old one that it replays", async () => {
  for (const learn of [(each: NonceAgreement) => each.learn(), (each: NonceAgreement) => each.committed(0x1n)]) {
    const { agreement, consensus, stored } = scene({ nonce: "bb" }, { nonce: "aa" });
    Object.assign(consensus, { isLeader: false, leadsInRaft: false, leader: 3n });
    await learn(agreement);
    assert.equal(stored(), "aa");
  }
});
