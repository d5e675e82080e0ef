/**
 * `<data-dir>/unmerged.json` lists the old members that hold writes which this cluster lacks, and `dismissed.json` those whose writes were
 * merged or given up. lifecycle/src/disaster-recovery/unmerged-ledger.ts decides their contents. They lie beside `member/`, so they stay
 * when the member rejoins or follows another rescue.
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
  /** What the files hold. After a failed write it lags, and the next change or copy writes again. */
  #stored: Ledger;

  /** A file that cannot be read or written is a warning: fencing and serving must not depend on it. */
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

  /** The record is durable on return. The file is written only when a caller has something new, a few times after a rescue. */
  recordCaller(lineage: Lineage, caller: OldCaller): void {
    for (const record of withCaller([], lineage, caller)) this.add(record);
  }

  /** As {@link recordCaller}, for a member of a rival history. */
  readonly add = (record: UnmergedWrites): void => this.#save(withOpen(this.#ledger, record));

  /** As {@link add}, for a split. It replaces the cluster's record that names no directory, which an unfinished quarantine leaves. */
  replace(record: UnmergedWrites): void {
    const others = this.records.filter(
      ({ clusterId, forRoot }) => clusterId !== record.clusterId || forRoot !== undefined,
    );
    this.#save({ ...this.#ledger, open: [...others, record] });
  }

  /** Takes over the records of the other members. Malformed ones are left out. */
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
