/**
 * Rebuilds from the records what is kept only in memory: the index, and which keys are attached to which leases. A
 * member's start and the installation of a snapshot both go this way, so that neither can forget a part. It begins with
 * an empty index or with one from a checkpoint.
 *
 * Records come in ascending order. Each states its own create revision and version, so it does not matter where a
 * compaction cut the history. A tombstone that is all that is left of its key goes into the index as well, or a watch
 * from its revision would miss the deletion. The work is done in slices, so that a member that receives a snapshot
 * hears its peers meanwhile; the result does not depend on where they are cut.
 */

import { crc32c } from "@quorate/crc32c";
import { assert, throwIfBroken } from "@quorate/platform";
import { RecordSpan, type RecordVisitor, type Storage } from "../backend/storage.ts";
import type { CheckpointSave } from "../key-index/checkpoint.ts";
import { KeyIndex } from "../key-index/key-index.ts";
import { NONE } from "../key-index/limits.ts";
import { type Compactor, storedCompactions } from "./compactor.ts";
import { RecordView } from "./key-value.ts";
import { NEVER_COMPACTED, type StoreState } from "./state.ts";

/** Records indexed per slice unless the caller says otherwise: as many as etcd takes at a time. */
export const RESTORE_CHUNK_RECORDS = 10_000;

const ON_DISK = -1;

/** Adds the records after (afterMain, afterSub) to the index, in slices. */
export class IndexRestore implements RecordVisitor {
  /** Revision of the last record seen; at first the one given. */
  lastMain: number;
  lastSub: number;
  readonly #state: StoreState;
  readonly #view = new RecordView();
  #left = 0;

  constructor(state: StoreState, afterMain: number, afterSub: number) {
    this.#state = state;
    this.lastMain = afterMain;
    this.lastSub = afterSub;
  }

  /** Indexes `budget` records; false when there are no more. */
  step(budget: number): boolean {
    this.#left = budget;
    this.#state.backend.scanRecords(this.lastMain, this.lastSub + 1, this);
    return this.#left === 0;
  }

  /** Called by the scan. */
  visit(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): boolean {
    const size = end - start;
    if (size === 0 && !isTombstone) this.#state.bumps.add(main);
    else this.#add(main, sub, isTombstone, bytes, start, size);
    this.lastMain = main;
    this.lastSub = sub;
    return --this.#left > 0;
  }

  #add(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, size: number): void {
    const view = this.#view;
    view.parse(bytes, start, start + size, main, sub);
    const { index } = this.#state;
    if (isTombstone) {
      index.restoreTombstone(bytes, view.keyStart, view.keyEnd, main, sub, ON_DISK, size);
    } else {
      const { keyStart, keyEnd, createRevision, version, lease } = view;
      const hasLease = lease !== 0n;
      const slot = index.restorePut(
        bytes,
        keyStart,
        keyEnd,
        main,
        sub,
        createRevision,
        version,
        ON_DISK,
        size,
        hasLease,
      );
      if (hasLease) index.cacheLease(index.newest(slot), lease);
    }
  }
}

/**
 * Attaches keys to their leases again, as their newest records say. The leases must have been restored before. A lease
 * that no longer exists is logged and ignored: its revocation deleted the key.
 */
export class LeaseAttachment {
  readonly #state: StoreState;
  #cursor = 0;

  constructor(state: StoreState) {
    this.#state = state;
  }

  /** Looks at `budget` keys; false when there are no more. Hot: bench/observers.ts, join. */
  step(budget: number): boolean {
    const { index } = this.#state;
    this.#cursor = index.visitSlice(this.#cursor, budget, (slot) => {
      if (index.hasLease(slot)) this.#attach(slot);
    });
    return this.#cursor !== -1;
  }

  #attach(slot: number): void {
    const { index, leases, log } = this.#state;
    const node = index.newest(slot);
    if (node === NONE) return;
    const view = this.#state.view(node);
    index.cacheLease(node, view.lease);
    if (leases.exists(view.lease)) {
      leases.attach(view.lease, view.buffer.subarray(view.keyStart, view.keyEnd));
    } else {
      log.error("failed to attach a lease", { "lease-id": view.lease.toString(16), error: "lease not found" });
    }
  }
}

