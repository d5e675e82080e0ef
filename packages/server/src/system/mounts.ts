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
  return hasOwnDevice || mountPoints().includes(real) ? "mount" : null;
}

/**
 * Returns all mount points, or an empty list without /proc. They are the fifth field of mountinfo, with octal escapes
 * for space, tab, newline and backslash.
 */
function mountPoints(): string[] {
  const lines = textOrEmpty("/proc/self/mountinfo").split("\n");
  return lines.map((line) => withoutOctalEscapes(line.split(" ")[4] ?? ""));
}

/** Decodes a path in fstab(5) or mountinfo, where "\040" is a space. */
export function withoutOctalEscapes(text: string): string {
  return text.replace(/\\([0-7]{3})/g, (_, digits: string) => String.fromCharCode(Number.parseInt(digits, 8)));
}
