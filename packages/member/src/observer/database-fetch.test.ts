import assert from "node:assert/strict";
import { test } from "node:test";
import { DatabaseFetch } from "./database-fetch.ts";

function fetchOf(historyId: bigint, cancel = () => {}) {
  const deps = { consensus: { lastEntry: { index: 5 } }, link: { fetchDatabase: () => cancel } };
  const options = { electionTicks: 10, identity: { historyId }, log: { info: () => {} } };
  return new DatabaseFetch(deps as never, options as never, {} as never);
}

/** Returns the history IDs of the donors among members with these history IDs. */
function donors(fetch: DatabaseFetch, ...ids: bigint[]) {
  const connections = ids.map((historyId) => ({ status: { appliedIndex: 9, historyId } }));
  return fetch.donorsAmong(connections as never).map(({ status }) => status!.historyId);
}

test("an observer with a history ID fetches a database only from a member with the same", () => {
  assert.deepEqual(donors(fetchOf(7n), 7n, 8n, 0n), [7n]);
  assert.deepEqual(donors(fetchOf(0n), 7n, 0n), [7n, 0n]);
});

test("an observer accepts a member without a history ID after 30 election timeouts", () => {
  const fetch = fetchOf(7n);
  for (let tick = 0; tick < 300; tick++) {
    assert.deepEqual(donors(fetch, 8n, 0n), []);
    fetch.tick();
  }
  assert.deepEqual(donors(fetch, 8n, 0n), [0n]);
});

test("a download is canceled when its donor finds that the observer has diverged", () => {
  let cancelCount = 0;
  const fetch = fetchOf(0n, () => void cancelCount++);
  const donor = { status: { id: 1n, hasDiverged: false } };
  fetch.begin(donor as never);
  fetch.checkDonor();
  assert.equal(cancelCount, 0);
  donor.status.hasDiverged = true;
  fetch.checkDonor();
  assert.equal(cancelCount, 1);
});
