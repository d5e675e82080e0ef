/**
 * `quorate utl verify` and `dump`: read the files of a stopped member, even if they are corrupt. They write nothing to
 * the data directory, not even a lock file, so they work on a read-only volume.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { RaftOp } from "@quorate/api";
import type { MemberPaths } from "@quorate/lifecycle";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import { databasesIn } from "@quorate/member";
import { effectsOf, type MemberFiles } from "@quorate/member/salvage";
import { BboltStorage, RecordSpan, RecordView, revisionsOf } from "@quorate/mvcc";
import { Tables } from "@quorate/mvcc/salvage";
import { type Corruption, NO_BYTES } from "@quorate/platform";
import { EntryType } from "@quorate/raft";
import { salvageAdvice } from "../data-directory/salvage-advice.ts";
import { DirectoryLock, DirectoryLockError } from "../system/directory-lock.ts";
import { NodeDisk } from "../system/disk.ts";
import { exists } from "../system/file-lookup.ts";
import { retryWhileBusy } from "./defrag-and-migrate.ts";
import { withSalvageAdvice, withSystemErrors } from "./errors.ts";
import { readFiles, type SalvagedCopy, salvageCopy } from "./salvage-directory.ts";
import { SnapshotFile, storeOf } from "./snapshot-file.ts";

/** One row of a dump. Values of type bigint are IDs. Byte arrays are borrowed until the visitor returns. */
export type DumpRow = Readonly<Record<string, DumpValue | readonly DumpValue[]>>;
type DumpValue = string | number | bigint | boolean | Uint8Array;

const OP_NAMES: ReadonlyMap<number, string> = new Map(Object.entries(RaftOp).map(([name, op]) => [op, name]));

export class InspectedDirectory {
  readonly #paths: MemberPaths;
  readonly #files: MemberFiles;

  /**
   * Reads and verifies all files. `timeoutMs` is how long to wait for a running member to stop; 0 waits forever.
   * Rejects with RefusedError, DirectoryLockError, or DataDirectoryError if the WAL belongs to another member.
   */
  static open(paths: MemberPaths, timeoutMs: number): Promise<InspectedDirectory> {
    const { dataDirectory, walDirectory } = paths;
    const memberDirectory = `${dataDirectory}/member`;
    return withSystemErrors(async () => {
      if (databasesIn(new NodeDisk(), memberDirectory).length === 0) {
        throw new RefusedError(`${dataDirectory} is no data directory of Quorate: there is no member/db in it`);
      }
      if (!exists(walDirectory)) {
        throw new RefusedError(
          `there is no ${walDirectory}: give the member's --wal-dir, or create that directory if the WAL is lost`,
        );
      }
      await retryWhileBusy(timeoutMs, async () => {
        if (await DirectoryLock.isHeld(memberDirectory))
          throw new DirectoryLockError(memberDirectory, "its member runs: stop it first");
      });
      return withSalvageAdvice(paths, async () => new InspectedDirectory(paths));
    });
  }

  private constructor(paths: MemberPaths) {
    this.#paths = paths;
    this.#files = readFiles(paths);
  }

  get corruptions(): readonly Corruption[] {
    return this.#files.corruptions;
  }

  /** The inclusive ranges of revisions whose records cannot be read from the database. */
  get unreadableRevisions(): { readonly first: number; readonly last: number }[] {
    return this.#files.database.holes.map(revisionsOf);
  }

  /**
   * The latest revision, and how many of each of these were read and passed verification: database records, commits in
   * the manifest (the database's journal of committed blocks), and WAL entries.
   */
  get totals(): Readonly<Record<"revision" | "records" | "commits" | "entries", number>> {
    const { database, log } = this.#files;
    return {
      revision: database.revision,
      records: database.recordCount,
      commits: database.commits.length,
      entries: log.entries.length,
    };
  }

