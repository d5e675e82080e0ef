/**
 * The part of the store that watching uses: the changes just committed, and history. `Store` and its `ChangeList` have
 * this shape; tests bring their own.
 */

import type { RecordSpan, RecordVisitor } from "../backend/storage.ts";

export interface WatchSource {
  /** Newest committed revision. */
  readonly revision: number;
  /** Revisions below cannot be read, unless they are pinned; -1 if never compacted. */
  readonly compactRevision: number;
  /**
   * Keeps `revision`, which must be readable, and all later ones readable here until `unpin`, whatever is compacted
   * meanwhile.
   */
  pin(revision: number): void;
  unpin(revision: number): void;
  /** Points `span` at the record of a committed change; borrowed until the next call of any method here. */
  read(node: number, span: RecordSpan): void;
  /**
   * Shows the visitor all changes from `revision` on, ascending, until it returns false; of `revision` itself only
   * those from `sub` on. `revision` must not be below the compacted one, unless it is pinned. The visitor must not call
   * the source.
   */
  changesFrom(revision: number, visitor: RecordVisitor, sub?: number): void;
  /**
   * Points `span` at the key's record as of `revision - 1`; borrowed until the next call of any method here. False if
   * there is none or it can no longer be read.
   */
  previous(key: Uint8Array, keyStart: number, keyEnd: number, revision: number, span: RecordSpan): boolean;
  /** Cost of `previous` since the last call, in revisions gone back over; short ways do not count. */
  takeStepsBack(): number;
}

/** The changes of one committed revision in their order. Borrowed for the call that brings them. */
export interface CommittedChanges {
  readonly length: number;
  /** The change's node, for `WatchSource.read`. */
  node(i: number): number;
  isTombstone(i: number): boolean;
}
