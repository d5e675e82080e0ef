/**
 * Tracks the writes that a disaster recovery has left behind on members of the old cluster, in two files:
 * - `<data-dir>/unmerged.json` lists the old members that hold writes which this cluster lacks;
 * - `<data-dir>/dismissed.json` lists those whose writes an operator has copied into this cluster or discarded.
 *
 * lifecycle/src/disaster-recovery/unmerged-ledger.ts determines the contents. The files are outside of `member/`, so
 * they survive when a rejoin or another recovery replaces that directory.
 */
import { existsSync, readFileSync } from "node:fs";
import type { ClusterReport, UnmergedWrites } from "@quorate/health";
import type { Lineage } from "@quorate/lifecycle/disaster-recovery/lineage";
import {
  type Ledger,
  recordsAmong,
  withCopies,
  withDismissal,
  withOpen,
} from "@quorate/lifecycle/disaster-recovery/unmerged-ledger";
import { type OldCaller, withCaller } from "@quorate/lifecycle/disaster-recovery/unmerged-writes";
import type { Log } from "@quorate/platform";
import { writePrivateFile } from "../system/private-file.ts";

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

  /**
   * Errors in reading or writing the files are only logged as warnings. Serving clients, and rejecting the members of a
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

  /**
   * Durably records that a member of the old cluster, which a disaster recovery has replaced, has contacted this
   * member. That member may hold writes which this cluster lacks. The file is written only if the information is new,
   * which happens a few times after a recovery.
   */
  recordCaller(lineage: Lineage, caller: OldCaller): void {
    for (const record of withCaller([], lineage, caller)) this.add(record);
  }

  /**
   * Durably records that a member with a conflicting history holds writes which this cluster lacks. Compare
   * {@link recordCaller}.
   */
  readonly add = (record: UnmergedWrites): void => this.#save(withOpen(this.#ledger, record));

  /**
   * Durably records that the abandoned side of a split brain holds writes which this cluster lacks. Unlike {@link add},
   * it replaces an incomplete record about the same cluster, one that names no quarantine directory. Such a record
   * remains if moving the files into quarantine was interrupted.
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

  readonly dismiss = (clusterId: string, revision: number, peerUrl: string, leftAtMs = 0): void =>
    this.#save(withDismissal(this.#ledger, clusterId, revision, peerUrl, leftAtMs));

  #read(list: keyof Ledger): UnmergedWrites[] {
    const path = `${this.#dataDirectory}/${FILES[list]}`;
    let records: UnmergedWrites[] = [];
    try {
      const stored = existsSync(path) ? (JSON.parse(readFileSync(path, "utf8")) as unknown[]) : [];
      records = recordsAmong(stored);
      if (records.length !== stored.length) throw new Error("a record is malformed");
    } catch (error) {
      this.#log.warn("cannot read which old members hold writes that this cluster lacks", { path, error });
    }
    return records;
  }

  #save(ledger: Ledger): void {
    this.#ledger = ledger;
    for (const list of ["open", "dismissed"] as const) {
      const records = ledger[list];
      if (records === this.#stored[list]) continue;
      try {
        writePrivateFile(`${this.#dataDirectory}/${FILES[list]}`, `${JSON.stringify(records)}\n`);
        this.#stored = { ...this.#stored, [list]: records };
      } catch (error) {
        this.#log.warn("cannot record which old members hold writes that this cluster lacks", { records, error });
      }
    }
  }
}
