/** Makes the renames and deletions in a directory durable, without blocking the event loop. */

/** Fsyncs a directory. Rejects with file system errors. */
export async function syncDirectory(path: string): Promise<void> {
  // Node cannot fsync a directory on Windows, where some commands run.
  if (process.platform === "win32") return;
  // An import would load this module at the start of every `quorate ctl`.
  await using directory = await process.getBuiltinModule("node:fs/promises").open(path);

  try {
    await directory.sync();
  } catch (error) {
    // Some network file systems make renames durable on their own, and do not support a directory fsync.
    if (!["EINVAL", "ENOTSUP"].includes((error as NodeJS.ErrnoException).code ?? "")) throw error;
  }
}
