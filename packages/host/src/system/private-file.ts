/**
 * Durably replaces and removes files on the real disk that only the owner can read, such as private keys. After a crash, a file has
 * either its old or its new content.
 */
import { lchownSync } from "node:fs";
import { rename, writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import { writeFileDurably } from "@quorate/platform";
import { syncDirectory } from "./directory-sync.ts";
import { NodeDisk } from "./disk.ts";
import { checkWritableInBackground } from "./write-fence.ts";

/** `owner` is the user and group to give the file to; default: this process's. Throws system errors. */
export function writePrivateFile(path: string, text: string, owner?: { uid: number; gid: number }): void {
  writeFileDurably(new NodeDisk(), path, text, (temporary) => owner && lchownSync(temporary, owner.uid, owner.gid));
}

/** Removes a file so that a power failure cannot bring it back. Returns false if it is missing. Throws system errors. */
export function removeFileDurably(path: string): boolean {
  try {
    new NodeDisk().remove(path);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return false;
    throw error;
  }
  new NodeDisk().syncDirectory(dirname(path));
  return true;
}

/** Like {@link writePrivateFile}, but off the event loop. One call at a time for each path. */
export async function writePrivateFileInBackground(path: string, text: string): Promise<void> {
  await checkWritableInBackground(path);
  await writeFile(`${path}.new`, text, { mode: 0o600, flush: true });
  await rename(`${path}.new`, path);
  await syncDirectory(dirname(path));
}
