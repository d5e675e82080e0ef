/**
 * The backup section of the health report of a member that runs with --backup-to. Ages are measured on the member's
 * monotonic clock, at the time of the report.
 */
import { flagsText, type SharedSettings } from "./shell-quoting.ts";

/** The values of the --backup-* flags, in command-line syntax. Earlier releases recorded only --backup-to. */
export interface BackupSettings {
  readonly to: string;
  readonly every?: string;
  readonly keep?: string;
  /** The interval of --backup-continuous. Absent without that flag. */
  readonly continuous?: string;
  /** The age recipients, separated by commas. Absent if backups are not encrypted. */
  readonly encryptTo?: string;
  /** "false" if encrypted backups leave out the CA, and otherwise absent. */
  readonly ca?: string;
  readonly s3Sse?: string;
  readonly s3SseKmsKeyId?: string;
}

const SETTING_NAMES = ["to", "every", "keep", "continuous", "encryptTo", "ca", "s3Sse", "s3SseKmsKeyId"] as const;

/**
 * Parses backup settings from stored JSON. Returns undefined unless each value is a single line of at most 4,096
 * characters, or 32,768 for the recipients.
 */
export function backupSettingsIn(json: string): BackupSettings | undefined {
  try {
    const stored = JSON.parse(json);
    const names = SETTING_NAMES.filter((name) => ["to", "every", "keep"].includes(name) || stored[name] !== undefined);
    const isLine = (name: keyof BackupSettings): boolean =>
      typeof stored[name] === "string" &&
      /^\P{Cc}+$/u.test(stored[name]) &&
      stored[name].length <= (name === "encryptTo" ? 32_768 : 4096);
    if (!names.every(isLine)) return undefined;
    return { to: stored.to, ...Object.fromEntries(names.map((name) => [name, stored[name]])) };
  } catch {
    return undefined;
  }
}

/** True if there are both post-quantum and classic age recipients. Quorate 1.0.0 accepts and records such a list. */
export function mixesKeyKinds(recipients: readonly string[]): boolean {
  return new Set(recipients.map((each) => each.startsWith("age1pq1"))).size > 1;
}

/** Returns the settings by the names of their flags, such as "backup-encrypt-to" for `encryptTo`. */
export function backupValuesOf(settings: BackupSettings | undefined): SharedSettings {
  const flagOf = (name: string): string => `backup-${name.replace(/[A-Z]/g, "-$&").toLowerCase()}`;
  return Object.fromEntries(SETTING_NAMES.map((name) => [flagOf(name), settings?.[name] ?? null]));
}

/** Like `flagsText`, but the result must end its line: a shell comment follows if a member would refuse the recipients. */
export function backupFlags(settings: BackupSettings | undefined): string {
  const flags = flagsText(backupValuesOf(settings));
  // Only the operator knows whose identities still exist, so no recipient is dropped here.
  if (!mixesKeyKinds(settings?.encryptTo?.split(",") ?? [])) return flags;
  return `${flags}  # first remove either the post-quantum (age1pq1...) or the classic recipients: a member refuses a mix`;
}

