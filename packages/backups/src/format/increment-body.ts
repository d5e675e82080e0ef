/**
 * Encodes and decodes the changes in an increment, in the order in which the cluster applied them. The server wraps
 * this body in a file (host/src/backups/increment-file.ts). Numbers are varints, and bytes have their length first.
 *
 *     body       the writer's time │ change …
 *     change     1 │ revision │ time │ 0 │ user │ 0 │ address │ request │ record … │ row …    a request that made a revision
 *                2 │ Raft index │ time │ row …                                                one that changed only rows
 *     record     3 (a put) or 4 (a deletion) │ sub │ etcd's KeyValue
 *     row        5 │ table │ key │ 0 │ value,  or  6 (deleted) │ table │ key
 */
import { REVISION_REQUEST_KINDS, type RevisionMetadata, type TableChange } from "@quorate/mvcc";
import { MalformedMessage, Reader, type Writer } from "@quorate/protobuf";

// The first byte of each item in a body.
const REVISION = 1;
const REQUEST = 2;
const PUT = 3;
const DELETION = 4;
const ROW = 5;
const DELETED_ROW = 6;

/** The tables whose changes are stored, each as its position in this list. A restore replaces the members anyway. */
export const STORED_TABLES: readonly TableChange["table"][] = ["lease", "auth", "authUsers", "authRoles"];

/** A change is visited, or skipped, or the reading ends before it. */
export type Verdict = "visit" | "skip" | "stop";

/**
 * Receives the changes. Bytes are borrowed. `timeMs` is the time of the request, or the writer's time when it began the
 * increment if that is earlier, so that one member's wrong clock does not date a change into the future.
 */
export interface ChangeVisitor {
  /** Begins a revision. A `stamp` with the time 0 means that the request's time and author are unknown. */
  revision(stamp: RevisionMetadata, timeMs: number): Verdict;
  /** Begins a request that created no revision. */
  request(index: number, timeMs: number): Verdict;
  record(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): void;
  row(change: TableChange): void;
}

export function writeRevision(to: Writer, revision: number, stamp: RevisionMetadata | undefined): void {
  to.byte(REVISION);
  to.varint(revision);
  to.varint(stamp?.timeMs ?? 0);
  to.stringField(0, stamp?.user ?? "");
  to.stringField(0, stamp?.address ?? "");
  to.byte(REVISION_REQUEST_KINDS.indexOf(stamp?.request ?? "put"));
}

export function writeRequest(to: Writer, index: number, timeMs: number): void {
  to.byte(REQUEST);
  to.varint(index);
  to.varint(timeMs);
}

export function writeRecord(to: Writer, sub: number, isTombstone: boolean, record: Uint8Array): void {
  to.byte(isTombstone ? DELETION : PUT);
  to.bytesField(sub, record, 0, record.length);
}

export function writeRow(to: Writer, { table, key, value }: TableChange): void {
  to.byte(value === null ? DELETED_ROW : ROW);
  to.bytesField(STORED_TABLES.indexOf(table), key, 0, key.length);
  if (value !== null) to.bytesField(0, value, 0, value.length);
}

/** Visits the changes of a body, until the visitor stops the reading. Throws MalformedMessage. */
export function readChanges(body: Buffer, visitor: ChangeVisitor): void {
  const reader = new Reader();
  reader.reset(body, 0, body.length);
  const cutMs = reader.uint64();

  let revision = 0;
  let verdict: Verdict = "skip";
  while (reader.position < reader.end && verdict !== "stop") {
    const kind = reader.uint64();
    // Every kind continues with a number: a revision, a Raft index, a sub revision or a table.
    const number = reader.uint64();
    const isRecord = kind === PUT || kind === DELETION;
    const isRow = kind === ROW || kind === DELETED_ROW;

    if (kind === REVISION) {
      revision = number;
      const stamp = readStamp(reader, revision);
      verdict = visitor.revision(stamp, changeTimeMs(stamp, cutMs));
    } else if (kind === REQUEST) {
      const timeMs = reader.uint64();
      verdict = visitor.request(number, Math.min(timeMs, cutMs));
    } else if (isRecord) {
      const { length } = reader.bytes();
      const end = reader.position;
      if (verdict === "visit") visitor.record(revision, number, kind === DELETION, body, end - length, end);
    } else if (isRow && number < STORED_TABLES.length) {
      const key = reader.bytes();
      const value = kind === ROW ? readField(reader) : null;
      if (verdict === "visit") visitor.row({ table: STORED_TABLES[number]!, key, value });
    } else {
      throw new MalformedMessage("an unknown kind of change", reader.position);
    }
  }
}

/** Returns the time of a revision in an increment that was begun at `cutMs`. See {@link ChangeVisitor}. */
export function changeTimeMs(stamp: RevisionMetadata | undefined, cutMs: number): number {
  const isKnown = stamp !== undefined && stamp.timeMs !== 0;
  return isKnown ? Math.min(stamp.timeMs, cutMs) : cutMs;
}

function readStamp(reader: Reader, revision: number): RevisionMetadata {
  const timeMs = reader.uint64();
  const user = readField(reader).toString();
  const address = readField(reader).toString();
  const request = REVISION_REQUEST_KINDS[reader.uint64()] ?? "put";
  return { revision, timeMs, user, address, request };
}

/** Skips a 0, and returns the bytes that follow it. */
function readField(reader: Reader): Buffer {
  reader.uint64();
  return reader.bytes() as Buffer;
}
