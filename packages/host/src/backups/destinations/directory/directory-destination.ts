/**
 * A backup destination in a directory, on a local or network file system.
 *
 *   NAME.RANDOM.partial: written, fsynced, read back ──link──▶ NAME
 */
import { randomBytes } from "node:crypto";
import { constants, createReadStream, createWriteStream } from "node:fs";
import { access, link, lstat, mkdir, open, readdir, rename, rm, stat, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { buffer } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";
import { type Backup, backupOf, byTime } from "@quorate/backups/format/backup-names";
import { freeBytes } from "../../../storage/storage-disk.ts";
import { syncDirectory } from "../../../system/directory-sync.ts";
import { type BackupDestination, compare, type ListedFile, RESERVE_BYTES } from "../destination.ts";

const PARTIAL = /^(.+)\.[0-9a-f]{8}\.partial$/;
/** A partial file is considered abandoned if it has not been modified for this long. */
const ABANDONED_MS = 60_000;
/**
 * Files are fsynced after each chunk of this size, so that a WAL fsync on the same disk never waits for gigabytes of
 * dirty pages.
 */
const SYNC_CHUNK_BYTES = 4 * 1024 * 1024;
/** The number of files whose sizes are requested at once. Each costs a round trip on a network file system. */
const STAT_BATCH_COUNT = 64;

export class DirectoryDestination implements BackupDestination {
  readonly text: string;
  readonly #signal: AbortSignal | undefined;

  /** `signal` aborts {@link files}, which may take long. */
  constructor(path: string, signal?: AbortSignal) {
    this.text = path;
    this.#signal = signal;
  }

  async list(): Promise<Backup[]> {
    const backups: Backup[] = [];
    for (const name of await readdir(this.text)) {
      if (backupOf(name) === null) continue;
      const status = await lstat(join(this.text, name)).catch(nullIfGone);
      if (status?.isFile()) backups.push(backupOf(name, status.size)!);
    }
    return backups.sort(byTime);
  }

  async names(prefix: string): Promise<string[]> {
    return (await readdir(this.text)).filter((name) => name.startsWith(prefix));
  }

  async files(prefix: string): Promise<ListedFile[]> {
    const names = await this.names(prefix);
    const files: ListedFile[] = [];
    for (let start = 0; start < names.length; start += STAT_BATCH_COUNT) {
      this.#signal?.throwIfAborted();
      const batch = names.slice(start, start + STAT_BATCH_COUNT);
      const statuses = await Promise.all(batch.map((name) => stat(this.localPath(name)).catch(nullIfGone)));
      for (const [index, status] of statuses.entries()) {
        if (status?.isFile()) files.push({ name: batch[index]!, sizeBytes: status.size });
      }
    }
    return files;
  }

  localPath(name: string): string {
    return join(this.text, name);
  }

  async *read(name: string, signal?: AbortSignal): AsyncGenerator<Buffer> {
    for await (const chunk of createReadStream(this.localPath(name))) {
      signal?.throwIfAborted();
      yield chunk;
    }
  }

  tail({ name }: Backup, lengthBytes: number): Promise<Buffer> {
    return tailOf(join(this.text, name), lengthBytes);
  }

  async putEmpty(name: string): Promise<void> {
    await writeFile(join(this.text, name), "", { mode: 0o600, flush: true });
    await syncDirectory(this.text);
  }

  async fetch(name: string, path: string): Promise<void> {
    const source = await open(join(this.text, name));
    await pipeline(source.createReadStream(), createWriteStream(path, { flags: "wx", mode: 0o600 }));
  }

  async prepare(clusterId: string, nowMs: number, isOwn: (backup: Backup) => boolean = () => true): Promise<void> {
    const firstMade = await mkdir(this.text, { recursive: true, mode: 0o700 });
    for (let made = this.text; firstMade !== undefined && made.length >= firstMade.length; made = dirname(made)) {
      await syncDirectory(dirname(made));
    }
    await access(this.text, constants.W_OK);
    for (const name of await readdir(this.text)) {
      const backup = backupOf(PARTIAL.exec(name)?.[1] ?? "");
      if (backup?.clusterId !== clusterId || !isOwn(backup)) continue;
      const status = await lstat(join(this.text, name)).catch(nullIfGone);
      if (status?.isFile() && nowMs - status.mtimeMs > ABANDONED_MS) await this.remove(name);
    }
  }

  async put(path: string, name: string): Promise<void> {
    await this.#checkFreeSpace(path);
    const partial = join(this.text, `${name}.${randomBytes(4).toString("hex")}.partial`);
    try {
      await copyDurably(path, partial);
      await compare(createReadStream(path), async () => createReadStream(partial));
      await renameExclusively(partial, join(this.text, name));
    } catch (error) {
      // If the removal fails too, a later `prepare` removes the partial file.
      await rm(partial, { force: true }).catch(() => {});
      throw error;
    }
    await syncDirectory(this.text);
  }

  remove(name: string): Promise<void> {
    return rm(join(this.text, name), { force: true });
  }

  /**
   * Checks the free space if the destination is on the same disk as the member's file at `path`. Backups must not use
   * up the space that the WAL needs.
   */
  async #checkFreeSpace(path: string): Promise<void> {
    const [file, directory] = await Promise.all([stat(path), stat(this.text)]);
    if (file.dev === directory.dev) checkFreeSpace(this.text, "the backup", file.size);
  }
}

/**
 * Throws unless `neededBytes` can be written to a directory on the member's disk with {@link RESERVE_BYTES} left free.
 */
export function checkFreeSpace(directory: string, purpose: string, neededBytes: number): void {
  const free = freeBytes(directory);
  if (free >= neededBytes + RESERVE_BYTES) return;
  const [needed, reserve, left] = [neededBytes, RESERVE_BYTES, free].map(
    (bytes) => `${Math.ceil(bytes / 1024 ** 2)} MiB`,
  );
  throw new Error(
    `no space left on the member's disk: ${purpose} needs ${needed} and leaves ${reserve} free, ${left} are free`,
  );
}

/** Reads the last `lengthBytes` of a file, or all of a shorter file. Rejects with file system errors. */
export async function tailOf(path: string, lengthBytes: number): Promise<Buffer> {
  const { size } = await stat(path);
  return buffer(createReadStream(path, { start: Math.max(0, size - lengthBytes) }));
}

/**
 * Renames a file, but rejects if `to` exists. Backup names are reserved before use (owner-markers.ts), but earlier
 * releases skip that step and may have written a file with the same name.
 */
async function renameExclusively(from: string, to: string): Promise<void> {
  try {
    await link(from, to);
  } catch {
    // The link might have failed because the file system has no hard links. Fall back to a rename if `to` does not
    // exist.
    if ((await lstat(to).catch(nullIfGone)) === null) return rename(from, to);
    throw new Error(`${to} has just been written by another member or cluster`);
  }
  await rm(from, { force: true });
}

async function copyDurably(from: string, to: string): Promise<void> {
  const target = await open(to, "wx", 0o600);
  try {
    for await (const chunk of createReadStream(from, { highWaterMark: SYNC_CHUNK_BYTES })) {
      await target.writeFile(chunk as Buffer);
      await target.datasync();
    }
  } finally {
    await target.close();
  }
}

/** Maps ENOENT to null, because another member may delete a file between our readdir and lstat. */
function nullIfGone(error: NodeJS.ErrnoException): null {
  if (error.code !== "ENOENT") throw error;
  return null;
}
