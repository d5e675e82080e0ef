/** Reads and durably replaces small files, such as markers and keys, on a real or simulated disk. */
import type { Disk, DiskFile } from "./io-interfaces.ts";

/**
 * Creates or replaces a file that only its owner can read. A concurrent reader, and a start after a crash, find the old
 * or the new contents; once this returns, only the new. `prepare` gets the path of the temporary file, to set its owner.
 * Throws the system's error.
 */
export function writeFileDurably(
  disk: Disk,
  path: string,
  contents: string | Uint8Array,
  prepare?: (temporary: string) => void,
): void {
  const temporary = `${path}.new`;
  const bytes = typeof contents === "string" ? new TextEncoder().encode(contents) : contents;
  if (disk.exists(temporary)) disk.remove(temporary);
  withFile(disk.open(temporary, "create"), (file) => {
    prepare?.(temporary);
    file.write(bytes, 0, bytes.length, 0);
    file.sync();
  });
  disk.rename(temporary, path);
  disk.syncDirectory(path.includes("/") ? path.slice(0, path.lastIndexOf("/")) || "/" : ".");
}

/** Returns the first `bytesMax` bytes of a file as text; null if there is no such file. Throws the system's error. */
export function readSmallFile(disk: Disk, path: string, bytesMax: number): string | null {
  if (!disk.exists(path)) return null;
  return withFile(disk.open(path, "read"), (file) => {
    const bytes = new Uint8Array(bytesMax);
    return new TextDecoder().decode(bytes.subarray(0, file.read(bytes, bytes.length, 0)));
  });
}

/** Calls `use` and then closes the file, even if `use` throws. */
export function withFile<Result>(file: DiskFile, use: (file: DiskFile) => Result): Result {
  try {
    return use(file);
  } finally {
    file.close();
  }
}
