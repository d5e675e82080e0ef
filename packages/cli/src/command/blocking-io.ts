/** Synchronous I/O on the standard streams, which may be pipes in non-blocking mode. */
import { writeSync } from "node:fs";
import { exitCommand } from "@quorate/host/system/process-exit";
import { CommandError } from "./errors.ts";

/**
 * Writes synchronously, because the process may exit right afterwards. If the reader of stdout has closed the pipe, the
 * process exits, unless it `outlivesReader`; write errors on stderr are ignored. Throws CommandError if stdout cannot
 * be written, for example on a full disk.
 */
export function writeAll(descriptor: number, bytes: Uint8Array, outlivesReader = false): void {
  for (let at = 0; at < bytes.length;) {
    try {
      at += writeSync(descriptor, bytes, at);
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (descriptor === 2 && code !== "EAGAIN") return;
      if (code === "EPIPE" && outlivesReader) return;
      if (code === "EPIPE") exitCommand(0);
      // EAGAIN means that the pipe is full because its reader is slow: wait and retry.
      if (code !== "EAGAIN") {
        throw new CommandError(`the output cannot be written: ${(error as Error).message}`);
      }
      sleepBriefly();
    }
  }
}

const CELL: Int32Array = new Int32Array(new SharedArrayBuffer(4));

/**
 * Blocks the thread for one millisecond while a pipe is not ready. It does not yield to the event loop, because I/O
 * here is synchronous.
 */
export function sleepBriefly(): void {
  Atomics.wait(CELL, 0, 0, 1);
}
