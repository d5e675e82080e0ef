/**
 * The interface of a backup destination: a directory (directory/) or a prefix in an S3 bucket
 * (s3/). A destination may block indefinitely, so only CLI commands and the worker process
 * (backup-worker.ts) access it, and never the member itself.
 */
import { createHash } from "node:crypto";
import type { Backup } from "@quorate/backups/format/backup-names";

export interface ListedFile {
  readonly name: string;
  readonly sizeBytes: number;
}

/** Makes a destination wait for an overloaded server. A command needs that, because it has no next attempt. */
export interface WaitOptions {
  /** Called at most once, with a sentence that says what the command waits for. */
  readonly onWait?: ((text: string) => void) | undefined;
  /** Aborts all requests to the server, and the waits between them. */
  readonly signal?: AbortSignal | undefined;
}

/** True if `read` has failed because the destination has no such file. */
export function isMissingFile(error: unknown): boolean {
  // The S3 code is a separate bundle with its own copy of each class, so `instanceof` would not work.
  const { code, kind } = error as { code?: unknown; kind?: unknown };
  return code === "ENOENT" || kind === "MissingObject";
}

/** All methods reject with a user-facing Error that contains no credentials. */
export interface BackupDestination {
  /** An absolute path, or s3://BUCKET/PREFIX. A backup's address is this text, a slash and the backup's name. */
  readonly text: string;
  /**
   * Lists the backups of all clusters, oldest first, and ignores files that are not named like backups. The results
   * lack the series ID, which identifies the cluster that wrote a backup. owner-markers.ts adds that ID.
   */
  list(): Promise<Backup[]>;
  /** The names of all files that begin with `prefix`, in any order. */
  names(prefix: string): Promise<string[]>;
  /** Like {@link names}, with sizes. A symbolic link counts as the file that it leads to. */
  files(prefix: string): Promise<ListedFile[]>;
  /** Returns the path at which a file can be read in place if it exists, or null if it has to be fetched. */
  localPath(name: string): string | null;
  /** Yields the bytes of a file, until `signal` aborts. See {@link isMissingFile}. */
  read(name: string, signal?: AbortSignal): AsyncIterable<Buffer>;
  /**
   * Reads the last `lengthBytes` of a listed backup, or all of a shorter one. Resolves with null if the backup is in
   * archive storage and not immediately readable.
   */
  tail(backup: Backup, lengthBytes: number): Promise<Buffer | null>;
  /** Creates an empty file durably. */
  putEmpty(name: string): Promise<void>;
  /** Copies a backup to the new file `path`, which only its owner may read. */
  fetch(name: string, path: string): Promise<void>;
  /**
   * Prepares the destination for a cluster's backups, and removes the leftovers of that cluster's crashed backup
   * attempts. `isOwn` decides whether a leftover belongs to this cluster, because the cluster ID alone does not
   * distinguish a cluster from its clones. By default `isOwn` always returns true.
   */
  prepare(clusterId: string, nowMs: number, isOwn?: (backup: Backup) => boolean): Promise<void>;
  /**
   * Stores the file at `path` durably, reads it back, and compares the two. A partial file is never visible under
   * `name`. `onProgress` may be called during the transfer.
   */
  put(path: string, name: string, onProgress?: () => void): Promise<void>;
  remove(name: string): Promise<void>;
}

/**
 * The disk space that a backup must leave free on the member's own disk, because a member exits if its WAL runs out of
 * space. Snapshots leave the same amount free.
 */
export const RESERVE_BYTES: number = 256 * 1024 * 1024;

/** Rejects unless the data that was written (`sent`) and the data that is read back have the same bytes. */
export async function compare(
  sent: AsyncIterable<Uint8Array>,
  readBack: () => Promise<AsyncIterable<Uint8Array>>,
): Promise<void> {
  if ((await digestOf(sent)) !== (await digestOf(await readBack()))) {
    throw new Error("the destination returned different bytes than were written");
  }
}

/** Resolves with the SHA-256 of the bytes, in hexadecimal. */
export async function digestOf(chunks: AsyncIterable<Uint8Array>): Promise<string> {
  const hash = createHash("sha256");
  for await (const chunk of chunks) hash.update(chunk);
  return hash.digest("hex");
}
