/** The interface through which the readers get the files of a plan. The server implements it for real destinations. */
import type { BboltSource } from "@quorate/bbolt";

/** A file in a destination. */
export interface FileAddress {
  /** The destination: an absolute path, or s3://BUCKET/PREFIX. */
  readonly place: string;
  readonly name: string;
}

/**
 * Why a file cannot be used. "missing" and "corrupt" are facts about the file. "unreadable" says nothing about it: the
 * credentials, the network, the private key or this machine's disk is at fault, and another attempt may succeed.
 */
export type FileFault = "missing" | "corrupt" | "unreadable";

export class UnusableFileError extends Error {
  readonly kind = "UnusableFile";
  readonly file: FileAddress;
  readonly fault: FileFault;
  /** A clause for the user that calls the file "it", such as "it is truncated". */
  readonly reason: string;

  constructor(file: FileAddress, fault: FileFault, reason: string, options?: ErrorOptions) {
    super(`${file.name} cannot be read: ${reason}`, options);
    this.name = "UnusableFileError";
    this.file = file;
    this.fault = fault;
    this.reason = reason;
  }
}

/** Fetches, decrypts and verifies files. Both methods fail only with {@link UnusableFileError}. */
export interface BackupFiles {
  /** Opens a full backup, which stays readable until the owner of this object closes it. */
  open(backup: FileAddress): Promise<BboltSource>;
  /**
   * Yields, in order, a function for each increment that returns its body. It may fetch ahead, but fails only when the
   * turn of an unusable increment has come.
   */
  load(increments: readonly (FileAddress & { readonly sizeBytes: number })[]): AsyncIterable<() => Buffer>;
}
