/** File and directory operations on simulated disks, as an operator or a tool would perform them. */
import type { Files } from "@quorate/lifecycle";
import { silentLog } from "@quorate/platform";
import type { SimDisk } from "@quorate/wal/testing";

/** Durably copies a directory's contents into an existing directory. */
export function copyDirectory(from: SimDisk, fromPath: string, to: SimDisk, toPath: string): void {
  for (const name of from.readDirectory(fromPath)) {
    const [source, target] = [`${fromPath}/${name}`, `${toPath}/${name}`];
    if (isDirectory(from, source)) {
      if (!to.exists(target)) to.makeDirectory(target);
      copyDirectory(from, source, to, target);
    } else writeFile(to, target, from.contents(source));
  }
  to.syncDirectory(toPath);
}

/** True if the path, which must exist, is a directory. */
export function isDirectory(disk: SimDisk, path: string): boolean {
  return !disk.paths().includes(path);
}

/** Writes and fsyncs a file, replacing any existing contents. */
export function writeFile(disk: SimDisk, path: string, bytes: Uint8Array): void {
  const file = disk.open(path, disk.exists(path) ? "write" : "create");
  file.truncate(0);
  file.write(bytes, 0, bytes.length, 0);
  file.sync();
  file.close();
}

/** Durably creates a directory and its missing parents, like `mkdir -p`. */
export function makeDurably(disk: SimDisk, directory: string): void {
  const parent = directory.slice(0, directory.lastIndexOf("/")) || "/";
  if (!disk.exists(parent)) makeDurably(disk, parent);
  if (!disk.exists(directory)) disk.makeDirectory(directory);
  disk.syncDirectory(parent);
}

/** Removes a path recursively without any fsync, like `rm -rf`. */
export function removeAll(disk: SimDisk, path: string): void {
  if (!disk.exists(path)) return;
  if (isDirectory(disk, path)) for (const name of disk.readDirectory(path)) removeAll(disk, `${path}/${name}`);
  disk.remove(path);
}

/**
 * Returns the file operations with which a member puts a new data directory in place and moves the old one aside. The
 * `clock` in the result serves only to give each moved directory a unique name.
 */
export function filesOn(disk: SimDisk): Files {
  let nowMs = 0;
  return {
    disk,
    clock: { monotonicMs: () => nowMs, wallMs: () => ++nowMs },
    log: silentLog,
    makeDurably: (directory) => makeDurably(disk, directory),
    removeAll: (directory) => removeAll(disk, directory),
    copyFile: (from, to) => writeFile(disk, to, disk.contents(from)),
    isLockName: () => false,
  };
}
