/**
 * The changes that turn a prefix into its desired state. A plan holds all its values, in temporary files if need be, so a
 * later compaction cannot affect it. What is shown and what is written come from the same lists.
 */
import { assert } from "@quorate/platform/assert";
import { type Action, actionOf, compareBytes, joinStates, type Version, type VisitPair } from "./comparison.ts";
import { type Compare, TXN_OPERATIONS } from "./store.ts";
import { type Change, guardOf, requestBytesOf, type Target } from "./transaction.ts";
import { writeChanges } from "./writer.ts";

/**
 * An "extra" key is not in the desired state, and is kept because nothing is pruned. A "spared" one would be changed or
 * deleted, but for {@link PlanOptions.spares}.
 */
export type PlannedAction = Exclude<Action, "conflict"> | "extra" | "spared";

/** The actions whose keys are listed. "replaced" has the old versions of the keys in "update". */
export type ListName = Exclude<PlannedAction, "same" | "extra" | "spared"> | "replaced";

/** Holds changes in the order in which they are added, and may be iterated again and again. */
export interface ChangeList extends Iterable<Change> {
  /** Copies the version's bytes. */
  add(version: Version, tag: ListName): void;
  close(): void;
}

export interface PlanOptions {
  /** The revision at which the current keys are read. */
  readonly revision: number;
  /** If true, the keys that are not desired are deleted. */
  readonly prunes: boolean;
  /** True for an existing key that must stay as it is. Default: none. */
  readonly spares?: ((key: Uint8Array) => boolean) | undefined;
  /** Returns an empty list. One that spills into a file bounds the plan's memory. */
  newList(): ChangeList;
  /** Sees each key before it is planned, and may throw to refuse the plan. An absent side is undefined. */
  readonly inspect?: VisitPair;
}

/** About what a member needs in memory for a key that it reads, beside its bytes. */
const KEY_OVERHEAD_BYTES = 256;

export class Plan {
  /** The revision of the keys that were compared. */
  readonly revision: number;
  readonly counts: Record<PlannedAction, number> = {
    create: 0,
    update: 0,
    delete: 0,
    same: 0,
    extra: 0,
    spared: 0,
    leased: 0,
    blocked: 0,
  };
  /** An upper bound for the size of one transaction with all changes. */
  requestBytes = 0;
  /** The size of all keys that the prefix has. */
  storedBytes = 0;
  /** Compares that hold while the keys that are as desired stay so. There are no more than a transaction can have. */
  readonly unchangedKeys: Compare[] = [];
  readonly #options: PlanOptions;
  readonly #lists = new Map<ListName, ChangeList>();

  /**
   * Plans the changes from the current keys to the desired ones. Both must ascend, without duplicates. Rejects with what
   * they, a list or `inspect` throw. Call `close` after use.
   */
  static async of(
    desired: Iterable<Version>,
    currentPages: AsyncIterable<readonly Version[]>,
    options: PlanOptions,
  ): Promise<Plan> {
    const plan = new Plan(options);
    try {
      await joinStates(desired, currentPages, (wanted, current) => {
        options.inspect?.(wanted, current);
        plan.#add(wanted, current);
      });
      return plan;
    } catch (error) {
      plan.close();
      throw error;
    }
  }

  private constructor(options: PlanOptions) {
    this.revision = options.revision;
    this.#options = options;
  }

  get changeCount(): number {
    return this.counts.create + this.counts.update + this.counts.delete;
  }

  /** Yields the given lists one after the other, each in key order. A deletion has the old value. */
  *list(...names: readonly ListName[]): Generator<Change, undefined> {
    for (const name of names) yield* this.#lists.get(name) ?? [];
  }

  /** Yields the changes in a list that `earlier` does not have, or has for another version of the key. */
  *listBeyond(earlier: Plan, name: ListName): Generator<Change> {
    const known = earlier.list(name);
    let next = known.next().value;

    for (const change of this.list(name)) {
      while (next !== undefined && compareBytes(next.key, change.key) < 0) next = known.next().value;

      const isSameKey = next !== undefined && compareBytes(next.key, change.key) === 0;
      const isKnown = isSameKey && (name === "blocked" || next!.modRevision === change.modRevision);
      if (!isKnown) yield change;
    }
  }

  /**
   * Applies the plan in several transactions. Nothing is deleted unless every put has succeeded, so that a renamed key
   * is never missing under both names. `beforeDeleting` may stop the target. Rejects as the store does.
   */
  async writeInParts(target: Target, beforeDeleting?: () => Promise<void>): Promise<void> {
    let missingCount = this.counts.create + this.counts.update;
    const settled: Target["settled"] = (change, outcome) => {
      if (outcome === "applied" || outcome === "already") missingCount--;
      target.settled(change, outcome);
    };

    await writeChanges(this.list("create", "update"), { ...target, settled }, "any");
    if (missingCount > 0 || this.counts.delete === 0) return;

    await beforeDeleting?.();
    await writeChanges(this.list("delete"), target, "any");
  }

  close(): void {
    for (const list of this.#lists.values()) list.close();
  }

  #actionFor(desired: Version | undefined, current: Version | undefined): PlannedAction {
    const { prunes, spares } = this.#options;
    const action = desired === undefined && !prunes ? "extra" : actionOf(desired, current);
    assert(action !== "conflict", "a desired state replaces whatever the prefix has");

    const replaces = action === "update" || action === "delete";
    return replaces && spares?.(current!.key) === true ? "spared" : action;
  }

  #add(desired: Version | undefined, current: Version | undefined): void {
    const action = this.#actionFor(desired, current);
    this.counts[action]++;
    if (current !== undefined) this.storedBytes += KEY_OVERHEAD_BYTES + current.key.length + current.value.length;
    if (action === "same" && this.unchangedKeys.length < TXN_OPERATIONS) {
      this.unchangedKeys.push(guardOf({ key: new Uint8Array(current!.key), modRevision: current!.modRevision }));
    }
    if (action === "same" || action === "extra" || action === "spared") return;

    const { key, value } = (desired ?? current)!;
    this.#append(action, { key, value, lease: 0n, createRevision: 0, modRevision: current?.modRevision ?? 0 });
    if (action === "update") this.#append("replaced", current!);

    const isWritten = action !== "leased" && action !== "blocked";
    if (isWritten) this.requestBytes += requestBytesOf({ key, value, tag: action });
  }

  #append(name: ListName, version: Version): void {
    if (!this.#lists.has(name)) this.#lists.set(name, this.#options.newList());
    this.#lists.get(name)!.add(version, name);
  }
}
