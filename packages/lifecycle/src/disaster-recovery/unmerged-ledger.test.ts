import assert from "node:assert/strict";
import { test } from "node:test";
import type { UnmergedWrites } from "@quorate/health";
import { type Ledger, recordsAmong, withCopies, withDismissal, withOpen } from "./unmerged-ledger.ts";
import { dismissalOf, UNMERGED_MAX } from "./unmerged-writes.ts";

const RECORD: UnmergedWrites = {
  clusterId: "c1",
  peerUrl: "https://m2:2380",
  upTo: { term: 2, index: 110 },
  rescue: { shared: 100, rescued: 103, first: 5000, sharedAuthVersion: 6 },
  revision: 900,
  lastEntry: { term: 3, index: 920 },
};
const EMPTY: Ledger = { open: [], dismissed: [] };

function dismissing(record: UnmergedWrites): Ledger {
  return withDismissal(withOpen(EMPTY, record), dismissalOf(record, record.revision));
}

test("a member that was down during a dismissal learns of it, and does not undo it", () => {
  const down = withOpen(EMPTY, { ...RECORD, revision: 800, lastEntry: { term: 3, index: 820 } });
  const up = dismissing(RECORD);
  for (const ledger of [down, up, EMPTY]) assert.deepEqual(withCopies(ledger, [down, up]), up);
  assert.deepEqual(withOpen(up, RECORD), up);
});

test("a dismissal closes no record of other writes", () => {
  const others: Partial<UnmergedWrites>[] = [
    { clusterId: "c2" },
    { peerUrl: "https://m3:2380" },
    { revision: 901 },
    { lastEntry: { term: 3, index: 921 } },
    { upTo: { term: 2, index: 111 } },
    { rescue: { ...RECORD.rescue, first: 6000 } },
  ];
  for (const other of others) {
    const holder = withOpen(EMPTY, { ...RECORD, ...other });
    for (const ledger of [holder, dismissing(RECORD)])
      assert.deepEqual(withCopies(ledger, [holder, dismissing(RECORD)]).open, holder.open);
  }
  const unordered = { ...RECORD, upTo: { term: 0, index: 0 } };
  assert.equal(withOpen(dismissing(unordered), { ...unordered, revision: 899 }).open.length, 1);
  assert.deepEqual(withDismissal(withOpen(EMPTY, RECORD), dismissalOf(RECORD, 899)), { open: [RECORD], dismissed: [] });
});

test("copying records between members converges, even if there are more dismissals than each member keeps", () => {
  const all = Array.from({ length: 2 * UNMERGED_MAX }, (_, at) => dismissing({ ...RECORD, clusterId: `${at}` }));
  const ledger = withCopies(EMPTY, all);
  assert.equal(ledger.dismissed.length, UNMERGED_MAX);
  assert.equal(withCopies(ledger, all).dismissed, ledger.dismissed);
});

test("a malformed record does not discard the other records", () => {
  assert.deepEqual(recordsAmong([null, 1, { ...RECORD, upTo: null }, RECORD]), [RECORD]);
  assert.deepEqual(recordsAmong({}), []);
});

test("the dismissal of an exaggerated claim by a revoked certificate hides no real writes", () => {
  const real: UnmergedWrites = { ...RECORD, isUnverified: true };
  const claim = { ...real, revision: 1e15, lastEntry: { term: 1e9, index: 1e15 } };
  for (const record of [RECORD, real]) assert.deepEqual(withOpen(dismissing(claim), record).open, [record]);
  assert.deepEqual(withOpen(dismissing(real), real).open, []);
});

test("claims under invented cluster IDs leave room for an old member whose certificate is revoked", () => {
  const real: UnmergedWrites = { ...RECORD, isUnverified: true };
  let ledger = EMPTY;
  for (let id = 0; id < UNMERGED_MAX; id++)
    ledger = withOpen(ledger, { ...real, clusterId: `f${id}`, cause: "secondRecovery" });
  assert.deepEqual(withOpen(ledger, real).open.at(-1), real);
});

test("writes that were dismissed on 1.0.0, which records no time of a forced start, stay dismissed", () => {
  const untimed = { ...RECORD, cause: "force" } as const;
  const timed = { ...untimed, leftAtMs: 1 };
  assert.deepEqual(withOpen(dismissing(untimed), timed).open, []);
  assert.equal(withOpen(dismissing(untimed), { ...timed, upTo: { term: 2, index: 111 } }).open.length, 1);
  assert.equal(withOpen(dismissing(timed), { ...timed, leftAtMs: 2 }).open.length, 1);
});
