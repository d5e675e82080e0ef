/**
 * Builds a database from a base and the changes of its increments. etcd and Quorate restore it like any snapshot.
 *
 * A first pass finds each key's last record, and a second copies those, so memory grows with the number of keys and not
 * with the values or the writes. The result is compacted at its revision.
 */
import type { BboltSink } from "@quorate/bbolt";
import { encodeLeaseKey, encodeLeaseRecord } from "@quorate/lease";
import {
  compactionRows,
  RecordView,
  type RecordVisitor,
  rowKeyOfName,
  TABLES,
  type Table,
  type TableChange,
  writeDatabase,
} from "@quorate/mvcc";
import { assert } from "@quorate/platform";
import { latin1Text } from "@quorate/platform/bytes";
import { UNKNOWN_TTL_SECONDS } from "../catalog/explanations.ts";
import { UnusableFileError } from "./backup-files.ts";
import type { Base } from "./base.ts";
import type { Followed, Visitor } from "./chain-reader.ts";

export class StoreBuilder implements Visitor {
  readonly #base: Base;
  readonly #baseRevision: number;
  readonly #view = new RecordView();
  /** For each existing key, the position of its last record among all records. Keys are latin1 strings. */
  readonly #live = new Map<string, number>();
  readonly #tables = new Map<Table, Map<string, Uint8Array>>(TABLES.map((table) => [table, new Map()]));
  #recordCount = 0;

  /** Takes the base's rows, and its records up to `revision`. Throws UnusableFileError if it differs from its name. */
  constructor(base: Base, revision: number) {
    this.#base = base;
    this.#baseRevision = revision;

    for (const table of TABLES) {
      const isNamed = table === "authUsers" || table === "authRoles";
      base.storage.scan(table, (key, value) => this.row({ table, key: isNamed ? rowKeyOfName(key) : key, value }));
    }

    const lastRevision = this.#scanBase(this.record);
    const foundRevision = Math.max(base.compactRevision, lastRevision);
    if (foundRevision !== base.backup.revision) {
      throw new UnusableFileError(base.backup, "corrupt", `it has revision ${foundRevision}, unlike its name`);
    }
  }

  readonly record: Visitor["record"] = (main, sub, isTombstone, bytes, start, end) => {
    const position = this.#recordCount;
    this.#recordCount++;

    // An empty record only raises the revision after a restore.
    if (start === end) return;

    this.#view.parse(bytes, start, end, main, sub);
    const key = latin1Text(bytes.subarray(this.#view.keyStart, this.#view.keyEnd));
    if (isTombstone) this.#live.delete(key);
    else this.#live.set(key, position);
  };

  readonly row = ({ table, key, value }: TableChange): void => {
    const rows = this.#tables.get(table)!;
    if (value === null) rows.delete(latin1Text(key));
    else rows.set(latin1Text(key), Uint8Array.from(value));
  };

  /** Writes the store at `revision`, and returns its size in bytes. `replay` repeats the changes that were added. */
  write(sink: BboltSink, revision: number, replay: Followed["replay"]): number {
    for (const row of compactionRows(revision)) this.row(row);

    const contents: Parameters<typeof writeDatabase>[0] = {
      scan: (table, visit) => this.#copyRows(table, visit),
      scanRecords: (_main, _sub, to) => this.#copyRecords(to, revision, replay),
    };
    const written = writeDatabase(contents, sink, () => {});

    assert(written.revision === revision, "the database has the revision that was planned");
    return written.sizeBytes;
  }

  #copyRows(table: Table, visit: (key: Uint8Array, value: Uint8Array) => void): void {
    const rows = this.#tables.get(table)!;
    for (const key of [...rows.keys()].sort()) visit(Buffer.from(key, "latin1"), rows.get(key)!);
  }

  #copyRecords(to: RecordVisitor, revision: number, replay: Followed["replay"]): void {
    const livePositions = Float64Array.from(this.#live.values()).sort();
    const mayLackLeases = revision < this.#base.backup.revision;
    let position = 0;
    let liveCount = 0;

    const record: Visitor["record"] = (main, sub, isTombstone, bytes, start, end) => {
      const isLive = livePositions[liveCount] === position;
      position++;
      if (isLive) liveCount++;

      // As in a compaction, all records of the last revision stay.
      if (isLive || main === revision) to.visit(main, sub, isTombstone, bytes, start, end);

      // The leases are written after the records, so a missing one can still be added.
      if (isLive && mayLackLeases) {
        this.#view.parse(bytes, start, end, main, sub);
        this.#ensureLease(this.#view.lease);
      }
    };
    this.#scanBase(record);
    replay({ record, row: () => {} });

    assert(position === this.#recordCount, "both passes read the same records");
    assert(liveCount === livePositions.length, "every live record is copied");
  }

  /** Visits the base's records up to the wanted revision, and returns the revision of its last record. */
  #scanBase(record: Visitor["record"]): number {
    let lastRevision = 0;
    this.#base.storage.scanRecords(0, 0, {
      visit: (main, sub, isTombstone, bytes, start, end) => {
        if (main <= this.#baseRevision) record(main, sub, isTombstone, bytes, start, end);
        lastRevision = main;
        return true;
      },
    });
    return lastRevision;
  }

  /** Without its lease, a restored key would never expire. */
  #ensureLease(id: bigint): void {
    if (id === 0n) return;

    const key = encodeLeaseKey(id);
    if (this.#tables.get("lease")!.has(latin1Text(key))) return;

    const lease = { id, ttlSeconds: UNKNOWN_TTL_SECONDS, remainingTtlSeconds: 0 };
    this.row({ table: "lease", key, value: encodeLeaseRecord(lease) });
  }
}
