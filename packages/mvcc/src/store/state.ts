/**
 * The state that the parts of one store share: the index, the records, and the two revisions that bound what can be
 * read.
 *
 *     1 ─────────── compactRevision ═══════════════════ revision ┄┄ revision + 1
 *        unreadable, removed                readable               the open write transaction's
 *        in the background
 *
 * Only the write transaction raises `revision` and only the compactor raises `compactRevision`; all others read them.
 */
import { assert, copyBytes, type Log } from "@quorate/platform";
import type { Backend } from "../backend/backend.ts";
import { RecordSpan } from "../backend/storage.ts";
import type { KeyIndex } from "../key-index/key-index.ts";
import { CreateRevisionCache } from "./create-revision-cache.ts";
import { RecordView } from "./key-value.ts";
import { CompactedError, FutureRevisionError } from "./requests.ts";

/** The revision of a store that was never written to. */
export const FIRST_REVISION = 1;
/** The compacted revision of a store that was never compacted. */
export const NEVER_COMPACTED = -1;

/** Operations since the start, those inside transactions included: for metrics. */
export class OperationCounts {
  puts = 0;
  /** Bytes of the keys and values put. */
  putBytes = 0;
  /** Keys deleted. */
  deletes = 0;
  ranges = 0;
  txns = 0;
  /** Slices of compactions that went through records, and slices that went through the index. */
  recordSlices = 0;
  indexSlices = 0;
  /** Records that compactions have removed. */
  compactedRecords = 0;
}

export class StoreState {
  readonly index: KeyIndex;
  readonly backend: Backend;
  readonly leases: LeaseRegistry;
  readonly log: Log;
  readonly counts: OperationCounts = new OperationCounts();
  readonly bumps: RevisionBumps = new RevisionBumps();
  /** Told of every key that is created or deleted, once the store is open. */
  readonly createRevisionCache: CreateRevisionCache;
  /** Main revision of the newest complete write transaction. */
  revision: number = FIRST_REVISION;
  /**
   * Sub revision of the last change of `revision`, or 0 where that is not known: a hint where to look for the newest
   * record.
   */
  lastSub = 0;
  /** Reads below this revision are refused, from the moment a compaction is accepted. */
  compactRevision: number = NEVER_COMPACTED;
  readonly #span = new RecordSpan();
  readonly #view = new RecordView();

  constructor(index: KeyIndex, backend: Backend, leases: LeaseRegistry, log: Log) {
    this.index = index;
    this.backend = backend;
    this.leases = leases;
    this.log = log;
    this.createRevisionCache = new CreateRevisionCache(index);
  }

  /**
   * Points `span` at the record of a put or tombstone node, borrowed until the next call of any method of the backend.
   */
  read(node: number, span: RecordSpan): void {
    const index = this.index;
    this.backend.read(index.position(node), index.main(node), index.sub(node), index.isTombstone(node), span);
    assert(span.end - span.start === index.sizeBytes(node), "a record has the size the index knows");
  }

  /** Copies a node's record to `into` at `at`, where there is room; returns the position after it. */
  copyRecord(node: number, into: Uint8Array, at: number): number {
    const span = this.#span;
    this.read(node, span);
    return copyBytes(span.buffer, span.start, span.end, into, at);
  }

  /** The fields of a node's record. One reused object: valid until the next call and for as long as its bytes are. */
  view(node: number): RecordView {
    const span = this.#span;
    this.read(node, span);
    this.#view.parse(span.buffer, span.start, span.end, this.index.main(node), this.index.sub(node));
    return this.#view;
  }

  /**
   * The lease of a node's put; 0n if it has none. Reads the record only for an old revision that came from a checkpoint of the
   * index, and only the first time.
   */
  leaseAt(node: number): bigint {
    const { index } = this;
    if (!index.hasLeaseAt(node)) return 0n;
    const cached = index.cachedLease(node);
    if (cached !== 0n) return cached;
    const { lease } = this.view(node);
    index.cacheLease(node, lease);
    return lease;
  }

  /** Throws unless `revision` can be read now. 0 is not taken to mean now. */
  checkReadable(revision: number): void {
    if (revision > this.revision) throw new FutureRevisionError(revision, this.revision);
    if (revision < this.compactRevision) throw new CompactedError(revision, this.compactRevision);
  }
}

/**
 * Which keys are attached to which lease. The lessor keeps the book and the store writes it: a put attaches its key,
 * the next change of the key detaches it, and a restart attaches keys again as their newest records say. Calls come
 * while an entry is applied, in the same order on every member, so implementations must be as deterministic as the
 * store.
 */
export interface LeaseRegistry {
  /** A lease that expired but is not revoked yet still exists. */
  exists(lease: bigint): boolean;
  /** The key is borrowed until return. Only called for a lease that exists; a key is attached to at most one. */
  attach(lease: bigint, key: Uint8Array): void;
  /** The inverse of an earlier attach. */
  detach(lease: bigint, key: Uint8Array): void;
  /** The lease that the key is attached to; 0n if none. May be slow: it is asked only when the key's record cannot be read. */
  leaseOf?(key: Uint8Array): bigint;
}

/** A book without leases, for tools that only look at data. */
export const noLeases: LeaseRegistry = {
  exists: () => false,
  attach: () => {},
  detach: () => {},
};

/**
 * Revisions without a change. Restoring a snapshot can raise the revision, so that clients never see it go back, and
 * etcd marks the new revision with an empty record. That record belongs to no key, and no range or watcher shows it.
 * But etcd treats it as the change of a key without bytes when it compacts and hashes, and members must agree on
 * hashes.
 */
class RevisionBumps {
  /** Ascending. */
  readonly #mains: number[] = [];

  get isEmpty(): boolean {
    return this.#mains.length === 0;
  }

  /** Adds a revision greater than all before. */
  add(main: number): void {
    this.#mains.push(main);
  }

  /** The revision that a compaction at `revision` keeps, as it keeps the newest of a key; -1 if there is none. */
  keptAt(revision: number): number {
    return this.#mains.findLast((main) => main <= revision) ?? -1;
  }

  /** Forgets the revisions that a compaction at `revision` removes, and calls `removed` for each. */
  compact(revision: number, removed: (main: number) => void): void {
    const kept = this.keptAt(revision);
    while (this.#mains.length > 0 && this.#mains[0]! < kept) removed(this.#mains.shift()!);
  }
}
