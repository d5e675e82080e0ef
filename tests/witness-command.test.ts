/**
 * `quorate cluster witness` with real members. witness-locations.test.ts has what the command rejects, and
 * faults/witness.test.ts the failovers.
 */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { witnessDirectory } from "../packages/host/src/testing/witness-records.ts";
import { STABLE_LEADER, withCluster } from "./harness/cluster.ts";
import { witness } from "./harness/witness-command.ts";

test("a witness is added, kept, moved and removed, whichever member the command asks", (t) =>
  withCluster({ size: 2, flags: [STABLE_LEADER] }, async (cluster) => {
    const [first, second] = [witnessDirectory(t), witnessDirectory(t)];
    const fileCounts = (): number[] => [first, second].map((each) => readdirSync(each).length);
    await cluster.lead(cluster.members[1]!);
    await witness(cluster, [first], 0, `Added a witness at ${first}.`, "and a witness; the cluster survives 1 failure");
    await witness(cluster, [`${first}/`], 0, `The witness is already at ${first}.`);
    assert.deepEqual(fileCounts(), [1, 0]);
    await cluster.lead(cluster.members[0]!);
    await witness(cluster, [second], 0, `Moved the witness from ${first} to ${second}.`);
    assert.deepEqual(fileCounts(), [0, 1]);
    await witness(cluster, ["--remove"], 0, `Removed the witness at ${second}.`);
    assert.deepEqual(fileCounts(), [0, 0]);
    await witness(cluster, ["--remove"], 0, "The cluster has no witness.");
  }));
