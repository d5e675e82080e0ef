/** Plans and applies changes to keys. It has no I/O of its own, and also runs in the browser. */
export type { Action, Contents, Version } from "./comparison.ts";
export { type ChangeList, Plan, type PlanOptions } from "./plan.ts";
export { type GuardedPrefix, PlanGuard } from "./plan-guard.ts";
export { type Failure, type Store, TXN_OPERATIONS, type TxnRequest, type TxnResponse } from "./store.ts";
export { Tallies } from "./tallies.ts";
export { type AtomicOutcome, type Change, guardOf, type Target, type WriteOutcome } from "./transaction.ts";
export { type WriteOrder, writeChanges } from "./writer.ts";
