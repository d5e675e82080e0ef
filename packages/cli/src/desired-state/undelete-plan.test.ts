/** Plans `undelete` for generated histories, and compares each key with the table in docs/reference/history.md. */
import assert from "node:assert/strict";
import { oneWriteLeaseId } from "@quorate/api";
import { Tallies, type Version } from "@quorate/changes";
import { LIVING_LEASE, ModelStore, textOf, writesOf } from "@quorate/changes/testing";
import { property } from "@quorate/platform/testing";
import * as fc from "fast-check";
import { byKeyAndRevision, ExternalSorter } from "../history/external-sort.ts";
import type { HistoryReader, KeyAt } from "../history/history-reader.ts";
import type { Output } from "../session/output-format.ts";
import { type KeyOutcome, LEASED, type UndeletePolicy } from "./undelete-outcome.ts";
import { type Candidate, decideOutcomes, type Plan } from "./undelete-plan.ts";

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
  await decideOutcomes(readerOf(store), policy, plan as Plan, candidates, output);

  return [...plan.keys].map(({ key, value, lease, tag }) =>
    tag === "put-back" ? `${textOf(key)}=${textOf(value)}@${lease}` : `${textOf(key)} ${tag}`,
  );
}

function documentedOutcomeOf(
  { key, value, lease }: Version,
  now: Version | undefined,
  { leased, acceptsDoubts, doubt, hasExpired }: UndeletePolicy & Pick<Candidate, "doubt" | "hasExpired">,
): KeyOutcome {
  if (now !== undefined) return textOf(now.value) === textOf(value) ? "back-already" : "written-since";

  if (leased !== "all") {
    if (lease === LIVING_LEASE && textOf(key) === LOCK) return "lock";
    if (lease === LIVING_LEASE && leased === "none") return "leased";
    if (lease === TTL_LEASE && leased === "living" && !hasExpired) return "ttl-lost";
    if (lease !== LIVING_LEASE && lease !== 0n) return "lease-ended";
  }
  return doubt === undefined || acceptsDoubts ? "put-back" : doubt;
}

property("each deleted key is put back with its last value, or skipped for the documented reason", async (round) => {
  const holds = fc.property(cases, async (each) => {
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

      const outcome = documentedOutcomeOf(before, store.get(key), each);
      const put = `${key}=${textOf(before.value)}@${before.lease === LIVING_LEASE ? LIVING_LEASE : 0n}`;
      expected.push(outcome === "put-back" ? put : `${key} ${outcome}`);
    }
    assert.deepEqual(await planned(store, candidates, each), expected);
  });
  await fc.assert(holds, round.runs(2000));
});
