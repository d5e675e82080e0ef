/**
 * A simple store for watch tests: all changes are in one list, which is searched linearly. A compaction immediately
 * removes what etcd's compaction would. For each key, it keeps only the newest change up to the compact revision and
 * all later changes. That newest change is removed too if it is a delete before the compact revision.
 */

import type { RecordSpan, RecordVisitor } from "../../backend/storage.ts";
import { recordSize, tombstoneSize, writeRecord, writeTombstoneHead } from "../../store/key-value.ts";
import type { CommittedChanges, WatchSource } from "../store-interface.ts";
import type { WatchHub } from "../watch-hub.ts";

export type Write = { key: string; value: string } | { key: string };

export interface NaiveChange {
  readonly revision: number;
  readonly sub: number;
  readonly key: string;
  /** Null for a delete. */
  readonly value: string | null;
  readonly createRevision: number;
  readonly record: Uint8Array;
}

export class NaiveStore implements WatchSource {
  revision = 1;
  compactRevision = -1;
  /** The changes still stored. */
  changes: NaiveChange[] = [];
  /** All changes ever made, compacted or not. */
  readonly history: NaiveChange[] = [];
  /** The number of records that `changesFrom` has visited, for testing how much a replay reads. */
  visitedCount = 0;
  /** The number of calls to `previous`. */
  previousCount = 0;
  /** The simulated cost of each `previous` call, as reported by `takeStepsBack`. */
  stepsBack = 0;
  #stepsBack = 0;
  readonly #pins: number[] = [];

  /**
   * Commits one transaction of puts and of deletes of existing keys. If it changed something, notifies `hub` and
   * returns true.
   */
  commit(writes: readonly Write[], hub: WatchHub | null): boolean {
    const revision = this.revision + 1;
    const made: NaiveChange[] = [];
    for (const write of writes) {
      const newest = made.findLast((change) => change.key === write.key) ?? this.#newest(write.key, this.revision);
      const isLive = newest !== undefined && newest.value !== null;
      if (!("value" in write) && !isLive) continue;
      const value = "value" in write ? write.value : null;
      const createRevision = isLive && value !== null ? newest.createRevision : revision;
      const record = encode(write.key, value, createRevision, revision);
      made.push({ revision, sub: made.length, key: write.key, value, createRevision, record });
    }
    if (made.length === 0) return false;
    this.revision = revision;
    this.changes.push(...made);
    this.history.push(...made);
    hub?.committed(revision, this.#committed(made));
    return true;
  }

  put(key: string, value: string, hub: WatchHub | null): void {
    this.commit([{ key, value }], hub);
  }

  delete(key: string, hub: WatchHub | null): void {
    this.commit([{ key }], hub);
  }

  compact(revision: number): void {
    this.compactRevision = revision;
    this.#remove(this.#readableRevision);
  }

  pin(revision: number): void {
    if (revision < this.#readableRevision) throw new Error(`pin ${revision}: compacted`);
    this.#pins.push(revision);
  }

  unpin(revision: number): void {
    this.#pins.splice(this.#pins.indexOf(revision), 1);
    this.#remove(this.#readableRevision);
  }

  get isPinned(): boolean {
    return this.#pins.length > 0;
  }

  /** The earliest revision that `changesFrom` and `previous` can read. */
  get #readableRevision(): number {
    return Math.min(this.compactRevision, ...this.#pins);
  }

  #remove(revision: number): void {
    this.changes = this.changes.filter((change) => {
      if (change.revision > revision) return true;
      const isNewest = this.#newest(change.key, revision) === change;
      return isNewest && (change.value !== null || change.revision === revision);
    });
  }

  /** Returns a new store with the same contents, as if restored from a snapshot. */
  snapshot(): NaiveStore {
    const store = new NaiveStore();
    store.revision = this.revision;
    store.compactRevision = this.compactRevision;
    store.changes = [...this.changes];
    store.history.push(...this.history);
    store.compact(this.compactRevision);
    return store;
  }

  read(node: number, span: RecordSpan): void {
    lend(this.changes[node]!.record, span);
  }

  changesFrom(revision: number, visitor: RecordVisitor, sub = 0): void {
    if (revision < this.#readableRevision) throw new Error(`changes from ${revision}: compacted`);
    for (const change of this.changes) {
      if (change.revision < revision || (change.revision === revision && change.sub < sub)) continue;
      this.visitedCount++;
      const lent = surrounded(change.record);
      const hasMore = visitor.visit(change.revision, change.sub, change.value === null, lent, 2, lent.length - 1);
      lent.fill(0xee); // overwrite the buffer, to catch a visitor that retains it
      if (!hasMore) return;
    }
  }

  previous(key: Uint8Array, keyStart: number, keyEnd: number, revision: number, span: RecordSpan): boolean {
    this.previousCount++;
    this.#stepsBack += this.stepsBack;
    if (revision - 1 < this.#readableRevision) return false;
    const text = Buffer.from(key.subarray(keyStart, keyEnd)).toString("latin1");
    const found = this.#newest(text, revision - 1);
    if (found === undefined || found.value === null) return false;
    lend(found.record, span);
    return true;
  }

  takeStepsBack(): number {
    const steps = this.#stepsBack;
    this.#stepsBack = 0;
    return steps;
  }

  #committed(made: readonly NaiveChange[]): CommittedChanges {
    const first = this.changes.length - made.length;
    return { length: made.length, node: (i) => first + i, isTombstone: (i) => made[i]!.value === null };
  }

  #newest(key: string, revision: number): NaiveChange | undefined {
    return this.changes.findLast((change) => change.key === key && change.revision <= revision);
  }
}

function encode(key: string, value: string | null, createRevision: number, revision: number): Uint8Array {
  const keyBytes = Buffer.from(key, "latin1");
  const { length } = keyBytes;
  if (value === null) {
    const record = new Uint8Array(tombstoneSize(length));
    record.set(keyBytes, writeTombstoneHead(record, 0, length));
    return record;
  }
  const valueBytes = Buffer.from(value);
  const version = createRevision === revision ? 1 : 2;
  const record = new Uint8Array(recordSize(length, createRevision, revision, version, valueBytes.length, 0n));
  writeRecord(record, 0, keyBytes, 0, length, createRevision, revision, version, valueBytes, 0, valueBytes.length, 0n);
  return record;
}

/** Copies the record into the middle of a larger buffer, as real records are stored. */
function surrounded(record: Uint8Array): Uint8Array {
  const copy = new Uint8Array(record.length + 3).fill(0xdd);
  copy.set(record, 2);
  return copy;
}

function lend(record: Uint8Array, span: RecordSpan): void {
  span.buffer = surrounded(record);
  span.start = 2;
  span.end = 2 + record.length;
}
