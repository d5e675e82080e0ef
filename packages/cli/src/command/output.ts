/**
 * The standard output and error of a command. Writes are synchronous, so nothing is lost when the process exits.
 *
 * Servers (`serve`, `cluster up` and `gateway`) log to `process.stdout` and `process.stderr` instead, because a slow
 * reader must not block them.
 */
import { exitCommand } from "@quorate/host/system/process-exit";
import { CommandError } from "./errors.ts";

/**
 * What becomes of a command whose standard output cannot be written:
 * - "stop": it exits with 0 if the reader has left, as `head` does. Any other error, such as a full disk, fails it.
 * - "outlive-reader": it goes on if the reader has left, so that its exit code says what it has done. Any other error
 *   fails it.
 * - "finish": it goes on after any error, so that a change of several steps is not left half done.
 */
export type OutputPolicy = "stop" | "outlive-reader" | "finish";

class StandardOutput {
  policy: OutputPolicy = "stop";
  /** The first error of a write. Its code is "EPIPE" if the reader has left. */
  error: NodeJS.ErrnoException | null = null;

  write(data: string | Uint8Array): void {
    const error = writeFully(1, data);
    if (error === null) return;

    this.error ??= error;
    if (this.policy === "finish") return;
    if (error.code !== "EPIPE") throw new CommandError(`the output cannot be written: ${error.message}`);
    if (this.policy === "stop") exitCommand(0);
  }
}

/** The process has one. run.ts sets its policy. */
export const standardOutput: StandardOutput = new StandardOutput();

/** Writes to standard output unchanged. If that fails, exits, throws CommandError or returns, as the policy says. */
export function writeOut(data: string | Uint8Array): void {
  standardOutput.write(data);
}

/** Writes to standard error unchanged. An error is ignored, because there is nowhere to report it. */
export function writeErr(data: string | Uint8Array): void {
  writeFully(2, data);
}

function writeFully(descriptor: number, data: string | Uint8Array): NodeJS.ErrnoException | null {
  // Importing node:fs would load all of its lazy exports, which takes a tenth of the time of `quorate version`.
  const { writeSync } = process.getBuiltinModule("node:fs");
  const bytes = typeof data === "string" ? Buffer.from(data) : data;
  for (let at = 0; at < bytes.length;) {
    try {
      at += writeSync(descriptor, bytes, at);
    } catch (error) {
      // EAGAIN means that the pipe is in non-blocking mode, and full because its reader is slow.
      if ((error as NodeJS.ErrnoException).code !== "EAGAIN") return error as NodeJS.ErrnoException;
      sleepBriefly();
    }
  }
  return null;
}

const CELL: Int32Array = new Int32Array(new SharedArrayBuffer(4));

/** Blocks the thread for one millisecond while a pipe is not ready. */
export function sleepBriefly(): void {
  Atomics.wait(CELL, 0, 0, 1);
}
