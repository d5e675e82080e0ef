/**
 * A simple reference model of the backend for tests: a list of all changes ever made. A HistoryPoint stores the length
 * of the list at some moment, and the state at that point is the list replayed up to that length.
 */
import type { Table } from "../storage.ts";
import { type Rng, recordText, revisionName } from "./records.ts";

interface ReferenceRecord {
  readonly main: number;
  readonly sub: number;
  readonly isTombstone: boolean;
  readonly bytes: Uint8Array;
}

type Operation =
  | { readonly kind: "append"; readonly record: ReferenceRecord }
  | { readonly kind: "drop"; readonly record: ReferenceRecord }
  | { readonly kind: "put"; readonly table: Table; readonly key: string; readonly value: string | null };

export interface HistoryPoint {
  readonly length: number;
  readonly index: number;
  readonly term: number;
  /** The newest main revision at this point in the model's history. */
  readonly main: number;
  readonly sub: number;
}

export class ReferenceBackend {
  #history: Operation[] = [];
  #records: ReferenceRecord[] = [];
  #sealed: HistoryPoint = { length: 0, index: 0, term: 0, main: 1, sub: 0 };
  #flushed: HistoryPoint = this.#sealed;

  append(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array): void {
    const record = { main, sub, isTombstone, bytes };
    this.#history.push({ kind: "append", record });
    this.#records.push(record);
  }

  drop(record: ReferenceRecord): void {
    this.#history.push({ kind: "drop", record });
    this.#records = this.#records.filter((other) => other !== record);
  }

  put(table: Table, key: Uint8Array, value: Uint8Array | null): void {
    const hexValue = value === null ? null : Buffer.from(value).toString("hex");
    this.#history.push({ kind: "put", table, key: Buffer.from(key).toString("hex"), value: hexValue });
  }

  applied(index: number, term: number, last: { main: number; sub: number }): void {
    this.#sealed = { length: this.#history.length, index, term, ...last };
  }

  sealed(): HistoryPoint {
    return this.#sealed;
  }

  flushed(point: HistoryPoint): void {
    this.#flushed = point;
  }

  /** Simulates a crash: rolls back to the last flushed point and returns it. */
  crashed(): HistoryPoint {
    this.#history.length = this.#flushed.length;
    this.#sealed = this.#flushed;
    this.#records = [];
    for (const operation of this.#history) {
      if (operation.kind === "append") this.#records.push(operation.record);
      else if (operation.kind === "drop") this.#records = this.#records.filter((other) => other !== operation.record);
    }
    return this.#flushed;
  }

  randomRecord(rng: Rng): ReferenceRecord | null {
    return this.#records[rng.below(this.#records.length)] ?? null;
  }

  names(): Set<string> {
    return new Set(this.#records.map((record) => revisionName(record.main, record.sub)));
  }

  scan(main: number, sub: number, limit: number): string[] {
    return this.#records
      .filter((record) => record.main > main || (record.main === main && record.sub >= sub))
      .slice(0, limit)
      .map((record) => recordText(record.main, record.sub, record.isTombstone, record.bytes));
  }

  /**
   * Returns a table at `point` as sorted "key=value" hex strings. "meta" includes the index and term that the backend
   * adds.
   */
  table(table: Table, point: HistoryPoint): string[] {
    const entries = new Map<string, string>();
    for (const operation of this.#history.slice(0, point.length)) {
      if (operation.kind !== "put" || operation.table !== table) continue;
      if (operation.value === null) entries.delete(operation.key);
      else entries.set(operation.key, operation.value);
    }
    if (table === "meta" && (point.index > 0 || point.term > 0 || point.length > 0)) {
      entries.set(Buffer.from("consistent_index").toString("hex"), point.index.toString(16).padStart(16, "0"));
      if (point.term > 0) entries.set(Buffer.from("term").toString("hex"), point.term.toString(16).padStart(16, "0"));
    }
    return [...entries].map(([key, value]) => `${key}=${value}`).sort();
  }
}
