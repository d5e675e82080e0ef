/** The file that `import` and `access apply` read, and its errors. A `path` of null is standard input. */
import { createReadStream } from "node:fs";
import { KeyFileError } from "@quorate/key-files/key-file";
import { throwIfBroken } from "@quorate/platform";
import { printable } from "@quorate/platform/terminal-text";
import { CommandError, EXIT, UsageError } from "../command/errors.ts";
import { reasonOf } from "../command/go-formatting.ts";
import type { CommandIo } from "../session/session.ts";

/** Throws UsageError with `usage` if the input would have to be typed. */
export function openInput(io: CommandIo, path: string | null, usage: string): AsyncIterable<Uint8Array> {
  if (path !== null) return createReadStream(path);
  if ((io.stdin as NodeJS.ReadStream).isTTY === true) throw new UsageError(usage);
  return io.stdin as AsyncIterable<Uint8Array>;
}

/** Returns a CommandError for an invalid or unreadable file, and any other error as it is. */
export function explainReadError(path: string | null, error: unknown): unknown {
  throwIfBroken(error);
  if (error instanceof KeyFileError) return inputError(path, error.line, error.message);

  const cause = error as NodeJS.ErrnoException;
  return cause.syscall === undefined ? error : inputError(path, null, reasonOf(cause));
}

export function inputError(path: string | null, line: number | null, clause: string, hint?: string): CommandError {
  const place = `${path ?? "the input"}${line === null ? "" : `, line ${line}`}`;
  return new CommandError(printable(`${place}: ${clause}`), { code: EXIT.badInput, hint });
}
