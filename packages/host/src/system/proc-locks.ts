/**
 * Finds the holder of a file lock without trying to take it. Linux lists all locks in /proc/locks, by device and inode:
 *
 *   5: FLOCK  ADVISORY  WRITE 12688 fe:00:10560715 0 EOF
 *   6: OFDLCK ADVISORY  WRITE -1    fe:00:10560696 0 EOF
 *
 * Of the locks held in other containers, only OFDLCK locks are listed. etcd uses them on its WAL segments but not on
 * its database, so callers should check both files. Other operating systems have no such list.
 */

import { readdirSync, readFileSync, readlinkSync, realpathSync, statSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { nullOnError } from "@quorate/platform";

/**
 * Matches a line of /proc/locks. Groups: "-> " if the process is waiting, the access type, the PID, the major and minor
 * device numbers, the inode.
 */
const LOCK = /^\d+: (-> )?(?:FLOCK|OFDLCK|POSIX)\s+\S+\s+(\S+)\s+(\S+)\s+([0-9a-f]+):([0-9a-f]+):(\d+)\s/;

/**
 * Returns the `paths` that any process has locked, or null if /proc/locks is unavailable. A missing file is not locked.
 */
export function lockedFiles(paths: readonly string[]): string[] | null {
  const table = readTable();
  if (table === null) return null;
  return paths.filter((path) => {
    const status = statSync(path, { bigint: true, throwIfNoEntry: false });
    return status !== undefined && isLocked(table, status.dev, status.ino);
  });
}

/** Returns the PID that holds a write lock on the file, or null if there is none or it is unknown. */
export function writerOf(path: string): number | null {
  const status = statSync(path, { bigint: true, throwIfNoEntry: false });
  const lines = status === undefined ? [] : locksOn(readTable() ?? "", status.dev, status.ino);
  for (const [, waits, access, id] of lines) {
    if (waits === undefined && access === "WRITE" && Number(id) > 0) return Number(id);
  }
  return null;
}

/**
 * Returns the PID of another process that still has a deleted file open at `path`, or null if none is visible. It looks
 * at the processes that hold any lock, and at `suspect`, because an OFDLCK lock names no process.
 */
export function holderOfDeleted(path: string, suspect: number): number | null {
  const holders = (readTable() ?? "").split("\n").map((line) => Number(LOCK.exec(line)?.[3]));
  return [...new Set([suspect, ...holders])].find((id) => hasOpen(id, `${path} (deleted)`)) ?? null;
}

/** True if `id` is another process, and is seen to have the file at `path` open. */
export function hasOpen(id: number, path: string): boolean {
  // After a restart, the ID of the former process may be that of any thread of this one, which /proc resolves too.
  const isOwn = (): boolean => statSync(`/proc/self/task/${id}`, { throwIfNoEntry: false }) !== undefined;
  if (!(id > 0) || nullOnError(isOwn) !== false) return false;

  const directory = realpathSync(dirname(path));
  const target = join(directory, basename(path));
  return (nullOnError(() => readdirSync(`/proc/${id}/fd`)) ?? []).some((name) => {
    const link = `/proc/${id}/fd/${name}`;
    // In another container, the same path may be on another volume.
    return nullOnError(() => readlinkSync(link) === target && statSync(link).dev === statSync(directory).dev);
  });
}

/** True if the text of /proc/locks lists a lock on this inode. Exported for tests. */
export function isLocked(table: string, device: bigint, inode: bigint): boolean {
  return locksOn(table, device, inode).length > 0;
}

function readTable(): string | null {
  return nullOnError(() => readFileSync("/proc/locks", "utf8"));
}

function locksOn(table: string, device: bigint, inode: bigint): RegExpExecArray[] {
  const locks: RegExpExecArray[] = [];
  for (const line of table.split("\n")) {
    const match = LOCK.exec(line);
    if (match === null || BigInt(match[6]!) !== inode) continue;
    const major = BigInt(`0x${match[4]}`);
    const minor = BigInt(`0x${match[5]}`);
    // On overlayfs and btrfs, stat and /proc/locks report different anonymous devices for the same file, both with
    // major number 0.
    const isSame = major === majorOf(device) && minor === minorOf(device);
    if (isSame || (major === 0n && majorOf(device) === 0n)) locks.push(match);
  }
  return locks;
}

/** Extracts the major number from st_dev, with glibc's bit layout. */
function majorOf(device: bigint): bigint {
  return ((device >> 8n) & 0xfffn) | ((device >> 32n) & 0xffff_f000n);
}

function minorOf(device: bigint): bigint {
  return (device & 0xffn) | ((device >> 12n) & 0xffff_ff00n);
}
