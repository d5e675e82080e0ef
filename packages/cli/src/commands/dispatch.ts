/** Finds the row of table.ts that the arguments of the process name, and starts it. */

import { COMPLETION_REQUEST } from "../command/command.ts";
import type { Context } from "./starters.ts";
import { COMMANDS, guesses, listingsOf, SHORT_COMMANDS } from "./table.ts";

const FLAGS_AS_COMMANDS: ReadonlyMap<string, string> = new Map([
  ["--version", "version"],
  ["--help", "help"],
  ["-h", "help"],
]);

/** Resolves with the exit code. `words` are all arguments of the process. */
export async function dispatch(words: string[], programName: Context["programName"]): Promise<number> {
  try {
    return await startRow(words, programName);
  } catch (error) {
    // Outside a command, only the output of a help page can fail. The bundle of `ctl` has a CommandError of its own.
    if ((error as { kind?: unknown }).kind !== "Command") throw error;

    (await import("../command/lines.ts")).printWarning(`Error: ${(error as Error).message}`);
    return 1;
  }
}

async function startRow(words: string[], programName: Context["programName"]): Promise<number> {
  const [first = "help", ...args] = await withRowFirst(words, programName);
  if (first === COMPLETION_REQUEST) return completeFirstWord(args);

  if (process.platform === "win32" && (await import("./windows-restrictions.ts")).refusesOnWindows(first, args))
    return 1;

  const name = FLAGS_AS_COMMANDS.get(first) ?? first;
  const row = COMMANDS.find((each) => each.name === name);
  if (row === undefined) return (await import("./unknown-command.ts")).refuseUnknownCommand(guesses(), first, args[0]);

  const isUnwatched = args[0] === COMPLETION_REQUEST || row.isUnwatched?.(args);
  const memory = isUnwatched ? undefined : (await import("../memory/own-process.ts")).watchOwnMemory();
  const isImplied = args.length === words.length;
  return row.start(args, { programName, memory, isImplied });
}

/** Most first words are commands of `ctl`, so that completes them, with the rows of the table in place of its other commands. */
async function completeFirstWord(args: readonly string[]): Promise<number> {
  const listed = COMMANDS.map((row) => ({
    name: row.name,
    summary: listingsOf(row)
      .map(({ summary }) => summary)
      .join("; "),
  }));
  const topLevel = {
    rows: listed.filter(({ summary }) => summary !== ""),
    shortCommands: SHORT_COMMANDS.map(({ name }) => name),
  };
  return (await import("./ctl/ctl.ts")).startCtl([COMPLETION_REQUEST, ...args], { path: "quorate", topLevel });
}

/** Returns the arguments with the name of their row at the front, if they have one. */
async function withRowFirst(words: string[], programName: Context["programName"]): Promise<string[]> {
  if (programName === "etcdctl") return ["ctl", ...words];
  if (programName === "etcd" && (words[0] ?? "-").startsWith("-")) return ["serve", ...words];
  if (words[0] !== COMPLETION_REQUEST) return expandShortcuts(await commandFirst(words));

  // Each command supplies its own completions. The last word is still being typed, so it stays last.
  const typed = words.slice(1);
  const finished = await commandFirst(typed.slice(0, -1));
  const [name = "", ...rest] = expandShortcuts([...finished, ...typed.slice(-1)]);
  const isTopLevel = rest.length === 0 || name.startsWith("-") || ["version", "help"].includes(name);
  return isTopLevel ? words : [name, COMPLETION_REQUEST, ...rest];
}

/** Moves the command before any global flags. The flag parser is loaded only if there may be some. */
async function commandFirst(words: string[]): Promise<string[]> {
  const commandWord = words[0] === "cluster" ? words[1] : words[0];
  if (!commandWord?.startsWith("-")) return words;

  return (await import("./leading-flags.ts")).withCommandFirst(words);
}

function expandShortcuts(words: string[]): string[] {
  const [first = "", second = ""] = words;
  // The `etcd` wrapper runs `quorate serve` with its arguments, so `etcd gateway` arrives as `serve gateway`.
  if (first === "serve" && ["gateway", "grpc-proxy"].includes(second)) return words.slice(1);

  // Commands that operate on a snapshot file belong to `quorate utl`, not to `quorate ctl`.
  const isOffline = first === "snapshot" && ["restore", "status"].includes(second);
  return SHORT_COMMANDS.some(({ name }) => name === first) && !isOffline ? ["ctl", ...words] : words;
}
