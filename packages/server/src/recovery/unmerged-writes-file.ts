/**
 * Tracks unmerged writes. When a disaster recovery replaces an old cluster with this one, members of the old cluster
 * may hold writes that this cluster lacks. Two files list those old members:
 * - `<data-dir>/unmerged.json`: their writes are still missing from this cluster;
 * - `<data-dir>/dismissed.json`: an operator has copied their writes into this cluster, or discarded them.
 *
 * lifecycle/src/disaster-recovery/unmerged-ledger.ts determines the contents. The files are outside of `member/`, so
 * they survive when a rejoin or another recovery replaces that directory.
 */
import type { DismissUnmergedRequest } from "@quorate/api/messages";
import type { ClusterReport, UnmergedWrites, UnreadableFile } from "@quorate/health";
import { couldNotLook, textIfPresent } from "@quorate/host/system/file-lookup";
import { writePrivateFile } from "@quorate/host/system/private-file";
import {
  type Ledger,
  recordsAmong,
  withCopies,
  withDismissal,
  withOpen,
} from "@quorate/lifecycle/disaster-recovery/unmerged-ledger";
import type { Log } from "@quorate/platform";

const FILES = { open: "unmerged.json", dismissed: "dismissed.json" } as const;

export class UnmergedWritesFile {
  readonly #dataDirectory: string;
  readonly #log: Log;
  #ledger: Ledger;
  /**
   * The contents of unmerged.json and dismissed.json as they are on disk. After a failed write this differs from the
   * in-memory state (`#ledger`), and the next update writes the files again.
   */
  #stored: Ledger;
  /** The lists whose files are unreadable or malformed. They may hold other records, so they are not overwritten. */
  readonly #unread = new Map<keyof Ledger, UnreadableFile>();

  /**
   * Errors in reading or writing the files are never thrown. Serving clients, and rejecting the members of a
   * replaced cluster, must not depend on these files.
   */
  constructor(dataDirectory: string, log: Log) {
    this.#dataDirectory = dataDirectory;
    this.#log = log;
    this.#ledger = { open: this.#read("open"), dismissed: this.#read("dismissed") };
    this.#stored = this.#ledger;
  }

  get records(): readonly UnmergedWrites[] {
    return this.#ledger.open;
  }

  get dismissed(): readonly UnmergedWrites[] {
    return this.#ledger.dismissed;
  }

  get unreadableFiles(): readonly UnreadableFile[] {
    return [...this.#unread.values()];
  }

  /** Takes in the records of {@link unreadableFiles} that have been repaired. Writes nothing. */
  retryReads(): void {
    for (const list of [...this.#unread.keys()]) {
      const records = this.#read(list);
      if (this.#unread.has(list)) continue;

      this.#stored = { ...this.#stored, [list]: records };
      this.#ledger = withCopies(this.#ledger, [{ open: [], dismissed: [], [list]: records }]);
    }
  }

  /**
   * Durably records that a member of another history holds writes which this cluster lacks. The file is written only if
   * the information is new, which happens a few times after a recovery.
   */
  readonly add = (record: UnmergedWrites): void => this.#save(withOpen(this.#ledger, record));

  /**
   * Durably records that the cluster which this member leaves, to end a split brain, holds writes that the other
   * cluster lacks. The record is first written without a quarantine directory, and again with it once the files have
   * been moved. So, unlike {@link add}, this method replaces any record of the same cluster that names no directory,
   * including one left by an interrupted move.
   */
  replace(record: UnmergedWrites): void {
    const others = this.records.filter(
      ({ clusterId, forRoot }) => clusterId !== record.clusterId || forRoot !== undefined,
    );
    this.#save({ ...this.#ledger, open: [...others, record] });
  }

  /**
   * Copies the records of unmerged writes from the other members' status reports. Unmerged writes are writes that a
   * former member holds and this cluster lacks. Skips malformed records.
   */
  copyFrom({ members }: ClusterReport): void {
    const others = members.map(({ report }) => ({
      open: recordsAmong(report?.unmerged),
      dismissed: recordsAmong(report?.dismissedWrites),
    }));
    this.#save(withCopies(this.#ledger, others));
  }

  readonly dismiss = (request: DismissUnmergedRequest): void => this.#save(withDismissal(this.#ledger, request));

  #read(list: keyof Ledger): UnmergedWrites[] {
    const path = `${this.#dataDirectory}/${FILES[list]}`;
    const hasWarned = this.#unread.has(list);
    this.#unread.delete(list);

    let records: UnmergedWrites[] = [];
    try {
      const stored = JSON.parse(textIfPresent(path) ?? "[]") as unknown[];
      records = recordsAmong(stored);
      if (records.length !== stored.length) throw new Error("a record is malformed");
    } catch (error) {
      // A SyntaxError quotes the file, parts of which only root may see.
      const problem = couldNotLook(error) ? error.message : "it is malformed";
      this.#unread.set(list, { holds: list === "open" ? "unmerged-writes" : "dismissed-writes", path, problem });
      if (!hasWarned)
        this.#log.warn("cannot read which old members hold writes that this cluster lacks", { path, error });
    }
    return records;
  }

  #save(ledger: Ledger): void {
    this.#ledger = ledger;
    this.retryReads();

    for (const list of ["open", "dismissed"] as const) {
      const records = this.#ledger[list];
      if (records === this.#stored[list]) continue;
      try {
        if (this.#unread.has(list)) throw new Error(`${FILES[list]} cannot be read, and may hold other records`);
        writePrivateFile(`${this.#dataDirectory}/${FILES[list]}`, `${JSON.stringify(records)}\n`);
        this.#stored = { ...this.#stored, [list]: records };
      } catch (error) {
        this.#log.warn("cannot record which old members hold writes that this cluster lacks", { records, error });
      }
    }
  }
}
