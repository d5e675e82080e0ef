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
}

export interface LastBackup {
  readonly name: string;
  /** The Unix time in its name. */
  readonly timeMs: number;
  readonly revision: number;
  readonly ageMs: number;
}
