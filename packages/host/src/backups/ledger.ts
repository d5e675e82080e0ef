/**
 * The ledger: a member's records of the backups that its cluster wrote (backups/src/catalog/ownership.ts), stored in the file
 * `backup-ledger` in the data directory.
 *
 * The file also records where it was written, using properties that copying the files does not preserve. They are
 * compared at startup:
 *
 *   the same directory, and no reboot since      a restart                              the records stay valid
 *   the same inode, path and host name           a reboot, or a clone of the disk       the records are inherited
 *   anything else, or --force-new-cluster        a copy                                 the records are dropped
 *
 * A member that was merely moved gets its records back from the other members.
 */

import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { checkedOrigin, merged, recordsIn, seriesToContinue } from "@quorate/backups/catalog/ownership";
import type { Policy } from "@quorate/backups/catalog/retention";
import { type Backup, backupName, backupOf } from "@quorate/backups/format/backup-names";
import type { BackupSeries } from "@quorate/health";
import { assert, nullOnError } from "@quorate/platform";
import type { BackupConfig } from "../config/backups.ts";
import type { Location } from "../data-directory/directory-location.ts";
import { textOrEmpty } from "../system/best-effort.ts";
import { StateFile } from "./state-file.ts";

export interface StoredLedger {
  /** The cluster ID, in hexadecimal. */
  readonly clusterId: string;
  readonly location: Partial<Location>;
  readonly records: readonly BackupSeries[];
  /** The series of the clusters that had this directory before a recovery. They give no right to delete. */
  readonly earlierSeries: readonly string[];
}

export interface LedgerOptions {
  readonly dataDirectory: string;
  readonly clusterId: string;
  readonly location: Location;
  /** True if this is no longer the cluster that wrote the backups: after --force-new-cluster, or an empty start. */
  readonly isForked: boolean;
}

const EARLIER_SERIES_MAX = 64;

export class Ledger {
  readonly earlierSeries: readonly string[];
  readonly #options: LedgerOptions;
  #records: readonly BackupSeries[];
  readonly #file: StateFile<StoredLedger>;

  /**
   * Reads the ledger file, which records the backups that this cluster wrote. A missing or corrupt file counts as
   * empty, so no existing backup is deleted.
   */
  constructor(options: LedgerOptions) {
    this.#options = options;
    this.#file = new StateFile(pathIn(options.dataDirectory));

    const stored = readLedger(options.dataDirectory);
    this.#records = recordsAtStart(stored, options);
    this.earlierSeries = earlierSeriesOf(stored, options.clusterId);
  }

  get records(): readonly BackupSeries[] {
    return this.#records;
  }

  /**
   * Adds another member's records of this cluster's backups to our own, in memory only. Returns true if any were new.
   */
  learn(reported: unknown): boolean {
    const before = JSON.stringify(this.#records);
    this.#records = merged(this.#records, recordsIn(reported));
    return JSON.stringify(this.#records) !== before;
  }

  /**
   * Chooses the name of a new backup, and durably records that this cluster wrote the backup. Call this before storing
   * the backup, so that a crash cannot leave a backup that the cluster does not recognize. See {@link seriesToContinue}
   * for `listed` and `hasAllReports`. Rejects with file system errors.
   */
  async add(
    snapshot: Omit<Backup, "name" | "series">,
    { everyMs, keep, encryption = null }: Policy & Partial<Pick<BackupConfig, "encryption">>,
    listed: readonly Backup[],
    hasAllReports: boolean,
  ): Promise<Backup> {
    const continued = seriesToContinue(this.#records, listed, hasAllReports);
    const isOwn = this.#records.some(({ id, isInherited }) => id === continued && !isInherited);
    assert(continued === null || isOwn, "an inherited series is not continued");
    const id = continued ?? randomBytes(4).toString("hex");
    const backup = {
      ...backupOf(backupName(snapshot, encryption !== null), snapshot.sizeBytes)!,
      series: id,
      ...(snapshot.link && { link: snapshot.link }),
      ...(snapshot.origin && { origin: checkedOrigin(snapshot.origin, this.#records, listed, hasAllReports) }),
    };
    const record = { id, lastTimeMs: backup.timeMs, lastRevision: backup.revision, isInherited: false, everyMs, keep };
    this.#records = merged(this.#records, [record]);
    await this.save();
    return backup;
  }

  /** Atomically and durably replaces the ledger file, unless it is up to date. Rejects with file system errors. */
  save(): Promise<void> {
    const { clusterId, location } = this.#options;
    return this.#file.save({ clusterId, location, records: this.#records, earlierSeries: this.earlierSeries });
  }

  /** Resolves when no write of the ledger file is in progress. */
  settled(): Promise<void> {
    return this.#file.settled();
  }
}

/** Returns the series in a ledger that are from before the cluster `clusterId`. */
export function earlierSeriesOf(stored: StoredLedger | null, clusterId: string): readonly string[] {
  if (stored === null) return [];

  const replaced = stored.clusterId === clusterId ? [] : stored.records.map(({ id }) => id);
  return [...stored.earlierSeries, ...replaced].slice(-EARLIER_SERIES_MAX);
}

function recordsAtStart(stored: StoredLedger | null, options: LedgerOptions): readonly BackupSeries[] {
  const { clusterId, location, isForked } = options;
  if (stored?.clusterId !== clusterId || stored.location.directory !== location.directory || isForked) return [];
  if (location.mount !== "" && stored.location.mount === location.mount) return stored.records;
  if (stored.location.machine !== location.machine) return [];
  return stored.records.map((record) => ({ ...record, isInherited: true }));
}

/**
 * Reads the `backup-ledger` file, which records the backups that this cluster wrote. Returns null if it is missing or
 * unreadable. Without records nothing is deleted, and the catalog says that it only assumes whose backups it takes.
 */
export function readLedger(dataDirectory: string): StoredLedger | null {
  const stored = nullOnError(() => JSON.parse(textOrEmpty(pathIn(dataDirectory))));
  if (typeof stored?.clusterId !== "string") return null;

  return {
    clusterId: stored.clusterId,
    location: stored.location ?? {},
    records: recordsIn(stored.records),
    earlierSeries: Array.isArray(stored.earlierSeries) ? stored.earlierSeries : [],
  };
}

function pathIn(dataDirectory: string): string {
  return join(dataDirectory, "backup-ledger");
}
