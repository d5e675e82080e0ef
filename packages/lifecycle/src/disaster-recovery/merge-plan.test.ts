import assert from "node:assert/strict";
import { test } from "node:test";
import { property } from "@quorate/platform/testing";
import * as fc from "fast-check";
import {
  commonRevision,
  emptyHistory,
  type Fork,
  forkAt,
  isChosen,
  type KeyHistory,
  type KeyVersion,
  type MergeStep,
  mergeStepOf,
  withVersion,
} from "./merge-plan.ts";

type Write = readonly [key: string, isDelete: boolean];

/** A model of a store, which remembers the keys that `apply` has changed. Every value is unique. */
class Store {
  readonly changed = new Set<string>();
  readonly #records: (KeyVersion & { key: string })[];
  revision: number;

  constructor(from?: Store) {
    this.#records = from === undefined ? [] : [...from.#records];
    this.revision = from?.revision ?? 1;
  }

  get(key: string): KeyVersion | undefined {
    const last = this.#records.findLast((record) => record.key === key);
    return last?.createRevision === 0 ? undefined : last;
  }

  apply(side: string, writes: readonly Write[]): this {
    for (const [key, isDelete] of writes) {
      const before = this.get(key);
      if (isDelete && before === undefined) continue;
      const modRevision = ++this.revision;
      const createRevision = isDelete ? 0 : (before?.createRevision ?? modRevision);
      this.changed.add(key);
      this.#records.push({ key, createRevision, modRevision, lease: 0n, value: Buffer.from(`${side} ${modRevision}`) });
    }
    return this;
  }

  /** What a compaction leaves of the key's history. */
  historyOf(key: string, compactRevision: number, fork: Fork | null): KeyHistory {
    const records = this.#records.filter((record) => record.key === key);
    const kept = records.findLast(({ modRevision }) => modRevision <= compactRevision);
    return records
      .filter((record) => record.modRevision > compactRevision || (record === kept && record.createRevision > 0))
      .reduce((history, record) => withVersion(history, record, fork), emptyHistory(compactRevision));
  }
}

const KEYS = ["a", "b", "c", "d"];
const writes = fc.array(fc.tuple(fc.constantFrom(...KEYS), fc.boolean()), { maxLength: 6 });
const NOTHING = { overwrites: false, createsMissing: false };
const EVERYTHING = { overwrites: true, createsMissing: true };

property("a merge applies or lists every change of the copy, and undoes none of the cluster", async (round) => {
  const scenario = fc.record({
    history: fc.tuple(writes, writes, writes, writes),
    by: fc.constantFrom("revert", "rescue", "rescue of a committed tail"),
    isForkKnown: fc.boolean(),
    // How many of their last revisions the copy and the cluster keep.
    kept: fc.tuple(fc.nat(20), fc.nat(20)),
  });
  const holds = fc.property(scenario, ({ history: [before, tail, ofCopy, ofCluster], by, isForkKnown, kept }) => {
    const shared = new Store().apply("shared", before);
    const rescued = new Store(shared).apply("tail", by === "revert" ? [] : tail);
    const copy = new Store(by === "rescue of a committed tail" ? rescued : shared).apply("copy", ofCopy);
    const cluster = new Store(rescued);
    if (by !== "revert") cluster.revision = 1000;
    const first = cluster.revision;
    cluster.apply("cluster", ofCluster);
    const fork = isForkKnown ? { shared: shared.revision, rescued: rescued.revision, first } : null;
    const compactRevision = Math.max(by === "revert" ? 0 : first, cluster.revision - kept[1]);
    for (const key of KEYS) {
      const histories = [
        copy.historyOf(key, copy.revision - kept[0], fork),
        cluster.historyOf(key, compactRevision, fork),
      ] as const;
      const step = mergeStepOf(...histories, fork);
      const [wanted, current] = [copy.get(key), cluster.get(key)];
      const isApplied = step !== null && isChosen(step, NOTHING);
      if (cluster.changed.has(key)) assert.ok(!isApplied, "a change of the cluster stays, also a deletion");
      if (isApplied) assert.ok(copy.changed.has(key) && isForkKnown, "only known changes of the copy are applied");
      const isCreatedLater = wanted === undefined && (current?.createRevision ?? 0) > first;
      if (copy.changed.has(key) && wanted !== current && !isCreatedLater)
        assert.ok(step !== null, "nothing is dropped");
      if (step?.change === "delete" && isChosen(step, EVERYTHING) && by !== "rescue of a committed tail")
        assert.ok(copy.changed.has(key) || !isForkKnown, "no flag deletes what the copy has not");
      if (!isForkKnown) continue;
      if (!copy.changed.has(key) && !rescued.changed.has(key)) assert.equal(step, null);
      if (!cluster.changed.has(key) && !rescued.changed.has(key) && compactRevision <= first)
        assert.ok(step === null || isApplied, "only changes of both sides have obstacles");
    }
  });
  await fc.assert(holds, round.runs(5000));
});

