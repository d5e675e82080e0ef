/**
 * `<data-dir>/unmerged.json` lists the old members that hold writes which this cluster lacks (lifecycle/src/disaster-recovery/unmerged-writes.ts).
 * It lies beside `member/`, so it stays when the member rejoins or follows another rescue. Members copy each other's records, so that
 * these outlast the member that an old one has called.
 */
import { existsSync, readFileSync } from "node:fs";
import type { ClusterReport, UnmergedWrites } from "@quorate/health";
import type { Lineage } from "@quorate/lifecycle/disaster-recovery/lineage";
import {
  type OldCaller,
  withCaller,
  withoutMerged,
  withRecord,
} from "@quorate/lifecycle/disaster-recovery/unmerged-writes";
import type { Clock, Log } from "@quorate/world";
import { writePrivateFile } from "../world/private-file.ts";

/** A dismissal reaches the members one after the other, and must not be undone by a copy from one that it has yet to reach. */
const DISMISSAL_MS = 60_000;

export class UnmergedFile {
  readonly #path: string;
  readonly #log: Log;
  readonly #clock: Clock;
  #dismissedMs = Number.NEGATIVE_INFINITY;
  #records: readonly UnmergedWrites[] = [];

  /** A file that cannot be read or written is a warning: fencing and serving must not depend on it. */
  constructor(dataDirectory: string, clock: Clock, log: Log) {
    this.#clock = clock;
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

  /** Takes over the records of the other members. Malformed ones are left out. */
  copyFrom({ members }: ClusterReport): void {
    if (this.#clock.monotonicMs() < this.#dismissedMs + DISMISSAL_MS) return;
    for (const record of members.flatMap(({ report }) => report?.unmerged ?? []))
      if (isRecord(record)) this.add(record);
  }

  readonly dismiss = (clusterId: string, revision: number, peerUrl: string): void => {
    this.#dismissedMs = this.#clock.monotonicMs();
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
  const records = JSON.parse(text) as UnmergedWrites[];
  if (!records.every(isRecord)) throw new Error("a record is malformed");
  return records;
}

function isRecord(record: UnmergedWrites | null): boolean {
  const { clusterId, peerUrl, revision, lastEntry, upTo, rescue } = record ?? {};
  return (
    [clusterId, peerUrl].every((each) => typeof each === "string") &&
    [revision, rescue?.shared, rescue?.rescued, rescue?.first, rescue?.sharedAuthVersion].every(Number.isSafeInteger) &&
    [lastEntry?.term, lastEntry?.index, upTo?.term, upTo?.index].every(Number.isSafeInteger)
  );
}
