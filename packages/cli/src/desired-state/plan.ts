/**
 * The changes that turn a prefix into its desired state. A plan holds all its values, in temporary files if need be, so a
 * later compaction cannot affect it. What is shown and what is written come from the same lists.
 */
import type { Compare, Init } from "@quorate/api/messages";
import { byKeyAndRevision, ExternalSorter, type Version } from "../history/external-sort.ts";
import { TXN_OPERATIONS } from "../history/history-reader.ts";
import { type Action, actionOf } from "./comparison.ts";
import { type Change, guardOf, requestBytesOf, type Target } from "./transaction.ts";
import { writeChanges } from "./writer.ts";

/** The actions whose keys are listed. "replaced" has the old versions of the keys in "update". */
export type ListName = Exclude<Action, "same" | "extra"> | "replaced";

/** About what a member needs in memory for a key that it reads, beside its bytes. */
const KEY_OVERHEAD_BYTES = 256;

export class Plan {
  /** The revision of the keys that were compared. */
  readonly revision: number;
  readonly counts: Record<Action, number> = {
    create: 0,
    update: 0,
    delete: 0,
    same: 0,
    extra: 0,
    leased: 0,
    blocked: 0,
  };
  /** An upper bound for the size of one transaction with all changes. */
  requestBytes = 0;
  /** The size of all keys that the prefix has. */
  storedBytes = 0;
  /** Compares that hold while the keys that are as desired stay so. There are no more than a transaction can have. */
  readonly unchangedKeys: Init<Compare>[] = [];
  readonly #prunes: boolean;
  readonly #lists = new Map<ListName, ExternalSorter<ListName>>();

  /** `prunes` means that keys which are not desired are deleted. Call `close` after use. */
  constructor(prunes: boolean, revision: number) {
    this.revision = revision;
    this.#prunes = prunes;
  }

  get changeCount(): number {
    return this.counts.create + this.counts.update + this.counts.delete;
  }

  /** Plans one key, and copies its bytes. Throws CommandError if a temporary file cannot be written. */
  add(desired: Version | undefined, current: Version | undefined): void {
    const action = actionOf(desired, current, this.#prunes);
    this.counts[action]++;
    if (current !== undefined) this.storedBytes += KEY_OVERHEAD_BYTES + current.key.length + current.value.length;
    if (action === "same" && this.unchangedKeys.length < TXN_OPERATIONS) {
      this.unchangedKeys.push(guardOf({ key: Buffer.from(current!.key), modRevision: current!.modRevision }));
    }
    if (action === "same" || action === "extra") return;

    const { key, value } = (desired ?? current)!;
    this.#append(action, { key, value, lease: 0n, createRevision: 0, modRevision: current?.modRevision ?? 0 });
    if (action === "update") this.#append("replaced", current!);

    const isWritten = action !== "leased" && action !== "blocked";
    if (isWritten) this.requestBytes += requestBytesOf({ key, value, tag: action });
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
      while (next !== undefined && Buffer.compare(next.key, change.key) < 0) next = known.next().value;

      const isSameKey = next !== undefined && Buffer.compare(next.key, change.key) === 0;
      const isKnown = isSameKey && (name === "blocked" || next!.modRevision === change.modRevision);
      if (!isKnown) yield change;
    }
  }

  /**
   * Applies the plan in several transactions. Nothing is deleted unless every put has succeeded, so that a renamed key
   * is never missing under both names. `beforeDeleting` may stop the target. Rejects with StoreError.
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

  #append(name: ListName, version: Version): void {
    if (!this.#lists.has(name)) this.#lists.set(name, new ExternalSorter(byKeyAndRevision));
    this.#lists.get(name)!.add(version, name);
  }
}
