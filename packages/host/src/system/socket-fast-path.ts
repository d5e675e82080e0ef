/**
 * Reads and writes a TCP or Unix socket with less work than Node's stream layer does. This matters when each
 * read holds a single request (bench/put.ts, 1000 connections). Node then allocates 64 KiB and an ArrayBuffer for every
 * read, and a request object and a tick for every write.
 *
 * Node has the option `onread` for this, but only for sockets that it dials, and none for writing. So both shortcuts use
 * private properties, which the tests beside this file find in the Node that we pin. A later Node may lack them. That must
 * not stop a member, so it warns once and uses its sockets as usual. Their events, backpressure and closing are the same.
 */
import { writeSync } from "node:fs";
import type { Socket } from "node:net";
import { NO_BYTES } from "@quorate/platform";

/** The private properties of a socket that this module uses. */
interface SocketInternals {
  readonly _handle?: { readonly fd?: number; useUserBuffer?(buffer: Uint8Array): void } | null;
  [key: symbol]: unknown;
}

/** The size of a read, which is the same as Node's. */
const READ_BYTES = 65_536;

/** Reads all sockets of one thread through one buffer, which stays in the CPU's cache. */
export class SharedReadBuffer {
  #buffer: Buffer = NO_BYTES;
  #hasWarned = false;

  /**
   * Makes `socket` read through this buffer, as the `onread` option does for an outgoing connection. Its bytes then go
   * to `reader`, which borrows each chunk until it returns. Only the bytes that arrive while the socket is paused are
   * emitted as "data", in their order. Returns false if this Node version does not allow it; all bytes are then emitted.
   *
   * The reader of a TLS socket must copy a chunk before it does anything else. Using another TLS socket can make Node
   * read that socket synchronously, which would overwrite the chunk.
   */
  attach(socket: Socket, reader: { receive(chunk: Buffer): void }): boolean {
    const internals = socket as unknown as SocketInternals;
    const symbols = Object.getOwnPropertySymbols(socket);
    const bufferKey = symbols.find(({ description }) => description === "kBuffer");
    const callbackKey = symbols.find(({ description }) => description === "kBufferCb");
    const handle = internals._handle;
    // A socket that has closed has no handle.
    if (!handle) return false;
    if (bufferKey === undefined || callbackKey === undefined || handle.useUserBuffer === undefined) {
      if (!this.#hasWarned) process.emitWarning(`Quorate reads its sockets more slowly on Node ${process.version}`);
      this.#hasWarned = true;
      return false;
    }

    if (this.#buffer.length === 0) this.#buffer = Buffer.allocUnsafeSlow(READ_BYTES);
    internals[bufferKey] = this.#buffer;
    internals[callbackKey] = (sizeBytes: number): boolean => {
      const chunk = this.#buffer.subarray(0, sizeBytes);
      // A paused socket buffers the chunk, and stops reading when `push` returns false.
      if (socket.readableFlowing !== true || socket.readableLength > 0) return socket.push(Buffer.from(chunk));
      reader.receive(chunk);
      return true;
    };
    handle.useUserBuffer(this.#buffer);
    return true;
  }
}

/**
 * Returns a function that passes `bytes[0, sizeBytes)` of a plaintext socket straight to the kernel, and returns how
 * many of them the kernel took. It never blocks, because sockets are non-blocking. It takes nothing while the socket
 * has writes queued, or if the write fails. The caller passes the rest to `socket.write`, which waits or reports the
 * error. The bytes do not count in `socket.bytesWritten`.
 */
export function directWriter(socket: Socket): (bytes: Uint8Array, sizeBytes: number) => number {
  const descriptor = (socket as unknown as SocketInternals)._handle?.fd ?? -1;
  return (bytes, sizeBytes) => {
    // A destroyed socket is not writable. That check is essential, because its descriptor may belong to another file.
    if (descriptor < 0 || !socket.writable || socket.writableLength > 0) return 0;
    try {
      return writeSync(descriptor, bytes, 0, sizeBytes);
    } catch {
      return 0;
    }
  };
}
