/**
 * Rebuilds the in-memory state from the stored records: the key index, and the attachment of keys to leases. Startup
 * and snapshot installation share this code, so that neither can miss a step. The rebuild starts from an empty index or
 * from a checkpoint (a saved copy of the index).
 *
 * Records are read in ascending order. Each carries its own create revision and version, so it does not matter where
 * compaction truncated the history. A tombstone that is a key's only remaining record is indexed too, or a watch from
 * its revision would miss the deletion. The work runs in short steps, so that a member installing a snapshot keeps
 * responding to its peers. The result does not depend on where the steps end.
 */

import { crc32c } from "@quorate/crc32c";
import { assert, throwIfBroken } from "@quorate/platform";
import { type RecordHead, RecordSpan, type RecordVisitor, type Storage } from "../backend/storage.ts";
import type { CheckpointSave } from "../key-index/checkpoint.ts";
import { KeyIndex } from "../key-index/key-index.ts";
import { NONE } from "../key-index/limits.ts";
import { type Compactor, storedCompactions } from "./compactor.ts";
import { RecordView } from "./key-value.ts";
import { NEVER_COMPACTED, RevisionBumps, type StoreState } from "./state.ts";

/**
 * The default number of records added to the key index in one step of rebuilding it, the same as etcd's restore chunk
 * size.
 */
export const RESTORE_CHUNK_RECORDS = 10_000;

const ON_DISK = -1;

/** Visits records in ascending order, a limited number at a time. */
abstract class SteppedScan implements RecordVisitor {
  /** The revision of the last record visited. */
  lastMain: number;
  lastSub: number;
  #left = 0;

  constructor(lastMain: number, lastSub: number) {
    this.lastMain = lastMain;
    this.lastSub = lastSub;
  }

  /**
   * Visits the next `budget` records of `source`. Returns false when there are no more. The source may differ between
   * calls if it has the same records. Throws RecordCorruptError.
   */
  step(source: Pick<Storage, "scanRecords">, budget: number): boolean {
    this.#left = budget;
    source.scanRecords(this.lastMain, this.lastSub + 1, this);
    return this.#left === 0;
  }

  abstract visit(
    main: number,
    sub: number,
    isTombstone: boolean,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): boolean;

  /** Notes a record as visited. Returns false if it was the last of this step. */
  protected advance(main: number, sub: number): boolean {
    this.lastMain = main;
    this.lastSub = sub;
    return --this.#left > 0;
  }
}

/** Incrementally adds records to a key index. */
export class IndexRestore extends SteppedScan {
  readonly index: KeyIndex;
  readonly bumps: RevisionBumps = new RevisionBumps();
  readonly #view = new RecordView();

  /** Continues after the last record of `checkpoint`. Default: starts with an empty index. */
  constructor(checkpoint: Checkpoint | null = null) {
    super(checkpoint?.lastMain ?? 0, checkpoint?.lastSub ?? -1);
    this.index = checkpoint?.index ?? new KeyIndex();
  }

  /** Indexes one record. Called by the record scan. */
  visit(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): boolean {
    const size = end - start;
    if (size === 0 && !isTombstone) this.bumps.add(main);
    else this.#add(main, sub, isTombstone, bytes, start, size);
    return this.advance(main, sub);
  }

  /** Indexes one put without a lease. Called by the record scan. */
  visitHead(main: number, sub: number, head: RecordHead): boolean {
    const { bytes, keyStart, keyEnd, createRevision, version, sizeBytes } = head;
    this.index.restorePut(bytes, keyStart, keyEnd, main, sub, createRevision, version, ON_DISK, sizeBytes, false);
    return this.advance(main, sub);
  }

  #add(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, size: number): void {
    const view = this.#view;
    view.parse(bytes, start, start + size, main, sub);
    const { index } = this;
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

/** Parses the records that an {@link IndexRestore} has not reached, as it would, but keeps nothing. */
export class RecordCheck extends SteppedScan {
  readonly #view = new RecordView();

  constructor({ lastMain, lastSub }: IndexRestore) {
    super(lastMain, lastSub);
  }

  visit(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): boolean {
    const isBump = start === end && !isTombstone;
    if (!isBump) this.#view.parse(bytes, start, end, main, sub);
    return this.advance(main, sub);
  }

  visitHead(main: number, sub: number): boolean {
    return this.advance(main, sub);
  }
}

/**
 * Reattaches keys to the leases named in their newest records. The leases must have been restored first. A record that
 * names a missing lease is logged and ignored; that should not happen, because revoking a lease deletes its keys.
 */
export class LeaseAttachment {
  readonly #state: StoreState;
  #cursor = 0;

  constructor(state: StoreState) {
    this.#state = state;
  }

