/**
 * Read-only Storage over a bbolt file, for tools that inspect a snapshot or the database of a stopped etcd. The file is
 * read in place, without copying. Reads validate the bbolt structure and check that record keys are revisions.
 */
import { BboltDamagedError, BboltReader, type BboltSource } from "@quorate/bbolt";
import { assert } from "@quorate/platform";
import { isRevisionKey, REVISION_KEY_BYTES, type Revision, readRevisionKey, writeRevisionKey } from "./revision-key.ts";
import {
  type RecordSpan,
  type RecordVisitor,
  SnapshotCorruptError,
  type SnapshotTask,
  type Storage,
  type Table,
} from "./storage.ts";

const RECORDS: Uint8Array = Buffer.from("key");

export class BboltStorage implements Storage {
  readonly #path: string;
  readonly #reader: BboltReader;
  readonly #revision: Revision = { main: 0, sub: 0, isTombstone: false };

  /**
   * The source must stay open while the storage is in use.
   * @param path the file name to report in errors.
   * @throws SnapshotCorruptError
   */
  constructor(path: string, source: BboltSource) {
    this.#path = path;
    this.#reader = this.#guard(() => new BboltReader(source));
  }

  get(table: Table, key: Uint8Array): Uint8Array | undefined {
    return this.#guard(() => this.#reader.get(Buffer.from(table), key)) ?? undefined;
  }

  scan(table: Table, visit: (key: Uint8Array, value: Uint8Array) => void): void {
    this.#visit(Buffer.from(table), (bytes, keyStart, keyEnd, valueEnd) => {
      visit(bytes.subarray(keyStart, keyEnd), bytes.subarray(keyEnd, valueEnd));
      return true;
    });
  }

  readRecord(main: number, sub: number, isTombstone: boolean, span: RecordSpan): boolean {
    const key = new Uint8Array(REVISION_KEY_BYTES + 1);
    const end = writeRevisionKey(key, 0, main, sub, isTombstone);
    const record = this.#guard(() => this.#reader.get(RECORDS, key.subarray(0, end)));
    if (record === null) return false;
    span.buffer = record;
    span.start = 0;
    span.end = record.length;
    span.position = -1;
    return true;
  }

  /** Always reads from the first record and skips those before (main, sub), so it is efficient only for full scans. */
  scanRecords(main: number, sub: number, visitor: RecordVisitor): void {
    const revision = this.#revision;
    this.#visit(RECORDS, (bytes, keyStart, keyEnd, valueEnd) => {
      if (!isRevisionKey(bytes, keyStart, keyEnd)) this.#failKey(bytes, keyStart, keyEnd, "the key is not a revision");
      readRevisionKey(bytes, keyStart, keyEnd, revision);
      if (!Number.isSafeInteger(revision.main) || !Number.isSafeInteger(revision.sub)) {
        this.#failKey(bytes, keyStart, keyEnd, "the revision is out of range");
      }
      if (revision.main < main || (revision.main === main && revision.sub < sub)) return true;
      return visitor.visit(revision.main, revision.sub, revision.isTombstone, bytes, keyEnd, valueEnd);
    });
  }

  shouldFetch(): boolean {
    return false;
  }

  fetchRecord(): boolean {
    return false;
  }

  sizeBytes(): number {
    return this.#reader.sizeBytes;
  }

  sizeInUseBytes(): number {
    return this.#reader.sizeBytes;
  }

  /** Returns 0: this size is used only for the quota, which does not apply to a read-only file. */
  tableBytes(): number {
    return 0;
  }

  diskBytes(): number {
    return this.#reader.sizeBytes;
  }

  commit(): void {
    assert(false, "a bbolt storage is read-only");
  }

  defragment(): void {
    assert(false, "a bbolt storage is read-only");
  }

  writeSnapshot(): SnapshotTask {
    assert(false, "a bbolt storage is read-only");
    return { cancel: () => {} };
  }

  releaseIdleResources(): void {}

  /** Does not close the source; the caller does that. */
  close(done: (error: Error | null) => void): void {
    done(null);
  }

  #visit(
    bucket: Uint8Array,
    visit: (bytes: Uint8Array, keyStart: number, keyEnd: number, valueEnd: number) => boolean,
  ): void {
    this.#guard(() => this.#reader.visit(bucket, { visit }));
  }

  #guard<Result>(read: () => Result): Result {
    try {
      return read();
    } catch (error) {
      if (!(error instanceof BboltDamagedError)) throw error;
      throw new SnapshotCorruptError(this.#path, `page ${error.page}, offset ${error.offset}`, error.detail);
    }
  }

  #failKey(bytes: Uint8Array, start: number, end: number, detail: string): never {
    const hex = Buffer.from(bytes.subarray(start, Math.min(end, start + 64))).toString("hex");
    throw new SnapshotCorruptError(this.#path, `bucket key, key 0x${hex}`, detail);
  }
}
