import assert from "node:assert/strict";
import { test } from "node:test";
import { SimulatedCluster } from "../testing/simulated-cluster.ts";
import { LeaderRequest } from "./peer-requests.ts";

/** Starts a follower's request to the leader, which the test completes manually. */
async function inquiry() {
  const cluster = await SimulatedCluster.serving(3);
  const { member } = cluster.followers[0]!;
  const asked: ((outcome: string) => void)[] = [];
  const told: string[] = [];
  const handler = {
    isWaiting: true,
    ask: (_urls: readonly string[], done: (outcome: string) => void) => asked.push(done),
    isAnswer: (outcome: string) => outcome !== "failed",
    answered: (outcome: string) => told.push(outcome),
    leads: () => told.push("leads"),
    gaveUp: (reason: string) => told.push(reason),
  };
  new LeaderRequest(member, handler).begin();
  return { cluster, asked, told, inquirer: handler, timeoutMs: member.requestTimeoutMs };
}

test("a request to the leader is retried after a failure, and its response is delivered once", async () => {
  const { cluster, asked, told, timeoutMs } = await inquiry();
  asked[0]!("failed");
  cluster.advance(100);
  asked[1]!("first");
  asked[1]!("second");
  cluster.advance(2 * timeoutMs);
  assert.deepEqual([asked.length, told], [2, ["first"]]);
});

test("a request to an unresponsive leader fails at the request timeout", async () => {
  const { cluster, asked, told, timeoutMs } = await inquiry();
  cluster.advance(timeoutMs + 1);
  asked[0]!("late");
  assert.deepEqual(told, ["Timeout"]);
});

test("once no caller is waiting, nothing is retried or delivered, whether a request is pending or has failed", async () => {
  for (const hasFailed of [false, true]) {
    const { cluster, asked, told, inquirer: handler, timeoutMs } = await inquiry();
    if (hasFailed) asked[0]!("failed");
    handler.isWaiting = false;
    cluster.advance(2 * timeoutMs);
    assert.deepEqual([asked.length, told], [1, []]);
  }
});
