/** In-memory auth tables, for tests. */
import type { AuthTable, AuthTables } from "../auth-tables.ts";

export class FakeTables implements AuthTables {
  readonly rows: Map<string, { readonly table: AuthTable; readonly key: Buffer; readonly value: Buffer }> = new Map();

  put(table: AuthTable, key: Uint8Array, value: Uint8Array | null): void {
    const id = `${table}/${Buffer.from(key).toString("latin1")}`;
    if (value === null) this.rows.delete(id);
    else this.rows.set(id, { table, key: Buffer.from(key), value: Buffer.from(value) });
  }

  /** Scans in descending order, to expose code that depends on the scan order. */
  scan(table: AuthTable, visit: (key: Uint8Array, value: Uint8Array) => void): void {
    const rows = [...this.rows.values()].filter((row) => row.table === table);
    for (const { key, value } of rows.sort((a, b) => b.key.compare(a.key))) visit(Buffer.from(key), Buffer.from(value));
  }

  /** The rows as a sorted map from "table/key" to the value in hex. */
  get hex(): Record<string, string> {
    const entries = [...this.rows].map(([id, row]): [string, string] => [id, row.value.toString("hex")]);
    return Object.fromEntries(entries.sort(([a], [b]) => (a < b ? -1 : 1)));
  }
}
