/** What a member with --backup-to says of backups. Ages are by its own monotonic clock, at the moment of the report. */

/** The values of --backup-to, --backup-every and --backup-keep. Earlier releases have recorded only the first. */
export interface BackupSettings {
  readonly to: string;
  readonly every?: string;
  readonly keep?: string;
}

/** Reads settings from JSON that a file held. Undefined unless each is one line of at most 4,096 characters. */
export function backupSettingsIn(json: string): BackupSettings | undefined {
  try {
    const { to, every, keep } = JSON.parse(json);
    const isLine = (value: unknown): boolean => typeof value === "string" && /^\P{Cc}{1,4096}$/u.test(value);
    return [to, every, keep].every(isLine) ? { to, every, keep } : undefined;
  } catch {
    return undefined;
  }
}

/** The flags for a command in a shell, each behind a space; "" without settings. */
export function backupFlags(settings: BackupSettings | undefined): string {
  return (["to", "every", "keep"] as const)
    .map((name) => (settings?.[name] === undefined ? "" : ` --backup-${name} ${shellWord(settings[name])}`))
    .join("");
}

function shellWord(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

export interface BackupsReport {
  /** Earlier releases report none. */
  readonly settings?: BackupSettings;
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
