/**
 * Where backups lie: a folder (directory-destination.ts) or a prefix in a bucket (s3-destination.ts). A place may hang for as long as it likes, so only commands
 * and the process of backup-worker.ts touch one, and never a member itself.
 */
import { createHash } from "node:crypto";
import type { Backup } from "../config/backup-names.ts";

/** All methods reject with an Error for people, which holds no credentials. */
export interface BackupDestination {
  /** An absolute path, or s3://BUCKET/PREFIX. A backup is found at this, a slash and its name. */
  readonly text: string;
  /** The backups of all clusters, the oldest first. Files with other names are left out. owner-markers.ts adds the series. */
  list(): Promise<Backup[]>;
  /** The names of all files that begin with `prefix`, in any order. */
  names(prefix: string): Promise<string[]>;
  /** The last `lengthBytes` of a listed backup, or all of a shorter one; null if it is in an archive that cannot be read at once. */
  tail(backup: Backup, lengthBytes: number): Promise<Buffer | null>;
  /** Creates an empty file durably. */
  putEmpty(name: string): Promise<void>;
  /** Copies a backup to the new file `path`, which only its owner may read. */
  fetch(name: string, path: string): Promise<void>;
  /**
   * Makes the place ready for backups of a cluster, and removes what attempts at them have left behind in a crash. `isOwn` says whether
   * the attempt at a backup with that cluster id was this cluster's; default: yes.
   */
  prepare(clusterId: string, nowMs: number, isOwn?: (backup: Backup) => boolean): Promise<void>;
  /**
   * Stores the file at `path` durably, reads it back, and compares. A part of the file is never seen under `name`. `onProgress` may be
   * called while bytes move.
   */
  put(path: string, name: string, onProgress?: () => void): Promise<void>;
  remove(name: string): Promise<void>;
}

/** What backups leave free on a member's own disk, as its snapshots do. A member whose log finds no room ends. */
export const RESERVE_BYTES: number = 256 * 1024 * 1024;

/** Rejects unless both have the same bytes. */
export async function compare(
  sent: AsyncIterable<Uint8Array>,
  readBack: () => Promise<AsyncIterable<Uint8Array>>,
): Promise<void> {
  if ((await digestOf(sent)) !== (await digestOf(await readBack()))) {
    throw new Error("the destination returned different bytes than were written");
  }
}

async function digestOf(chunks: AsyncIterable<Uint8Array>): Promise<string> {
  const hash = createHash("sha256");
  for await (const chunk of chunks) hash.update(chunk);
  return hash.digest("hex");
}
