/**
 * Writes and reads a whole database as a bbolt file, byte-compatible with etcd's. Snapshots for other members and for
 * etcd's tools use this format. packages/bbolt implements the file structure.
 *
 *     bucket "key"      revision key ─▶ record         other buckets          the rows of the metadata tables
 *     bucket "meta"     consistent_index, term, confState, scheduledCompactRev, finishedCompactRev, storageVersion
 *
 * All ten buckets are written, even if empty, because etcd crashes on a missing bucket. The reader validates these
 * rules, so that a store is never built from contents that etcd could not have written:
 *
 * - Only etcd's buckets exist. An unknown bucket is rejected, because a member that skipped it would diverge.
 * - Records are in ascending order, one per revision, and each is a KeyValue consistent with its key. The only
 *   exception is the empty record that a restore writes to bump the revision, which is kept unchanged.
 * - The numbers in "meta" have the size and range that their readers expect.
 */

import {
  BboltDamagedError,
  BboltReader,
  type BboltSink,
  type BboltSource,
  BboltWriter,
  KEY_BYTES_MAX,
} from "@quorate/bbolt";
import { NO_BYTES } from "@quorate/platform";
import { MalformedMessage } from "@quorate/protobuf";
import { RecordCorruptError, RecordView } from "../store/key-value.ts";
import { isHashedNameKey, isUserOrRoleTable, nameInRecord, rowKeyOfName } from "./long-auth-name-key.ts";
import { SUB_MAX } from "./record-frame.ts";
import {
  isRevisionKey,
  REVISION_KEY_BYTES,
  type Revision,
  readBigEndian64,
  readRevisionKey,
  writeRevisionKey,
} from "./revision-key.ts";
import { readTrailerSection, visitMetadataRows } from "./snapshot-trailer.ts";
import {
  type RecordVisitor,
  SnapshotCorruptError,
  type SnapshotInfo,
  TABLE_KEY_BYTES_MAX,
  TABLES,
  type Table,
} from "./storage.ts";

const RECORDS = "key";
const BUCKETS: readonly string[] = [...TABLES, RECORDS].sort();

const CONSISTENT_INDEX = "consistent_index";
const TERM = "term";
const CONF_STATE = "confState";
const STORAGE_VERSION = "storageVersion";
const COMPACTIONS: readonly string[] = ["scheduledCompactRev", "finishedCompactRev"];

/** The storage version assumed for a database that does not record one. */
const DEFAULT_STORAGE_VERSION = "3.7.0";
/**
 * The storage version of a database downgraded for etcd 3.5. It is omitted from the file, because 3.5 does not record a
 * version.
 */
const IMPLICIT_STORAGE_VERSION = "3.5.0";

/** The revision of a store that was never written to. */
const FIRST_REVISION = 1;

/** The number of bytes written between two progress checks: about a millisecond of work. */
const CHECK_INTERVAL_BYTES = 1024 * 1024;

/**
 * The committed database state to write into a snapshot. The state must not change while the snapshot is being written.
 */
export interface SnapshotContents {
  scan(table: Table, visit: (key: Uint8Array, value: Uint8Array) => void): void;
  scanRecords(main: number, sub: number, visitor: RecordVisitor): void;
}

/** Called periodically with the number of bytes processed so far. Throws to abort the work. */
export type ProgressCheck = (doneBytes: number) => void;

/** Thrown by a progress check when the snapshot was cancelled. */
export class SnapshotCancelled extends Error {
  readonly code = "ECANCELED";
  constructor() {
    super("cancelled");
    this.name = "SnapshotCancelled";
  }
}

/** Writes the database to the sink in 4096-byte pages. Propagates errors from `sink` and `check`. */
export function writeDatabase(contents: SnapshotContents, sink: BboltSink, check: ProgressCheck): SnapshotInfo {
  return new DatabaseWriter(contents, sink, check).run();
}

/**
 * Builds the SnapshotInfo for a snapshot of `sizeBytes` with these tables and with records up to revision `lastMain`.
 */
export function snapshotInfoOf(
  contents: Pick<SnapshotContents, "scan">,
  lastMain: number,
  sizeBytes: number,
): SnapshotInfo {
  const rows = metaOf(contents);
  const numberIn = (name: string): number => numberOf(rows.get(name)?.subarray(0, 8) ?? NO_BYTES) ?? 0;
  return {
    appliedIndex: numberIn(CONSISTENT_INDEX),
    appliedTerm: numberIn(TERM),
    confState: rows.get(CONF_STATE) ?? null,
    storageVersion: Buffer.from(rows.get(STORAGE_VERSION) ?? NO_BYTES).toString(),
    revision: Math.max(FIRST_REVISION, lastMain, ...COMPACTIONS.map(numberIn)),
    sizeBytes,
  };
}

