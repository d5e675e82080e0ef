/**
 * Lists the commands with their flags, defaults and exit codes, one per line, taken from the help pages and from a few
 * sample runs.
 */
import { Readable } from "node:stream";
import { helpPageOf } from "../../packages/cli/src/command/option-parser.ts";
import { terminal } from "../../packages/cli/src/command/terminal.ts";
import { runAdminCommand } from "../../packages/cli/src/commands/admin-commands.ts";
import { COMMANDS } from "../../packages/cli/src/commands/cluster/cluster.ts";
import { ctl } from "../../packages/cli/src/commands/ctl/ctl.ts";
import { ADMIN_COMMANDS, SUBCOMMANDS } from "../../packages/cli/src/commands/table.ts";
import { utl } from "../../packages/cli/src/commands/utl/utl.ts";
import type { CommandIo } from "../../packages/cli/src/session/session.ts";
import { runQuorate } from "../harness/processes.ts";

/** Invocations that exit immediately and have no side effects. */
const RUNS: readonly (readonly string[])[] = [
  ["help"],
  ["nonsense"],
  ["serve", "--nonsense"],
  ["serve", "--print-config"],
  ["serve", "--print-config", "--election-timeout=1"],
  ["cluster", "nonsense"],
  ["cluster", "up", "--members=0"],
];

type Program = (args: readonly string[], surroundings: CommandIo) => Promise<number>;

/** The commands that run in this process, by their first word. Each is asked for its pages of help one by one. */
const PROGRAMS: Readonly<Record<string, Program>> = {
  utl: (args, { err }) => utl(args, { stdout: err, stderr: err }),
  ctl: (args, surroundings) => ctl(args, "quorate ctl", surroundings),
  ...Object.fromEntries(
    ADMIN_COMMANDS.map((name): [string, Program] => [name, (args, given) => runAdminCommand(name, args, given)]),
  ),
};

/** The pages of help of the other commands, by their words. flags.ts has the flags of `serve`. */
async function otherPages(): Promise<(readonly [words: string, page: string])[]> {
  const ofCluster = Object.entries(COMMANDS).map(
    async ([name, { load }]) => [`cluster ${name}`, helpPageOf(await load())] as const,
  );
  const isListedElsewhere = (first: string): boolean => first in PROGRAMS || first === "cluster" || first === "serve";
  const others = SUBCOMMANDS.filter(([words]) => !isListedElsewhere(words.split(" ")[0]!)).map(
    async ([words]) => [words, (await runQuorate([...words.split(" "), "--help"])).stdout] as const,
  );
  return Promise.all([...ofCluster, ...others]);
}

/** Invocations of `quorate utl` that exit immediately and have no side effects. */
const UTL_RUNS: readonly (readonly string[])[] = [
  ["snapshot"],
  ["nonsense"],
  ["hashkv", "--nonsense"],
  ["hashkv", "/dev/null/nowhere"],
];

export async function commands(): Promise<string[]> {
  const runs = RUNS.map(async (args) => `exit code ${(await runQuorate(args)).code}: quorate ${args.join(" ")}`);
  const pages = (await otherPages()).map(([words, page]) => [`quorate ${words}`, ...flagsOn(page, `quorate ${words}`)]);
  const utlRuns = UTL_RUNS.map(
    async (args) => `exit code ${(await outputOf(PROGRAMS.utl!, args)).code}: quorate utl ${args.join(" ")}`,
  );
  const trees = Object.keys(PROGRAMS).map((name) => flagsBelow(name, []));
  const ctlOptions = flagsOn((await outputOf(PROGRAMS.ctl!, ["options"])).text, "quorate ctl");
  return [...(await Promise.all([...runs, ...utlRuns, ...pages, ...trees])).flat(), ...ctlOptions];
}

/** The flags of a command of one of the {@link PROGRAMS}, and of the commands below it. */
async function flagsBelow(name: string, path: readonly string[]): Promise<string[]> {
  const { text } = await outputOf(PROGRAMS[name]!, [...path, "--help"]);
  const lists = [...text.matchAll(/^[\w -]+ (?:Commands:|commands)\n((?: {2}.*\n)+)/gm)].map(([, list]) => list!);
  const below = lists.flatMap((list) => list.split("\n").flatMap((line) => /^ {2}(\S+)/.exec(line)?.[1] ?? []));
  const words = ["quorate", name, ...path].join(" ");
  // Every page repeats the flags of the program itself.
  const found = [words, ...flagsOn(text.split("\nGlobal Flags:")[0]!, words)];
  for (const word of below) if (word !== "help") found.push(...(await flagsBelow(name, [...path, word])));
  return found;
}

async function outputOf(
  program: Program,
  args: readonly string[],
): Promise<{ readonly code: number; readonly text: string }> {
  let text = "";
  const write = (part: string | Uint8Array): void => {
    text += Buffer.from(part).toString();
  };
  const code = await program(args, { ...terminal({}), stdin: Readable.from([]), out: write, err: write });
  return { code, text };
}

/**
 * The flags on a page of help, with their defaults. A line with flags is one of
 *
 *       --cacert FILE, --cert FILE             names of values in capitals are no promise
 *       --members 3                            the default
 *       -w, --write-out string   set the output format (default "simple")
 */
function flagsOn(page: string, command: string): string[] {
  return page.split("\n").flatMap((line) => {
    const [, flags, default_ = ""] = /^ {2,}(-.*?)(?: {2,}.*?(\(default .*\))?)?$/.exec(line) ?? [];
    if (flags === undefined) return [];
    const names = flags.replaceAll(/\[?[A-Z]{2,}\S*(?=,|$)/g, "VALUE").split(", ");
    return names.map((name) => `${command} ${name} ${default_}`.trimEnd());
  });
}