  /**
   * Visits `budget` more keys and attaches them to their leases. Returns false when no keys are left. Hot path: see the
   * "join" benchmark in bench/observers.ts.
   */
  step(budget: number): boolean {
    const { index } = this.#state;
    if (!index.hasHadLeases) return false;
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

/**
 * A callback that reads a checkpoint (a saved copy of the key index). Returns the next `length` bytes, or fewer at the
 * end. The bytes are valid until the next call.
 */
export type CheckpointReader = (length: number) => Uint8Array;

/**
 * A callback that writes the next bytes of a checkpoint (a saved copy of the key index). `chunk` is valid only until
 * the call returns.
 */
export type CheckpointWriter = (chunk: Uint8Array) => void;

/**
 * Thrown for a checkpoint that does not match the records in storage. A checkpoint is a saved copy of the key index,
 * which lets startup skip the scan of all records. It is only a cache: without it the store just opens more slowly.
 *
 *     "QRTINDEX" │ format u32 │ last main f64 │ last sub u32 │ is tombstone u32 │ crc of last record u32 │
 *     compacted f64 │ crc of the header u32 │ the index, as KeyIndex.save writes it
 *
 * Numbers are little-endian. A checkpoint matches if:
 * - its last record is in storage, byte for byte. Otherwise storage is older than the checkpoint, or is another
 *   member's.
 * - storage has finished every compaction that the checkpoint includes. Otherwise storage has records that the index
 *   lacks.
 * - storage was not compacted beyond that last record. Otherwise a tombstone written and compacted since would be
 *   missed, and its key would reappear.
 *
 * The caller writes a checkpoint to a temporary file, renames it only once storage has flushed everything that it
 * covers, and deletes it when a snapshot replaces the records.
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

/** The header fields of a checkpoint (a saved copy of the key index). */
interface CheckpointHeader {
  /** The revision of the newest record that the saved key index covers. */
  readonly lastMain: number;
  readonly lastSub: number;
  readonly isTombstone: boolean;
  /** The CRC-32C of the newest record that the saved key index covers. */
  readonly recordChecksum: number;
  /** The revision of the last compaction fully applied to the index: Compactor.finishedRevision. */
  readonly compacted: number;
}

/** A key index that was loaded from a checkpoint file. Startup then adds the records that are newer than the file. */
export interface Checkpoint {
  readonly index: KeyIndex;
  /** The revision of the newest record in the index. */
  readonly lastMain: number;
  readonly lastSub: number;
}

/**
 * Returns the header for a checkpoint (a saved copy of the key index) of the current state, or null if the store has no
 * records.
 */
export function checkpointHeader(state: StoreState, compacted: number): CheckpointHeader | null {
  const { revision, lastSub } = state;
  const newest = newestRecordFrom(state, revision, lastSub, compacted);
  // If no record was found at `lastSub`, search the revision again from sub revision 0. Compaction may have removed the
  // revision's last changes but kept earlier ones.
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
      // Stop after the store's current revision: later records belong to a transaction that has not committed.
      if (main > revision) return false;
      const recordChecksum = crc32c(bytes, 0, start, end);
      header = { lastMain: main, lastSub: sub, isTombstone, recordChecksum, compacted };
      return true;
    },
  });
  return header;
}

/**
 * Writes a checkpoint (a saved copy of the key index) incrementally: call `step` until it returns false. Compactions
 * are blocked until then.
 */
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

  /**
   * Writes about `budget` more keys and revisions of the key index. Returns false when the whole index has been
   * written.
   */
  step(budget: number): boolean {
    if (this.#isDone) return false;
    if (this.#save.slice(budget)) this.cancel();
    return !this.#isDone;
  }

  /** Stops saving the key index. The caller must discard the partial output. Not needed after completion. */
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
 * Reads a checkpoint (a saved copy of the key index) and verifies that it matches `storage`. Throws
 * {@link CheckpointMismatchError}, or the error of KeyIndex.load if the checkpoint is corrupt.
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

/**
 * Reads a checkpoint (a saved copy of the key index) without checking it against the stored records. Used when
 * recovering data from a corrupt database. Throws like {@link readCheckpoint}.
 */
export function readCheckpointAlone(reader: CheckpointReader): Checkpoint {
  const read = orMismatch(reader);
  const { lastMain, lastSub } = readHeader(read);
  return { index: KeyIndex.load(read), lastMain, lastSub };
}

/**
 * Wraps the reader of a checkpoint (a saved copy of the key index) so that read errors become CheckpointMismatchError.
 * A checkpoint is only a cache, so failing to read it must not prevent startup.
 */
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

/**
 * Applies to a key index, which was loaded from a saved copy, any compaction that storage has finished since the copy
 * was saved.
 */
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
