/** Tests when a newly started member without a leader first campaigns. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Role } from "@quorate/raft";
import { SimulatedMember } from "./testing/simulated-member.ts";

const HEARTBEAT_MS = 100;
const CLUSTER = { a: "http://a:2380", b: "http://b:2380", c: "http://c:2380" };

/** Returns the heartbeat intervals until the first election, for 30 members with different seeds. */
async function waits(advanceFirstElection: boolean): Promise<number[]> {
  const counts: number[] = [];
  for (let seed = 1; seed <= 30; seed++) {
    const simulated = new SimulatedMember({ seed, settings: { name: "a", advanceFirstElection }, cluster: CLUSTER });
    await simulated.open();
    simulated.member.start();
    simulated.settle();
    let count = 0;
    for (; simulated.member.consensus.role === Role.Follower; count++) simulated.advance(HEARTBEAT_MS);
    counts.push(count);
  }
  return counts.sort((a, b) => a - b);
}

// covers: LI-04 (etcd#9415)
test("a member campaigns after two heartbeat intervals at the earliest, so that an existing leader can reach it first", async () => {
  const counts = await waits(true);
  assert.deepEqual([counts[0], counts.at(-1)], [2, 11]);
});

test("with --initial-election-tick-advance=false it waits for a whole election timeout first", async () => {
  const counts = await waits(false);
  assert.deepEqual([counts[0], counts.at(-1)], [10, 19]);
});
