import assert from "node:assert/strict";
import { test } from "node:test";
import type { ForceNewClusterPlan } from "@quorate/member";
import { property } from "@quorate/platform/testing";
import { decodeClaim, encodeClaim, isOutdated } from "./identity-header.ts";
import { type Profile, parseIdentityRequest, parseIdentityResponse } from "./identity-protocol.ts";
import { decodeIdentity, encodeIdentity, recordForcedStart } from "./member-identity.ts";
import { depsOn, identityOn, newDisk, OWN_URL } from "./testing/identities.ts";

const MOVED = { number: 3, peerUrl: OWN_URL, stage: "listed" } as const;

function forcing(otherUrls: readonly string[]): ForceNewClusterPlan {
  const member = (id: number, url: string) => ({
    id: BigInt(id),
    peerUrls: [url],
    name: "",
    clientUrls: [],
    isLearner: false,
  });
  const others = otherUrls.map((url, at) => member(at + 2, url));
  const state = { auth: { revision: 1, isEnabled: false } } as ForceNewClusterPlan["state"];
  return {
    clusterId: 0xcn,
    memberId: 1n,
    own: member(1, OWN_URL),
    others,
    lastEntry: { term: 2, index: 9 },
    witness: null,
    uncommittedCount: 1,
    state,
  };
}

test("the identity record survives a restart, and applies only to the member that wrote it", () => {
  const disk = newDisk();
  assert.equal(identityOn(disk).update({ incarnation: MOVED }), true);
  assert.deepEqual([identityOn(disk).claim.number, identityOn(disk).claim.historyId], [3, "c"]);
  assert.deepEqual([identityOn(disk, 2n).claim.number, identityOn(disk, 2n).claim.historyId], [0, ""]);
});

test("a forced start names its former members only if it runs at its own address, and keeps them over a crash", () => {
  const formerAt = (url: string): readonly string[] | undefined => {
    const disk = newDisk();
    recordForcedStart(forcing(["http://b:2380"]), [url], "/data", depsOn(disk));
    recordForcedStart(forcing([]), [url], "/data", depsOn(disk));
    return identityOn(disk).record.forced?.formerUrls;
  };
  assert.deepEqual([formerAt(OWN_URL), formerAt("http://elsewhere:2380")], [["http://b:2380"], []]);
});

test("a forced start fails if its history cannot be stored", () => {
  const start = (): void => recordForcedStart(forcing(["http://b:2380"]), [OWN_URL], "/missing", depsOn(newDisk()));
  assert.throws(start, /has changed nothing, because it cannot write \/missing\/member\/identity/);
});

test("a member that has moved keeps its incarnation with etcd's flags, whichever URL they advertise", () => {
  const disk = newDisk();
  identityOn(disk).update({ incarnation: MOVED });
  assert.equal(isOutdated(identityOn(disk, 1n, "http://localhost:2380", false).claim, MOVED), false);
  assert.equal(isOutdated(identityOn(disk, 1n, "https://clone:2380").claim, MOVED), true);
});

test("a second forced start that removes nobody keeps the history of the first, unless it runs at another address", () => {
  const beginsHistoryAt = (url: string): boolean => {
    const disk = newDisk();
    recordForcedStart(forcing(["http://b:2380"]), [OWN_URL], "/data", depsOn(disk));
    const identity = identityOn(disk);
    identity.update({ history: identity.record.forced, forced: null });
    recordForcedStart(forcing([]), [url], "/data", depsOn(disk));
    return identityOn(disk).record.forced !== null;
  };
  assert.deepEqual([beginsHistoryAt(OWN_URL), beginsHistoryAt("http://elsewhere:2380")], [false, true]);
});

test("a member does not start if its identity file cannot be read", () => {
  const disk = newDisk();
  identityOn(disk).update({ nonce: "aa" });
  disk.onCall = (call) => (call === "read" ? Object.assign(new Error("EIO"), { code: "EIO" }) : null);
  assert.throws(() => identityOn(disk), /EIO/);
});

property("an identity file is read as it was written, or not at all", (round) => {
  const record = { ...identityOn(newDisk()).record, incarnation: MOVED };
  const text = encodeIdentity(record);
  assert.deepEqual(decodeIdentity(text), record);
  for (const chance of round.cases(300)) assert.deepEqual(decodeIdentity(chance.mutatedText(text)) ?? record, record);
});

property("a claim is read as it was sent, and a malformed one counts as etcd's", (round) => {
  const claim = { process: "a1", number: 2, historyId: "c", peerUrl: "unix://bücher;1:2380" };
  const text = encodeClaim(claim);
  assert.deepEqual([decodeClaim(text, ""), decodeClaim(`${text};later`, "")], [claim, claim]);
  for (const chance of round.cases(300)) {
    const read = decodeClaim(chance.mutatedText(text), OWN_URL);
    if (read.process === "") assert.deepEqual(read, { process: "", number: 0, historyId: "", peerUrl: OWN_URL });
    else assert.deepEqual(decodeClaim(encodeClaim(read), ""), read);
  }
});

property("a question or an answer that is accepted has IDs and numbers that can be used", (round) => {
  const { claim, record } = identityOn(newDisk());
  const position = { revision: 5, lastEntry: { term: 2, index: 9 }, appliedIndex: 9, authVersion: 2 };
  const from: Profile = {
    clusterId: "c",
    memberId: "1",
    replaces: ["b"],
    history: record.history,
    use: "used",
    hasLeader: true,
    claim,
    position,
  };
  const question = { from, move: { step: "look", oldUrls: [OWN_URL] } };
  const members = [{ id: "1", isLearner: false, peerUrls: [OWN_URL] }];
  const answer = {
    from,
    testimony: { finding: { kind: "elsewhere", peerUrl: OWN_URL }, number: 1, members, newUrls: [] },
  };
  assert.deepEqual(
    [parseIdentityRequest(JSON.stringify(question)), parseIdentityResponse(JSON.stringify(answer))],
    [question, answer],
  );
  for (const chance of round.cases(300)) {
    const changed = [
      parseIdentityRequest(chance.mutatedText(JSON.stringify(question))),
      parseIdentityResponse(chance.mutatedText(JSON.stringify(answer))),
    ];
    for (const read of changed.filter((each) => each !== null)) {
      assert.ok(BigInt(`0x${read.from.memberId}`) < 2n ** 64n);
      assert.deepEqual(decodeClaim(encodeClaim(read.from.claim), "").number, read.from.claim.number);
      assert.ok(!Number.isNaN(new Date(read.from.history?.atMs ?? 0).getTime()));
    }
  }
});
