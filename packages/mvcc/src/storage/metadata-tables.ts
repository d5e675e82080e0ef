/**
 * The metadata tables, kept in memory in the encoding used by the manifest (the database's journal). The tables are
 * read at startup and rarely afterwards, so a commit only appends its encoded rows, which are parsed on demand.
 *
 *     section   for each changed table: name │ rows       (both length-prefixed)
 *     row       key, length-prefixed │ 0 if the key is deleted, else the value's length + 1 │ value
 *
 * A manifest's first section contains every table in full, sorted by key. Tables are identified by name and unknown
 * tables are preserved, so a later release can add tables without a format change.
 */

import { assert, compareBytes, copyBytes, NO_BYTES } from "@quorate/platform";
import { latin1Text } from "@quorate/platform/bytes";
import { Reader, varintSize, Writer, writeVarint } from "@quorate/protobuf";
import type { TableChange } from "../backend/storage.ts";

type RowVisitor = (key: Uint8Array, value: Uint8Array) => void;

export class Tables {
  readonly #tables = new Map<string, Table>();

  /**
   * @param section all rows of all tables, encoded as in the first entry of the manifest (the database's journal).
   * Retained without copying. Default: no rows.
   */
  constructor(section: Uint8Array = NO_BYTES) {
    eachTable(section, (name, rows) => this.#tables.set(name, new Table(rows)));
  }

  /**
   * The approximate size of the rows, in bytes. A replaced or deleted row still counts until the manifest (the
   * database's journal) is rewritten. The table "meta" is excluded, because every commit replaces some of its few rows.
   * The table "stamps" (revision times and authors) is excluded because it is not in backups.
   */
  get sizeBytes(): number {
    let total = 0;
    for (const [name, table] of this.#tables) if (name !== "meta" && name !== "stamps") total += table.sizeBytes;
    return total;
  }

  /** Applies one commit's encoded row changes. `section` is retained without copying. */
  apply(section: Uint8Array): void {
    eachTable(section, (name, rows) => {
      if (!this.#tables.has(name)) this.#tables.set(name, new Table(NO_BYTES));
      this.#tables.get(name)!.add(rows);
    });
  }

  /** Returns the row's value without copying it, or undefined if the row is absent. */
  get(name: string, key: Uint8Array): Uint8Array | undefined {
    return this.#tables.get(name)?.get(key);
  }

  /** Visits a table's rows in ascending key order. Key and value are borrowed. */
  scan(name: string, visit: RowVisitor): void {
    const rows = this.#tables.get(name)?.liveRows();
    rows?.scan((row) => visit(row.key(), row.value()!));
  }

  /** Returns the names of all tables that have or had rows. */
  names(): string[] {
    return [...this.#tables.keys()];
  }

  /**
   * Encodes all rows of all tables, for the first entry of a new manifest (the database's journal). The rows are
   * measured first, so that they are copied once, into a buffer of exactly their size.
   */
  toSection(): Uint8Array {
    const tables = [...this.#tables]
      .map(([name, table]) => ({ name: Buffer.from(name), rows: table.liveRows() }))
      .map(({ name, rows }) => ({ name, rows, rowBytes: rows.encodedBytes() }))
      .filter(({ rowBytes }) => rowBytes > 0);

    let sizeBytes = 0;
    for (const { name, rowBytes } of tables) sizeBytes += sizeWithLength(name.length) + sizeWithLength(rowBytes);

    const section = new Uint8Array(sizeBytes);
    let at = 0;
    for (const { name, rows, rowBytes } of tables) {
      at = writeVarint(section, at, name.length);
      at = copyBytes(name, 0, name.length, section, at);
      at = writeVarint(section, at, rowBytes);
      rows.scan((row) => {
        at = copyBytes(row.bytes, row.start, row.end, section, at);
      });
    }

    assert(at === sizeBytes, "the rows fill their section");
    return section;
  }
}

function sizeWithLength(sizeBytes: number): number {
  return varintSize(sizeBytes) + sizeBytes;
}

export function sectionOf(changes: Iterable<TableChange>): Uint8Array {
  const section = new SectionWriter();
  for (const { table, key, value } of changes) section.add(table, key, value);
  return section.finish();
}

export class SectionWriter {
  readonly #tables = new Map<string, Writer>();

  /** Adds a row, copying key and value. A null value deletes the key. */
  add(name: string, key: Uint8Array, value: Uint8Array | null): void {
    if (!this.#tables.has(name)) this.#tables.set(name, new Writer());
    const rows = this.#tables.get(name)!;
    writeWithLength(rows, key);
    rows.varint(value === null ? 0 : value.length + 1);
    if (value !== null) rows.raw(value, 0, value.length);
  }

  finish(): Uint8Array {
    const section = new Writer();
    for (const [name, rows] of this.#tables) {
      writeWithLength(section, Buffer.from(name));
      writeWithLength(section, rows.bytes());
    }
    return new Uint8Array(section.bytes());
  }
}

function writeWithLength(writer: Writer, bytes: Uint8Array): void {
  writer.varint(bytes.length);
  writer.raw(bytes, 0, bytes.length);
}

/** One table. It keeps no object for each row, because a million leases would then take hundreds of megabytes. */
class Table {
  sizeBytes: number;
  readonly #sorted: Uint8Array;
  /** The encoded row changes of each later commit, oldest first. */
  readonly #commits: Uint8Array[] = [];

  constructor(sorted: Uint8Array) {
    this.#sorted = sorted;
    this.sizeBytes = sorted.length;
  }

  add(rows: Uint8Array): void {
    this.#commits.push(rows);
    this.sizeBytes += rows.length;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    for (const rows of [this.#sorted, ...this.#commits].reverse()) {
      const row = new RowCursor(rows);
      let found: Uint8Array | null | undefined;
      while (row.next()) if (row.compareKey(key, 0, key.length) === 0) found = row.value();
      if (found !== undefined) return found ?? undefined;
    }
    return undefined;
  }

  liveRows(): LiveRows {
    return new LiveRows(this.#sorted, Buffer.concat(this.#commits));
  }
}

/** The rows that a table has at one moment: its sorted rows, merged with the newest change of each key. */
class LiveRows {
  readonly #sorted: Uint8Array;
  readonly #changes: Uint8Array;
  readonly #newestStarts: Uint32Array;

  constructor(sorted: Uint8Array, changes: Uint8Array) {
    this.#sorted = sorted;
    this.#changes = changes;
    this.#newestStarts = newestRowsByKey(changes);
  }

  /** Returns the encoded size of all rows, in bytes. */
  encodedBytes(): number {
    let sizeBytes = 0;
    this.scan((row) => {
      sizeBytes += row.end - row.start;
    });
    return sizeBytes;
  }

  /** Visits the rows in ascending key order. The cursor is borrowed. */
  scan(visit: (row: RowCursor) => void): void {
    const old = new RowCursor(this.#sorted);
    const changed = new RowCursor(this.#changes);
    let hasOld = old.next();
    for (const start of this.#newestStarts) {
      changed.moveTo(start);
      for (; hasOld; hasOld = old.next()) {
        const order = old.compareKey(changed.bytes, changed.keyStart, changed.keyEnd);
        if (order > 0) break;
        if (order < 0) old.visitIfLive(visit);
      }
      changed.visitIfLive(visit);
    }
    for (; hasOld; hasOld = old.next()) old.visitIfLive(visit);
  }
}

/** Returns the offset of each key's last row in `rows`, in ascending key order. */
function newestRowsByKey(rows: Uint8Array): Uint32Array {
  const row = new RowCursor(rows);
  let count = 0;
  while (row.next()) count++;
  const [starts, keyStarts, keyEnds] = [new Uint32Array(count), new Uint32Array(count), new Uint32Array(count)];
  for (let i = 0, start = 0; i < count; i++, start = row.end) {
    row.moveTo(start);
    starts[i] = start;
    keyStarts[i] = row.keyStart;
    keyEnds[i] = row.keyEnd;
  }
  const byKey = (a: number, b: number): number =>
    compareBytes(rows, keyStarts[a]!, keyEnds[a]!, rows, keyStarts[b]!, keyEnds[b]!);
  const order = starts.map((_, i) => i).sort((a, b) => byKey(a, b) || a - b);
  let newestCount = 0;
  for (let i = 0; i < count; i++) {
    if (i + 1 === count || byKey(order[i]!, order[i + 1]!) !== 0) order[newestCount++] = starts[order[i]!]!;
  }
  return order.subarray(0, newestCount);
}

/** Reads encoded rows one at a time. It starts before the first row. */
class RowCursor {
  readonly bytes: Uint8Array;
  /** The current row is `bytes[start, end)`. */
  start = 0;
  end = 0;
  keyStart = 0;
  keyEnd = 0;
  /** The length of the current row's value, or -1 if the row deletes its key. */
  #valueBytes = -1;
  readonly #reader = new Reader();

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }

  /** Moves to the next row. Returns false after the last one. */
  next(): boolean {
    if (this.end >= this.bytes.length) return false;
    this.moveTo(this.end);
    return true;
  }

  /** Moves to the row that begins at the offset `start`. */
  moveTo(start: number): void {
    const reader = this.#reader;
    reader.reset(this.bytes, start, this.bytes.length);
    const keyBytes = reader.length();
    this.start = start;
    this.keyStart = reader.position;
    this.keyEnd = reader.position + keyBytes;
    reader.position = this.keyEnd;
    this.#valueBytes = reader.uint64() - 1;
    this.end = reader.position + Math.max(0, this.#valueBytes);
  }

  compareKey(other: Uint8Array, start: number, end: number): number {
    return compareBytes(this.bytes, this.keyStart, this.keyEnd, other, start, end);
  }

  key(): Uint8Array {
    return this.bytes.subarray(this.keyStart, this.keyEnd);
  }

  value(): Uint8Array | null {
    return this.#valueBytes < 0 ? null : this.bytes.subarray(this.end - this.#valueBytes, this.end);
  }

  /** Passes the current row to the visitor, unless the row deletes its key. */
  visitIfLive(visit: (row: RowCursor) => void): void {
    if (this.#valueBytes >= 0) visit(this);
  }
}

function eachTable(section: Uint8Array, visit: (name: string, rows: Uint8Array) => void): void {
  const reader = new Reader();
  reader.reset(section, 0, section.length);
  while (reader.position < reader.end) visit(latin1Text(reader.bytes()), reader.bytes());
}
