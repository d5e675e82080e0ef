/**
 * `<data-dir>/unmerged.json` lists the old members that hold writes which this cluster lacks (lifecycle/src/disaster-recovery/unmerged-writes.ts).
 * It lies beside `member/`, so it stays when the member rejoins or follows another rescue.
 */
import { existsSync, readFileSync } from "node:fs";
import type { UnmergedWrites } from "@quorate/health";
import type { Lineage } from "@quorate/lifecycle/disaster-recovery/lineage";
import {
  type OldCaller,
  withCaller,
  withoutMerged,
  withRecord,
} from "@quorate/lifecycle/disaster-recovery/unmerged-writes";
import type { Log } from "@quorate/world";
import { writePrivateFile } from "../world/private-file.ts";

export class UnmergedFile {
  readonly #path: string;
  readonly #log: Log;
  #records: readonly UnmergedWrites[] = [];

  /** A file that cannot be read or written is a warning: fencing and serving must not depend on it. */
  constructor(dataDirectory: string, log: Log) {
    this.#path = `${dataDirectory}/unmerged.json`;
    this.#log = log;
    try {
      if (existsSync(this.#path)) this.#records = recordsIn(readFileSync(this.#path, "utf8"));
    } catch (error) {
      log.warn("cannot read which old members hold writes that this cluster lacks", { path: this.#path, error });
    }
  }

  get records(): readonly UnmergedWrites[] {
    return this.#records;
  }

  /** The record is durable on return. The file is written only when a caller has something new, a few times after a rescue. */
  heard(lineage: Lineage, caller: OldCaller): void {
    const records = withCaller(this.#records, lineage, caller);
    if (records !== this.#records) this.#save(records);
  }

  /** As {@link heard}, for a member of a rival history. */
  readonly add = (record: UnmergedWrites): void => {
    const records = withRecord(this.#records, record);
    if (records !== this.#records) this.#save(records);
  };

  readonly dismiss = (clusterId: string, revision: number, peerUrl: string): void => {
    const records = withoutMerged(this.#records, clusterId, revision, peerUrl);
    if (records.length < this.#records.length) this.#save(records);
  };

  #save(records: readonly UnmergedWrites[]): void {
    this.#records = records;
    try {
      writePrivateFile(this.#path, `${JSON.stringify(records)}\n`);
    } catch (error) {
      this.#log.warn("cannot record which old members hold writes that this cluster lacks", { records, error });
    }
  }
}

/** Throws if the text is not what {@link UnmergedFile} writes. */
function recordsIn(text: string): UnmergedWrites[] {
  return (JSON.parse(text) as UnmergedWrites[]).map((record) => {
    const { clusterId, peerUrl, revision, lastEntry, upTo, rescue } = record;
    const isValid =
      [clusterId, peerUrl].every((each) => typeof each === "string") &&
      [revision, rescue.shared, rescue.rescued, rescue.first, rescue.sharedAuthVersion].every(Number.isSafeInteger) &&
      [lastEntry.term, lastEntry.index, upTo.term, upTo.index].every(Number.isSafeInteger);
    if (!isValid) throw new Error("a record is malformed");
    return record;
  });
}
