/**
 * WAL errors. Each names the file or directory. Corruption errors also give the byte offset. The operator can then
 * inspect the file, or replace the member's data with a copy from its peers.
 */
import { posix } from "node:path";
import { isNoSpace, throwIfBroken } from "@quorate/platform";

/** The WAL is corrupt in a way that a crash cannot explain. Nothing was changed on disk. */
export class WalCorruptError extends Error {
  readonly kind = "WalCorrupt";
  readonly file: string;
  /** The byte offset in `file` of the corrupt batch or sector. */
  readonly offset: number;
  readonly reason: string;

  constructor(file: string, offset: number, reason: string) {
    super(`log is corrupt: ${file} at offset ${offset}: ${reason}`);
    this.name = "WalCorruptError";
    this.file = file;
    this.offset = offset;
    this.reason = reason;
  }
}

/** The WAL has an unsupported format version. */
export class WalVersionError extends Error {
  readonly kind = "WalVersion";
  readonly file: string;

  constructor(file: string, found: string, expected: string) {
    super(`log has format version ${found}, this program reads version ${expected}: ${file}`);
    this.name = "WalVersionError";
    this.file = file;
  }
}

/** The directory holds no segment: there is nothing to open. */
export class WalMissingError extends Error {
  readonly kind = "WalMissing";

  constructor(directory: string) {
    super(`no log in ${directory}`);
    this.name = "WalMissingError";
  }
}

/** The directory already contains a WAL, which a new one would hide. */
export class WalExistsError extends Error {
  readonly kind = "WalExists";

  constructor(directory: string) {
    super(`a WAL already exists in ${directory}`);
    this.name = "WalExistsError";
  }
}

/** The WAL starts after the newest usable snapshot, so the entries in between are lost. */
export class WalSnapshotMissingError extends Error {
  readonly kind = "WalSnapshotMissing";

  constructor(directory: string, usableIndex: number, firstIndex: number) {
    super(
      `log in ${directory} continues from index ${firstIndex}, but the newest usable snapshot is at index ${usableIndex}`,
    );
    this.name = "WalSnapshotMissingError";
  }
}

/** An argument exceeds the WAL's size limit. Nothing was written, and the WAL remains usable. */
export class WalTooLargeError extends Error {
  readonly kind = "WalTooLarge";
  readonly limitBytes: number;

  constructor(what: string, sizeBytes: number, limitBytes: number) {
    super(`cannot log ${what} of ${sizeBytes} bytes: the limit is ${limitBytes}`);
    this.name = "WalTooLargeError";
    this.limitBytes = limitBytes;
  }
}

/** The disk is full. All acknowledged data is safe, but the WAL must be reopened before the next save. */
export class WalNoSpaceError extends Error {
  readonly kind = "WalNoSpace";
  readonly file: string;

  /** `neededBytes` is the space that a new WAL needs. It is omitted when the required space is unknown. */
  constructor(operation: string, file: string, cause: unknown, neededBytes?: number) {
    const directory = posix.dirname(file);
    const need = neededBytes === undefined ? "" : `, which needs ${Math.ceil(neededBytes / 1024 ** 2)} MiB`;
    super(`no space left in ${directory} for the log${need}: cannot ${operation} ${posix.basename(file)}`, { cause });
    this.name = "WalNoSpaceError";
    this.file = file;
  }
}

/**
 * A disk operation failed. After a failed write or fsync, the kernel may mark pages clean that never reached the disk,
 * so a retry proves nothing: the WAL is unusable and the process must exit.
 */
export class WalIoError extends Error {
  readonly kind = "WalIo";
  readonly file: string;

  constructor(operation: string, file: string, cause: unknown) {
    super(`log cannot ${operation} ${file}: ${cause instanceof Error ? cause.message : String(cause)}`, { cause });
    this.name = "WalIoError";
    this.file = file;
  }
}

/** Converts an operating system error to a WAL error. Rethrows a BrokenInvariant. */
export function diskError(
  operation: string,
  file: string,
  cause: unknown,
  neededBytes?: number,
): WalNoSpaceError | WalIoError {
  throwIfBroken(cause);
  return isNoSpace(cause)
    ? new WalNoSpaceError(operation, file, cause, neededBytes)
    : new WalIoError(operation, file, cause);
}
