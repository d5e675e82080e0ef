/** The machine's disk as a storage and its threads use it. */
import { constants, fchmodSync, fchownSync, openSync, statSync } from "node:fs";
import { dirname } from "node:path";
import type { StorageDisk } from "@quorate/mvcc/storage-thread";
import { NodeDisk, type OpenFile } from "../system/disk.ts";
import { volumeSpace } from "../system/volume-space.ts";

/** With `isSynced` false nothing is forced to the disk: it survives the end of the process, but not that of the machine. */
export function storageDisk(isSynced: boolean, openFile: OpenFile = openSync): StorageDisk {
  const disk = new NodeDisk({
    openFile: withDatabasePermissions(openFile),
    ...(isSynced ? {} : { durableWriteMethod: "none" }),
  });
  return { disk, freeBytes };
}

/** Bytes that the file system lets any user still write; infinite if it has no limit. */
export function freeBytes(directory: string): number {
  return volumeSpace(directory).freeBytes;
}

/**
 * Gives new files of a database the owner and the rights of its file `version`. If root runs a tool on a member's directory, the
 * member must be able to open what the tool has made; and a volume may be open to a group, whose users take turns.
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
      // Only root may give files away, and some file systems have no owners.
    }
    return descriptor;
  };
}
