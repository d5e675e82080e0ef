/**
 * Keeps the files that the database's writer has opened last, so that the member's thread can hold them
 * (data-directory/held-files.ts) even if another program deletes one before the writer has reported it.
 */
import { closeSync, constants, openSync } from "node:fs";
import { type FileObserver, reopen } from "../system/disk.ts";

/** Enough for a rewritten file, a manifest, and a commit that starts new files. */
const FILES_MAX = 4;

export class RecentFiles implements FileObserver {
  /** Read-only descriptors by path, oldest first. Another thread may borrow them until the writer's next request. */
  readonly descriptors: Map<string, number> = new Map();

  opened(path: string, descriptor: number): void {
    this.leaving(path);
    if (this.descriptors.size === FILES_MAX) this.leaving(this.descriptors.keys().next().value!);
    try {
      this.descriptors.set(path, reopen(descriptor, path, constants.O_RDONLY, openSync));
    } catch {
      // Descriptors have run out. The member's thread then opens the file by its name.
    }
  }

  leaving(path: string): void {
    const descriptor = this.descriptors.get(path);
    if (descriptor !== undefined) closeSync(descriptor);
    this.descriptors.delete(path);
  }

  close(): void {
    for (const path of this.descriptors.keys()) this.leaving(path);
  }
}