/** Returns the next `length` bytes, fewer only at the end; borrowed until the next call. */
export type CheckpointReader = (length: number) => Uint8Array;

/** Writes the next bytes, borrowed until return. */
export type CheckpointWriter = (chunk: Uint8Array) => void;

/**
 * A checkpoint of the index: a file that spares a start the scan of all records. It is only a cache: without it the
 * store opens more slowly, and one that does not fit the records in storage is refused.
 *
 *     "QRTINDEX" │ format u32 │ last main f64 │ last sub u32 │ is tombstone u32 │ crc of last record u32 │
 *     compacted f64 │ crc of the header u32 │ the index, as KeyIndex.save writes it
 *
 * Numbers are little-endian. It fits if
 *  - the last record it knows is in storage, byte for byte: otherwise storage is behind it, or another member's;
 *  - storage has finished every compaction that the checkpoint has seen: otherwise records that the index forgot are
 *    still stored;
 *  - storage was not compacted beyond that last record: a tombstone written and removed since would be missed, and its
 *    key would come back to life.
 *
 * The caller writes it to a temporary file, puts that in place only when storage has flushed everything up to the
 * moment of the checkpoint, and removes it when a snapshot replaces the records.
 */
export class CheckpointMismatchError extends Error {
  readonly kind = "CheckpointMismatch";
  constructor(reason: string, cause?: unknown) {
    super(`checkpoint of the key index not used: ${reason}`, cause === undefined ? undefined : { cause });
    this.name = "CheckpointMismatchError";
  }
}

const MAGIC = Buffer.from("QRTINDEX");
const FORMAT = 1;
const HEADER_BYTES = 8 + 4 + 8 + 4 + 4 + 4 + 8 + 4;

/** The fields of a checkpoint's header. */
interface CheckpointHeader {
  /** The newest record it knows. */
  readonly lastMain: number;
  readonly lastSub: number;
  readonly isTombstone: boolean;
  /** crc32c of that record. */
  readonly recordChecksum: number;
  /** Revision of the last compaction that the index has seen to its end: Compactor.finishedRevision. */
  readonly compacted: number;
}

/** What a start reads from a checkpoint, before it adds the newer records. */
export interface Checkpoint {
  readonly index: KeyIndex;
  /** The newest record it has. */
  readonly lastMain: number;
  readonly lastSub: number;
}

/** The header for a checkpoint of the current state, with its newest record; null if the store has no records. */
export function checkpointHeader(state: StoreState, compacted: number): CheckpointHeader | null {
  const { revision, lastSub } = state;
  const newest = newestRecordFrom(state, revision, lastSub, compacted);
  // Compaction may have taken the last changes of a revision and left earlier ones.
  return newest !== null || lastSub === 0 ? newest : newestRecordFrom(state, revision, 0, compacted);
}

function newestRecordFrom(
  state: StoreState,
  revision: number,
  sub: number,
  compacted: number,
): CheckpointHeader | null {
  let header: CheckpointHeader | null = null;
  state.backend.scanRecords(revision, sub, {
    visit: (main, sub, isTombstone, bytes, start, end) => {
      // Later records belong to an open transaction.
      if (main > revision) return false;
      const recordChecksum = crc32c(bytes, 0, start, end);
      header = { lastMain: main, lastSub: sub, isTombstone, recordChecksum, compacted };
      return true;
    },
  });
  return header;
}

/** A checkpoint being written: call `step` until it returns false. Compactions are held back until then. */
export class CheckpointTask {
  readonly #save: CheckpointSave;
  readonly #compactor: Compactor;
  readonly #pinned: number;
  #isDone = false;

