/** Reads the history of a store, and plans `cluster merge` for two stores with the production planner. */
import type { UnmergedWrites } from "@quorate/health";
import * as plan from "@quorate/lifecycle/disaster-recovery/merge-plan";
import type { Store } from "@quorate/mvcc";
import { hashOf } from "../engine/prng.ts";
import { eventOf } from "../oracles/equal-state.ts";
import { describeEvents, type KeyEvent } from "../oracles/revision-ledger.ts";
import { keysOf } from "../recovery/snapshot-file.ts";

export interface KeyChange extends KeyEvent {
  readonly revision: number;
  /** Identifies the change in any copy of the data, because each write has values of its own. */
  readonly id: string;
}

/** A line that `cluster merge` prints. `last` is the copy's last change of the key, and `current` the cluster's. */
export interface MergeLine extends plan.MergeStep {
  readonly key: string;
  readonly last: KeyChange | undefined;
  readonly current: KeyChange | undefined;
  readonly isApplied: boolean;
}

/** Returns the changes after a revision, oldest first. By default, all that compaction has left. */
export function changesOf(store: Store, afterRevision?: number): KeyChange[] {
  const start = afterRevision ?? Math.max(1, store.compactRevision);
  const changes: KeyChange[] = [];
  const add = (revision: number, event: KeyEvent): boolean =>
    changes.push({ ...event, revision, id: `${describeEvents([event])} at ${revision}` }) > 0;
  for (const state of afterRevision ? [] : keysOf(store, start)) add(state.modRevision, { key: state.key, state });
  store.changesFrom(start + 1, { visit: (revision, _sub, ...record) => add(revision, eventOf(...record)) });
  return changes;
}

/**
 * Plans the merge of `copy` into `cluster`. `record` is the cluster's record of the writes that it lacks, or null for a
 * diverged member. The operator passes --create-missing if the fork is unknown or the copy began empty, and never --overwrite.
 */
export function planMerge(copy: Store, cluster: Store, record: UnmergedWrites | null): MergeLine[] {
  const [theirs, ours] = [changesOf(copy), changesOf(cluster)];
  const digestsOf = (changes: readonly KeyChange[]) =>
    changes.reduce((all, { revision, id }) => all.set(revision, hashOf(all.get(revision) ?? 0, id)), new Map());
  const common = plan.commonRevision(digestsOf(theirs), digestsOf(ours), {
    compactRevision: Math.max(1, copy.compactRevision, cluster.compactRevision),
    lastRevision: Math.min(copy.revision, cluster.revision),
  });
  const compared = common === null || record?.cause === "secondRecovery" ? null : plan.forkAt(common);
  const hasBegunEmpty = record?.cause === "secondBootstrap";
  const fork = record !== null && (record.cause === undefined || hasBegunEmpty) ? record.rescue : compared;
  const append = (history: plan.KeyHistory, { state, revision }: KeyChange): plan.KeyHistory => {
    const { createRevision = 0, lease = 0n, value = "" } = state ?? {};
    return plan.withVersion(history, { createRevision, lease, modRevision: revision, value: Buffer.from(value) }, fork);
  };
  return [...new Set([...theirs, ...ours].map(({ key }) => key))].flatMap((key) => {
    const [a, b] = [theirs.filter((each) => each.key === key), ours.filter((each) => each.key === key)];
    const [empty, ownEmpty] = [plan.emptyHistory(copy.compactRevision), plan.emptyHistory(cluster.compactRevision)];
    const step = plan.mergeStepOf(a.reduce(append, empty), b.reduce(append, ownEmpty), fork);
    if (step === null) return [];
    const isApplied = plan.isChosen(step, { overwrites: false, createsMissing: fork === null || hasBegunEmpty });
    return { ...step, key, last: a.at(-1), current: b.at(-1), isApplied };
  });
}
