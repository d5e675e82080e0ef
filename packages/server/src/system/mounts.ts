/** Tells mount points and symbolic links from plain directories. */
import { lstatSync, readFileSync, realpathSync, statSync } from "node:fs";
import { dirname } from "node:path";

/** Null if the path is neither, or does not exist. Throws the system's error. */
export function mountKindOf(path: string): "mount" | "link" | null {
  const status = lstatSync(path, { throwIfNoEntry: false });
  if (status === undefined) return null;
  if (status.isSymbolicLink()) return "link";
  const real = realpathSync(path);
  // On overlayfs a plain file may have another device than its directory. A bind mount may have the same.
  const hasOwnDevice = status.isDirectory() && status.dev !== statSync(dirname(real)).dev;
  return hasOwnDevice || mountPoints().includes(real) ? "mount" : null;
}

/** The fifth field of each line of mountinfo, in which space, tab, newline and backslash are octal escapes. Empty without /proc. */
function mountPoints(): string[] {
  try {
    const unescaped = (text: string): string =>
      text.replace(/\\([0-7]{3})/g, (_, digits: string) => String.fromCharCode(Number.parseInt(digits, 8)));
    return readFileSync("/proc/self/mountinfo", "utf8")
      .split("\n")
      .map((line) => unescaped(line.split(" ")[4] ?? ""));
  } catch {
    return [];
  }
}
