/**
 * The trailer of a snapshot file: sections with Quorate's own data, after the last page of the bbolt database. A bbolt
 * file may be longer than its pages in use, so etcd ignores the trailer. Only encrypted and
 * continuous backups have one. The digest at the end of a snapshot file covers it.
 *
 *     │ bbolt pages │ section │ section │ … │
 *     section    "quorate-trailer:" │ kind (8, padded with blanks) │ length (8) │ payload │ zeros up to a multiple of 4096
 *     "stamps"   for each row of revision metadata:  key (8) │ length (4) │ value
 *
 * Numbers are big-endian. The trailer is found from the database's page count and not from the end of the file, so that
 * no stored value can imitate one. Readers skip sections of unknown kinds.
 */
import { BboltReader, type BboltSink, type BboltSource } from "@quorate/bbolt";
import { assert } from "@quorate/platform";
import { MalformedMessage } from "@quorate/protobuf";
import { decodeRow, type MetadataRow, type RevisionMetadata, rowOf } from "./revision-metadata-row.ts";
import { SnapshotCorruptError } from "./storage.ts";

/**
 * "stamps" holds the revision metadata. This package does not interpret the others: "ca" holds the built-in CA, and
 * "chain" names the increments that continue a backup.
 */
export type TrailerKind = "stamps" | "ca" | "chain";

type RowVisitor = (key: Uint8Array, value: Uint8Array) => void;

const MAGIC = "quorate-trailer:";
const KIND_BYTES = 8;
const HEADER_BYTES = MAGIC.length + KIND_BYTES + 8;
const ALIGNMENT_BYTES = 4096;
const SECTIONS_MAX = 64;
const PAYLOAD_BYTES_MAX = 2 ** 31 - 1;
const ROW_KEY_BYTES = 8;
const ROW_HEADER_BYTES = ROW_KEY_BYTES + 4;

/**
 * Writes a section at `position`, which is the end of the database or of the previous section. `payload` is borrowed.
 * Returns the position after the section. Propagates errors from `sink`.
 */
export function writeTrailerSection(sink: BboltSink, position: number, kind: TrailerKind, payload: Uint8Array): number {
  const header = Buffer.alloc(HEADER_BYTES);
  header.writeBigUInt64BE(BigInt(payload.length), header.write(MAGIC + kind.padEnd(KIND_BYTES), "latin1"));
  const padding = new Uint8Array(sectionBytes(payload.length) - HEADER_BYTES - payload.length);
  let at = position;
  for (const bytes of [header, payload, padding]) {
    sink.write(bytes, 0, bytes.length, at);
    at += bytes.length;
  }
  return at;
}

/**
 * Returns a copy of the payload of the section `kind`, or null if the snapshot has no such section.
 * @param path the file name to report in errors.
 * @throws SnapshotCorruptError, BboltDamagedError, and errors from `source`.
 */
export function readTrailerSection(path: string, source: BboltSource, kind: TrailerKind): Buffer | null {
  const header = Buffer.alloc(HEADER_BYTES);
  let position = new BboltReader(source).sizeBytes;
  for (let count = 0; count < SECTIONS_MAX; count++) {
    const isWhole = source.read(header, HEADER_BYTES, position) === HEADER_BYTES;
    if (!isWhole || header.toString("latin1", 0, MAGIC.length) !== MAGIC) return null;
    const lengthBytes = Number(header.readBigUInt64BE(MAGIC.length + KIND_BYTES));
    if (lengthBytes > PAYLOAD_BYTES_MAX || position + sectionBytes(lengthBytes) > source.sizeBytes()) {
      throw new SnapshotCorruptError(path, `offset ${position}`, "a section of the trailer is truncated");
    }
    if (header.toString("latin1", MAGIC.length, MAGIC.length + KIND_BYTES).trimEnd() === kind) {
      const payload = Buffer.alloc(lengthBytes);
      source.read(payload, lengthBytes, position + HEADER_BYTES);
      return payload;
    }
    position += sectionBytes(lengthBytes);
  }
  return null;
}

/** Encodes the payload of the section "stamps". `scan` visits the rows of that table in order, and is called twice. */
export function encodeMetadataRows(scan: (visit: RowVisitor) => void): Buffer {
  let sizeBytes = 0;
  scan((_key, value) => {
    sizeBytes += ROW_HEADER_BYTES + value.length;
  });
  const payload = Buffer.alloc(sizeBytes);
  let at = 0;
  scan((key, value) => {
    assert(key.length === ROW_KEY_BYTES, "a row of revision metadata is keyed by a revision");
    payload.set(key, at);
    payload.set(value, payload.writeUInt32BE(value.length, at + ROW_KEY_BYTES));
    at += ROW_HEADER_BYTES + value.length;
  });
  return payload;
}

/**
 * Validates and visits the rows in the payload of the section "stamps". The bytes are borrowed from `payload`.
 * @throws SnapshotCorruptError
 */
export function visitMetadataRows(path: string, payload: Buffer, visit: RowVisitor): void {
  let lastRevision = 0;
  for (let at = 0; at < payload.length;) {
    const valueAt = at + ROW_HEADER_BYTES;
    const end = valueAt > payload.length ? valueAt : valueAt + payload.readUInt32BE(at + ROW_KEY_BYTES);
    const first = end > payload.length ? 0 : Number(payload.readBigUInt64BE(at));
    const value = payload.subarray(valueAt, end);
    const last = first > lastRevision ? lastRevisionOf(first, value) : null;
    if (last === null) throw new SnapshotCorruptError(path, `revision metadata, offset ${at}`, "the row is malformed");
    visit(payload.subarray(at, at + ROW_KEY_BYTES), value);
    lastRevision = last;
    at = end;
  }
}

/**
 * Returns a function that looks up a revision's metadata in the payload of the section "stamps". Calls must come in
 * ascending order of revisions.
 * @throws SnapshotCorruptError
 */
export function metadataLookup(path: string, payload: Buffer): (revision: number) => RevisionMetadata | undefined {
  const rows: MetadataRow[] = [];
  visitMetadataRows(path, payload, (key, value) => rows.push(rowOf(Number(Buffer.from(key).readBigUInt64BE()), value)));
  let at = 0;
  let entries: readonly RevisionMetadata[] | null = null;
  return (revision) => {
    for (; at < rows.length && rows[at]!.last < revision; at++) entries = null;
    if (at === rows.length) return undefined;
    entries ??= decodeRow(rows[at]!);
    return entries.find((each) => each.revision === revision);
  };
}

/** Returns the last revision of a row of revision metadata, or null if the row is malformed. */
function lastRevisionOf(first: number, value: Uint8Array): number | null {
  try {
    const row = rowOf(first, value);
    const entries = decodeRow(row);
    const isConsistent = entries.at(-1)?.revision === row.last && entries.every(({ request }) => request !== undefined);
    return isConsistent && Number.isSafeInteger(row.last) ? row.last : null;
  } catch (error) {
    // A TypeError means that an entry refers to an author that the row does not define.
    if (error instanceof MalformedMessage || error instanceof TypeError) return null;
    throw error;
  }
}

function sectionBytes(payloadBytes: number): number {
  return Math.ceil((HEADER_BYTES + payloadBytes) / ALIGNMENT_BYTES) * ALIGNMENT_BYTES;
}
