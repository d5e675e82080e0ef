/** What an operator or a tool does with whole files and directories, on simulated disks. */
import type { Files } from "@quorate/lifecycle";
import { silentLog } from "@quorate/platform";
import type { SimDisk } from "@quorate/wal/testing";

/** Copies durably, into a directory that exists. */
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

/** The path exists. */
export function isDirectory(disk: SimDisk, path: string): boolean {
  return !disk.paths().includes(path);
}

/** Replaces the file if it exists, and syncs it. */
export function writeFile(disk: SimDisk, path: string, bytes: Uint8Array): void {
  const file = disk.open(path, disk.exists(path) ? "write" : "create");
  file.truncate(0);
  file.write(bytes, 0, bytes.length, 0);
  file.sync();
  file.close();
}

/** Makes the directory and those missing above it. It may exist. */
export function makeDurably(disk: SimDisk, directory: string): void {
  const parent = directory.slice(0, directory.lastIndexOf("/")) || "/";
  if (!disk.exists(parent)) makeDurably(disk, parent);
  if (!disk.exists(directory)) disk.makeDirectory(directory);
  disk.syncDirectory(parent);
}

/** As `rm -rf`, which syncs nothing. */
export function removeAll(disk: SimDisk, path: string): void {
  if (!disk.exists(path)) return;
  if (isDirectory(disk, path)) for (const name of disk.readDirectory(path)) removeAll(disk, `${path}/${name}`);
  disk.remove(path);
}

/** For staging, adopting and quarantining. Its clock only gives each quarantine directory another name. */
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