export interface BackupsReport {
  /** The member's backup flags. */
  readonly settings?: BackupSettings;
  /** The backup destination: an absolute path on the member's machine, or s3://BUCKET/PREFIX. */
  readonly place: string;
  readonly everyMs: number;
  /** The time since the member started. */
  readonly watchedMs: number;
  /** True if the member is able to make a backup now, whether or not one is due. */
  readonly isReady: boolean;
  /** Why the member cannot make backups, as a clause such as "it knows no leader". */
  readonly obstacle?: string;
  /** How long the member's current backup attempt has been running. */
  readonly workingMs?: number;
  /** The latest successful backup that the member knows of, made by any member. */
  readonly last?: LastBackup;
  /** The member's own latest attempt, if it failed. */
  readonly failure?: { readonly cause: string; readonly ageMs: number };
  /** True if the destination is on the member's root file system, or on that of its data directory. */
  readonly isOnOwnDisk?: boolean;
  /** Why the member could not delete expired backups after its latest backup. */
  readonly removalProblem?: string;
  /** The member's own latest backup, if that should carry the built-in CA and does not. */
  readonly withoutCa?: { readonly name: string; readonly cause: string };
  /**
   * The backup series that this cluster has written. A series is a set of backups that carry the same random ID, which
   * distinguishes them from the backups of a cloned cluster.
   */
  readonly series?: readonly BackupSeries[];
  /**
   * The backups that the retention policy does not delete because they might belong to another cluster. This is based
   * on the member's latest listing of the backup destination.
   */
  readonly kept?: KeptBackups;
  /** Absent without --backup-continuous. */
  readonly continuous?: ContinuousReport;
  /** The timelines whose writes the member has, the newest first. Absent while it starts, and before release 1.3.0. */
  readonly timelines?: readonly TimelineRecord[] | undefined;
  /** The IDs of the clusters that this one has replaced, the latest first. Absent if there are none. */
  readonly replaces?: readonly string[] | undefined;
  /** The cluster's newest backup in this member's latest listing, and whether increments follow any of them there. */
  readonly held?: { readonly newest: string; readonly hasIncrements: boolean } | undefined;
  /** The series of the clusters that had this member's data directory before, and their newest backups in that listing. */
  readonly earlierSeries?: readonly string[] | undefined;
  readonly heldEarlier?: readonly string[] | undefined;
  /** Present if the cluster began empty beside earlier backups, until those are gone or their own cluster adds to them. */
  readonly abandoned?: AbandonedHistory | undefined;
  /** True if this cluster was restored with the destination of its original, and another cluster still writes there. */
  readonly sharesWithOriginal?: true | undefined;
}

/** A timeline is a period in which at least one member keeps running, so that no write can have been rolled back. */
export interface TimelineRecord {
  /** 8 hexadecimal digits. */
  readonly id: string;
  /** The member has the timeline's writes up to this revision. */
  readonly revision: number;
  /** True if the member runs in this timeline, and so gets all its later writes too. */
  readonly isOpen: boolean;
}

/** The backups that a cluster has found in its destination when it began empty. */
export interface AbandonedHistory {
  /** The newest of these backups. */
  readonly name: string;
  /** The revision that it reaches with its increments. */
  readonly revision: number;
  /** False if they have another cluster ID. With the built-in CA, each empty start draws a new one. */
  readonly hasSameId: boolean;
  /** False if the destination had further histories, so that the operator has to choose. */
  readonly isOnly: boolean;
}

export interface ContinuousReport {
  /** The time between two increments. */
  readonly everyMs: number;
  /** True if this member stores increments that a full backup precedes. */
  readonly isWriting: boolean;
  /** Set while this member stops: it stores the last increments, or waits for another member to store them. */
  readonly stopping?: "storing" | "waiting";
  /** The newest write that this member knows to be stored, by any member, with its Unix time. */
  readonly stored?: { readonly revision: number; readonly timeMs: number; readonly ageMs: number };
  /** The age of the oldest revision that this member does not know to be stored; 0 if there is none. */
  readonly lagMs: number;
  /** Why this member's latest increment could not be stored. */
  readonly problem?: string;
}

/**
 * A backup series: a set of backups that one cluster has written, which all carry the same random series ID. A cloned
 * cluster has the same cluster ID as its original, so the series ID is needed to tell their backups apart.
 */
export interface BackupSeries {
  /** The series ID: 8 hexadecimal digits. */
  readonly id: string;
  /**
   * `lastTimeMs` is the highest Unix time in the file names of this series' backups. `lastRevision` is the highest
   * revision in those names.
   */
  readonly lastTimeMs: number;
  readonly lastRevision: number;
  /**
   * True if the member recorded this backup series before its machine last booted. A member cannot tell a reboot from
   * the first boot of a cloned machine, so a cloned cluster might have a record of the same series.
   */
  readonly isInherited: boolean;
  /** The values of --backup-every and --backup-keep at the latest backup. */
  readonly everyMs: number;
  readonly keep: {
    readonly allMs: number;
    readonly thinned: readonly { readonly periodMs: number; readonly count: number }[];
  };
}

/**
 * The backups that have this cluster's ID but may belong to another cluster, such as a clone. The retention policy does
 * not delete them.
 */
export interface KeptBackups {
  readonly count: number;
  readonly sizeBytes: number;
  /** True if another cluster has written one of these backups since the member started. */
  readonly isShared: boolean;
  /** The time since the destination was listed. */
  readonly ageMs: number;
}

export interface LastBackup {
  readonly name: string;
  /** The Unix time in the backup's file name. */
  readonly timeMs: number;
  readonly revision: number;
  readonly ageMs: number;
}
