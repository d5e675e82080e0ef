/** Merges generated histories, with leases, while another client writes. */
import assert from "node:assert/strict";
import { ERRORS } from "@quorate/api";
import { type TxnRequest, writeOnce } from "@quorate/changes";
import { ModelStore, StoreFailure, textOf, writesOf } from "@quorate/changes/testing";
import { StoreError } from "@quorate/client";
import type { Cluster } from "@quorate/client/cluster";
import {
  emptyHistory,
  type Fork,
  forkAt,
  isChosen,
  type KeyHistory,
  mergeStepOf,
  sharedMergeStepOf,
  withVersion,
} from "@quorate/lifecycle/disaster-recovery/merge-plan";
import { property } from "@quorate/platform/testing";
import { RpcError } from "@quorate/rpc";
import * as fc from "fast-check";
import { storeOf } from "../desired-state/write-run.ts";
import { applyChange } from "./merge-lost-writes.ts";

const KEYS = ["a", "b", "c"];
const writes = writesOf(KEYS);
const cases = fc.record({
  shared: writes,
  ofCopy: writes,
  ofCluster: writes,
  meanwhile: writes.map((all) => all.slice(3)),
  isForkKnown: fc.boolean(),
  overwrites: fc.boolean(),
  createsMissing: fc.boolean(),
});

function clusterOf(store: ModelStore): Cluster {
  const call = async (_: unknown, request: TxnRequest) => {
    try {
      return store.txn(request);
    } catch (error) {
      if (!(error instanceof StoreFailure)) throw error;

      const { code, message } = ERRORS.LeaseNotFound;
      throw new StoreError(message, { code: "NOT_FOUND", cause: new RpcError(code, message) });
    }
  };
  return { call, timeoutMs: 0 } as unknown as Cluster;
}

function historyOf(store: ModelStore, key: string, fork: Fork | null): KeyHistory {
  const records = store.records.filter((record) => textOf(record.key) === key);
  return records.reduce((history, record) => withVersion(history, record, fork), emptyHistory(0));
}

/** A key that somebody has meanwhile given the copy's contents was a conflict. */
const OLD_REASONS = {
  applied: null,
  already: "conflict",
  conflict: "conflict",
  "lease-ended": "expired",
  "too-large": "tooLarge",
};

property("a merge plans and writes the same by the shared rule", async (round) => {
  const holds = fc.asyncProperty(cases, async (each) => {
    const storeAfter = (later: typeof each.shared) => new ModelStore().write(each.shared).write(later);
    const fork = each.isForkKnown ? forkAt(storeAfter([]).revision) : null;
    const copy = storeAfter(each.ofCopy);
    const snapshot = storeAfter(each.ofCluster);
    const byOld = storeAfter([...each.ofCluster, ...each.meanwhile]);
    const byNew = storeAfter([...each.ofCluster, ...each.meanwhile]);

    for (const name of KEYS) {
      const histories = [historyOf(copy, name, fork), historyOf(snapshot, name, fork)] as const;
      const step = mergeStepOf(...histories, fork);
      assert.deepEqual(sharedMergeStepOf(...histories, fork), step);
      if (step === null || !isChosen(step, each)) continue;

      const version = copy.lastRecord(name)!;
      const modRevision = snapshot.get(name)?.modRevision ?? 0;
      const reason = await applyChange({ ...version, ...step, clusterRevision: modRevision }, clusterOf(byOld));
      const outcome = await writeOnce({ ...version, modRevision, tag: step.change }, storeOf(clusterOf(byNew)));
      assert.equal(OLD_REASONS[outcome], reason);
    }
    assert.deepEqual(byNew.records, byOld.records);
  });
  await fc.assert(holds, round.runs(2000));
});
