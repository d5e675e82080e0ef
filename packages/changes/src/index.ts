/**
 * Plans and applies changes to keys. It has no I/O of its own, and also runs in the browser. A caller works out the desired
 * state, implements {@link Store}, and words the result:
 *
 *     desired ─┐                       ┌─▶ PlanGuard.write   a whole prefix, which must stay as planned
 *              ├─▶ actionOf ─▶ Change ─┼─▶ writeChanges      any number of keys, pipelined, with retries
 *     current ─┘                       └─▶ writeOnce         one key, without a retry
 *
 * Each change is written only if its key still has the revision that the plan has seen. `Plan.of` calls `actionOf` for all
 * keys of a prefix, as `import` and `revert` do:
 *
 *     const plan = await Plan.of(desired, pagesAt(revision), { revision, prunes: true, newList });
 *     const guard = new PlanGuard(plan, { range, planAt });
 *     await guard.checkBeforeWriting(currentRevision);
 *     if (!guard.isOutdated) await guard.write(target, isAtomic);
 *     plan.close();
 *
 * `undelete`, `cluster merge` and the console's undo find their keys in a history, and call it for each of them.
 */
export {
  type Action,
  actionOf,
  type Circumstances,
  type Contents,
  hasSameContents,
  type Version,
} from "./comparison.ts";
export { type ChangeList, Plan, type PlanOptions } from "./plan.ts";
export { type GuardedPrefix, PlanGuard } from "./plan-guard.ts";
export { type Failure, type Store, TXN_OPERATIONS, type TxnRequest, type TxnResponse } from "./store.ts";
export { Tallies } from "./tallies.ts";
export { type AtomicOutcome, type Change, guardOf, type Target, type WriteOutcome, writeOnce } from "./transaction.ts";
export { type WriteOrder, writeChanges } from "./writer.ts";