/** `records`: "revision=value", with "@lease" behind it, or "revision-" for a deletion. */
function stepOf(copy: string, cluster: string, fork: Fork | null, compactRevision = 0): string {
  const historyOf = (records: string): KeyHistory => {
    let history = emptyHistory(compactRevision);
    for (const [, revision, sign, value, lease] of records.matchAll(/(\d+)([=-])(\w*)@?(\d*)/g)) {
      const modRevision = Number(revision);
      const createRevision = sign === "-" ? 0 : history.last?.createRevision || modRevision;
      const version = { createRevision, modRevision, lease: BigInt(lease!), value: Buffer.from(value!) };
      history = withVersion(history, version, fork);
    }
    return history;
  };
  const step = mergeStepOf(historyOf(copy), historyOf(cluster), fork);
  return step === null ? "nothing" : `${step.change} ${step.obstacle ?? ""}`.trim();
}

test("a key that the cluster has created and deleted is not brought back, also if a compaction hides that", () => {
  assert.equal(stepOf("6=lost", "", forkAt(5)), "put");
  assert.equal(stepOf("6=lost", "6=later 7-", forkAt(5)), "put conflict");
  assert.equal(stepOf("6=lost", "", forkAt(5), 7), "put missing");
  assert.equal(stepOf("6=lost", "1001=later 1002-", { shared: 5, rescued: 5, first: 1000 }), "put conflict");
});

test("a fork revision that is specified too late hides no write and overwrites none", () => {
  assert.equal(stepOf("5=lost 7=again", "5=later", forkAt(6)), "put conflict");
  assert.equal(stepOf("5=lost", "5=later", forkAt(6)), "put conflict");
  assert.equal(stepOf("5=lost", "", forkAt(6)), "put conflict");
  assert.equal(stepOf("2=old 5-", "2=old", forkAt(6)), "delete conflict");
  assert.equal(stepOf("", "5=later", forkAt(6)), "delete extra");
  const assumed = { ...forkAt(6), isAssumed: true };
  assert.equal(stepOf("7=lost", "5=later", assumed, 9), "put conflict");
  assert.equal(stepOf("", "5=later", assumed, 9), "delete extra");
  assert.equal(stepOf("", "5=later 7=again", assumed, 9), "delete extra");
});

test("without a known fork every difference needs the operator's choice", () => {
  assert.equal(stepOf("2=same", "9=same", null, 9), "nothing");
  assert.equal(stepOf("2=mine", "9=theirs", null, 9), "put conflict");
  assert.equal(stepOf("2=mine", "", null, 9), "put missing");
  assert.equal(stepOf("2=old 10-", "2=old", null, 9), "delete conflict");
  assert.equal(stepOf("", "2=theirs", null, 9), "delete extra");
});

test("a lease's holder decides whether its key exists, and other changes of such a key are merged", () => {
  assert.equal(stepOf("6=lock@7", "", forkAt(5)), "put lease");
  assert.equal(stepOf("2=lock@7 6-", "2=lock@7", forkAt(5)), "delete lease");
  assert.equal(stepOf("2=old@7 6=new@7", "2=old@7", forkAt(5)), "put");
  assert.equal(stepOf("2=same@7 6=same", "2=same@7", forkAt(5)), "put");
});

test("each flag applies only what it names", () => {
  const chosen = (overwrites: boolean, createsMissing: boolean): string[] =>
    ["put conflict", "put missing", "put lease", "delete conflict", "delete lease", "delete extra"].filter((text) => {
      const [change, obstacle] = text.split(" ");
      return isChosen({ change, obstacle } as MergeStep, { overwrites, createsMissing });
    });
  assert.deepEqual(chosen(false, false), []);
  assert.deepEqual(chosen(false, true), ["put missing"]);
  assert.deepEqual(chosen(true, false), ["put conflict", "put missing", "put lease", "delete conflict"]);
});

test("the common revision is the last before the first difference, and unknown if a compaction may hide an earlier one", () => {
  const digests = (text: string): Map<number, number> => new Map([...text].map((each, i) => [i + 2, Number(each)]));
  const common = (copy: string, cluster: string, compactRevision = 1): number | null => {
    const lastRevision = 1 + Math.min(copy.length, cluster.length);
    return commonRevision(digests(copy), digests(cluster), { compactRevision, lastRevision });
  };
  assert.deepEqual([common("1234", "1294"), common("1234", "12"), common("1", "9")], [3, 3, 1]);
  assert.deepEqual([common("1234", "1299", 2), common("1234", "1299", 3), common("12", "1299", 4)], [3, null, null]);
});