/**
 * Returns the rows of the bucket "meta" as they appear in a bbolt file. Each key of the map is a row's key as a latin1
 * string.
 */
function metaOf(contents: Pick<SnapshotContents, "scan">): Map<string, Uint8Array> {
  const rows = new Map<string, Uint8Array>([[STORAGE_VERSION, Buffer.from(DEFAULT_STORAGE_VERSION)]]);
  contents.scan("meta", (key, value) => rows.set(Buffer.from(key).toString("latin1"), Uint8Array.from(value)));
  if (Buffer.from(rows.get(STORAGE_VERSION)!).toString() === IMPLICIT_STORAGE_VERSION) rows.delete(STORAGE_VERSION);
  return rows;
}

class DatabaseWriter implements RecordVisitor {
  readonly #contents: SnapshotContents;
  readonly #writer: BboltWriter;
  readonly #check: ProgressCheck;
  readonly #revisionKey = new Uint8Array(REVISION_KEY_BYTES + 1);
  #doneBytes = 0;
  #uncheckedBytes = 0;
  #lastMain = 0;

  constructor(contents: SnapshotContents, sink: BboltSink, check: ProgressCheck) {
    this.#contents = contents;
    this.#writer = new BboltWriter({ sink });
    this.#check = check;
  }

  run(): SnapshotInfo {
    for (const bucket of BUCKETS) {
      this.#writer.beginBucket(Buffer.from(bucket));
      if (bucket === RECORDS) this.#contents.scanRecords(0, 0, this);
      else if (bucket === "meta") this.#writeMeta();
      else this.#writeTable(bucket as Table);
      this.#writer.endBucket();
    }
    this.#check(this.#doneBytes);
    return snapshotInfoOf(this.#contents, this.#lastMain, this.#writer.finish());
  }

  /** Writes one record. Called by the record scan. */
  visit(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): boolean {
    const keyEnd = writeRevisionKey(this.#revisionKey, 0, main, sub, isTombstone);
    this.#put(this.#revisionKey, keyEnd, bytes, start, end);
    this.#lastMain = main;
    return true;
  }

  /**
   * Writes a metadata table to the snapshot. The database stores users and roles with very long names under a hash of
   * the name (long-auth-name-key.ts). The snapshot stores them under their full names, in name order. If a name is too
   * long for bbolt as well, the row keeps its hashed key, which sorts after all names.
   */
  #writeTable(table: Table): void {
    const named: [name: Uint8Array, value: Uint8Array][] = [];
    const nameless: [key: Uint8Array, value: Uint8Array][] = [];
    if (!isUserOrRoleTable(table)) {
      this.#contents.scan(table, (key, value) => this.#put(key, key.length, value, 0, value.length));
      return;
    }
    this.#contents.scan(table, (key, value) => {
      if (!isHashedNameKey(table, key)) return;
      const name = nameInRecord(table, value);
      if (name.length > KEY_BYTES_MAX) nameless.push([Uint8Array.from(key), Uint8Array.from(value)]);
      else named.push([Uint8Array.from(name), Uint8Array.from(value)]);
    });
    named.sort(([a], [b]) => Buffer.compare(b, a));
    this.#contents.scan(table, (key, value) => {
      if (isHashedNameKey(table, key)) return;
      this.#writeNamed(named, key);
      this.#put(key, key.length, value, 0, value.length);
    });
    this.#writeNamed(named, null);
    for (const [key, value] of nameless) this.#put(key, key.length, value, 0, value.length);
  }

  /**
   * Writes the user or role rows in `named` whose names sort before `key`, or all rows if `key` is null, and removes
   * those rows from `named`. `named` is sorted in descending order.
   */
  #writeNamed(named: [name: Uint8Array, value: Uint8Array][], key: Uint8Array | null): void {
    while (named.length > 0) {
      const [name, value] = named.at(-1)!;
      if (key !== null && Buffer.compare(name, key) > 0) return;
      named.pop();
      this.#put(name, name.length, value, 0, value.length);
    }
  }

  #writeMeta(): void {
    const rows = metaOf(this.#contents);
    // The keys are latin1 strings, which sort in the same order as the key bytes.
    for (const name of [...rows.keys()].sort()) {
      const value = rows.get(name)!;
      this.#put(Buffer.from(name, "latin1"), name.length, value, 0, value.length);
    }
  }

  #put(key: Uint8Array, keyEnd: number, value: Uint8Array, valueStart: number, valueEnd: number): void {
    this.#writer.put(key, 0, keyEnd, value, valueStart, valueEnd);
    const sizeBytes = keyEnd + valueEnd - valueStart;
    this.#doneBytes += sizeBytes;
    this.#uncheckedBytes += sizeBytes;
    if (this.#uncheckedBytes < CHECK_INTERVAL_BYTES) return;
    this.#uncheckedBytes = 0;
    this.#check(this.#doneBytes);
  }
}

