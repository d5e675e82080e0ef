/**
 * A log file that follows its path when another program rotates it, and can rotate itself by size, compatibly with
 * lumberjack, the library that etcd uses. Writing and renaming are synchronous. Rotated files are deleted and compressed
 * in the background.
 */
import {
  closeSync,
  createReadStream,
  fchownSync,
  fstatSync,
  mkdirSync,
  openSync,
  renameSync,
  type Stats,
  statSync,
  writeSync,
} from "node:fs";
import { basename, dirname, extname, join, resolve } from "node:path";
import { pipeline } from "node:stream/promises";
import type { Clock, Log } from "@quorate/platform";
import type { LogRotation } from "../config/logging.ts";
import { syncDirectory } from "../system/directory-sync.ts";
import { exists } from "../system/file-lookup.ts";
import { checkWritable, checkWritableInBackground } from "../system/write-fence.ts";

/** The permissions of a new log file with and without rotation, before the umask. They are etcd's. */
const PRIVATE = 0o600;
const SHARED = 0o666;
/** The least time between two checks of the path. On NFS, each one flushes the file and waits for the server. */
const CHECK_EVERY_MS = 200;

export class RotatingFile {
  readonly #path: string;
  readonly #rotation: LogRotation | null;
  readonly #clock: Pick<Clock, "wallMs">;
  readonly #log: Pick<Log, "error">;
  #descriptor: number;
  /** The open file's status when it was opened. */
  #stats: Stats;
  #sizeBytes: number;
  #checkedMs = Number.NEGATIVE_INFINITY;
  /** True if the path cannot be opened again, and that has been logged. */
  #isDisplaced = false;
  /**
   * Whether rotated files are being deleted and compressed. "again" means that another rotation has happened since the
   * cleanup began.
   */
  #cleanupState: "no" | "yes" | "again" = "no";

  /**
   * Opens the file for appending. Throws the system error if it cannot be opened. Later failures go to `log`, which may
   * write to this file.
   */
  constructor(path: string, rotation: LogRotation | null, clock: Pick<Clock, "wallMs">, log: Pick<Log, "error">) {
    if (rotation !== null) mkdirSync(dirname(path), { recursive: true });
    this.#descriptor = openSync(path, "a", rotation === null ? SHARED : PRIVATE);
    this.#path = resolve(path);
    this.#rotation = rotation;
    this.#clock = clock;
    this.#log = log;
    this.#stats = fstatSync(this.#descriptor);
    this.#sizeBytes = this.#stats.size;
    if (rotation !== null) void this.#cleanUp(rotation);
  }

