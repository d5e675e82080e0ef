/** Makes the renames and deletions in a directory durable, without blocking the event loop. */
import { open } from "node:fs/promises";

/** Fsyncs a directory. Rejects with file system errors. */
export async function syncDirectory(path: string): Promise<void> {
  const directory = await open(path);
  try {
    await directory.sync();
  } catch (error) {
    // Some network file systems make renames durable on their own, and do not support a directory fsync.
    if (!["EINVAL", "ENOTSUP"].includes((error as NodeJS.ErrnoException).code ?? "")) throw error;
  } finally {
    await directory.close();
  }
}
