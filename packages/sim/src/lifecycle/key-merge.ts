/**
 * Runs the production planner of `cluster merge` on two simulated stores. That command copies into the cluster the
 * writes that only another data directory holds. In these simulations, keys are never deleted or overwritten with other
 * values.
 */
import type { UnmergedWrites } from "@quorate/health";
import {
  commonRevision,
  emptyHistory,
  type Fork,
  forkAt,
  isChosen,
  type KeyHistory,
  mergeStepOf,
  withVersion,
} from "@quorate/lifecycle/disaster-recovery/merge-plan";
import type { Store } from "@quorate/mvcc";
import { hashOf } from "../engine/prng.ts";
import type { KeyState } from "../oracles/revision-ledger.ts";
import { keysOf } from "../recovery/snapshot-file.ts";

/**
 * Returns the keys that `cluster merge` would copy from `copy`, the store of an old data directory, into `cluster`,
 * which lacks them. The merge needs the revision at which the two stores forked. If that revision is unknown, the
 * simulated operator passes --create-missing.
 *
 * @param record the cluster's record of the writes that it lacks. Null if `copy` belongs to a member whose history has
 * diverged from the cluster's.
 */
export function keysToMerge(copy: Store, cluster: Store, record: UnmergedWrites | null): string[] {
  const isSameCluster = record === null || record.cause === "force";
  const fork = isSameCluster ? forkOf(copy, cluster) : record.cause === "secondRecovery" ? null : record.rescue;
  const present = new Map(keysOf(cluster).map((state) => [state.key, state]));
  const historyOf = ({ compactRevision }: Store, state: KeyState | undefined): KeyHistory => {
    const history = emptyHistory(compactRevision);
    return state === undefined ? history : withVersion(history, { ...state, value: Buffer.from(state.value) }, fork);
  };
  return keysOf(copy).flatMap((state) => {
    const step = mergeStepOf(historyOf(copy, state), historyOf(cluster, present.get(state.key)), fork);
    return step !== null && isChosen(step, { overwrites: false, createsMissing: fork === null }) ? state.key : [];
  });
}

function forkOf(copy: Store, cluster: Store): Fork | null {
  const digestsOf = (store: Store) =>
    new Map(keysOf(store).map(({ key, createRevision }) => [createRevision, hashOf(0, key)]));
  const common = commonRevision(digestsOf(copy), digestsOf(cluster), {
    compactRevision: Math.max(1, copy.compactRevision, cluster.compactRevision),
    lastRevision: Math.min(copy.revision, cluster.revision),
  });
  return common === null ? null : forkAt(common);
}
