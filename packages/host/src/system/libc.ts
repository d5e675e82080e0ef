/**
 * Calls the C library through `koffi`, for system calls that Node lacks. Import this file lazily: it costs 9 MB of
 * memory, and fails without koffi's native module, which is an optional dependency.
 *
 * The build bundles koffi's JavaScript, and the npm package depends only on the native modules for Linux. The package
 * `koffi` itself has an install script, over which pnpm fails and other package managers warn.
 */

import { closeSync } from "node:fs";
import { constants } from "node:os";
import { getSystemErrorMap, promisify } from "node:util";
import koffi, { type LibraryHandle } from "koffi";

export const libc: LibraryHandle = koffi.load(null);

/** Returns an Error for the last failed call, with the system's message and `errno`. */
function lastError(): NodeJS.ErrnoException {
  const errno = koffi.errno();
  const [, message = `error ${errno}`] = getSystemErrorMap().get(-errno) ?? [];
  return Object.assign(new Error(message), { errno });
}

const { EACCES, EAGAIN } = constants.errno;
/** The fcntl command that takes an open file description lock without blocking. */
const F_OFD_SETLK = 37;
const F_WRLCK = 1;
/** An upper bound on the size of `struct flock` on any architecture. */
const FLOCK_BYTES = 64;

const fcntl = libc.func("int fcntl(int descriptor, int command, ...)");

/**
 * Locks the whole file with Linux's fcntl until the file descriptor is closed. The descriptor must be writable. Returns
 * false if another open file description holds a lock.
 */
export function lockDescriptor(descriptor: number): boolean {
  // The lock type is the first field. Zeros in all other fields select the whole file.
  const request = new Int16Array(FLOCK_BYTES / 2);
  request[0] = F_WRLCK;
  if (fcntl(descriptor, F_OFD_SETLK, "void *", request) === 0) return true;
  const error = lastError();
  if (error.errno === EAGAIN || error.errno === EACCES) return false;
  throw new Error("its file system has no file locks (fcntl)", { cause: error });
}

const M_TRIM_THRESHOLD = -1;
const M_MMAP_THRESHOLD = -3;
const M_ARENA_MAX = -8;
/** glibc begins with this for both thresholds, and raises them as large blocks are freed. Setting one ends that. */
const THRESHOLD_BYTES = 128 * 1024;
/** The mmap threshold under load. As in glibc, the trim threshold is twice as high, and each arena may keep that much. */
const LOADED_THRESHOLD_BYTES = 4 * 1024 * 1024;

/** Controls when glibc returns free memory to the operating system. The constructor throws with another C library. */
export class Malloc {
  readonly #trim = libc.func("int malloc_trim(size_t padding)");
  readonly #mallopt = libc.func("int mallopt(int parameter, int value)");
  #isKept = true;

  /** Returns the free pages, from a thread of Node's pool. It misses those at the top of each thread's arena. */
  trim(): Promise<unknown> {
    return promisify(this.#trim.async)(0);
  }

  /** Like {@link trim}, on the calling thread. */
  trimNow(): void {
    this.#trim(0);
  }

  /** Switches between glibc's initial thresholds, with which arenas shrink as memory is freed, and those for load. */
  keepFreePages(isKept: boolean): void {
    if (isKept === this.#isKept) return;
    this.#isKept = isKept;
    this.#mallopt(M_MMAP_THRESHOLD, isKept ? LOADED_THRESHOLD_BYTES : THRESHOLD_BYTES);
    this.#mallopt(M_TRIM_THRESHOLD, isKept ? 2 * LOADED_THRESHOLD_BYTES : THRESHOLD_BYTES);
  }
}

/**
 * Makes malloc trade speed for address space. New threads share the arenas that exist, instead of reserving 64 MiB
 * each. A large block gets a mapping of its own, so that freeing it returns its address space.
 *
 * @throws Error if the C library lacks mallopt.
 */
export function makeMallocFrugal(): void {
  const mallopt = libc.func("int mallopt(int parameter, int value)");
  mallopt(M_ARENA_MAX, 1);
  mallopt(M_MMAP_THRESHOLD, THRESHOLD_BYTES);
}

const AF_UNIX = 1;
const SOCK_DGRAM = 2;
const SOCK_CLOEXEC = 0o2000000;
const SOCK_NONBLOCK = 0o4000;
const MSG_DONTWAIT = 0x40;
const MSG_NOSIGNAL = 0x4000;
/** The maximum length of a socket path or abstract name, including its zero byte. */
const ADDRESS_BYTES_MAX = 108;

/**
 * Returns a function that takes the next connection from a non-blocking listening socket. That function returns a
 * descriptor, which the caller owns, or null if the queue is empty or the call fails.
 *
 * @throws Error if the C library lacks accept4.
 */
export function connectionAcceptor(): (listening: number) => number | null {
  const accept = libc.func("int accept4(int socket, void *address, void *address_length, int flags)");
  return (listening) => {
    const descriptor = accept(listening, null, null, SOCK_CLOEXEC | SOCK_NONBLOCK) as number;
    return descriptor < 0 ? null : descriptor;
  };
}

const openSocket = libc.func("int socket(int domain, int type, int protocol)");
const sendTo = libc.func(
  "long sendto(int socket, const void *message, size_t length, int flags, const void *address, uint32_t address_length)",
);

/**
 * Sends one datagram to a Unix socket without blocking, which Node cannot do. Linux only. `address` is a path, or "@"
 * followed by an abstract socket name.
 *
 * @throws Error with the system's message if the datagram cannot be sent immediately.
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
 * Encodes the address as a `struct sockaddr_un`. A path ends with a zero byte. An abstract name does not, because the
 * byte would be part of the name.
 */
export function socketAddress(address: string): Buffer {
  const isNamed = address.startsWith("@");
  const path = Buffer.from(isNamed ? `\0${address.slice(1)}` : `${address}\0`);
  if (path.length > ADDRESS_BYTES_MAX) throw new Error(`its address is longer than ${ADDRESS_BYTES_MAX - 1} bytes`);
  // The address family is in native byte order.
  const family = new Uint8Array(Uint16Array.of(AF_UNIX).buffer);
  return Buffer.concat([family, path]);
}
