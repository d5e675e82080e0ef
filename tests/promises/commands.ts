/**
 * Lists the commands with their flags, defaults and exit codes, one per line, taken from the help pages and from a few
 * sample runs.
 */

import { captureOutput } from "../../packages/cli/src/command/testing/captured-output.ts";
import { CLUSTER } from "../../packages/cli/src/commands/cluster/cluster.ts";
import { COMMANDS, listingsOf } from "../../packages/cli/src/commands/table.ts";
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

/** Invocations of `quorate utl` that exit immediately and have no side effects. */
const UTL_RUNS: readonly (readonly string[])[] = [
  ["snapshot"],
  ["nonsense"],
  ["hashkv", "--nonsense"],
  ["hashkv", "/dev/null/nowhere"],
];

export async function commands(): Promise<string[]> {
  const runs = RUNS.map(async (args) => `exit code ${(await runQuorate(args)).code}: quorate ${args.join(" ")}`);
  const lines = await Promise.all(runs);
  for (const args of UTL_RUNS)
    lines.push(`exit code ${(await run(["utl", ...args])).code}: quorate utl ${args.join(" ")}`);

  // flags.ts has the flags of `serve`.
  const listed = COMMANDS.filter(
    (row) => listingsOf(row).length > 0 && !["serve", "cluster", "gateway"].includes(row.name),
  );
  const ofCluster = CLUSTER.root.commands.map(({ name }) => ["cluster", name]);
  for (const words of [...listed.map(({ name }) => [name]), ...ofCluster, ["gateway", "start"]]) {
    lines.push(...(await flagsBelow(words)));
  }
  return [...lines, ...flagsOn((await run(["ctl", "options"])).text, "quorate ctl")];
}

/** The flags of a command, and of the commands below it. */
async function flagsBelow(path: readonly string[]): Promise<string[]> {
  const { text } = await run([...path, "--help"]);
  const lists = [...text.matchAll(/^[\w -]+ (?:Commands:|commands)\n((?: {2}.*\n)+)/gm)].map(([, list]) => list!);
  const below = lists.flatMap((list) => list.split("\n").flatMap((line) => /^ {2}(\S+)/.exec(line)?.[1] ?? []));
  const words = ["quorate", ...path].join(" ");
  // Every page repeats the flags of the program itself.
  const found = [words, ...flagsOn(text.split("\nGlobal Flags:")[0]!, words)];
  for (const word of below) if (word !== "help") found.push(...(await flagsBelow([...path, word])));
  return found;
}

/** Runs a command in this process. */
async function run([name, ...args]: readonly string[]): Promise<{ readonly code: number; readonly text: string }> {
  using printed = captureOutput();
  const code = await COMMANDS.find((row) => row.name === name)!.start(args, {
    programName: "quorate",
    memory: undefined,
  });
  return { code, text: printed.stdout + printed.stderr };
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