/**
 * Receives the contents of a snapshot: first the records in ascending order, then the table rows. All bytes are
 * borrowed until the method returns.
 */
export interface SnapshotTarget {
  addRecord(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): void;
  addRow(table: Table, key: Uint8Array, value: Uint8Array): void;
}

/**
 * Reads a bbolt database into the target, with the revision metadata in its trailer, if any (snapshot-trailer.ts). The
 * rows with the applied index and term come last, so that an incomplete target has neither.
 * @param path the file name to report in errors.
 * @throws SnapshotCorruptError, and errors from `source` and `target`.
 */
export function readDatabase(path: string, source: BboltSource, target: SnapshotTarget): void {
  try {
    new DatabaseReader(path, source, target).run();
  } catch (error) {
    if (!(error instanceof BboltDamagedError)) throw error;
    throw new SnapshotCorruptError(path, `page ${error.page}, offset ${error.offset}`, error.detail);
  }
}

class DatabaseReader {
  readonly #path: string;
  readonly #source: BboltSource;
  readonly #reader: BboltReader;
  readonly #target: SnapshotTarget;
  readonly #revision: Revision = { main: 0, sub: 0, isTombstone: false };
  readonly #view = new RecordView();

  constructor(path: string, source: BboltSource, target: SnapshotTarget) {
    this.#path = path;
    this.#source = source;
    this.#reader = new BboltReader(source);
    this.#target = target;
  }

  run(): void {
    for (const name of this.#reader.bucketNames()) {
      const bucket = Buffer.from(name).toString("latin1");
      if (!BUCKETS.includes(bucket)) this.#fail(`bucket ${JSON.stringify(bucket)}`, "etcd has no such bucket");
    }
    for (const bucket of [RECORDS, "meta"]) {
      if (!this.#reader.hasBucket(Buffer.from(bucket))) this.#fail(`bucket ${bucket}`, "it is missing");
    }
    this.#readRecords();
    for (const table of TABLES) if (table !== "meta") this.#readTable(table);
    const stamps = readTrailerSection(this.#path, this.#source, "stamps");
    if (stamps !== null)
      visitMetadataRows(this.#path, stamps, (key, value) => this.#target.addRow("stamps", key, value));
    this.#readMeta();
  }

  #readRecords(): void {
    let lastMain = 0;
    let lastSub = 0;
    const revision = this.#revision;
    this.#reader.visit(Buffer.from(RECORDS), {
      visit: (bytes, keyStart, keyEnd, valueEnd) => {
        if (!isRevisionKey(bytes, keyStart, keyEnd)) {
          this.#failRow(RECORDS, bytes.subarray(keyStart, keyEnd), "the key is not a revision");
        }
        readRevisionKey(bytes, keyStart, keyEnd, revision);
        const { main, sub, isTombstone } = revision;
        if (main === 0 || !Number.isSafeInteger(main) || sub > SUB_MAX) {
          this.#failRow(RECORDS, bytes.subarray(keyStart, keyEnd), "the revision is out of range");
        }
        if (main === lastMain && sub === lastSub) {
          this.#failRow(RECORDS, bytes.subarray(keyStart, keyEnd), "a second record of one revision");
        }
        const problem = this.#problemOf(bytes, keyEnd, valueEnd);
        if (problem !== null) this.#failRow(RECORDS, bytes.subarray(keyStart, keyEnd), problem);
        this.#target.addRecord(main, sub, isTombstone, bytes, keyEnd, valueEnd);
        lastMain = main;
        lastSub = sub;
        return true;
      },
    });
  }

