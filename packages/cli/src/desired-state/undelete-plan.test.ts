/** Plans `undelete` for generated histories. */
import assert from "node:assert/strict";
import { oneWriteLeaseId } from "@quorate/api";
import { Tallies } from "@quorate/changes";
import { LIVING_LEASE, ModelStore, textOf, writesOf } from "@quorate/changes/testing";
import { property } from "@quorate/platform/testing";
import * as fc from "fast-check";
import { byKeyAndRevision, ExternalSorter } from "../history/external-sort.ts";
import type { HistoryReader, KeyAt } from "../history/history-reader.ts";
import type { Output } from "../session/output-format.ts";
import { type KeyOutcome, LEASED, outcomeOf, type UndeletePolicy } from "./undelete-outcome.ts";
import { type Candidate, decide, type Plan, type UndeleteOptions } from "./undelete-plan.ts";

const LOCK = `lock/${LIVING_LEASE.toString(16)}`;
const KEYS = ["a", "b", LOCK];
const TTL_LEASE = oneWriteLeaseId(1);
const writes = writesOf(KEYS, [TTL_LEASE]);

const cases = fc.record({
  before: writes,
  selected: writes,
  later: writes,
  leased: fc.constantFrom(...LEASED),
  acceptsDoubts: fc.boolean(),
  doubt: fc.constantFrom(undefined, undefined, "maybe-stale" as const, "undated" as const),
  hasExpired: fc.boolean(),
  isFromBackup: fc.boolean(),
});

function readerOf(store: ModelStore): HistoryReader {
  const reader = {
    cluster: { call: async (_: unknown, { ID }: { ID: bigint }) => ({ TTL: ID === LIVING_LEASE ? 60 : -1 }) },
    async *read<Item>(items: Iterable<Item>, readsOf: (item: Item) => readonly KeyAt[]) {
      for (const item of items)
        yield [[item, readsOf(item).map(({ key, revision }) => store.get(textOf(key), revision))]];
    },
  };
  return reader as unknown as HistoryReader;
}

/** Resolves with a line for each key: its outcome, and what is put. */
async function planned(store: ModelStore, candidates: Candidate[], policy: UndeletePolicy): Promise<string[]> {
  const plan = {
    keys: new ExternalSorter<KeyOutcome>(byKeyAndRevision),
    tallies: new Tallies<KeyOutcome>(),
    sums: { sizeBytes: 0, leased: 0, unleased: 0, young: 0 },
    period: { firstSureRevision: 0 },
    bounds: { revision: store.revision },
  };
  const output = { progress() {} } as unknown as Output;
  await decide(readerOf(store), policy as UndeleteOptions, plan as Plan, candidates, output);

  return [...plan.keys].map(({ key, value, lease, tag }) =>
    tag === "put-back" ? `${textOf(key)}=${textOf(value)}@${lease}` : `${textOf(key)} ${tag}`,
  );
}

property("each deleted key gets the outcome that the shared rule gives it", async (round) => {
  const holds = fc.asyncProperty(cases, async (each) => {
    const { doubt, hasExpired } = each;
    const store = new ModelStore().write(each.before);
    const since = store.revision;
    const until = store.write(each.selected).revision;
    store.write(each.later);

    const candidates: Candidate[] = [];
    const expected: string[] = [];
    for (const key of KEYS) {
      const deletions = store.records.filter((record) => textOf(record.key) === key && record.createRevision === 0);
      if (!deletions.some(({ modRevision }) => modRevision > since && modRevision <= until)) continue;

      const last = deletions.at(-1)!;
      if (last.modRevision > until) {
        candidates.push({ ...last, tag: "passed", source: 0 });
        expected.push(`${key} written-since`);
        continue;
      }

      const before = store.get(key, last.modRevision - 1)!;
      const row = each.isFromBackup ? { ...before, tag: "version" as const } : { ...last, tag: "chosen" as const };
      candidates.push({ ...row, source: 0, doubt, hasExpired });

      const isLeaseAlive = before.lease === LIVING_LEASE;
      const outcome = outcomeOf({ before, now: store.get(key), isLeaseAlive, hasExpired, doubt }, each);
      const put = `${key}=${textOf(before.value)}@${isLeaseAlive ? before.lease : 0n}`;
      expected.push(outcome === "put-back" ? put : `${key} ${outcome}`);
    }
    assert.deepEqual(await planned(store, candidates, each), expected);
  });
  await fc.assert(holds, round.runs(2000));
});
