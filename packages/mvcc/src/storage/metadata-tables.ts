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

import { compareBytes, NO_BYTES } from "@quorate/platform";
import { Reader, Writer } from "@quorate/protobuf";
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
    this.#tables.get(name)?.scan(visit);
  }

  /** Returns the names of all tables that have or had rows. */
  names(): string[] {
    return [...this.#tables.keys()];
  }

  /** Encodes all rows of all tables, for the first entry of a new manifest (the database's journal). */
  toSection(): Uint8Array {
    const section = new SectionWriter();
    for (const [name, table] of this.#tables) table.scan((key, value) => section.add(name, key, value));
    return section.finish();
  }
}

export function sectionOf(changes: readonly TableChange[]): Uint8Array {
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

export function writeWithLength(writer: Writer, bytes: Uint8Array): void {
  writer.varint(bytes.length);
  writer.raw(bytes, 0, bytes.length);
}

class Table {
  sizeBytes: number;
  readonly #sorted: Uint8Array;
  /** Encoded row changes that have not been parsed yet, oldest first. */
  readonly #unparsed: Uint8Array[] = [];
  /** The parsed row changes, keyed by latin1 strings, which sort like their bytes. */
  readonly #changes = new Map<string, Uint8Array | null>();

  constructor(sorted: Uint8Array) {
    this.#sorted = sorted;
    this.sizeBytes = sorted.length;
  }

  add(rows: Uint8Array): void {
    this.#unparsed.push(rows);
    this.sizeBytes += rows.length;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    let found = this.#parsedChanges().get(textOf(key));
    if (found !== undefined) return found ?? undefined;
    eachRow(this.#sorted, (other, value) => {
      if (compare(key, other) === 0) found = value;
    });
    return found ?? undefined;
  }

  scan(visit: RowVisitor): void {
    const changes = this.#parsedChanges();
    const changed = [...changes.keys()]
      .sort()
      .map((text) => [Buffer.from(text, "latin1"), changes.get(text)!] as const);
    let next = 0;
    const visitChanged = (): void => {
      const [key, value] = changed[next++]!;
      if (value !== null) visit(key, value);
    };
    const orderOfNext = (key: Uint8Array): number => (next < changed.length ? compare(changed[next]![0], key) : 1);
    eachRow(this.#sorted, (key, value) => {
      while (orderOfNext(key) < 0) visitChanged();
      if (orderOfNext(key) === 0) visitChanged();
      else if (value !== null) visit(key, value);
    });
    while (next < changed.length) visitChanged();
  }

  #parsedChanges(): Map<string, Uint8Array | null> {
    for (const rows of this.#unparsed.splice(0)) eachRow(rows, (key, value) => this.#changes.set(textOf(key), value));
    return this.#changes;
  }
}

function eachTable(section: Uint8Array, visit: (name: string, rows: Uint8Array) => void): void {
  const reader = new Reader();
  reader.reset(section, 0, section.length);
  while (reader.position < reader.end) visit(textOf(reader.bytes()), reader.bytes());
}

function eachRow(rows: Uint8Array, visit: (key: Uint8Array, value: Uint8Array | null) => void): void {
  const reader = new Reader();
  reader.reset(rows, 0, rows.length);
  while (reader.position < reader.end) {
    const key = reader.bytes();
    const length = reader.uint64() - 1;
    const start = reader.position;
    if (length > 0) reader.position += length;
    visit(key, length < 0 ? null : rows.subarray(start, start + length));
  }
}

function compare(one: Uint8Array, other: Uint8Array): number {
  return compareBytes(one, 0, one.length, other, 0, other.length);
}

function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
}
