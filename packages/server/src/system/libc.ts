/**
 * The system's C library, called through `koffi`, for what Node cannot do. Import this file only when it is needed, because it
 * costs 9 MB of memory, and the package is optional.
 */

import { closeSync } from "node:fs";
import { constants } from "node:os";
import { getSystemErrorMap } from "node:util";
import koffi, { type LibraryHandle } from "koffi";

export const libc: LibraryHandle = koffi.load(null);

/** Why the last call failed, in the system's words, with its number as `errno`. */
function lastError(): NodeJS.ErrnoException {
  const errno = koffi.errno();
  const [, message = `error ${errno}`] = getSystemErrorMap().get(-errno) ?? [];
  return Object.assign(new Error(message), { errno });
}

const { EACCES, EAGAIN } = constants.errno;
/** Sets a lock that belongs to the open file, and does not wait for it. */
const F_OFD_SETLK = 37;
const F_WRLCK = 1;
/** At least the size of `struct flock` on any machine. */
const FLOCK_BYTES = 64;

const fcntl = libc.func("int fcntl(int descriptor, int command, ...)");

/**
 * Locks open files with Linux's fcntl. Import this file only when it is needed, because it loads koffi (see libc.ts).
 *
 * Locks the whole file until the descriptor is closed, which must allow writing. False if another open file has a lock on it.
 */
export function lockDescriptor(descriptor: number): boolean {
  // The type of the lock stands first. Zeros in all other fields mean "from the first byte to the last possible one".
  const request = new Int16Array(FLOCK_BYTES / 2);
  request[0] = F_WRLCK;
  if (fcntl(descriptor, F_OFD_SETLK, "void *", request) === 0) return true;
  const error = lastError();
  if (error.errno === EAGAIN || error.errno === EACCES) return false;
  throw new Error("its file system has no file locks (fcntl)", { cause: error });
}

const AF_UNIX = 1;
const SOCK_DGRAM = 2;
const SOCK_CLOEXEC = 0o2000000;
const MSG_DONTWAIT = 0x40;
const MSG_NOSIGNAL = 0x4000;
/** The longest path or name, with the zero byte before or after it. */
const ADDRESS_BYTES_MAX = 108;

const openSocket = libc.func("int socket(int domain, int type, int protocol)");
const sendTo = libc.func(
  "long sendto(int socket, const void *message, size_t length, int flags, const void *address, uint32_t address_length)",
);

/**
 * Sends datagrams to a Unix socket, which Node cannot. Linux only. Import this file only when it is needed, because it loads
 * koffi (see libc.ts).
 *
 * Sends one datagram without waiting. `address` is a path, or "@" and a name that has no file. Throws an Error with the system's
 * reason if the datagram is not taken at once.
 */
export function sendDatagram(address: string, content: string | Uint8Array): void {
  const message = typeof content === "string" ? Buffer.from(content) : content;
  const name = socketAddress(address);
  const socket = openSocket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0) as number;
  if (socket < 0) throw lastError();
  try {
    const sent = sendTo(socket, message, message.length, MSG_DONTWAIT | MSG_NOSIGNAL, name, name.length) as number;
    if (sent < 0) throw lastError();
  } finally {
    closeSync(socket);
  }
}

/**
 * The address as a `struct sockaddr_un`. A path ends with a zero byte; a name without a file does not, or that would be part
 * of it.
 */
export function socketAddress(address: string): Buffer {
  const isNamed = address.startsWith("@");
  const path = Buffer.from(isNamed ? `\0${address.slice(1)}` : `${address}\0`);
  if (path.length > ADDRESS_BYTES_MAX) throw new Error(`its address is longer than ${ADDRESS_BYTES_MAX - 1} bytes`);
  // In the machine's byte order.
  const family = new Uint8Array(Uint16Array.of(AF_UNIX).buffer);
  return Buffer.concat([family, path]);
}