  /** The advice for the operator if the corruption affects data. */
  get advice(): string {
    return salvageAdvice(this.#paths);
  }

  /**
   * Visits the keys that `cluster rescue` would recover from this possibly corrupt directory, in ascending order.
   * Returns the result of that trial recovery. Writes temporary files to the system's temporary directory.
   */
  dumpKeys(visit: (row: DumpRow) => void): SalvagedCopy {
    const directory = mkdtempSync(`${tmpdir()}/quorate-dump-`);
    let source: SnapshotFile;
    let copy: SalvagedCopy;
    try {
      copy = salvageCopy(this.#paths, { scratch: `${directory}/work`, backupPaths: [], files: this.#files });
      source = new SnapshotFile(copy.snapshotPath);
    } finally {
      // Remove the temporary files right away. The open file stays readable, and nothing is left behind if a closed
      // output pipe kills the process.
      rmSync(directory, { recursive: true, force: true });
    }
    return source.use(() => {
      const store = storeOf(new BboltStorage(copy.snapshotPath, source));
      const { index } = store;
      const span = new RecordSpan();
      index.walk(NO_BYTES, null, {
        visit: (slot) => {
          if (!index.isLive(slot)) return true;
          const node = index.newest(slot);
          store.read(node, span);
          visit(keyValueOf(span.buffer.subarray(span.start, span.end), index.main(node), index.sub(node)));
          return true;
        },
      });
      return copy;
    });
  }

  /**
   * Visits each readable key-value record in the database's data files. It first visits the records listed in the
   * manifest (the database's journal of committed blocks), and then those found without the manifest.
   */
  dumpRecords(visit: (row: DumpRow) => void): void {
    const { database } = this.#files;
    for (const records of [database.state.records(), database.foundRecords()]) {
      for (const { main, sub, isTombstone, bytes } of records) {
        if (bytes.length === 0) visit({ revision: main, sub, type: "RAISE" });
        else if (isTombstone) visit({ revision: main, sub, type: "DELETE", key: keyValueOf(bytes, main, sub).key! });
        else visit({ revision: main, sub, type: "PUT", ...keyValueOf(bytes, main, sub) });
      }
    }
  }

  /**
   * Visits each readable commit in the manifest (the database's journal of committed blocks). For changes to tables,
   * only the table names are shown, because some rows hold password hashes.
   */
  dumpManifest(visit: (row: DumpRow) => void): void {
    const nameOf = (id: number): string => `${id.toString(16).padStart(16, "0")}.rev`;
    for (const { offset, edit, files, removedFileIds, section } of this.#files.database.commits) {
      const tables = new Tables(section);
      const applied = tables.get("meta", Buffer.from("consistent_index"));
      visit({
        offset,
        size: edit.length,
        ...(applied === undefined ? {} : { applied_index: Number(Buffer.from(applied).readBigUInt64BE()) }),
        files: files.map(({ id }) => nameOf(id)),
        last_revisions: files.map(({ lastMain }) => lastMain),
        new_blocks: files.map(({ newBlockCount }) => newBlockCount),
        removed_files: removedFileIds.map(nameOf),
        tables: tables.names(),
      });
    }
  }

  /** Visits each readable WAL entry. For a transaction, the keys of both branches are shown. */
  dumpWal(visit: (row: DumpRow) => void): void {
    for (const entry of this.#files.log.entries) {
      const { op, user, puts, deletes } = effectsOf(entry);
      const type =
        entry.type !== EntryType.Normal ? "ConfChange" : entry.data.length === 0 ? "Empty" : OP_NAMES.get(op)!;
      visit({
        index: entry.index,
        term: entry.term,
        type,
        size: entry.data.length,
        ...(user === "" ? {} : { user }),
        ...(puts.length === 0
          ? {}
          : { put_keys: puts.map(({ key }) => key), put_values: puts.map(({ value }) => value) }),
        ...(deletes.length === 0
          ? {}
          : { delete_keys: deletes.map(({ key }) => key), delete_range_ends: deletes.map(({ rangeEnd }) => rangeEnd) }),
      });
    }
  }
}

/** Decodes a record into a row with the field names of etcdctl's JSON output. */
function keyValueOf(bytes: Uint8Array, main: number, sub: number): DumpRow {
  const view = new RecordView();
  view.parse(bytes, 0, bytes.length, main, sub);
  return {
    key: bytes.subarray(view.keyStart, view.keyEnd),
    value: bytes.subarray(view.valueStart, view.valueEnd),
    create_revision: view.createRevision,
    mod_revision: view.modRevision,
    version: view.version,
    ...(view.lease === 0n ? {} : { lease: view.lease }),
  };
}
