/**
 * Atomically writes files that only the owner can read, such as private keys. After a crash, a file has either its old
 * or its new content.
 */
import { closeSync, fchownSync, fsyncSync, openSync, renameSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";

/**
 * Replaces the file atomically and durably. `owner` is the user and group to give it to; default: this process's. Throws
 * system errors.
 */
export function writePrivateFile(path: string, text: string | Uint8Array, owner?: { uid: number; gid: number }): void {
  const file = openSync(`${path}.new`, "w", 0o600);
  try {
    if (owner !== undefined) fchownSync(file, owner.uid, owner.gid);
    writeFileSync(file, text);
    fsyncSync(file);
  } finally {
    closeSync(file);
  }
  renameSync(`${path}.new`, path);
  syncDirectory(dirname(path));
}

/** Makes the renames and deletions in a directory durable. Throws system errors. */
export function syncDirectory(path: string): void {
  const directory = openSync(path, "r");
  try {
    fsyncSync(directory);
  } finally {
    closeSync(directory);
  }
}
