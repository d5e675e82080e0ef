/**
 * An append-only temporary file that begins in memory, so that a command with few keys needs no writable directory.
 * Values may be secrets, so the file is accessible only to its owner, and is unlinked before the first byte is written.
 * Nothing remains on disk, however the process exits.
 */
import { closeSync, readSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { openUnlinked } from "@quorate/host/system/unlinked-file";
import { CommandError } from "../command/errors.ts";
import { reasonOf } from "../command/go-formatting.ts";

export class SpillFile {
  sizeBytes = 0;
  #memoryBytes: number;
  /** Only the pages that have been written take memory. */
  #memory: Buffer | null = null;
  #descriptor: number | null = null;

  /** The file moves to the disk when it exceeds `memoryBytes`. Call `close` after use. */
  constructor(memoryBytes: number) {
    this.#memoryBytes = memoryBytes;
  }

  /** Copies the bytes. Throws CommandError if the disk cannot be written. */
  append(bytes: Uint8Array): void {
    if (this.sizeBytes + bytes.length <= this.#memoryBytes) {
      this.#memory ??= Buffer.allocUnsafeSlow(this.#memoryBytes);
      this.#memory.set(bytes, this.sizeBytes);
    } else {
      this.moveToDisk();
      this.#write(bytes, this.sizeBytes);
    }
    this.sizeBytes += bytes.length;
  }

  /** Throws like `append`. */
  moveToDisk(): void {
    if (this.#memory !== null) this.#write(this.#memory.subarray(0, this.sizeBytes), 0);
    this.#memory = null;
    this.#memoryBytes = 0;
  }

  /** Fills `block` from `position` on, and returns the number of bytes read. */
  read(block: Buffer, position: number): number {
    if (this.#memory !== null) return this.#memory.copy(block, 0, position, this.sizeBytes);

    return readSync(this.#descriptor!, block, 0, block.length, position);
  }

  close(): void {
    if (this.#descriptor !== null) closeSync(this.#descriptor);
    this.#descriptor = null;
    this.#memory = null;
  }

  #write(bytes: Uint8Array, position: number): void {
    try {
      this.#descriptor ??= openUnlinked(tmpdir());
      for (let at = 0; at < bytes.length;) {
        at += writeSync(this.#descriptor, bytes, at, bytes.length - at, position + at);
      }
    } catch (error) {
      const reason = reasonOf(error as NodeJS.ErrnoException);
      const cause = new Error("set the environment variable TMPDIR to use another directory");
      throw new CommandError(`so many keys need a temporary file in ${tmpdir()}: ${reason}`, { cause });
    }
  }
}
