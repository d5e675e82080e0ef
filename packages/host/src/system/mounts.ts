/** Distinguishes mount points and symbolic links from plain directories. */

import { lstatSync, realpathSync, statSync } from "node:fs";
import { dirname } from "node:path";
import { textOrEmpty } from "./best-effort.ts";

/**
 * Returns whether the path is a mount point or a symbolic link, or null if it is neither or does not exist. Throws
 * system errors.
 */
export function mountKindOf(path: string): "mount" | "link" | null {
  const status = lstatSync(path, { throwIfNoEntry: false });
  if (status === undefined) return null;
  if (status.isSymbolicLink()) return "link";
  const real = realpathSync(path);
  // The device number alone does not identify a mount point. On overlayfs a regular file may have a different device
  // than its directory, and a bind mount may have the same device as its parent.
  const hasOwnDevice = status.isDirectory() && status.dev !== statSync(dirname(real)).dev;
  return hasOwnDevice || mountTable().some(({ mountPoint }) => mountPoint === real) ? "mount" : null;
}

export interface Mount {
  readonly id: string;
  readonly parentId: string;
  readonly device: string;
  /** The directory of the file system that appears at the mount point. */
  readonly root: string;
  readonly mountPoint: string;
  readonly type: string;
}

/** Parses the mount table (proc_pid_mountinfo(5)). Without /proc it is empty, and callers rely on device numbers alone. */
export function mountTable(mountinfo: string = textOrEmpty("/proc/self/mountinfo")): Mount[] {
  const lines = mountinfo.split("\n").filter((line) => line !== "");
  return lines.map((line) => {
    const fields = line.split(" ").map(withoutOctalEscapes);
    const [id = "", parentId = "", device = "", root = "", mountPoint = ""] = fields;
    return { id, parentId, device, root, mountPoint, type: fields[fields.indexOf("-") + 1] ?? "" };
  });
}

/** Decodes a path in fstab(5) or mountinfo, where "\040" is a space. */
export function withoutOctalEscapes(text: string): string {
  return text.replace(/\\([0-7]{3})/g, (_, digits: string) => String.fromCharCode(Number.parseInt(digits, 8)));
}
