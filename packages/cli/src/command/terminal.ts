/** Connects commands to the process's environment variables, stdin, stdout and stderr. */
import { fchmodSync, fstatSync, readSync, writeSync } from "node:fs";
import type { Readable } from "node:stream";
import { isatty } from "node:tty";
import type { MemoryWatch } from "../memory/memory-watch.ts";
import { CommandError } from "./errors.ts";
import { escaped, losslessText } from "./go-formatting.ts";
import { sleepBriefly, writeErr, writeOut } from "./output.ts";
import type { Screen } from "./progress-bar.ts";

/** A command's environment variables, input and output. Tests and the playground supply their own. */
export interface Terminal {
  readonly environment: NodeJS.ProcessEnv;
  readonly stdin: Readable;
  /** True if a person reads stderr. Error messages are then followed by hints. */
  readonly showsHints: boolean;
  /**
   * True if stdin, stdout and stderr are all a terminal. Notices are printed only in that case, because they would
   * disturb a script.
   */
  readonly isInteractive: boolean;
  /** True if stdout is a terminal that a person reads. Default: false. */
  readonly isOutShown?: boolean;
  /** Draws progress indicators on stderr. */
  readonly progress: Screen;
  /** Absent if the command does not own the process. */
  readonly memory?: MemoryWatch | undefined;
  /** Call before printing stored values. Makes a new file behind stdout private. Absent if stdout is not the process's. */
  keepOutPrivate?(): void;
  out(bytes: Uint8Array): void;
  err(text: string): void;
  askPassword(prompt: string): Promise<string>;
}

interface TerminalOptions {
  /** If true, errors are followed by hints. Default: only if stderr is a terminal. */
  readonly showsHints?: boolean;
  /**
   * If true, control characters in the output are never escaped, even for a terminal, because a program may be reading
   * that terminal (`docker exec -t`). Default: false.
   */
  readonly isExact?: boolean;
  /** If true, stdin or stdout may be a key file, which a password prompt must stay out of. Default: false. */
  readonly carriesKeyFile?: boolean;
}

export function terminal(options: TerminalOptions = {}): Terminal {
  const { isExact = false, showsHints = isatty(2) && !isExact, carriesKeyFile } = options;
  const [isOutShown, isErrShown] = [isatty(1) && !isExact, isatty(2) && !isExact];
  return {
    environment: process.env,
    // Open stdin lazily: opening a pipe changes its mode for all processes that share it, such as the calling script.
    // Spreading this object would open it.
    get stdin() {
      return process.stdin;
    },
    showsHints,
    isOutShown,
    isInteractive: isatty(0) && isOutShown && isErrShown,
    progress: {
      columns: isatty(2) ? process.stderr.columns : null,
      // Not escaped: a progress bar needs the carriage return, which is escaped in all other output.
      write: writeErr,
    },
    keepOutPrivate,
    out: (bytes) => writeOut(isOutShown ? escapeForTerminal(bytes) : bytes),
    err: (text) => writeErr(isErrShown ? escapeForTerminal(text) : text),
    askPassword: carriesKeyFile ? askPasswordWithoutStdout : askPassword,
  };
}

/**
 * A shell creates the file of `> FILE` readable by all. A file that existed before keeps its mode, which somebody has
 * chosen: it has content, or was truncated after its creation.
 */
function keepOutPrivate(): void {
  const file = fstatSync(1);
  const hasExisted = file.size > 0 || (file.birthtimeMs > 0 && file.birthtimeMs < file.mtimeMs);
  if (!file.isFile() || hasExisted) return;

  try {
    fchmodSync(1, file.mode & 0o700);
  } catch {
    // The file is another user's, or its file system has no modes.
  }
}

/** The exit code of etcdctl after Ctrl-C. */
const INTERRUPTED = 255;

/**
 * Prompts for a password. In a terminal, input is not echoed and the prompt goes to stderr, because stdout may be
 * redirected. If the password is piped in, the prompt goes to stdout, as with etcdctl. Input after the password line
 * stays in the pipe for the next reader, such as another prompt or `txn`.
 *
 * Resolves with the line, which may also end at EOF. Rejects with CommandError on Ctrl-C.
 */
export async function askPassword(prompt: string): Promise<string> {
  const isTyped = isatty(0);
  report(isTyped, prompt);
  const password = isTyped ? await typedLine() : pipedLine();
  report(isTyped, "\n");
  if (password === null) throw new CommandError("", { code: INTERRUPTED });
  return password;
}

/** Like {@link askPassword}, but a piped password gets no prompt. Rejects with CommandError if there is none. */
async function askPasswordWithoutStdout(prompt: string): Promise<string> {
  if (isatty(0)) return askPassword(prompt);

  const password = pipedLine();
  if (password === "") throw new CommandError("there is no terminal to ask for the password: set ETCDCTL_PASSWORD");
  return password;
}

/**
 * Reads one line from the terminal; null on Ctrl-C. Input that arrived together with the line, as from an expect
 * script, is kept for the next prompt.
 */
function typedLine(): Promise<string | null> {
  const { createInterface } = process.getBuiltinModule("node:readline");
  return new Promise((resolve) => {
    const lines = createInterface({ input: process.stdin, terminal: true });
    const typed: string[] = [];
    lines.on("line", (line) => {
      if (typed.push(line) === 1) setImmediate(() => lines.close());
    });
    lines.once("SIGINT", () => {
      resolve(null);
      lines.close();
    });
    lines.once("close", () => {
      const rest = [...typed.slice(1), lines.line].join("\n");
      if (rest !== "" && !process.stdin.readableEnded) process.stdin.unshift(Buffer.from(rest));
      resolve(typed[0] ?? "");
    });
  });
}

/** Reads one line from a pipe, byte by byte, because bytes cannot be pushed back into a pipe. */
function pipedLine(): string {
  const bytes: number[] = [];
  const byte = Buffer.alloc(1);
  for (;;) {
    try {
      if (readSync(0, byte) === 0 || byte[0] === 0x0a) return Buffer.from(bytes).toString().replace(/\r$/, "");
      bytes.push(byte[0]!);
    } catch (error) {
      // EAGAIN means that no input has arrived yet: wait and retry.
      if ((error as NodeJS.ErrnoException).code !== "EAGAIN") return "";
      sleepBriefly();
    }
  }
}

/** Writes a prompt and ignores write errors: the password may arrive even if nothing reads the prompt. */
function report(isTyped: boolean, text: string): void {
  try {
    writeSync(isTyped ? 2 : 1, text);
  } catch {}
}

/**
 * Matches control characters other than line endings and tabs, Unicode bidirectional controls, and bytes that are not
 * valid UTF-8.
 */
const UNSAFE_CHARACTERS = /[^\P{Cc}\n\t\r]|\r(?!\n)|[\u202a-\u202e\u2066-\u2069\udc80-\udcff]/gu;

/**
 * Escapes stored bytes for a terminal. Control characters could clear the screen or forge output, so they are shown as
 * escape sequences, as with `-w fields`. Printable text in any alphabet is unchanged. Bytes that are not valid UTF-8
 * become \xNN.
 */
export function escapeForTerminal(stored: Uint8Array | string): string {
  const bytes = typeof stored === "string" ? Buffer.from(stored) : stored;
  return losslessText(bytes).replace(UNSAFE_CHARACTERS, (character) => escaped(character));
}
