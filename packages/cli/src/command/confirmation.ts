/**
 * The confirmation prompt and output helpers of commands that change a cluster or its keys. Each such command prints
 * its plan and asks before it starts. Any text may come from the cluster, so all output and failures are escaped here.
 */

import type { Session } from "../session/session.ts";
import { CommandError, UsageError } from "./errors.ts";
import { type Flag, flag } from "./flags.ts";
import type { Lines } from "./lines.ts";
import { printableLines } from "./lines.ts";
import type { OptionTable, OptionValues } from "./option-parser.ts";

export const CONFIRMATION_OPTIONS: OptionTable = {
  "dry-run": { type: "boolean", help: "Show the plan without changing anything." },
  yes: { type: "boolean", short: "y", help: "Do not ask for confirmation." },
};

/** The flags --dry-run and --yes, for commands that use the flag parser of `quorate ctl`. */
export const CONFIRMATION_FLAGS: readonly Flag[] = [
  flag("dry-run", "bool", "show the plan, and do nothing", "false"),
  flag("yes", "bool", "do not ask", "false", "y"),
];

const DECLINED = "nothing was changed";
const NO_TERMINAL = "there is no terminal to ask at: --yes goes on without asking";

export function printLine(lines: Lines): void {
  process.stdout.write(`${printableLines(lines)}\n`);
}

/**
 * Lets the command go on if standard output cannot be written, so that a change of several steps is not left half done.
 * Returns a function that flushes the output, and resolves with the first write error, or with null. A reader that closes
 * the pipe, as `head` does, causes no error.
 */
export function outliveOutput(): () => Promise<Error | null> {
  let failure: Error | null = null;
  process.stdout.on("error", (error: NodeJS.ErrnoException) => {
    if (error.code !== "EPIPE") failure ??= error;
  });
  return async () => {
    await flushOutput();
    // A failed write to a file is reported only after the pending promises have run.
    await new Promise(setImmediate);
    return failure;
  };
}

/**
 * Resolves when standard output is flushed or its reader has closed it. Exiting earlier would drop output that a slow
 * reader has not consumed.
 */
export function flushOutput(): Promise<void> {
  if (process.stdout.writableLength === 0) return Promise.resolve();
  return new Promise((resolve) => void process.stdout.on("error", () => resolve()).write("", () => resolve()));
}

/** Formats the steps of a plan as a numbered list. */
export function stepLines(steps: readonly string[]): string[] {
  return steps.map((step, i) => `  ${i + 1}. ${step}`);
}

/**
 * Asks the user to confirm the plan that was just printed. Resolves with false for --dry-run. Rejects with
 * {@link CommandError} if the user declines, and with {@link UsageError} if there is neither --yes nor a terminal.
 */
export async function confirmPlan(values: OptionValues): Promise<boolean> {
  if (values["dry-run"] === true) return false;
  if (values.yes === true) return true;
  if (process.stdin.isTTY !== true) throw new UsageError(NO_TERMINAL);
  if (!(await ask(process.stdin, process.stdout))) throw new CommandError(DECLINED);
  return true;
}

/**
 * Like {@link confirmPlan}, for a command with {@link CONFIRMATION_FLAGS}. Prompts on standard error, because standard
 * output may be piped to a program. Rejects with CommandError if the user declines, or there is no terminal.
 */
export async function confirmInSession({ values, io }: Pick<Session, "values" | "io">): Promise<boolean> {
  if (values.isTrue("dry-run")) return false;
  if (values.isTrue("yes")) return true;
  const { stdin } = io;
  if ((stdin as NodeJS.ReadStream).isTTY !== true) throw new CommandError(NO_TERMINAL);
  if (!(await ask(stdin, process.stderr))) throw new CommandError(DECLINED);
  return true;
}

/** Prompts the user, and resolves with true if the answer is yes. */
async function ask(input: NodeJS.ReadableStream, output: NodeJS.WritableStream): Promise<boolean> {
  // Imported lazily, because shell completion imports this file.
  const { createInterface } = await import("node:readline/promises");
  const terminal = createInterface({ input, output });
  try {
    const closed = new Promise<string>((resolve) => {
      terminal.once("close", () => resolve(""));
      // A question that cannot be shown counts as declined.
      output.once("error", () => resolve(""));
    });
    const answer = await Promise.race([terminal.question("Go on? [y/N] ").catch(() => ""), closed]);
    return /^y(es)?$/i.test(answer.trim());
  } finally {
    terminal.close();
  }
}

export { setTimeout as sleep } from "node:timers/promises";
