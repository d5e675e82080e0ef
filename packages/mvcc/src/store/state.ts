/**
 * The state shared by the store's components: the index, the records, and the two revisions that bound the readable
 * history.
 *
 *     1 ─────────── compactRevision ═══════════════════ revision ┄┄ revision + 1
 *        unreadable, removed                readable               the open write transaction's
 *        in the background
 *
 * Only the write transaction advances `revision`, and only the compactor advances `compactRevision`.
 */
import { assert, copyBytes, type Log } from "@quorate/platform";
import type { Backend } from "../backend/backend.ts";
import { RecordSpan } from "../backend/storage.ts";
import type { KeyIndex } from "../key-index/key-index.ts";
import { CreateRevisionCache } from "./create-revision-cache.ts";
import { RecordView } from "./key-value.ts";
import { PageCounts } from "./page-counts.ts";
import { RangeSizes } from "./range-sizes.ts";
import { CompactedError, FutureRevisionError } from "./requests.ts";

/** The revision of a store that was never written to. */
export const FIRST_REVISION = 1;
/** The compacted revision of a store that was never compacted. */
export const NEVER_COMPACTED = -1;

/** Operation counters since startup, including operations inside transactions. Used for metrics. */
export class OperationCounts {
  puts = 0;
  /** The total size of the keys and values put, in bytes. */
  putBytes = 0;
  /** The number of keys deleted. */
  deletes = 0;
  ranges = 0;
  txns = 0;
  /**
   * `recordSlices` is the number of compaction steps that scanned records. `indexSlices` is the number of compaction
   * steps that scanned the key index.
   */
  recordSlices = 0;
  indexSlices = 0;
  /** The number of records removed by compactions. */
  compactedRecords = 0;
}

export class StoreState {
  readonly index: KeyIndex;
  readonly backend: Backend;
  readonly leases: LeaseRegistry;
  readonly log: Log;
  readonly counts: OperationCounts = new OperationCounts();
  readonly bumps: RevisionBumps;
  /** Must be notified of every key creation and deletion once the store is open. */
  readonly createRevisionCache: CreateRevisionCache;
  readonly pageCounts: PageCounts = new PageCounts();
  /** Must be notified of every change of a key's live bytes. */
  readonly rangeSizes: RangeSizes = new RangeSizes(this);
  /** The main revision of the last committed write transaction. */
  revision: number = FIRST_REVISION;
  /** The sub revision of the last change in `revision`, or 0 if unknown. A hint for finding the newest record. */
  lastSub = 0;
  /** Reads below this revision are rejected, from the moment a compaction is accepted. */
  compactRevision: number = NEVER_COMPACTED;
  readonly #span = new RecordSpan();
  readonly #view = new RecordView();

  constructor(index: KeyIndex, bumps: RevisionBumps, backend: Backend, leases: LeaseRegistry, log: Log) {
    this.index = index;
    this.bumps = bumps;
    this.backend = backend;
    this.leases = leases;
    this.log = log;
    this.createRevisionCache = new CreateRevisionCache(index);
  }

  /**
   * Reads the record of one revision of a key (a put or tombstone), and sets `span` to the location of its bytes. The
   * bytes are valid until the next call to the backend.
   */
  read(node: number, span: RecordSpan): void {
    const index = this.index;
    this.backend.read(index.position(node), index.main(node), index.sub(node), index.isTombstone(node), span);
    assert(span.end - span.start === index.sizeBytes(node), "a record has the size the index knows");
  }

  /** Copies a node's record to `into` at `at`, which must have enough space. Returns the offset after it. */
  copyRecord(node: number, into: Uint8Array, at: number): number {
    const span = this.#span;
    this.read(node, span);
    return copyBytes(span.buffer, span.start, span.end, into, at);
  }

  /**
   * Returns a parsed view of a revision node's record. The view is reused, and is valid until the next call to this
   * object or to the backend.
   */
  view(node: number): RecordView {
    const span = this.#span;
    this.read(node, span);
    this.#view.parse(span.buffer, span.start, span.end, this.index.main(node), this.index.sub(node));
    return this.#view;
  }

  /**
   * Returns the lease ID of one put in the key index, or 0n if the put has no lease. The ID is normally cached in the
   * index. It is missing only for an old revision that was loaded from a saved copy of the index. In that case the
   * record is read once, and the ID is cached.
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

  /** Throws if `revision` is compacted or in the future. 0 does not mean the current revision here. */
  checkReadable(revision: number): void {
    if (revision > this.revision) throw new FutureRevisionError(revision, this.revision);
    if (revision < this.compactRevision) throw new CompactedError(revision, this.compactRevision);
  }
}

/**
 * Tracks which keys are attached to which lease. The lessor implements it and the store updates it: a put attaches its
 * key, the key's next change detaches it, and a restart reattaches keys from their newest records. Calls occur while a
 * Raft entry is applied, in the same order on every member, so implementations must be deterministic.
 */
export interface LeaseRegistry {
  /** True if the lease exists. An expired lease exists until it is revoked. */
  exists(lease: bigint): boolean;
  /** Attaches a key, borrowed until return, to an existing lease. A key is attached to at most one lease. */
  attach(lease: bigint, key: Uint8Array): void;
  /** Detaches a key from the lease that it was attached to. */
  detach(lease: bigint, key: Uint8Array): void;
  /**
   * Returns the key's lease ID, or 0n if it has none. May be slow: it is called only when the key's record is
   * unreadable.
   */
  leaseOf?(key: Uint8Array): bigint;
}

/** An empty lease registry, for tools that only read data. */
export const noLeases: LeaseRegistry = {
  exists: () => false,
  attach: () => {},
  detach: () => {},
};

/**
 * Tracks revision bumps. A snapshot restore can raise the revision so that clients never see it go backwards, and etcd
 * marks the new revision with an empty record. That record belongs to no key and is invisible to ranges and watchers.
 * But etcd compacts and hashes it as a change to the empty key, and members must agree on hashes.
 */
export class RevisionBumps {
  /** The revisions to which snapshot restores have bumped the store's revision, in ascending order. */
  readonly #mains: number[] = [];

  get isEmpty(): boolean {
    return this.#mains.length === 0;
  }

  /** Adds a revision greater than all previous ones. */
  add(main: number): void {
    this.#mains.push(main);
  }

  /**
   * Returns the newest revision, up to `revision`, to which a snapshot restore bumped the store. A compaction at
   * `revision` keeps the empty record that marks this bump. Returns -1 if there is none.
   */
  keptAt(revision: number): number {
    return this.#mains.findLast((main) => main <= revision) ?? -1;
  }

  /**
   * Forgets each revision bump whose empty marker record is discarded by a compaction at `revision`. Calls `removed`
   * with the revision of each such bump.
   */
  compact(revision: number, removed: (main: number) => void): void {
    const kept = this.keptAt(revision);
    while (this.#mains.length > 0 && this.#mains[0]! < kept) removed(this.#mains.shift()!);
  }
}
