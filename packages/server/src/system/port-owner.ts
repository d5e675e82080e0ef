/**
 * Finds the process that listens on a port which is in use, from the system's tables alone: it connects to nobody. It sees only
 * processes of the same user, and only on Linux.
 *
 *   /proc/net/tcp, tcp6, unix ──▶ the listening socket's inode ──▶ /proc/PID/fd/* that is "socket:[inode]" ──▶ PID
 */
import { readdirSync, readFileSync, readlinkSync, statSync } from "node:fs";
import { basename } from "node:path";

export interface PortOwner {
  readonly pid: number;
  /** The program's file name, without arguments, which may hold secrets. */
  readonly program: string;
}

const LISTENING = "0A";

/** `at`: a TCP port on any address, or the path of a Unix socket. null: no process was found. */
export function portOwnerOf(at: { readonly port: number } | { readonly path: string }): PortOwner | null {
  try {
    const inodes = "port" in at ? [...tcpInodes("tcp", at.port), ...tcpInodes("tcp6", at.port)] : unixInodes(at.path);
    return inodes.length === 0 ? null : ownerOf(new Set(inodes.map((inode) => `socket:[${inode}]`)));
  } catch {
    return null;
  }
}

/** `sl local_address rem_address st tx:rx tr:tm retrnsmt uid timeout inode`, addresses as HEX:PORT. */
function tcpInodes(table: "tcp" | "tcp6", port: number): string[] {
  const hexPort = port.toString(16).toUpperCase().padStart(4, "0");
  return rowsOf(table)
    .filter((row) => row[1]?.endsWith(`:${hexPort}`) && row[3] === LISTENING)
    .map((row) => row[9]!);
}

/** `Num RefCount Protocol Flags Type St Inode Path`. */
function unixInodes(path: string): string[] {
  return rowsOf("unix")
    .filter((row) => row.slice(7).join(" ") === path)
    .map((row) => row[6]!);
}

function rowsOf(table: string): string[][] {
  let text: string;
  try {
    text = readFileSync(`/proc/net/${table}`, "latin1");
  } catch {
    // Without IPv6 there is no tcp6.
    return [];
  }
  return text.split("\n").map((line) => line.trim().split(/\s+/));
}

function ownerOf(sockets: ReadonlySet<string>): PortOwner | null {
  const ownUser = process.getuid!();
  for (const pid of readdirSync("/proc").filter((name) => /^\d+$/.test(name))) {
    try {
      if (statSync(`/proc/${pid}`).uid !== ownUser) continue;
      const isHolder = readdirSync(`/proc/${pid}/fd`).some((fd) => sockets.has(linkOf(`/proc/${pid}/fd/${fd}`)));
      if (isHolder) return { pid: Number(pid), program: basename(readlinkSync(`/proc/${pid}/exe`)) };
    } catch {
      // The process has ended meanwhile, or we may not look at it.
    }
  }
  return null;
}

/** Empty if the descriptor has been closed meanwhile. */
function linkOf(path: string): string {
  try {
    return readlinkSync(path);
  } catch {
    return "";
  }
}