  constructor(state: StoreState, compactor: Compactor, header: CheckpointHeader, write: CheckpointWriter) {
    this.#compactor = compactor;
    this.#pinned = state.compactRevision;
    compactor.pin(this.#pinned);
    write(encodeHeader(header));
    this.#save = state.index.startSave(header.lastMain, write);
  }

  /** Writes about `budget` keys and revisions; false when the checkpoint is complete. */
  step(budget: number): boolean {
    if (this.#isDone) return false;
    if (this.#save.slice(budget)) this.cancel();
    return !this.#isDone;
  }

  /** Gives the checkpoint up; what was written is useless then. A complete task needs no cancel. */
  cancel(): void {
    if (this.#isDone) return;
    this.#isDone = true;
    this.#compactor.unpin(this.#pinned);
  }
}

function encodeHeader(header: CheckpointHeader): Uint8Array {
  const bytes = Buffer.alloc(HEADER_BYTES);
  MAGIC.copy(bytes);
  bytes.writeUInt32LE(FORMAT, 8);
  bytes.writeDoubleLE(header.lastMain, 12);
  bytes.writeUInt32LE(header.lastSub, 20);
  bytes.writeUInt32LE(header.isTombstone ? 1 : 0, 24);
  bytes.writeUInt32LE(header.recordChecksum, 28);
  bytes.writeDoubleLE(header.compacted, 32);
  bytes.writeUInt32LE(crc32c(bytes, 0, 0, HEADER_BYTES - 4), HEADER_BYTES - 4);
  return bytes;
}

/**
 * Reads a checkpoint that belongs to the records in `storage`. Throws {@link CheckpointMismatchError}, or what
 * KeyIndex.load throws for a damaged one.
 */
export function readCheckpoint(storage: Storage, reader: CheckpointReader): Checkpoint {
  const read = orMismatch(reader);
  const header = readHeader(read);
  const { lastMain, lastSub, isTombstone } = header;
  const span = new RecordSpan();
  if (!storage.readRecord(lastMain, lastSub, isTombstone, span)) {
    throw new CheckpointMismatchError(`storage has no record ${lastMain}_${lastSub}`);
  }
  if (crc32c(span.buffer, 0, span.start, span.end) !== header.recordChecksum) {
    throw new CheckpointMismatchError(`record ${lastMain}_${lastSub} differs in storage`);
  }
  const { scheduled, finished } = storedCompactions(storage);
  if (header.compacted > finished) {
    throw new CheckpointMismatchError(`it is compacted to ${header.compacted}, storage to ${finished}`);
  }
  if (Math.max(scheduled, finished) > lastMain) {
    throw new CheckpointMismatchError(
      `it ends at ${lastMain}, storage was compacted to ${Math.max(scheduled, finished)}`,
    );
  }
  const index = KeyIndex.load(read);
  removeCompacted(index, finished);
  return { index, lastMain, lastSub };
}

/** Reads a checkpoint without comparing it with any storage, for a salvage. Throws as {@link readCheckpoint} does. */
export function readCheckpointAlone(reader: CheckpointReader): Checkpoint {
  const read = orMismatch(reader);
  const { lastMain, lastSub } = readHeader(read);
  return { index: KeyIndex.load(read), lastMain, lastSub };
}

/** Makes read errors a mismatch: no disk error in a cache may keep a member from starting. */
function orMismatch(read: CheckpointReader): CheckpointReader {
  return (length) => {
    try {
      return read(length);
    } catch (error) {
      throwIfBroken(error);
      throw new CheckpointMismatchError("it cannot be read", error);
    }
  };
}

/** Removes from the index what storage has removed since the checkpoint was taken. */
function removeCompacted(index: KeyIndex, finished: number): void {
  let cursor = 0;
  while (finished > NEVER_COMPACTED && cursor !== -1) {
    cursor = index.compactSlice(finished, cursor, Number.MAX_SAFE_INTEGER);
  }
}

function readHeader(read: CheckpointReader): CheckpointHeader {
  const bytes = Buffer.from(read(HEADER_BYTES));
  if (bytes.length !== HEADER_BYTES) throw new CheckpointMismatchError("it is truncated");
  if (MAGIC.compare(bytes, 0, 8) !== 0 || bytes.readUInt32LE(8) !== FORMAT) {
    throw new CheckpointMismatchError("it has an unknown format");
  }
  if (crc32c(bytes, 0, 0, HEADER_BYTES - 4) !== bytes.readUInt32LE(HEADER_BYTES - 4)) {
    throw new CheckpointMismatchError("its header is corrupt");
  }
  const compacted = bytes.readDoubleLE(32);
  assert(Number.isSafeInteger(compacted), "a checkpoint's checksum covers only what was written");
  return {
    lastMain: bytes.readDoubleLE(12),
    lastSub: bytes.readUInt32LE(20),
    isTombstone: bytes.readUInt32LE(24) === 1,
    recordChecksum: bytes.readUInt32LE(28),
    compacted,
  };
}
