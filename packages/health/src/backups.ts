/** What a member with --backup-to says of backups. Ages are by its own monotonic clock, at the moment of the report. */

export interface BackupsReport {
  /** An absolute path on the member's machine, or s3://BUCKET/PREFIX. */
  readonly place: string;
  readonly everyMs: number;
  /** The time since the member's start. */
  readonly watchedMs: number;
  /** It would begin a backup if it were its turn. */
  readonly isReady: boolean;
  /** Why it makes none, as a clause: "it knows no leader". */
  readonly obstacle?: string;
  /** For how long its attempt under way has lasted. */
  readonly workingMs?: number;
  /** The latest good backup that it knows of, whoever has made it. */
  readonly last?: LastBackup;
  /** Its own latest attempt, if that has failed. */
  readonly failure?: { readonly cause: string; readonly ageMs: number };
  /** Why it could not remove expired backups after its latest one. */
  readonly removalProblem?: string;
  /** It was killed during a backup while memory was tight. For so much longer it makes none, and neither do others with little memory. */
  readonly killPauseMs?: number;
  /** The series of backups that its cluster wrote. Earlier releases report none. */
  readonly series?: readonly BackupSeries[];
  /** What its latest listing of the place has shown. */
  readonly kept?: KeptBackups;
}

/** How far a cluster has written the backups that have one random id in their owner markers. */
export interface BackupSeries {
  /** 8 hexadecimal digits. */
  readonly id: string;
  /** The highest Unix time and revision in the names of those backups. */
  readonly lastTimeMs: number;
  readonly lastRevision: number;
  /** The record has come through a reboot, which looks the same as being cloned: another cluster may have it too. */
  readonly isInherited: boolean;
  /** --backup-every and --backup-keep at the latest backup. */
  readonly everyMs: number;
  readonly keep: {
    readonly allMs: number;
    readonly thinned: readonly { readonly periodMs: number; readonly count: number }[];
  };
}

/** Backups with the cluster's id that retention leaves alone, because they may be another cluster's. */
export interface KeptBackups {
  readonly count: number;
  readonly sizeBytes: number;
  /** Another cluster has written one of them since the member's start. */
  readonly isShared: boolean;
  /** The age of the listing. */
  readonly ageMs: number;
}

export interface LastBackup {
  readonly name: string;
  /** The Unix time in its name. */
  readonly timeMs: number;
  readonly revision: number;
  readonly ageMs: number;
}
