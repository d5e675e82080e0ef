import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member } from "@quorate/member";
import type { MoveRequest, Profile } from "../identity/identity-protocol.ts";
import { identityOn, newDisk } from "../identity/testing/identities.ts";
import { AddressFence } from "./address-fence.ts";

const [OLD, NEW] = ["https://old:2380", "https://new:2380"];
const MOVER = { memberId: "2", claim: { process: "a", number: 1, historyId: "", peerUrl: NEW } } as Profile;

/** Returns what member 1 of two beside a witness does and finds on a request of member 2. */
async function stepsOf(request: MoveRequest, isEngaged: boolean, listedUrl = OLD): Promise<string> {
  const steps: string[] = [];
  const members = [1n, 2n].map((id) => ({ id, isLearner: false, peerUrls: [listedUrl] }));
  const membership = { witness: {}, members: () => members, voters: () => members, member: () => members[1] };
  const member = {
    state: { membership: { ...membership, isRemoved: () => false } },
    consensus: { witnessStatus: { isEngaged } },
    options: { timers: { after: () => ({ cancel: () => {} }) } },
    proposals: {
      proposeChange: (_change: unknown, handler: { applied(pending: unknown, result: unknown): void }) => {
        steps.push("commit");
        handler.applied({}, { error: null, members });
      },
    },
    flush: () => {},
  } as unknown as Member;
  const fence = new AddressFence({
    identity: identityOn(newDisk()),
    member: () => member,
    gate: { recordMove: () => steps.push("fence") > 0, urlsOf: (_id, urls) => urls },
    processAt: async () => null,
  });
  const { finding } = await fence.testify(MOVER, request);
  return [...steps, finding.kind].join(" ");
}

test("one of two beside a witness changes nothing for a move while the old address may lead", async () => {
  const look = { step: "look", oldUrls: [OLD], isConfirmed: false } as const;
  assert.deepEqual([await stepsOf(look, false), await stepsOf(look, true)], ["notRecorded", "absent"]);
  assert.equal(await stepsOf({ step: "record", isConfirmed: false }, false), "notRecorded");
});

test("it records the move once it has committed an entry that is not sent to the old address", async () => {
  assert.equal(await stepsOf({ step: "record", isConfirmed: false }, true), "fence commit notRecorded");
  assert.equal(await stepsOf({ step: "record", isConfirmed: false }, true, NEW), "fence commit recorded");
});

test("a confirmed move needs no witness", async () => {
  assert.equal(await stepsOf({ step: "record", isConfirmed: true }, false), "fence recorded");
});
