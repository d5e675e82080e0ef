/**
 * Finds out who holds a lock on a file without trying to take it. Linux lists all locks in /proc/locks, by device and inode:
 *
 *   5: FLOCK  ADVISORY  WRITE 12688 fe:00:10560715 0 EOF
 *   6: OFDLCK ADVISORY  WRITE -1    fe:00:10560696 0 EOF
 *
 * Locks of processes in other containers are listed only if they are of the second kind. etcd's locks on the segments of its log
 * are, and that on its database is not, so ask about both. Other systems than Linux have no such list.
 */
import { readFileSync, statSync } from "node:fs";

/** Groups: "-> " if the process waits for the lock, the kind of access, the process, the device's two numbers, the inode. */
const LOCK = /^\d+: (-> )?(?:FLOCK|OFDLCK|POSIX)\s+\S+\s+(\S+)\s+(\S+)\s+([0-9a-f]+):([0-9a-f]+):(\d+)\s/;

/** Those of `paths` that any process has locked; null if the system does not tell. A missing file is not locked. */
export function lockedFiles(paths: readonly string[]): string[] | null {
  const table = readTable();
  if (table === null) return null;
  return paths.filter((path) => {
    const status = statSync(path, { bigint: true, throwIfNoEntry: false });
    return status !== undefined && isLocked(table, status.dev, status.ino);
  });
}

/** The process that has locked the file for writing; null if there is none, or the system does not tell. */
export function writerOf(path: string): number | null {
  const status = statSync(path, { bigint: true, throwIfNoEntry: false });
  const lines = status === undefined ? [] : locksOn(readTable() ?? "", status.dev, status.ino);
  for (const [, waits, access, id] of lines) {
    if (waits === undefined && access === "WRITE" && Number(id) > 0) return Number(id);
  }
  return null;
}

/** Exported for the test. */
export function isLocked(table: string, device: bigint, inode: bigint): boolean {
  return locksOn(table, device, inode).length > 0;
}

function readTable(): string | null {
  try {
    return readFileSync("/proc/locks", "utf8");
  } catch {
    return null;
  }
}

function locksOn(table: string, device: bigint, inode: bigint): RegExpExecArray[] {
  const locks: RegExpExecArray[] = [];
  for (const line of table.split("\n")) {
    const match = LOCK.exec(line);
    if (match === null || BigInt(match[6]!) !== inode) continue;
    const major = BigInt(`0x${match[4]}`);
    const minor = BigInt(`0x${match[5]}`);
    // On overlays and btrfs the file and its lock are shown on different anonymous devices, both with the major number 0.
    const isSame = major === majorOf(device) && minor === minorOf(device);
    if (isSame || (major === 0n && majorOf(device) === 0n)) locks.push(match);
  }
  return locks;
}

/** Major and minor number are spread over st_dev as in glibc. */
function majorOf(device: bigint): bigint {
  return ((device >> 8n) & 0xfffn) | ((device >> 32n) & 0xffff_f000n);
}

function minorOf(device: bigint): bigint {
  return (device & 0xffn) | ((device >> 12n) & 0xffff_ff00n);
}
