/**
 * The revision ledger: the reference history of a simulated cluster's keys. It holds every revision with its events, as
 * applied by the first member to reach that revision. Compaction removes nothing from the ledger. equal-state.ts writes
 * the ledger and compares every member with it. The other checkers compare client responses with it.
 *
 * Keys and values are strings with one character for each byte (latin1), so that they compare as the bytes do.
 */
import { assert } from "@quorate/platform";
import type { SimNode } from "../cluster/node.ts";

/** The state of a key after a put. */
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
  /** The index of the Raft entry that created the revision. */
  readonly index: number;
  /** The simulated time at which the first member applied the entry. */
  readonly atMs: number;
  readonly events: readonly KeyEvent[];
}

/**
 * A listener for new revisions. It is called while the member is applying the entry, so it must neither terminate the
 * member's process nor call into the member.
 */
export type ChangeListener = (change: Change, node: SimNode) => void;

/** The revision of a store that was never written to. */
export const FIRST_REVISION = 1;
export const NEVER_COMPACTED = -1;

export class Ledger {
  /** The newest revision that any member has applied. */
  revision: number = FIRST_REVISION;
  /** The highest revision at which any member has compacted. */
  compactRevision: number = NEVER_COMPACTED;
  /**
   * The number of disaster recoveries so far (calls of {@link continueFrom}). Revisions and Raft indexes from before
   * and after a recovery cannot be compared.
   */
  era = 0;
  /**
   * Entries up to this index come from an earlier cluster. --force-new-cluster declared them committed without a
   * quorum.
   */
  inheritedIndex = 0;
  readonly #changes = new Map<number, Change>();
  /** The events of each key, oldest first. */
  readonly #histories = new Map<string, { revision: number; state: KeyState | null }[]>();
  /** Every key that has ever existed, in ascending order. */
  readonly #keys: string[] = [];
  readonly #listeners: ChangeListener[] = [];

  /**
   * Registers a listener that is called once per revision, when the first member has applied it and before any client
   * can see it.
   */
  onChange(listener: ChangeListener): void {
    this.#listeners.push(listener);
  }

  /**
   * Returns the change at a revision. Undefined for the first revision, for revisions that a restore skipped, and for
   * future revisions.
   */
  change(revision: number): Change | undefined {
    return this.#changes.get(revision);
  }

  /** All changes, oldest first. */
  changes(): Iterable<Change> {
    return this.#changes.values();
  }

  /** Returns the key's state at a revision, or null if the key does not exist then. */
  keyAt(key: string, revision: number = this.revision): KeyState | null {
    return this.#histories.get(key)?.findLast((each) => each.revision <= revision)?.state ?? null;
  }

  /** The keys with this prefix that exist at the revision, in ascending order. */
  keysAt(revision: number, prefix = ""): KeyState[] {
    return this.keysWhere((key) => key.startsWith(prefix), revision);
  }

  /** Returns the keys that exist at the revision and satisfy `isWanted`, in ascending order. */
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
   * Resets this reference history for a restored cluster. It then holds the history of `source` up to the backup's
   * revision. `source` may be this same object. `raisedTo` is the restored cluster's first revision. Listeners stay
   * registered, and are not notified.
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

/** Converts an API KeyValue to a KeyState. */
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

/** Formats a value, truncating the padding at its end. */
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

/** Formats the first eight items of a list, and the number of remaining items. */
export function describeList<T>(list: readonly T[], describe: (each: T, at: number) => string): string {
  const shown = list.slice(0, 8).map(describe).join(", ");
  return list.length <= 8 ? shown : `${shown} and ${list.length - 8} more`;
}
