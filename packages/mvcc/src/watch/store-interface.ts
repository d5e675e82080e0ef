/**
 * The interface through which the watch subsystem reads the store: newly committed changes, and history. `Store` and
 * its `ChangeList` implement it, and tests use their own implementation.
 */

import type { RecordSpan, RecordVisitor } from "../backend/storage.ts";

export interface WatchSource {
  /** Newest committed revision. */
  readonly revision: number;
  /**
   * The compact revision, or -1 if the store was never compacted. Earlier revisions are unreadable, unless `pin` has
   * protected them.
   */
  readonly compactRevision: number;
  /**
   * Keeps `revision`, which must be readable, and all later revisions readable until `unpin`, regardless of
   * compactions.
   */
  pin(revision: number): void;
  unpin(revision: number): void;
  /**
   * Reads the record of a committed change, and sets `span` to the location of its bytes. The bytes are valid until the
   * next call to this WatchSource.
   */
  read(node: number, span: RecordSpan): void;
  /**
   * Visits all changes from (revision, sub) on, in ascending order, until the visitor returns false. `revision` must
   * not be below the compact revision, unless `pin` has protected it from compaction. The visitor must not call this
   * WatchSource.
   */
  changesFrom(revision: number, visitor: RecordVisitor, sub?: number): void;
  /**
   * Looks up the key's record as of `revision - 1`, and sets `span` to the location of its bytes. The bytes are valid
   * until the next call to this WatchSource. Returns false if the key had no record then or the record can no longer be
   * read.
   */
  previous(key: Uint8Array, keyStart: number, keyEnd: number, revision: number, span: RecordSpan): boolean;
  /**
   * Returns the number of older key revisions that calls to `previous` have traversed, and resets that number to 0. The
   * number measures the cost of those calls. Short traversals are not included.
   */
  takeStepsBack(): number;
}

/** The changes of one committed revision, in order. Valid only during the call that receives them. */
export interface CommittedChanges {
  readonly length: number;
  /** Returns the key index node of change `i`, to be passed to `WatchSource.read`. */
  node(i: number): number;
  isTombstone(i: number): boolean;
}
