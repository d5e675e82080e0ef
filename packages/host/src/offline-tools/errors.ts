/**
 * The errors and the log output of `quorate utl`. The command prints an error's message on one line and exits with code
 * 1.
 */

import { isCorruption, type MemberPaths } from "@quorate/lifecycle";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import type { Log } from "@quorate/platform";
import { formatAdvice, salvageAdvice } from "../data-directory/salvage-advice.ts";
import { ZapLog } from "../log/zap-log.ts";
import { MachineClock } from "../system/clock.ts";
import { isSystemError } from "../system/file-lookup.ts";

/** An etcd is running on the directory. */
export class EtcdRunningError extends RefusedError {}

/** A file was read, and its bytes are wrong: it is truncated or modified. */
export class CorruptFileError extends RefusedError {}

/** The snapshot's digest is missing or wrong. The message is etcd's. */
export class DigestError extends Error {
  readonly kind = "Digest";
}

/** The snapshot violates its file format. The message has the same prefix as etcdutl's. */
export class IntegrityError extends Error {
  readonly kind = "Integrity";
}

/** A file operation failed. The message is worded as in etcd's tools: "open /a: no such file or directory". */
export class FileError extends Error {
  readonly kind = "File";
  /** The errno name, such as "ENOENT". */
  readonly code: string;

  constructor(operation: string, path: string, cause: unknown) {
    const { message, code } = cause as { message: string; code?: string };
    // Node's message is "ENOENT: no such file or directory, open '/a'".
    const reason = /^[A-Z0-9_]+: (.*?), \w+/.exec(message)?.[1] ?? message;
    super(`${operation} ${path}: ${reason}`, { cause });
    this.name = "FileError";
    this.code = code ?? "";
  }
}

/** Runs `action`, and rethrows a system error as a {@link FileError}. */
export function withFile<Result>(operation: string, path: string, action: () => Result): Result {
  try {
    return action();
  } catch (error) {
    if (!isSystemError(error)) throw error;
    throw new FileError(operation, path, error);
  }
}

/** Runs `action`, and converts a system error into a {@link RefusedError} with Node's message. */
export function withSystemErrors<Result>(action: () => Promise<Result>): Promise<Result> {
  return action().catch((error: Error) => {
    throw isSystemError(error) ? new RefusedError(error.message, { cause: error }) : error;
  });
}

/**
 * Runs `action`. If it fails because the member's files are corrupt, rejects with a {@link RefusedError} that explains
 * how to salvage them.
 */
export function withSalvageAdvice<Result>(paths: MemberPaths, action: () => Promise<Result>): Promise<Result> {
  return action().catch((error: Error) => {
    const advice = isCorruption(error) || isCorruption(error.cause) ? salvageAdvice(paths) : formatAdvice(error, paths);
    throw advice === null ? error : new RefusedError(`${error.message}; ${advice}`, { cause: error });
  });
}

/** Creates the logger of `quorate utl`, in the console format that etcdutl writes to standard error. */
export function consoleLog(write: (line: string) => void): Log {
  return new ZapLog({ level: "info", format: "console", clock: new MachineClock(), write });
}
