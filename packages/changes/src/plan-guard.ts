/**
 * Applies a plan only if nothing has changed that it would have treated differently. Each change
 * guards its own key (transaction.ts). This guards the rest of the prefix, by planning again and comparing:
 *
 *     check ─▶ the first transaction ─▶ more puts ─▶ check ─▶ deletions ─▶ check
 *              only if the prefix is as checked
 *
 * A write that the plan would have left alone, such as a lock's, passes every check. A check is skipped if the store has had
 * no write but the plan's own.
 *
 * etcd's compares cannot tell a lock from other new keys, and they see a deletion only of a key that they name. So a write
 * may still slip between a check and a transaction. The last check finds it, so that two plans never both succeed.
 */
import { CompareResult, CompareTarget } from "@quorate/api/enums";
import type { ListName, Plan } from "./plan.ts";
import type { Compare, TxnRequest, TxnResponse } from "./store.ts";
import { Tallies } from "./tallies.ts";
import { type AtomicOutcome, type Target, type WriteOutcome, writeAtomically } from "./transaction.ts";

export interface GuardedPrefix {
  readonly range: { readonly key: Uint8Array; readonly rangeEnd: Uint8Array };
  /** Plans again, for the keys at `revision`, or for the current ones if that is compacted. */
  planAt(revision: number): Promise<Plan>;
}

const CHECKED_LISTS = ["create", "update", "delete", "blocked"] as const;
/** After this many attempts, writes that do not matter are taken to be too frequent for a condition on the whole prefix. */
const FENCED_ATTEMPTS_MAX = 5;
/** etcd loads all keys and values of a compared range, and applies no other write meanwhile. */
const FENCED_BYTES_MAX = 32 * 1024 * 1024;

export class PlanGuard {
  /** The keys that the plan would treat differently now. */
  readonly differences: Tallies<WriteOutcome> = new Tallies();
  readonly #shown: Plan;
  readonly #prefix: GuardedPrefix;
  /** The latest plan that has agreed with `#shown`. */
  #checked: Pick<Plan, "revision" | "storedBytes" | "unchangedKeys">;
  /** The highest revision in a response, and the number of own revisions since `#checked`. */
  #seenRevision = 0;
  #ownCount = 0;
  #hasBegun = false;

  constructor(shown: Plan, prefix: GuardedPrefix) {
    this.#shown = shown;
    this.#prefix = prefix;
    this.#checked = shown;
  }

  get isOutdated(): boolean {
    return this.differences.size > 0;
  }

  /** `revision` is the store's current one. Rejects as `planAt` does. */
  checkBeforeWriting(revision: number): Promise<void> {
    return this.#check(revision, CHECKED_LISTS);
  }

  /**
   * Applies the plan, in one transaction or in parts, and tells the target the outcome of each key. In parts it resolves
   * with "done", however far it has got. Rejects as the store or `planAt` does.
   */
  async write(unguarded: Target, isAtomic: boolean): Promise<AtomicOutcome> {
    const plan = this.#shown;
    let leftCount = plan.changeCount;
    const settled: Target["settled"] = (change, outcome) => {
      if (outcome === "applied" || outcome === "already") leftCount--;
      unguarded.settled(change, outcome);
    };
    const target = this.#around({ ...unguarded, settled });

    // A single key cannot be split, and `writeInParts` names it if it is too large.
    let outcome: AtomicOutcome = "done";
    if (isAtomic && plan.changeCount > 1) {
      outcome = await writeAtomically([...plan.list("create", "update", "delete")], target);
    } else {
      await plan.writeInParts(target, () => this.#check(this.#seenRevision, ["delete", "blocked"]));
    }

    // This looks at the moment of the last response, because a later writer has seen the result.
    if (leftCount === 0) await this.#check(this.#seenRevision, ["blocked"]);
    return outcome;
  }

  /** Returns a target that stops as soon as the plan is outdated. */
  #around(target: Target): Target {
    return {
      ...target,
      isStopped: () => this.isOutdated || target.isStopped(),
      txn: async (request) => {
        const writes = request.compare !== undefined;
        const response = await (writes && !this.#hasBegun ? this.#sendFirst(request, target) : target.txn(request));

        this.#seenRevision = Math.max(this.#seenRevision, response.header!.revision);
        if (writes && response.succeeded) this.#ownCount++;
        return response;
      },
    };
  }

  async #sendFirst(request: TxnRequest, target: Target): Promise<TxnResponse> {
    for (let count = 1; ; count++) {
      const isFenced = count <= FENCED_ATTEMPTS_MAX && this.#checked.storedBytes <= FENCED_BYTES_MAX;
      const response = await this.#sendWithConditions(request, target, isFenced ? [this.#fence()] : []);
      if (!response.succeeded) await this.#check(response.header!.revision, CHECKED_LISTS);

      if (response.succeeded || this.isOutdated || !isFenced) {
        this.#hasBegun = true;
        return response;
      }
    }
  }

  /** Sends the request with as many conditions as the members' limits allow. */
  async #sendWithConditions(request: TxnRequest, target: Target, fences: Compare[]): Promise<TxnResponse> {
    const choices = [[...fences, ...this.#checked.unchangedKeys], fences, []];
    for (let i = 0; ; i++) {
      const conditions = choices[i]!;
      try {
        return await target.txn({ ...request, compare: [...request.compare!, ...conditions] });
      } catch (error) {
        const failure = target.failureOf(error);

        // The plan's own write may be in the prefix by now.
        if (failure === "lost") this.#hasBegun = true;
        if (failure !== "too-large" || conditions.length === 0) throw error;
      }
    }
  }

  /** Holds if no key of the prefix was created or changed since the last check. */
  #fence(): Compare {
    const modRevision = this.#checked.revision + 1;
    return { ...this.#prefix.range, target: CompareTarget.MOD, result: CompareResult.LESS, modRevision };
  }

  /** Records all that a plan for `revision` would do, except for what the shown plan has in its `pending` lists. */
  async #check(revision: number, pending: readonly ListName[]): Promise<void> {
    const hasOnlyOwnWrites = revision <= this.#checked.revision + this.#ownCount;
    if (hasOnlyOwnWrites || this.isOutdated) return;

    const later = await this.#prefix.planAt(revision);
    try {
      for (const name of CHECKED_LISTS) {
        const differing = pending.includes(name) ? later.listBeyond(this.#shown, name) : later.list(name);
        for (const change of differing) this.differences.add("conflict", change);
      }
      this.#checked = later;
      this.#ownCount = 0;
    } finally {
      later.close();
    }
  }
}
