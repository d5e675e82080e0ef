import assert from "node:assert/strict";
import { test } from "node:test";
import { DatabaseFetch } from "./database-fetch.ts";

/** The observer lists the members 1, 2 and 3. */
function fetchOf(historyId: bigint, cancel = () => {}, unproven = () => {}) {
  const state = { confState: { voters: [1n, 2n], learners: [3n] } };
  const deps = { consensus: { lastEntry: { index: 5 } }, link: { fetchDatabase: () => cancel }, state };
  const options = { electionTicks: 10, identity: { historyId }, log: { info: () => {} } };
  return new DatabaseFetch(deps as never, options as never, { unproven } as never);
}

/** Returns the history IDs of the donors among members with these history IDs, or these differences from member 2. */
function donors(fetch: DatabaseFetch, ...members: (bigint | object)[]) {
  const second = { id: 2n, leader: 1n, term: 4, appliedIndex: 9, historyId: 0n };
  const connections = members.map((each) => ({
    status: { ...second, ...(typeof each === "bigint" ? { historyId: each } : each) },
  }));
  return fetch.donorsAmong(connections as never).map(({ status }) => status!.historyId);
}

test("an observer without a history ID fetches only from a cluster that still has two of its members", () => {
  const count = (...members: object[]) => donors(fetchOf(0n), ...members).length;
  assert.equal(count({ id: 3n }), 1);
  assert.equal(count({ id: 2n, leader: 9n }, { id: 3n, leader: 9n }), 2);
  assert.equal(count({ id: 1n }, { id: 9n }), 0);
  assert.equal(count({ id: 1n }, { id: 2n, term: 3, appliedIndex: 5 }), 0);
  assert.equal(count({ id: 1n, leader: 0n }, { id: 2n, leader: 0n }), 0);
});

for (const historyId of [0n, 7n]) {
  test(`an observer with history ID ${historyId} counts as diverged after 30 election timeouts with a leader but no proof`, () => {
    let count = 0;
    const fetch = fetchOf(historyId, undefined, () => void count++);
    for (let tick = 0; tick <= 700; tick++) {
      assert.equal(count, 0);
      assert.deepEqual(donors(fetch, { id: 9n, leader: tick < 400 ? 0n : 1n }), []);
      fetch.tick();
    }
    assert.equal(count, 1);
  });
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
