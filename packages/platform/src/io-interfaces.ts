/**
 * The I/O interfaces: clock, timers, random numbers, disk and logging. The server passes real implementations, and the
 * simulator deterministic ones driven by a seed.
 */

export interface Clock {
  /** Returns the milliseconds since an arbitrary start, possibly fractional. The value never decreases. */
  monotonicMs(): number;
  /**
   * Returns the milliseconds since the Unix epoch. For display and for seeding IDs as etcd does, never for ordering or
   * expiry.
   */
  wallMs(): number;
  /**
   * Returns this thread's CPU time in milliseconds, since an arbitrary start. Unlike `monotonicMs`, it does not advance
   * while other processes have the CPU. Used to share the thread's time fairly. It is ten times slower than
   * `monotonicMs`, which is the fallback if this method is missing.
   */
  cpuTimeMs?(): number;
}

export interface Timers {
  /**
   * Calls `fire` once after `delayMs`, which may be months. Never calls it synchronously. Timers that name a `slackMs`,
   * even 0, share their wake-ups: each may wait that much longer, so as to fire together with another.
   */
  after(delayMs: number, fire: () => void, slackMs?: number): Timer;
  /** Calls `run` in the next turn of the event loop: after the events that have arrived, before waiting for new ones. */
  nextTurn(run: () => void): void;
}

export interface Timer {
  /** Cancels the timer. Canceling twice, or after the timer has fired, does nothing. */
  cancel(): void;
}

/** A source of random numbers. */
export interface Random {
  /** Returns a uniformly distributed integer in [0, bound), for a bound in [1, 2^32]. */
  below(bound: number): number;
}

/**
 * A file system interface with explicit durability. The server's implementation uses `node:fs`. In the simulator's
 * implementation, a crash loses everything that was not fsynced. Paths are absolute or relative to the working
 * directory, with `/` as the separator.
 *
 * On failure, a method throws the operating system's error or passes it to the callback. The error is unchanged and has
 * its `code` ("ENOSPC", "EIO", ...). The caller decides how to handle it, but must exit the process after a failed
 * fsync.
 *
 * A call that writes, fsyncs or changes a directory can block for as long as the file system is busy, so a running
 * member uses the asynchronous variants. These never call `done` synchronously, and are not ordered among each other.
 */
export interface Disk {
  makeDirectory(path: string): void;
  /** Returns the names in the directory, sorted. */
  readDirectory(path: string): string[];
  /** Throws the system's error if it cannot tell, as on a failing disk or without permission. */
  exists(path: string): boolean;
  rename(from: string, to: string): void;
  /** Like `rename`, but asynchronous. */
  renameInBackground(from: string, to: string, done: (error: Error | null) => void): void;
  remove(path: string): void;
  /** Like `remove`, but asynchronous, and only for files. */
  removeInBackground(path: string, done: (error: Error | null) => void): void;
  /** Makes creations, renames and removals in the directory durable. */
  syncDirectory(path: string): void;
  /** Like `syncDirectory`, but asynchronous. */
  syncDirectoryInBackground(path: string, done: (error: Error | null) => void): void;
  /**
   * Opens a file. "read" fails if it is missing, "create" fails if it exists, and "write" opens an existing file for
   * reading and writing.
   */
  open(path: string, mode: "read" | "write" | "create"): DiskFile;
  /** Like `open` with "create", but asynchronous. `file` is null after an error. */
  createInBackground(path: string, done: (error: Error | null, file: DiskFile | null) => void): void;
  /** Measures the volume that holds this directory. */
  spaceOf(directory: string): VolumeSpace;
  /** Like `spaceOf`, but without blocking. An implementation that needs no I/O may call `done` synchronously. */
  spaceInBackground(directory: string, done: (error: Error | null, space: VolumeSpace | null) => void): void;
}

/** The size and free space of a file system. Values are infinite if it has no limit or reports none. */
export interface VolumeSpace {
  /** The device ID, which is the same for all directories of one file system. */
  readonly device: number;
  readonly totalBytes: number;
  /** The space available to unprivileged users: the column "Available" of `df`. */
  readonly freeBytes: number;
  /** The space available to this process. For root it includes the file system's reserved blocks. */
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
   * until `done`, which is never called synchronously. Writes are not queued: the caller must issue one at a time per
   * file.
   */
  writeDurably(
    from: Uint8Array,
    start: number,
    end: number,
    position: number,
    done: (error: Error | null) => void,
  ): void;
  /** Sets the file's length. Growing fills it with zeroes, which may be sparse. */
  truncate(sizeBytes: number): void;
  /** Like `truncate` followed by `sync`, but asynchronous. Must not overlap with a `writeDurably` or with `close`. */
  truncateDurably(sizeBytes: number, done: (error: Error | null) => void): void;
  close(): void;
}

/**
 * A structured logger. Messages are constant strings, because tools wait for some of them; all variable data goes into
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

/**
 * A function that builds a log line's fields, called only if the line is written. Use it for lines that are so frequent
 * that most are suppressed.
 */
export type FieldsOf = () => LogFields;

/** A logger that discards everything, for tests and for callers that want no log output. */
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

/** Starts an operation that reports to a callback, and resolves with its result or rejects with its error. */
export function settled<Result = void>(
  begin: (done: (error?: Error | null, result?: Result | null) => void) => void,
): Promise<Result> {
  return new Promise((resolve, reject) => begin((error, result) => (error ? reject(error) : resolve(result!))));
}

/** The placeholder for a redacted value. */
export const HIDDEN = "(hidden)";

/**
 * Redacts the passwords of URLs (https://user:password@host) in text for display. They occur in settings, and in errors
 * about settings.
 */
export function withoutUrlPasswords(text: string): string {
  return text.replace(/(:\/\/[^\s/"@:]*):[^\s/"@]*@/g, `$1:${HIDDEN}@`);
}
