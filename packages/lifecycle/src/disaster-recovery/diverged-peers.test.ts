import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member } from "@quorate/membership";
import { silentLog } from "@quorate/platform";
import { SimulatedMember } from "../../../member/src/testing/simulated-member.ts";
import { DivergedPeers } from "./diverged-peers.ts";

test("a diverged member is reported, also after a restart, until its writes are merged or it is removed", async () => {
  const { disk } = await SimulatedMember.serving();
  const members = new Set([0xan, 0xbn]);
  const membership = {
    member: (id: bigint) => (members.has(id) ? ({ name: "" } as Member) : undefined),
    isRemoved: (id: bigint) => id === 0xbn && !members.has(id),
  };
  const restarted = (): DivergedPeers => new DivergedPeers("/data", () => membership, { disk, log: silentLog });
  // A lagging member does not know the sender, and must not report it as removed.
  for (const id of [0xan, 0xbn, 0xcn]) assert.equal(restarted().heard(id, false), true);
  assert.deepEqual(restarted().ids, ["a", "b"]);
  assert.equal(restarted().heard(0xan, true), true);
  assert.deepEqual(restarted().ids, ["b"]);
  members.delete(0xbn);
  assert.equal(restarted().heard(0xbn, false), false);
  assert.deepEqual(restarted().ids, []);
});
