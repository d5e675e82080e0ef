/**
 * `node health.ts [PID]`: the container's health check. It probes the ports on which the member listens, so it needs
 * none of the member's flags, environment variables or files. Without a PID it uses the listening process named etcd or
 * quorate.
 *
 * A port may serve only peers, or only clients with a certificate. So any response except a server error shows that the
 * member is alive.
 */
import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { request as plainRequest } from "node:http";
import { request as secureRequest } from "node:https";

const TIMEOUT_MS = 4_000;
/** The code of the state LISTEN in /proc/net/tcp. */
const LISTENS = "0A";

interface Address {
  readonly host: string;
  readonly port: number;
}

function members(): string[] {
  return readdirSync("/proc").filter((pid) => {
    return /^\d+$/.test(pid) && ["etcd", "quorate"].includes(textOf(`/proc/${pid}/comm`).trim());
  });
}

/** Returns the addresses on which a process listens. */
function addressesOf(pid: string): Address[] {
  const sockets = new Set(linksIn(`/proc/${pid}/fd`));
  const lines = ["tcp", "tcp6"].flatMap((kind) => textOf(`/proc/${pid}/net/${kind}`).split("\n").slice(1));
  return lines.flatMap((line) => {
    const [, local = "", , state, , , , , , inode] = line.trim().split(/\s+/);
    return state === LISTENS && sockets.has(`socket:[${inode}]`) ? [addressIn(local)] : [];
  });
}

/**
 * Parses an address in /proc/net/tcp's format: each 32 bits as a little-endian hexadecimal number, a colon, and the
 * port in hexadecimal.
 */
function addressIn(text: string): Address {
  const [address = "", port = ""] = text.split(":");
  const bytes = Buffer.from(address, "hex");
  bytes.swap32();
  const isAny = bytes.every((byte) => byte === 0);
  // A member that listens on all interfaces also accepts IPv4.
  const host = isAny
    ? "127.0.0.1"
    : bytes.length === 4
      ? bytes.join(".")
      : (bytes.toString("hex").match(/..../g) ?? []).join(":");
  return { host, port: Number.parseInt(port, 16) };
}

function textOf(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    // The process has exited, or has no IPv6.
    return "";
  }
}

/** Returns the targets of a process's file descriptors, which it may open and close concurrently. */
function linksIn(directory: string): string[] {
  return namesIn(directory).flatMap((name) => {
    try {
      return [readlinkSync(`${directory}/${name}`)];
    } catch {
      return [];
    }
  });
}

function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory);
  } catch {
    return [];
  }
}

/** Probes an address and resolves with the HTTP status; 0 if there is no response. */
function ask(request: typeof plainRequest, { host, port }: Address): Promise<number> {
  return new Promise((resolve) => {
    const options = { host, port, path: "/livez", timeout: TIMEOUT_MS, rejectUnauthorized: false };
    const call = request(options, (response) => {
      response.resume();
      resolve(response.statusCode ?? 0);
    });
    call.on("timeout", () => call.destroy());
    call.on("error", ({ code }: NodeJS.ErrnoException) => {
      // A TLS alert means that the member requires a client certificate.
      resolve(code?.startsWith("ERR_SSL_TLSV1") || code?.startsWith("ERR_SSL_SSLV3") ? 401 : 0);
    });
    call.end();
  });
}

async function statusAt(address: Address): Promise<number> {
  return (await ask(plainRequest, address)) || ask(secureRequest as typeof plainRequest, address);
}

const [pid] = process.argv.slice(2);
const addresses = (pid === undefined ? members() : [pid]).flatMap(addressesOf);
const statuses = await Promise.all(addresses.map(statusAt));
const isAlive = statuses.some((status) => status > 0) && statuses.every((status) => status < 500);
console.log(
  addresses.map(({ host, port }, i) => `${host}:${port} ${statuses[i] || "no answer"}`).join(", ") ||
    "no member listens",
);
process.exit(isAlive ? 0 : 1);
