/** The real disk, as the storage engine and its threads use it. */
import { constants, fchmodSync, fchownSync, openSync, statSync } from "node:fs";
import { dirname } from "node:path";
import type { StorageDisk } from "@quorate/mvcc/storage-thread";
import { NodeDisk, type OpenFile } from "../system/disk.ts";
import { volumeSpace } from "../system/volume-space.ts";

/** With `isSynced` false, nothing is fsynced: the data survives a process crash, but not a machine crash. */
export function storageDisk(isSynced: boolean, openFile: OpenFile = openSync): StorageDisk {
  const disk = new NodeDisk({
    openFile: withDatabasePermissions(openFile),
    ...(isSynced ? {} : { durableWriteMethod: "none" }),
  });
  return { disk, freeBytes };
}

/** Returns the free space available to unprivileged users, in bytes, or Infinity if the file system has no limit. */
export function freeBytes(directory: string): number {
  return volumeSpace(directory).freeBytes;
}

/**
 * Gives new database files the owner and permissions of the database's `version` file. If root runs a tool on a
 * member's directory, the member must still be able to open the new files. A volume may also be shared by the users of
 * a group.
 */
function withDatabasePermissions(openFile: OpenFile): OpenFile {
  return (path, flags, mode) => {
    const model =
      (flags & constants.O_CREAT) === 0 ? undefined : statSync(`${dirname(path)}/version`, { throwIfNoEntry: false });
    const descriptor = openFile(path, flags, mode);
    if (model === undefined) return descriptor;
    try {
      fchmodSync(descriptor, model.mode & 0o666);
      fchownSync(descriptor, process.getuid?.() === 0 ? model.uid : -1, model.gid);
    } catch {
      // Ignore the error, because only root is allowed to change a file's owner, and some file systems have no owners.
    }
    return descriptor;
  };
}
