/**
 * Formats and parses the names of full backups. Stored backups and users' scripts depend on
 * them, so the format is fixed:
 *
 *   quorate-20261224T180000Z-rev4711-cdf818194e3a8c32.db
 *           time in UTC      revision cluster id
 *
 * The name of an encrypted backup ends in `.db.age`.
 */
// biome-ignore-all lint/style/noRestrictedGlobals: Date only formats and parses the time in a name, and reads no clock.
import type { ChainLink } from "./increment-names.ts";

/** A full backup, as its name and its markers (markers.ts) describe it. */
export interface Backup {
  readonly name: string;
  /** The cluster ID in hexadecimal. */
  readonly clusterId: string;
  /** The Unix time at which the backup began, by its member's clock, in ms, rounded down to a second. */
  readonly timeMs: number;
  readonly revision: number;
  readonly sizeBytes: number;
  /** Who may delete it: 8 hexadecimal digits from its owner marker, or "" if unknown. */
  readonly series: string;
  /** The increments that continue it, according to its hold marker. Absent if there is none. */
  readonly link?: ChainLink | undefined;
  /** Whose writes it has, according to its origin marker. Releases before 1.3.0 write none. */
  readonly origin?: Origin | undefined;
}

export interface Origin {
  /** The ID of the timeline in which the backup was made: 8 hexadecimal digits. */
  readonly timeline: string;
  /** The earlier timelines whose writes it has, the newest first. */
  readonly ancestors: readonly Ancestor[];
  /** The IDs of the clusters that its cluster has replaced in a restore or rescue, the latest first. */
  readonly replaces: readonly string[];
  /** The Unix time of the restore or rescue that began its cluster, in ms. Absent if there was none. */
  readonly recoveredMs?: number;
  /** True if another writer seems to use this timeline too, as a machine does that was cloned with its memory. */
  readonly isContested?: true;
}

/** The writes of the timeline `id`, up to `revision`. That is Infinity for one that another member began at the same time. */
export interface Ancestor {
  readonly id: string;
  readonly revision: number;
}

/** The first ancestor of a cluster that has begun without data. */
export const EMPTY_STORE: Ancestor = { id: "00000000", revision: 1 };

const NAME = /^quorate-(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z-rev(\d{1,16})-([0-9a-f]{1,16})\.db(?:\.age)?$/;

/** True if `name` is that of a file in the age format. */
export function isEncryptedName(name: string): boolean {
  return name.endsWith(".age");
}

export function backupName(
  { timeMs, revision, clusterId }: Pick<Backup, "timeMs" | "revision" | "clusterId">,
  isEncrypted = false,
): string {
  const time = new Date(timeMs).toISOString().replace(/[-:]|\.\d+/g, "");
  return `quorate-${time}-rev${revision}-${clusterId}.db${isEncrypted ? ".age" : ""}`;
}

/**
 * Parses a backup's file name. Returns null unless {@link backupName} could have produced `name`. The result has no
 * `series` (the random ID of the cluster that wrote the backup), because the name does not include it.
 */
export function backupOf(name: string, sizeBytes = 0): Backup | null {
  const [, year, month, day, hour, minute, second, revision, clusterId] = NAME.exec(name) ?? [];
  const timeMs = Date.parse(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`);
  if (clusterId === undefined || Number.isNaN(timeMs)) return null;

  const backup = { name, timeMs, revision: Number(revision), series: "", clusterId, sizeBytes };
  return backupName(backup, isEncryptedName(name)) === name ? backup : null;
}

/** Sort comparator that puts the oldest backup first. */
export function byTime(a: Pick<Backup, "timeMs" | "revision">, b: Pick<Backup, "timeMs" | "revision">): number {
  return a.timeMs - b.timeMs || a.revision - b.revision;
}
