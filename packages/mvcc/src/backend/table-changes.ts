/** The changes to the metadata tables that wait for a flush. */
import { latin1Text } from "@quorate/platform/bytes";
import type { Table, TableChange } from "./storage.ts";

/**
 * Keeps the latest change of each key. Keys and values are held as strings with one character per byte, because the
 * rows live long enough to become old garbage, and two byte arrays would take several hundred bytes for a small row.
 */
export class TableChanges implements Iterable<TableChange> {
  readonly #tables = new Map<Table, Map<string, string | null>>();
  #count = 0;
  #sizeBytes = 0;

  get count(): number {
    return this.#count;
  }

  /** The total size of the keys and values, in bytes. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** Copies the key and the value. A null value deletes the key. */
  put(table: Table, key: Uint8Array, value: Uint8Array | null): void {
    this.#set(table, latin1Text(key), value === null ? null : latin1Text(value));
  }

  /** Adds all changes of `newer`, which replace those of the same keys. */
  addAll(newer: TableChanges): void {
    for (const [table, rows] of newer.#tables) {
      for (const [key, value] of rows) this.#set(table, key, value);
    }
  }

  clear(): void {
    this.#tables.clear();
    this.#count = 0;
    this.#sizeBytes = 0;
  }

  /** Yields copies of the changes, table by table. */
  *[Symbol.iterator](): Generator<TableChange, void> {
    for (const [table, rows] of this.#tables) {
      for (const [key, value] of rows) {
        yield { table, key: bytesOf(key), value: value === null ? null : bytesOf(value) };
      }
    }
  }

  #set(table: Table, key: string, value: string | null): void {
    if (!this.#tables.has(table)) this.#tables.set(table, new Map());
    const rows = this.#tables.get(table)!;

    const old = rows.get(key);
    if (old === undefined) this.#count++;
    else this.#sizeBytes -= sizeOf(key, old);

    rows.set(key, value);
    this.#sizeBytes += sizeOf(key, value);
  }
}

function bytesOf(text: string): Uint8Array {
  return Buffer.from(text, "latin1");
}

function sizeOf(key: string, value: string | null): number {
  return key.length + (value?.length ?? 0);
}
