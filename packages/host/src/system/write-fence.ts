/**
 * Keeps a member whose files are gone from writing into their place, which may hold a restored backup by then, or be
 * meant to stay empty. Everything that changes a path in a data directory while its member runs asks here first: every
 * NodeDisk does, and other code calls {@link checkWritableInBackground}, or {@link checkWritable} if it blocks anyway.
 */
import fs from "node:fs";
import { resolve } from "node:path";

/** What a member holds. It can be sent to a worker thread, for as long as the descriptors stay open. */
export interface Holdings {
  /** The data directory and the WAL's directory, as configured and as absolute paths: the working directory may go. */
  readonly roots: readonly string[];
  /** Read-only descriptors of files and directories, by path. With null, any file at that path will do. */
  readonly files: ReadonlyMap<string, number | null>;
  /** The path that was first found deleted, moved or replaced, or null. */
  readonly lostPath: string | null;
}

export interface Fence extends Holdings {
  /** These look at the files now, and return true if they are gone. */
  areGone(): boolean;
  areGoneInBackground?(): Promise<boolean>;
  /** A disk has opened a file for writing. The descriptor is borrowed until return. */
  opened?(path: string, descriptor: number): void;
  /** A disk is about to remove or rename the file at this path, if any, or to rename another over it. */
  leaving?(path: string, isReplaced?: boolean): void;
}

/**
 * The fences of this thread's members. They belong to the process, as its file locks do, so that they also hold for a
 * disk or helper that knows of no member.
 */
export const fences: Set<Fence> = new Set();

/** Sets the only fence of a member's helper thread or process. */
export function fenceWith(held: Holdings | undefined): void {
  fences.clear();
  if (held !== undefined) fences.add({ ...held, areGone: () => (held.lostPath ?? firstLostOf(held.files)) !== null });
}

export function fenceAround(path: string): Fence | undefined {
  return [...fences].find(({ roots }) => roots.some((root) => `${resolve(path)}/`.startsWith(`${resolve(root)}/`)));
}

/** Throws an error with the code ENOENT if `path` is in the place of a member whose files are gone. */
export function checkWritable(path: string): void {
  if (!fenceAround(path)?.areGone()) return;
  const error = new Error(`ENOENT: ${path} is left alone, because the member's files were deleted, moved or replaced`);
  throw Object.assign(error, { code: "ENOENT", path });
}

/** Like {@link checkWritable}, but off the event loop. */
export async function checkWritableInBackground(path: string): Promise<void> {
  if ((await fenceAround(path)?.areGoneInBackground?.()) !== false) checkWritable(path);
}

/** Returns the first path that is certainly missing, or certainly names another file than its descriptor, or null. */
export function firstLostOf(files: Iterable<readonly [path: string, descriptor: number | null]>): string | null {
  for (const [path, descriptor] of files) if (!isAt(path, descriptor)) return path;
  return null;
}

function isAt(path: string, descriptor: number | null): boolean {
  try {
    // Some file systems renumber an open file, so compare with the descriptor's present numbers. The second round
    // covers a renumbering between the two calls.
    for (let round = 0; round < 2; round++) {
      const named = fs.statSync(path, { bigint: true });
      const held = descriptor === null ? named : fs.fstatSync(descriptor, { bigint: true });
      if (named.ino === held.ino && named.dev === held.dev) return true;
    }
    return false;
  } catch (error) {
    // Other errors prove no deletion. If the disk has failed, the next write says so.
    return !["ENOENT", "ENOTDIR"].includes((error as NodeJS.ErrnoException).code ?? "");
  }
}
