/** Takes generated histories, with leases, through the steps of a merge, while another client writes. */
import assert from "node:assert/strict";
import { ERRORS } from "@quorate/api";
import { type TxnRequest, writeOnce } from "@quorate/changes";
import { ENDED_LEASE, ModelStore, StoreFailure, textOf, writesOf } from "@quorate/changes/testing";
import { StoreError } from "@quorate/client";
import type { Cluster } from "@quorate/client/cluster";
import {
  emptyHistory,
  type Fork,
  forkAt,
  isChosen,
  type KeyHistory,
  mergeStepOf,
  withVersion,
} from "@quorate/lifecycle/disaster-recovery/merge-plan";
import { property } from "@quorate/platform/testing";
import { RpcError } from "@quorate/rpc";
import * as fc from "fast-check";
import { storeOf } from "../desired-state/write-run.ts";

const KEYS = ["a", "b", "c"];
const writes = writesOf(KEYS);
const cases = fc.record({
  shared: writes,
  ofCopy: writes,
  ofCluster: writes,
  meanwhile: writes.map((all) => all.slice(3)),
  overwrites: fc.boolean(),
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

function historyOf(store: ModelStore, key: string, fork: Fork): KeyHistory {
  const records = store.records.filter((record) => textOf(record.key) === key);
  return records.reduce((history, record) => withVersion(history, record, fork), emptyHistory(0));
}

function contentsOf(store: ModelStore, key: string): string {
  const version = store.get(key);
  return version === undefined ? "absent" : `${textOf(version.value)}@${version.lease}`;
}

property("a key ends as in the copy if only the copy has changed it, and a later write always stays", async (round) => {
  const holds = fc.property(cases, async ({ shared, ofCopy, ofCluster, meanwhile, overwrites }) => {
    const fork = forkAt(new ModelStore().write(shared).revision);
    const copy = new ModelStore().write([...shared, ...ofCopy]);
    const snapshot = new ModelStore().write([...shared, ...ofCluster]);
    const cluster = new ModelStore().write([...shared, ...ofCluster, ...meanwhile]);

    for (const key of KEYS) {
      const before = contentsOf(cluster, key);
      const modRevision = snapshot.get(key)?.modRevision ?? 0;
      const isWrittenSince = (cluster.get(key)?.modRevision ?? 0) !== modRevision;

      const step = mergeStepOf(historyOf(copy, key, fork), historyOf(snapshot, key, fork), fork);
      if (step !== null && isChosen(step, { overwrites, createsMissing: false })) {
        const change = { ...copy.lastRecord(key)!, modRevision, tag: step.change };
        const outcome = await writeOnce(change, storeOf(clusterOf(cluster)));
        const isMerged = outcome === "applied" || outcome === "already";
        assert.equal(contentsOf(cluster, key), isMerged ? contentsOf(copy, key) : before);
        assert.equal(outcome === "lease-ended", !isWrittenSince && change.lease === ENDED_LEASE);
      }

      const isChangedIn = (store: ModelStore): boolean => (store.lastRecord(key)?.modRevision ?? 0) > fork.shared;
      const lease = (copy.get(key) ?? snapshot.get(key))?.lease ?? 0n;
      const isLeftToHolder =
        lease !== 0n && (copy.get(key) === undefined || (!overwrites && lease !== snapshot.get(key)?.lease));
      const isKept = isWrittenSince || !isChangedIn(copy) || isLeftToHolder || lease === ENDED_LEASE;
      if (isKept || (isChangedIn(snapshot) && !overwrites)) assert.equal(contentsOf(cluster, key), before);
      else if (!isChangedIn(snapshot)) assert.equal(contentsOf(cluster, key), contentsOf(copy, key));
    }
  });
  await fc.assert(holds, round.runs(2000));
});
