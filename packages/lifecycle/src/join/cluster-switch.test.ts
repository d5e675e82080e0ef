import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member } from "@quorate/membership";
import type { Roster } from "../directory/roster.ts";
import { awaitedIdentity, heldText, switchProblem, switchRequestIn } from "./cluster-switch.ts";
import { BadJoinToken } from "./join-token.ts";

const HERE = "http://m1:2380";
const memberAt = (url: string, id: bigint, hasRun = true): Member => ({
  id,
  name: "",
  peerUrls: [url],
  clientUrls: hasRun ? ["http://m:2379"] : [],
  isLearner: false,
});
const LONE: Roster = { clusterId: 1n, memberId: 1n, members: [memberAt(HERE, 1n)], replaces: [] };

test("only the sole member of a cluster may leave it, for a cluster that admits members in the same way", () => {
  const [token, urls] = [{ token: "q1-" }, switchRequestIn("http://m2:2380, http://m3:2380")];
  assert.deepEqual(urls, { peerUrls: ["http://m2:2380", "http://m3:2380"] });
  assert.throws(() => switchRequestIn("m2"), BadJoinToken);
  assert.deepEqual([switchProblem(LONE, token, true), switchProblem(LONE, urls, false)], [null, null]);
  assert.match(switchProblem(LONE, token, false)!, /started with etcd's flags/);
  assert.match(switchProblem(LONE, urls, true)!, /started with --address/);
  assert.match(switchProblem(null, token, true)!, /cannot be read/);
  const two = { ...LONE, members: [...LONE.members, memberAt("http://m9:2380", 9n)] };
  assert.match(switchProblem(two, token, true)!, /other members \(http:\/\/m9:2380\)/);
});

test("a member takes only an ID of another cluster that no list knows to have run", () => {
  const awaiting = { clusterId: 2n, members: [memberAt("http://m2:2380", 4n, false), memberAt(HERE, 7n, false)] };
  assert.deepEqual(awaitedIdentity([awaiting], LONE, [HERE]), { clusterId: 2n, memberId: 7n });
  assert.equal(awaitedIdentity([awaiting, { clusterId: 2n, members: [memberAt(HERE, 7n)] }], LONE, [HERE]), null);
  assert.equal(awaitedIdentity([{ ...awaiting, clusterId: 1n }], LONE, [HERE]), null);
});

test("changes are counted by revisions, unless a restore has skipped some", () => {
  assert.deepEqual(
    [
      heldText(1, LONE),
      heldText(2, LONE),
      heldText(8, LONE),
      heldText(null, LONE),
      heldText(5000, { replaces: ["a"] }),
    ],
    ["no change of any key", "1 change", "7 changes", "an unknown number of changes", "keys up to revision 5000"],
  );
});
