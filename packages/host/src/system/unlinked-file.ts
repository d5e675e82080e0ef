/**
 * Temporary files for secrets. Such a file loses its name before its first byte is written, so the kernel frees it
 * however the process ends, and nothing depends on a later cleanup.
 */
import { closeSync, openSync, unlinkSync } from "node:fs";
import { join } from "node:path";
import { checkWritable } from "./write-fence.ts";

/**
 * Creates an unlinked file on the volume of `directory`, and returns its descriptor for reading and writing. The caller
 * must close it. Throws file system errors.
 */
export function openUnlinked(directory: string): number {
  // The global is loaded on first use, unlike an import, which every thread with a disk would pay for.
  const path = join(directory, `quorate-${crypto.randomUUID()}`);
  checkWritable(path);
  const descriptor = openSync(path, "wx+", 0o600);
  try {
    unlinkSync(path);
  } catch (error) {
    closeSync(descriptor);
    throw error;
  }
  return descriptor;
}

/**
 * Returns a path by which any thread of this process can open the file of `descriptor`. Once the descriptor is closed,
 * the path may lead to another file. Outside Linux all opens share one file offset, so give a position with each read
 * and write.
 */
export function pathOfDescriptor(descriptor: number): string {
  return `${process.platform === "linux" ? "/proc/self/fd" : "/dev/fd"}/${descriptor}`;
}
