/**
 * The history of a cluster's keys: every revision with its events, as the first member applied it. It forgets nothing when the members
 * compact. equal-state.ts writes it and holds every member against it; the other oracles hold the clients' answers against it.
 *
 * Keys and values are strings with one character for each byte (latin1), so that they compare as the bytes do.
 */
import { assert } from "@quorate/platform";
import type { SimNode } from "../cluster/node.ts";

/** A key as one put has left it. */
export interface KeyState {
  readonly key: string;
  readonly value: string;
  readonly lease: bigint;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
}

export interface KeyEvent {
  readonly key: string;
  /** Null if the key was deleted. */
  readonly state: KeyState | null;
}

export interface Change {
  readonly revision: number;
  /** The index of the entry that made the revision. */
  readonly index: number;
  /** The world's time at which the first member applied it. */
  readonly atMs: number;
  readonly events: readonly KeyEvent[];
}

/** Is called while the member applies the entry, and so must neither end its process nor call it. */
export type ChangeListener = (change: Change, node: SimNode) => void;

/** The revision of a store that was never written to. */
export const FIRST_REVISION = 1;
export const NEVER_COMPACTED = -1;

export class Ledger {
  /** The newest revision that any member has applied. */
  revision: number = FIRST_REVISION;
  /** The highest revision at which any member has compacted. */
  compactRevision: number = NEVER_COMPACTED;
  /** Counts the calls of {@link continueFrom}. Revisions and indexes of different eras have nothing to do with each other. */
  era = 0;
  /** The entries up to here are those of an earlier cluster, which --force-new-cluster has declared committed without a quorum. */
  inheritedIndex = 0;
  readonly #changes = new Map<number, Change>();
  /** The events of each key, oldest first. */
  readonly #histories = new Map<string, { revision: number; state: KeyState | null }[]>();
  /** Every key there has been, in ascending order. */
  readonly #keys: string[] = [];
  readonly #listeners: ChangeListener[] = [];

  /** The listener is told of each revision once, when the first member has applied it and before any client can learn of it. */
  onChange(listener: ChangeListener): void {
    this.#listeners.push(listener);
  }

  /** Undefined for the first revision, for those that a restore has skipped, and for the future. */
  change(revision: number): Change | undefined {
    return this.#changes.get(revision);
  }

  /** All changes, oldest first. */
  changes(): Iterable<Change> {
    return this.#changes.values();
  }

  /** Null if the key does not exist at that revision. */
  keyAt(key: string, revision: number = this.revision): KeyState | null {
    return this.#histories.get(key)?.findLast((each) => each.revision <= revision)?.state ?? null;
  }

  /** The keys with this prefix that exist at the revision, in ascending order. */
  keysAt(revision: number, prefix = ""): KeyState[] {
    return this.keysWhere((key) => key.startsWith(prefix), revision);
  }

  /** The wanted keys that exist at the revision, in ascending order. */
  keysWhere(isWanted: (key: string) => boolean, revision: number): KeyState[] {
    const found: KeyState[] = [];
    for (const key of this.#keys) {
      const state = isWanted(key) ? this.keyAt(key, revision) : null;
      if (state !== null) found.push(state);
    }
    return found;
  }

  /** Adds the next revision. */
  add(change: Change, node: SimNode): void {
    assert(change.revision === this.revision + 1, "revisions are added in order");
    this.#enter(change);
    for (const listener of this.#listeners) listener(change, node);
  }

  /**
   * Begins the history of a cluster that is restored from a backup: that of `source`, which may be this ledger, up to the backup's
   * revision. `raisedTo` is the revision at which the restored cluster begins. Listeners stay, and are not told.
   */
  continueFrom(source: Ledger, backup: { revision: number; compactRevision: number; raisedTo?: number }): void {
    const kept = [...source.changes()].filter((change) => change.revision <= backup.revision);
    this.#changes.clear();
    this.#histories.clear();
    this.#keys.length = 0;
    for (const change of kept) this.#enter(change);
    this.revision = backup.raisedTo ?? backup.revision;
    this.compactRevision = backup.compactRevision;
    this.era++;
  }

  #enter(change: Change): void {
    const { revision, events } = change;
    this.revision = revision;
    this.#changes.set(revision, change);
    for (const { key, state } of events) {
      if (!this.#histories.has(key)) {
        this.#histories.set(key, []);
        this.#keys.splice(this.#keys.findLastIndex((each) => each < key) + 1, 0, key);
      }
      this.#histories.get(key)!.push({ revision, state });
    }
  }
}

export function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
}

/** A KeyValue of the API in the ledger's form. */
export function keyStateOf(kv: Omit<KeyState, "key" | "value"> & { key: Uint8Array; value: Uint8Array }): KeyState {
  const { lease, createRevision, modRevision, version } = kv;
  return { key: textOf(kv.key), value: textOf(kv.value), lease, createRevision, modRevision, version };
}

export function isSameKey(a: KeyState | null, b: KeyState | null): boolean {
  if (a === null || b === null) return a === b;
  const isSamePut = a.createRevision === b.createRevision && a.modRevision === b.modRevision && a.version === b.version;
  return isSamePut && a.key === b.key && a.value === b.value && a.lease === b.lease;
}

export function isSameEvent(a: KeyEvent, b: KeyEvent): boolean {
  return a.key === b.key && isSameKey(a.state, b.state);
}

export function isSameList<T>(a: readonly T[], b: readonly T[], isSame: (a: T, b: T) => boolean): boolean {
  return a.length === b.length && a.every((each, at) => isSame(each, b[at]!));
}

/** Shortens a value, whose end is padding. */
export function describeValue(value: string): string {
  return value.length <= 16 ? value : `${value.slice(0, 12)}…`;
}

export function describeKey({ key, value, lease, createRevision, modRevision, version }: KeyState): string {
  const leased = lease === 0n ? "" : ` lease ${lease}`;
  return `${key}=${describeValue(value)} (created ${createRevision} mod ${modRevision} version ${version}${leased})`;
}

export function describeEvents(events: readonly KeyEvent[]): string {
  const describe = ({ key, state }: KeyEvent): string =>
    state === null ? `delete ${key}` : `put ${describeKey(state)}`;
  return describeList(events, describe) || "nothing";
}

/** Leaves out the end of a long list. */
export function describeList<T>(list: readonly T[], describe: (each: T, at: number) => string): string {
  const shown = list.slice(0, 8).map(describe).join(", ");
  return list.length <= 8 ? shown : `${shown} and ${list.length - 8} more`;
}
