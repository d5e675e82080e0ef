/**
 * Finds the process that listens on a port, using only /proc and without connecting to it. It works only on Linux, and
 * only for processes of the same user.
 *
 *   /proc/net/tcp, tcp6, unix ──▶ the listening socket's inode ──▶ /proc/PID/fd/* that is "socket:[inode]" ──▶ PID
 */

import { readdirSync, readlinkSync, statSync } from "node:fs";
import { basename } from "node:path";
import { nullOnError } from "@quorate/platform";
import { textOrEmpty } from "./best-effort.ts";

export interface PortOwner {
  readonly pid: number;
  /** The executable's file name. Arguments are omitted, because they may contain secrets. */
  readonly program: string;
}

const LISTENING = "0A";

/**
 * Returns the process that listens on a TCP port (at any address) or on a Unix socket path, or null if none is found.
 */
export function portOwnerOf(at: { readonly port: number } | { readonly path: string }): PortOwner | null {
  const inodes = "port" in at ? [...tcpInodes("tcp", at.port), ...tcpInodes("tcp6", at.port)] : unixInodes(at.path);
  return inodes.length === 0 ? null : nullOnError(() => ownerOf(new Set(inodes.map((inode) => `socket:[${inode}]`))));
}

/**
 * Returns the inodes of the sockets that listen on `port`. The columns are `sl local_address rem_address st tx:rx tr:tm
 * retrnsmt uid timeout inode`, with addresses as HEX:PORT.
 */
function tcpInodes(table: "tcp" | "tcp6", port: number): string[] {
  const hexPort = port.toString(16).toUpperCase().padStart(4, "0");
  return rowsOf(table)
    .filter((row) => row[1]?.endsWith(`:${hexPort}`) && row[3] === LISTENING)
    .map((row) => row[9]!);
}

/**
 * Returns the inodes of the Unix sockets at `path`. The columns are `Num RefCount Protocol Flags Type St Inode Path`.
 */
function unixInodes(path: string): string[] {
  return rowsOf("unix")
    .filter((row) => row.slice(7).join(" ") === path)
    .map((row) => row[6]!);
}

function rowsOf(table: string): string[][] {
  // /proc/net/tcp6 is missing if IPv6 is disabled.
  const text = textOrEmpty(`/proc/net/${table}`, "latin1");
  return text.split("\n").map((line) => line.trim().split(/\s+/));
}

function ownerOf(sockets: ReadonlySet<string>): PortOwner | null {
  const ownUser = process.getuid!();
  for (const pid of readdirSync("/proc").filter((name) => /^\d+$/.test(name))) {
    try {
      if (statSync(`/proc/${pid}`).uid !== ownUser) continue;
      // A file descriptor may have been closed since the listing.
      const linkOf = (fd: string): string => nullOnError(() => readlinkSync(`/proc/${pid}/fd/${fd}`)) ?? "";
      const isHolder = readdirSync(`/proc/${pid}/fd`).some((fd) => sockets.has(linkOf(fd)));
      if (isHolder) return { pid: Number(pid), program: basename(readlinkSync(`/proc/${pid}/exe`)) };
    } catch {
      // The process has exited, or permission is denied.
    }
  }
  return null;
}
