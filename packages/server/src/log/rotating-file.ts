/**
 * A log file with size-based rotation, compatible with lumberjack, the library that etcd uses. Writing and renaming are
 * synchronous. Rotated files are deleted and compressed in the background.
 */
import {
  chownSync,
  closeSync,
  createReadStream,
  createWriteStream,
  existsSync,
  fstatSync,
  mkdirSync,
  openSync,
  renameSync,
  writeSync,
} from "node:fs";
import { basename, dirname, extname, join } from "node:path";
import { pipeline } from "node:stream/promises";
import { createGzip } from "node:zlib";
import type { Clock } from "@quorate/platform";
import type { LogRotation } from "../config/logging.ts";

/** The permissions of a new log file. */
const PRIVATE = 0o600;

export class RotatingFile {
  readonly #path: string;
  readonly #rotation: LogRotation;
  readonly #clock: Pick<Clock, "wallMs">;
  #descriptor: number;
  #sizeBytes: number;
  /**
   * Whether rotated files are being deleted and compressed. "again" means that another rotation has happened since the
   * cleanup began.
   */
  #cleanupState: "no" | "yes" | "again" = "no";

  /** Opens the file for appending. Throws the system error if it cannot be opened. */
  constructor(path: string, rotation: LogRotation, clock: Pick<Clock, "wallMs">) {
    this.#path = path;
    this.#rotation = rotation;
    this.#clock = clock;
    mkdirSync(dirname(path), { recursive: true });
    this.#descriptor = openSync(path, "a", PRIVATE);
    this.#sizeBytes = fstatSync(this.#descriptor).size;
    this.#cleanUp();
  }

  /** Appends a complete line, rotating first if needed. Throws the system error if the write fails. */
  write(line: string): void {
    const bytes = Buffer.from(line);
    if (this.#sizeBytes + bytes.length > this.#rotation.maxBytes && this.#isFull(bytes.length)) this.#rotate();
    this.#sizeBytes += writeSync(this.#descriptor, bytes);
  }

  /**
   * True if the file must be rotated. Rereads the size, because another program may have truncated the file
   * (logrotate's `copytruncate`).
   */
  #isFull(moreBytes: number): boolean {
    this.#sizeBytes = fstatSync(this.#descriptor).size;
    return this.#sizeBytes > 0 && this.#sizeBytes + moreBytes > this.#rotation.maxBytes;
  }

  /**
   * Rotates the file. If renaming fails, the file keeps growing, and the next attempt follows after another `maxBytes`.
   */
  #rotate(): void {
    this.#sizeBytes = 0;
    try {
      const { mode, uid, gid } = fstatSync(this.#descriptor);
      // The log file may be missing, because another program may have moved it.
      if (existsSync(this.#path)) renameSync(this.#path, this.#freePath());
      const descriptor = openSync(this.#path, "a", mode);
      closeSync(this.#descriptor);
      this.#descriptor = descriptor;
      chownSync(this.#path, uid, gid);
    } catch {
      return;
    }
    this.#cleanUp();
  }

  /** Returns an unused path for the rotated file. Two rotations can happen within one millisecond. */
  #freePath(): string {
    for (let wallMs = this.#clock.wallMs(); ; wallMs++) {
      const path = oldLogPath(this.#path, wallMs, this.#rotation.isLocalTime);
      if (!existsSync(path) && !existsSync(`${path}.gz`)) return path;
    }
  }

  /** Deletes and compresses rotated files in the background. After a failure, the next rotation retries. */
  #cleanUp(): void {
    if (this.#cleanupState !== "no") {
      this.#cleanupState = "again";
      return;
    }
    this.#cleanupState = "yes";
    const done = (): void => {
      const isAskedAgain = this.#cleanupState === "again";
      this.#cleanupState = "no";
      if (isAskedAgain) this.#cleanUp();
    };
    cleanUpOldLogs(this.#path, this.#rotation, this.#clock.wallMs()).then(done, done);
  }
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

/** Deletes or compresses the rotated files of the log at `path` according to `rotation`. Rejects at the first error. */
async function cleanUpOldLogs(path: string, rotation: LogRotation, wallMs: number): Promise<void> {
  if (rotation.maxBackups === 0 && rotation.maxAgeDays === 0 && !rotation.isCompressed) return;
  // A static import would load node:readline at every startup.
  const { readdir, rm } = process.getBuiltinModule("node:fs/promises");
  const directory = dirname(path);
  const { remove, compress } = sortOldLogs(path, await readdir(directory), rotation, wallMs);
  for (const name of remove) await rm(join(directory, name), { force: true });
  for (const name of compress) await compressFile(join(directory, name));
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

/**
 * Compresses a file, and removes the original only once the compressed file is complete. An interrupted compression is
 * redone.
 */
async function compressFile(path: string): Promise<void> {
  const { chown, rm, stat } = process.getBuiltinModule("node:fs/promises");
  const { mode, uid, gid } = await stat(path);
  const compressed = `${path}${COMPRESSED}`;
  try {
    await pipeline(createReadStream(path), createGzip(), createWriteStream(compressed, { mode }));
    await chown(compressed, uid, gid);
  } catch (error) {
    await rm(compressed, { force: true });
    throw error;
  }
  await rm(path);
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
