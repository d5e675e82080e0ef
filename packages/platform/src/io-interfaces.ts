/**
 * The outside as interfaces: clock, timers, random numbers, disk and log. The server passes the machine's, the simulator its
 * own, run by a seed.
 */

export interface Clock {
  /** Milliseconds since an arbitrary start, never going back. May be fractional. */
  monotonicMs(): number;
  /** Milliseconds since the Unix epoch; for people and for etcd's id seeds, never for ordering or expiry. */
  wallMs(): number;
  /**
   * Milliseconds of CPU time that this thread has used, since an arbitrary start: unlike `monotonicMs` it stands still
   * while other processes have the CPU. For sharing a thread's time fairly. A call takes ten times as long as one of
   * `monotonicMs`, which is used instead if this is missing.
   */
  cpuTimeMs?(): number;
}

export interface Timers {
  /** Calls `fire` once after `delayMs`, which may be months. Never calls it synchronously. */
  after(delayMs: number, fire: () => void): Timer;
  /** Calls `run` in the next turn of the event loop: after the events that have arrived, before waiting for new ones. */
  nextTurn(run: () => void): void;
}

export interface Timer {
  /** Cancelling twice, or after firing, does nothing. */
  cancel(): void;
}

/** A source of random numbers. */
export interface Random {
  /** Uniform in [0, bound), bound in [1, 2^32]. */
  below(bound: number): number;
}

/**
 * The disk, for code that must know what is durable. The server's implementation uses `node:fs`; the simulator's loses
 * everything that was not synced. Paths are absolute or relative to the working directory, joined with `/`.
 *
 * Every failure throws (or reports) the operating system's error unchanged, with `code` ("ENOSPC", "EIO", ...). The caller
 * decides what a failure means; after a failed sync it must end the process.
 */
export interface Disk {
  makeDirectory(path: string): void;
  /** Names in the directory, sorted. */
  readDirectory(path: string): string[];
  exists(path: string): boolean;
  rename(from: string, to: string): void;
  remove(path: string): void;
  /** Makes creations, renames and removals in the directory durable. */
  syncDirectory(path: string): void;
  /** Like `syncDirectory`, but the caller goes on meanwhile. Never calls `done` synchronously. */
  syncDirectoryInBackground(path: string, done: (error: Error | null) => void): void;
  /** "read" fails if absent; "create" fails if present; "write" opens an existing file for reading and writing. */
  open(path: string, mode: "read" | "write" | "create"): DiskFile;
  /** Measures the volume that holds this directory. */
  spaceOf(directory: string): VolumeSpace;
  /** Like `spaceOf`, but the caller goes on meanwhile. A disk that takes no time for it calls `done` synchronously. */
  spaceInBackground(directory: string, done: (error: Error | null, space: VolumeSpace | null) => void): void;
}

/** How much room a file system has. Figures are infinite where it has no limit or states none. */
export interface VolumeSpace {
  /** Equal for directories of the same file system. */
  readonly device: number;
  readonly totalBytes: number;
  /** What any user may still write: the column "Available" of `df`. */
  readonly freeBytes: number;
  /** The most that this process can still write. For root it includes the blocks that the file system keeps back. */
  readonly writableBytes: number;
  readonly freeInodes: number;
}

export const UNLIMITED_VOLUME: VolumeSpace = {
  device: 0,
  totalBytes: Number.POSITIVE_INFINITY,
  freeBytes: Number.POSITIVE_INFINITY,
  writableBytes: Number.POSITIVE_INFINITY,
  freeInodes: Number.POSITIVE_INFINITY,
};

export interface DiskFile {
  readonly path: string;
  sizeBytes(): number;
  /** Reads into `into[0, length)`; returns the bytes read, short only at the end of the file. */
  read(into: Uint8Array, length: number, position: number): number;
  /** Writes all of `from[start, end)`. Not durable before `sync`. */
  write(from: Uint8Array, start: number, end: number, position: number): void;
  sync(): void;
  /**
   * Writes all of `from[start, end)` and calls `done` when it is durable (O_DSYNC or fdatasync). The buffer is borrowed
   * until `done`. Never calls `done` synchronously. Writes to one file are not queued here: one at a time.
   */
  writeDurably(
    from: Uint8Array,
    start: number,
    end: number,
    position: number,
    done: (error: Error | null) => void,
  ): void;
  /** Sets the length; growing fills with zeroes that need not be allocated. */
  truncate(sizeBytes: number): void;
  close(): void;
}

/**
 * Receives log lines. Messages are constant texts, since tools wait for some of them; everything that varies goes into
 * fields. Logging never throws. Build expensive fields only if `isEnabled`.
 */
export interface Log {
  isEnabled(level: LogLevel): boolean;
  debug(message: string, fields?: LogFields | FieldsOf): void;
  info(message: string, fields?: LogFields | FieldsOf): void;
  warn(message: string, fields?: LogFields | FieldsOf): void;
  error(message: string, fields?: LogFields | FieldsOf): void;
}

export type LogLevel = "debug" | "info" | "warn" | "error";

/** Field names are kebab-case, as etcd's are. An Error is rendered as its message. bigint is rendered in decimal. */
export type LogFields = Readonly<Record<string, unknown>>;

/** Makes the fields, and is called only if the line is written: for lines so frequent that most are left out. */
export type FieldsOf = () => LogFields;

/** Drops everything; for tests, and for callers that want no log lines. */
export const silentLog: Log = {
  isEnabled: () => false,
  debug: () => {},
  info: () => {},
  warn: () => {},
  error: () => {},
};

/** Resolves after `delayMs`. */
export function sleep(timers: Timers, delayMs: number): Promise<void> {
  return new Promise((resolve) => timers.after(delayMs, resolve));
}

/** Stands for what is hidden. */
export const HIDDEN = "(hidden)";

/**
 * Hides the passwords of URLs (https://user:password@host) in what is shown. They stand in settings, and in errors about these.
 */
export function withoutUrlPasswords(text: string): string {
  return text.replace(/(:\/\/[^\s/"@:]*):[^\s/"@]*@/g, `$1:${HIDDEN}@`);
}