  /** Appends a complete line, rotating first if needed. Throws the system error if the write fails. */
  write(line: string): void {
    const bytes = Buffer.from(line);
    // The wall clock may step back.
    if (Math.abs(this.#clock.wallMs() - this.#checkedMs) >= CHECK_EVERY_MS) this.#followPath();
    const rotation = this.#rotation;
    if (rotation !== null && this.#isFull(rotation.maxBytes - bytes.length)) this.#rotate(rotation);
    this.#sizeBytes += writeSync(this.#descriptor, bytes);
  }

  /** Opens the path again if the file was renamed or deleted. While that fails, lines go to the old file. */
  #followPath(): void {
    this.#checkedMs = this.#clock.wallMs();
    if (!this.#stats.isFile()) return;
    try {
      const found = statSync(this.#path, { throwIfNoEntry: false });
      if (found?.dev !== this.#stats.dev || found.ino !== this.#stats.ino) this.#reopen();
      this.#isDisplaced = false;
    } catch (error) {
      if (this.#isDisplaced) return;
      this.#isDisplaced = true;
      this.#log.error("cannot open the log file again; lines go to the old one", { path: this.#path, error });
    }
  }

  #reopen(): void {
    checkWritable(this.#path);
    const descriptor = openSync(this.#path, "a", fstatSync(this.#descriptor).mode);
    closeSync(this.#descriptor);
    this.#descriptor = descriptor;
    this.#stats = fstatSync(descriptor);
    this.#sizeBytes = this.#stats.size;
  }

  /**
   * True if the file is larger than `limitBytes`, and not empty. Rereads the size, because another program may have
   * truncated the file (logrotate's `copytruncate`).
   */
  #isFull(limitBytes: number): boolean {
    if (this.#sizeBytes > limitBytes) this.#sizeBytes = fstatSync(this.#descriptor).size;
    return this.#sizeBytes > Math.max(0, limitBytes);
  }

  /** Rotates the file. If that fails, the file keeps growing, and the next attempt follows after another `maxBytes`. */
  #rotate(rotation: LogRotation): void {
    this.#sizeBytes = 0;
    try {
      checkWritable(this.#path);
      const old = fstatSync(this.#descriptor);
      // Another program may have moved the file since the last check.
      if (exists(this.#path)) renameSync(this.#path, this.#freePath(rotation));
      this.#reopen();
      this.#keepOwner(this.#descriptor, old, this.#path);
    } catch (error) {
      // The error's own line must not start another attempt.
      this.#sizeBytes = Number.NEGATIVE_INFINITY;
      this.#log.error("cannot rotate the log file", { path: this.#path, error });
      this.#sizeBytes = 0;
    }
    void this.#cleanUp(rotation);
  }

  /** Gives a new file the owner of the one that it succeeds. Sandboxes such as systemd's forbid even a chown that changes nothing. */
  #keepOwner(descriptor: number, { uid, gid }: Stats, path: string): void {
    const made = fstatSync(descriptor);
    if (made.uid === uid && made.gid === gid) return;
    try {
      fchownSync(descriptor, uid, gid);
    } catch (error) {
      this.#log.error("cannot give a new log file the owner of the old one", { path, error });
    }
  }

  /** Returns an unused path for the rotated file. Two rotations can happen within one millisecond. */
  #freePath({ isLocalTime }: LogRotation): string {
    for (let wallMs = this.#clock.wallMs(); ; wallMs++) {
      const path = oldLogPath(this.#path, wallMs, isLocalTime);
      if (!exists(path) && !exists(`${path}.gz`)) return path;
    }
  }

  /** Deletes and compresses rotated files in the background. After a failure, the next rotation retries. */
  async #cleanUp(rotation: LogRotation): Promise<void> {
    if (rotation.maxBackups === 0 && rotation.maxAgeDays === 0 && !rotation.isCompressed) return;
    if (this.#cleanupState !== "no") {
      this.#cleanupState = "again";
      return;
    }
    this.#cleanupState = "yes";
    // A static import would load node:readline at every startup.
    const { readdir } = process.getBuiltinModule("node:fs/promises");
    const directory = dirname(this.#path);
    const errors: unknown[] = [];
    const failed = (error: unknown): undefined => void errors.push(error);
    const names = (await readdir(directory).catch(failed)) ?? [];
    const { remove, compress } = sortOldLogs(this.#path, names, rotation, this.#clock.wallMs());
    for (const name of remove) await removeLog(join(directory, name)).catch(failed);
    for (const name of compress) await this.#compress(join(directory, name)).catch(failed);
    if (errors.length > 0) {
      this.#log.error("cannot delete or compress rotated log files", { failures: errors.length, error: errors[0] });
    }
    const isAskedAgain = (this.#cleanupState as string) === "again";
    this.#cleanupState = "no";
    if (isAskedAgain) void this.#cleanUp(rotation);
  }

  /**
   * Compresses a file, and removes the original only once the compressed file is durable. An interrupted compression is
   * redone.
   */
  async #compress(path: string): Promise<void> {
    const { open, stat } = process.getBuiltinModule("node:fs/promises");
    const { createGzip } = process.getBuiltinModule("node:zlib");
    const old = await stat(path);
    const compressed = `${path}${COMPRESSED}`;
    await checkWritableInBackground(compressed);
    const file = await open(compressed, "w", old.mode);
    try {
      this.#keepOwner(file.fd, old, compressed);
      await pipeline(createReadStream(path), createGzip(), file.createWriteStream({ flush: true }));
    } catch (error) {
      await file.close();
      await removeLog(compressed);
      throw error;
    }
    await syncDirectory(dirname(path));
    await removeLog(path);
  }
}

async function removeLog(path: string): Promise<void> {
  await checkWritableInBackground(path);
  await process.getBuiltinModule("node:fs/promises").rm(path, { force: true });
}

const DAY_MS = 24 * 60 * 60 * 1000;
const COMPRESSED = ".gz";

/**
 * Returns the path to which the log file at `path` is renamed if it is rotated at `wallMs`. The names are lumberjack's,
 * so etcd and Quorate recognize each other's rotated files:
 *
 *   etcd.log   etcd-2026-12-23T13-57-04.466.log   etcd-2026-12-21T08-00-00.000.log.gz
 */
export function oldLogPath(path: string, wallMs: number, isLocalTime: boolean): string {
  const offsetMs = isLocalTime ? new Date(wallMs).getTimezoneOffset() * 60_000 : 0;
  const time = new Date(wallMs - offsetMs).toISOString().slice(0, 23).replaceAll(":", "-");
  const { before, after } = partsOf(path);
  return join(dirname(path), `${before}${time}${after}`);
}

/** Selects the rotated files to delete and those to compress. */
export function sortOldLogs(
  path: string,
  names: readonly string[],
  { maxAgeDays, maxBackups, isLocalTime, isCompressed }: LogRotation,
  wallMs: number,
): { readonly remove: string[]; readonly compress: string[] } {
  const old = names
    .map((name) => ({ name, timeMs: timeOf(path, name, isLocalTime) }))
    .filter(({ timeMs }) => !Number.isNaN(timeMs))
    .sort((a, b) => b.timeMs - a.timeMs);
  const oldestMs = maxAgeDays === 0 ? Number.NEGATIVE_INFINITY : wallMs - maxAgeDays * DAY_MS;
  // While a rotated file is being compressed, both its plain and its .gz version exist. The two count as one rotated
  // file.
  const kept = new Set<string>();
  const remove: string[] = [];
  const compress: string[] = [];
  for (const { name, timeMs } of old) {
    kept.add(withoutSuffix(name));
    if (timeMs < oldestMs || (maxBackups > 0 && kept.size > maxBackups)) remove.push(name);
    else if (isCompressed && !name.endsWith(COMPRESSED)) compress.push(name);
  }
  return { remove, compress };
}

/** Returns the rotation time in a file name, or NaN if it is not a rotated file of the log at `path`. */
function timeOf(path: string, name: string, isLocalTime: boolean): number {
  const { before, after } = partsOf(path);
  const plain = name.endsWith(`${after}${COMPRESSED}`) ? withoutSuffix(name) : name;
  if (!plain.startsWith(before) || !plain.endsWith(after)) return Number.NaN;
  const time = plain.slice(before.length, plain.length - after.length);
  const parts = /^(\d{4}-\d\d-\d\d)T(\d\d)-(\d\d)-(\d\d\.\d{3})$/.exec(time);
  if (parts === null) return Number.NaN;
  return Date.parse(`${parts[1]}T${parts[2]}:${parts[3]}:${parts[4]}${isLocalTime ? "" : "Z"}`);
}

function withoutSuffix(name: string): string {
  return name.endsWith(COMPRESSED) ? name.slice(0, -COMPRESSED.length) : name;
}

/** Returns the parts of a rotated file's name before and after the timestamp. */
function partsOf(path: string): { readonly before: string; readonly after: string } {
  const name = basename(path);
  const after = extname(name);
  return { before: `${name.slice(0, name.length - after.length)}-`, after };
}
