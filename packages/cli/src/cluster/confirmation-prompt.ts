/** What the commands that change a cluster or its keys have in common: each shows its plan first, and asks before it begins. */
import { CommandError, EXIT } from "../command-line/command-tree.ts";
import { type Flag, flag } from "../command-line/flags.ts";
import type { Session } from "../ctl/session.ts";
import { type OptionTable, type OptionValues, UsageError } from "./option-parser.ts";

export const CONFIRMATION_OPTIONS: OptionTable = {
  "dry-run": { type: "boolean", help: "Show the plan without changing anything." },
  yes: { type: "boolean", short: "y", help: "Do not ask for confirmation." },
};

/** The same, for commands that have a session. */
export const CONFIRMATION_FLAGS: readonly Flag[] = [
  flag("dry-run", "bool", "show the plan, and do nothing", "false"),
  flag("yes", "bool", "do not ask", "false", "y"),
];

const NO_TERMINAL = "there is no terminal to ask at: --yes goes on without";

/** The command does not do what was asked, or not all of it. The message is printed, and the process exits with 1. */
export class CommandFailure extends Error {
  readonly kind = "Refusal";
}

/** Throws an error about files or flags as a {@link CommandFailure} with the same message. A TypeError is a bug, and keeps its stack. */
export function throwAsFailure(error: Error): never {
  const isKept = error instanceof UsageError || error instanceof CommandFailure || error instanceof TypeError;
  throw isKept ? error : new CommandFailure(error.message, { cause: error });
}

export function printLine(text: string): void {
  process.stdout.write(`${text}\n`);
}

/** Resolves when all that was said is written, or its reader is gone. The process's exit drops what a slow reader has not taken. */
export function flushOutput(): Promise<void> {
  if (process.stdout.writableLength === 0) return Promise.resolve();
  return new Promise((resolve) => void process.stdout.on("error", () => resolve()).write("", () => resolve()));
}

/** Lines of a plan, numbered. */
export function stepsText(steps: readonly string[]): string {
  return steps.map((step, i) => `  ${i + 1}. ${step}`).join("\n");
}

/**
 * Call when the plan has been shown. Resolves with false for --dry-run. Rejects with {@link CommandFailure} if the answer is no, and with
 * {@link UsageError} if there is neither --yes nor a terminal to ask at.
 */
export async function confirmPlan(values: OptionValues): Promise<boolean> {
  if (values["dry-run"] === true) return false;
  if (values.yes === true) return true;
  if (process.stdin.isTTY !== true) throw new UsageError(NO_TERMINAL);
  await ask(process.stdin, process.stdout);
  return true;
}

/**
 * {@link confirmPlan} for a command with {@link CONFIRMATION_FLAGS}. It asks on standard error, because the output may go to a program, and
 * rejects with CommandError if there is no terminal.
 */
export async function confirmInSession({ values, io: surroundings }: Pick<Session, "values" | "io">): Promise<boolean> {
  if (values.isTrue("dry-run")) return false;
  if (values.isTrue("yes")) return true;
  const { stdin } = surroundings;
  if ((stdin as NodeJS.ReadStream).isTTY !== true) throw new CommandError(EXIT.error, NO_TERMINAL);
  await ask(stdin, process.stderr);
  return true;
}

/** Rejects with {@link CommandFailure} unless the answer is yes. */
async function ask(input: NodeJS.ReadableStream, output: NodeJS.WritableStream): Promise<void> {
  // Only here: completing a command in a shell loads this file, too.
  const { createInterface } = await import("node:readline/promises");
  const terminal = createInterface({ input, output });
  try {
    const closed = new Promise<string>((resolve) => terminal.once("close", () => resolve("")));
    const answer = await Promise.race([terminal.question("Go on? [y/N] ").catch(() => ""), closed]);
    if (!/^y(es)?$/i.test(answer.trim())) throw new CommandFailure("nothing was changed");
  } finally {
    terminal.close();
  }
}

export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
