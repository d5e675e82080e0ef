import assert from "node:assert/strict";
import { test } from "node:test";
import { DatabaseFetch } from "./database-fetch.ts";

test("an observer with a history ID fetches no database from a follower that does not know its own yet", () => {
  const connections = [7n, 0n, 0n].map((historyId, at) => ({
    status: { id: BigInt(at + 1), leader: 3n, appliedIndex: 9, historyId },
  }));
  const donorsWith = (historyId: bigint) => {
    const deps = { consensus: { lastEntry: { index: 5 } } };
    const fetch = new DatabaseFetch(
      deps as never,
      { electionTicks: 10, identity: { historyId } } as never,
      {} as never,
    );
    return fetch.donorsAmong(connections as never).map(({ status }) => status!.id);
  };
  assert.deepEqual(donorsWith(7n), [1n, 3n]);
  assert.deepEqual(donorsWith(0n), [1n, 2n, 3n]);
});
