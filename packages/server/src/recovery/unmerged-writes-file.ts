/**
 * `<data-dir>/unmerged.json` lists the old members that hold writes which this cluster lacks, and `dismissed.json`
 * lists those whose writes were merged or discarded. lifecycle/src/disaster-recovery/unmerged-ledger.ts determines the
 * contents. The files are outside of `member/`, so they survive when the member rejoins or follows another rescue.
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
   * The contents of unmerged.json and dismissed.json on disk. After a failed write this differs from `#ledger`, and the
   * next update writes the files again.
   */
  #stored: Ledger;

  /** Read and write errors are only logged as warnings, because fencing and serving must not depend on these files. */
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
   * Durably records a member of the replaced cluster that has contacted this member. The file is written only for new
   * information, which happens a few times after a rescue.
   */
  recordCaller(lineage: Lineage, caller: OldCaller): void {
    for (const record of withCaller([], lineage, caller)) this.add(record);
  }

  /**
   * Durably records the unmerged writes of a member whose cluster has a competing history. Compare
   * {@link recordCaller}.
   */
  readonly add = (record: UnmergedWrites): void => this.#save(withOpen(this.#ledger, record));

  /**
   * Durably records the unmerged writes that remain after a split brain. Unlike {@link add}, it replaces any record for
   * the same cluster that names no quarantine directory, which an interrupted quarantine leaves behind.
   */
  replace(record: UnmergedWrites): void {
    const others = this.records.filter(
      ({ clusterId, forRoot }) => clusterId !== record.clusterId || forRoot !== undefined,
    );
    this.#save({ ...this.#ledger, open: [...others, record] });
  }

  /** Copies the records of unmerged writes from the other members' status reports, skipping malformed records. */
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