  /** Validates the record of the current revision. Returns a description of the problem, or null if it is valid. */
  #problemOf(bytes: Uint8Array, start: number, end: number): string | null {
    const { main, sub, isTombstone } = this.#revision;
    if (start === end) return isTombstone || sub !== 0 ? "a record without contents" : null;
    const view = this.#view;
    try {
      view.parse(bytes, start, end, main, sub);
    } catch (error) {
      // RecordCorruptError means that the bytes are not a KeyValue. Any other error is a bug.
      if (!(error instanceof RecordCorruptError)) throw error;
      const { cause } = error;
      return `the record is not a KeyValue${cause instanceof MalformedMessage ? `: ${cause.message}` : ""}`;
    }
    if (isTombstone) return null;
    if (view.modRevision !== main) return `the record has mod_revision ${view.modRevision}`;
    if (view.createRevision < 1 || view.createRevision > main) return `created at revision ${view.createRevision}`;
    return view.version < 1 ? `version ${view.version}` : null;
  }

  #readTable(table: Table): void {
    this.#reader.visit(Buffer.from(table), {
      visit: (bytes, keyStart, keyEnd, valueEnd) => {
        const key = bytes.subarray(keyStart, keyEnd);
        const value = bytes.subarray(keyEnd, valueEnd);
        if (isUserOrRoleTable(table)) this.#checkName(table, key, value);
        else this.#checkKeySize(table, key);
        this.#target.addRow(table, isUserOrRoleTable(table) ? rowKeyOfName(key) : key, value);
        return true;
      },
    });
  }

  #readMeta(): void {
    const last: [key: Uint8Array, value: Uint8Array][] = [];
    this.#reader.visit(Buffer.from("meta"), {
      visit: (bytes, keyStart, keyEnd, valueEnd) => {
        const key = Uint8Array.from(bytes.subarray(keyStart, keyEnd));
        const value = Uint8Array.from(bytes.subarray(keyEnd, valueEnd));
        const name = Buffer.from(key).toString("latin1");
        this.#checkKeySize("meta", key);
        if (name === CONSISTENT_INDEX || name === TERM) {
          if (numberOf(value) === null) this.#failRow("meta", key, "its value is not an 8-byte number below 2^53");
          last.push([key, value]);
          return true;
        }
        if (COMPACTIONS.includes(name)) this.#checkCompaction(key, value);
        this.#target.addRow("meta", key, value);
        return true;
      },
    });
    for (const [key, value] of last) this.#target.addRow("meta", key, value);
  }

  #checkCompaction(key: Uint8Array, value: Uint8Array): void {
    const isRevision = value.length === REVISION_KEY_BYTES && isRevisionKey(value, 0, value.length);
    if (!isRevision || numberOf(value.subarray(0, 8)) === null)
      this.#failRow("meta", key, "its value is not a revision");
  }

  /**
   * Checks that the user or role name inside a row's value matches the row's key. Applies only to names so long that
   * the database stores the row under a hash of the name.
   */
  #checkName(table: Table, key: Uint8Array, value: Uint8Array): void {
    const isHashed = isHashedNameKey(table, key);
    if (key.length <= TABLE_KEY_BYTES_MAX && !isHashed) return;
    let name: Uint8Array;
    try {
      name = nameInRecord(table, value);
    } catch (error) {
      if (!(error instanceof MalformedMessage)) throw error;
      this.#failRow(table, key, `the record is corrupt: ${error.message}`);
    }
    const expected = isHashed && name.length > KEY_BYTES_MAX ? rowKeyOfName(name) : name;
    if (Buffer.compare(expected, key) !== 0) this.#failRow(table, key, "the record has a different name");
  }

  #checkKeySize(table: Table, key: Uint8Array): void {
    if (key.length <= TABLE_KEY_BYTES_MAX) return;
    this.#failRow(table, key, `a key of ${key.length} bytes, allowed are ${TABLE_KEY_BYTES_MAX}`);
  }

  #failRow(bucket: string, key: Uint8Array, detail: string): never {
    this.#fail(`bucket ${bucket}, key 0x${Buffer.from(key.subarray(0, 64)).toString("hex")}`, detail);
  }

  #fail(location: string, detail: string): never {
    throw new SnapshotCorruptError(this.#path, location, detail);
  }
}

/** Decodes an 8-byte big-endian integer. Returns null if the length is wrong or the value exceeds 2^53 - 1. */
function numberOf(bytes: Uint8Array): number | null {
  if (bytes.length !== 8) return null;
  const number = readBigEndian64(bytes, 0);
  return Number.isSafeInteger(number) ? number : null;
}
