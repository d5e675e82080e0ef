/** The process's own environment, input and output, for commands that are typed. */
import { readSync, writeSync } from "node:fs";
import { isatty } from "node:tty";
import { CommandError, EXIT } from "../command-line/command-tree.ts";
import { escaped, losslessText } from "../command-line/go-formatting.ts";
import type { CommandIo } from "./session.ts";

interface TerminalOptions {
  /** What can be done about errors is told. Default: to people alone. */
  readonly showsHints?: boolean;
  /** Everything is printed as it is, also to a terminal, which may belong to a program: `docker exec -t`. Default: false. */
  readonly isExact?: boolean;
}

export function terminal({ isExact = false, showsHints = isatty(2) && !isExact }: TerminalOptions = {}): CommandIo {
  const [isOutShown, isErrShown] = [isatty(1) && !isExact, isatty(2) && !isExact];
  return {
    environment: process.env,
    // Opened by commands that read it alone: opening changes a pipe for all programs that have it, such as the script around.
    get stdin() {
      return process.stdin;
    },
    showsHints,
    isInteractive: isatty(0) && isOutShown && isErrShown,
    progress: {
      columns: isatty(2) ? process.stderr.columns : null,
      // Without escapes: a progress bar returns to the beginning of its line, which other text must not do.
      write: (text) => writeAll(2, Buffer.from(text)),
    },
    out: (bytes) => writeAll(1, isOutShown ? Buffer.from(escapeForTerminal(bytes)) : bytes),
    err: (text) => writeAll(2, Buffer.from(isErrShown ? escapeForTerminal(Buffer.from(text)) : text)),
    askPassword,
  };
}

/**
 * Writes before it returns, because the process may end at once. Whoever reads may have enough: then the process ends, but goes on
 * without a reader of its errors. Throws CommandError if the output cannot be written, to a full disk for example.
 */
function writeAll(descriptor: number, bytes: Uint8Array): void {
  for (let at = 0; at < bytes.length; ) {
    try {
      at += writeSync(descriptor, bytes, at);
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (descriptor === 2 && code !== "EAGAIN") return;
      if (code === "EPIPE") process.exit(0);
      // A pipe that is full; its reader is slow.
      if (code !== "EAGAIN") {
        throw new CommandError(EXIT.error, `the output cannot be written: ${(error as Error).message}`);
      }
      sleepBriefly();
    }
  }
}

/** The exit code of etcdctl after Ctrl-C. */
const INTERRUPTED = 255;

/**
 * Asks for a password. A person does not see what is typed, and is asked on standard error, because the output may go to a file. A
 * script pipes the password in and finds the question in the output, as from etcdctl. What follows its line stays in the pipe for
 * whoever reads next, be it another question or `txn`.
 *
 * Resolves with the line; the end of the input ends it, too. Rejects with CommandError after Ctrl-C.
 */
export async function askPassword(prompt: string): Promise<string> {
  const isTyped = isatty(0);
  report(isTyped, prompt);
  const password = isTyped ? await typedLine() : pipedLine();
  report(isTyped, "\n");
  if (password === null) throw new CommandError(INTERRUPTED, "");
  return password;
}

/** Null after Ctrl-C. What came at once with the line, as from a script that plays a person, is left for the next question. */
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

/** Reads byte by byte, because a pipe takes nothing back. */
function pipedLine(): string {
  const bytes: number[] = [];
  const byte = Buffer.alloc(1);
  for (;;) {
    try {
      if (readSync(0, byte) === 0 || byte[0] === 0x0a) return Buffer.from(bytes).toString().replace(/\r$/, "");
      bytes.push(byte[0]!);
    } catch (error) {
      // Nothing has come yet.
      if ((error as NodeJS.ErrnoException).code !== "EAGAIN") return "";
      sleepBriefly();
    }
  }
}

/** Where nobody reads the question, the answer may still come. */
function report(isTyped: boolean, text: string): void {
  try {
    writeSync(isTyped ? 2 : 1, text);
  } catch {}
}

/** Controls except for ends of lines and tabs, what reverses the order of the text behind it, and bytes that are no text. */
const UNSAFE_CHARACTERS = /[^\P{Cc}\n\t\r]|\r(?!\n)|[\u202a-\u202e\u2066-\u2069\udc80-\udcff]/gu;

/**
 * Text for a terminal. Stored bytes may be anything, and a terminal obeys control characters: they could clear it, or make it show
 * what is not there. They are shown as escapes, as `-w fields` does. Text stays as it is, in any script. Bytes that are no UTF-8 become
 * \xNN.
 */
export function escapeForTerminal(bytes: Uint8Array): string {
  return losslessText(bytes).replace(UNSAFE_CHARACTERS, (character) => escaped(character));
}

const CELL: Int32Array = new Int32Array(new SharedArrayBuffer(4));

/** Waits a millisecond for a pipe that is not ready, without a turn for other code: reading and writing here return when they are done. */
function sleepBriefly(): void {
  Atomics.wait(CELL, 0, 0, 1);
}
