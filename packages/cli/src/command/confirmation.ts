/** The question that a command asks after it has printed its plan, and before it changes a cluster or its keys. */
import { CommandError, EXIT, UsageError } from "./errors.ts";
import type { Flag } from "./flags.ts";
import { type FlagValues, flag } from "./flags.ts";

export const DRY_RUN_FLAG: Flag = { name: "dry-run", type: "bool", help: "Show the plan without changing anything." };
export const YES_FLAG: Flag = { name: "yes", type: "bool", short: "y", help: "Do not ask for confirmation." };

/** The same two flags, in the wording of etcdctl's help pages. */
export const CONFIRMATION_FLAGS: readonly Flag[] = [
  flag("dry-run", "bool", "show the plan, and do nothing", "false"),
  flag("yes", "bool", "do not ask", "false", "y"),
];

/** `noun` is what the plan compares, such as "key". */
export function exitCodeFlag(noun: string): Flag {
  return flag("exit-code", "bool", `with --dry-run: exit with ${EXIT.drift} if any ${noun} differs`, "false");
}

/** Throws UsageError if --exit-code comes without --dry-run. */
export function checkPlanFlags(values: FlagValues): void {
  if (values.isTrue("exit-code") && !values.isTrue("dry-run")) throw new UsageError("--exit-code needs --dry-run");
}

/**
 * Resolves with true if the user confirms the plan or has given --yes, and with false for --dry-run. The question goes to
 * standard error, because a program may read standard output. Rejects with CommandError if the user declines, and with
 * UsageError if there is no terminal to ask at.
 */
export async function confirmPlan(
  values: FlagValues,
  io: { readonly stdin: NodeJS.ReadableStream } = process,
): Promise<boolean> {
  if (values.isTrue("dry-run")) return false;
  if (values.isTrue("yes")) return true;

  if ((io.stdin as NodeJS.ReadStream).isTTY !== true) {
    throw new UsageError("there is no terminal to ask at: --yes goes on without asking", { code: EXIT.error });
  }
  if (!(await ask(io.stdin, process.stderr))) throw new CommandError("nothing was changed");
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
