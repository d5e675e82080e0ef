/**
 * The commands with their flags, defaults and exit codes, one line each, read from the pages of help and from the ends of a few
 * runs, as users meet them.
 */
import { utl } from "../../packages/cli/src/utl/command.ts";
import { runQuorate } from "../harness/processes.ts";

/** Runs that end by themselves and touch nothing. */
const RUNS: readonly (readonly string[])[] = [
  ["help"],
  ["nonsense"],
  ["serve", "--nonsense"],
  ["serve", "--print-config"],
  ["serve", "--print-config", "--election-timeout=1"],
  ["cluster", "nonsense"],
  ["cluster", "up", "--members=0"],
];

/** Pages that list flags; `quorate utl` is asked for its pages one by one. */
const PAGES: readonly (readonly string[])[] =
  "up status start stop add remove invite client certificates replace resize rescue restore roll"
    .split(" ")
    .map((command) => ["cluster", command, "--help"]);

/** Runs of `quorate utl` that end by themselves and touch nothing. */
const UTL_RUNS: readonly (readonly string[])[] = [
  ["snapshot"],
  ["nonsense"],
  ["hashkv", "--nonsense"],
  ["hashkv", "/dev/null/nowhere"],
];

export async function commands(): Promise<string[]> {
  const runs = RUNS.map(async (args) => `exit code ${(await runQuorate(args)).code}: quorate ${args.join(" ")}`);
  const pages = PAGES.map(async (args) =>
    flagsOn((await runQuorate(args)).stdout, `quorate ${args.slice(0, -1).join(" ")}`),
  );
  const utlRuns = UTL_RUNS.map(
    async (args) => `exit code ${(await utlPage(args)).code}: quorate utl ${args.join(" ")}`,
  );
  return [...(await Promise.all([...runs, ...utlRuns])), ...(await Promise.all(pages)).flat(), ...(await utlFlags([]))];
}

/** The flags of a command of `quorate utl` and of those below it. */
async function utlFlags(path: readonly string[]): Promise<string[]> {
  const { text } = await utlPage([...path, "--help"]);
  const [, list] = /Available Commands:\n((?: {2}.*\n)+)/.exec(text) ?? [];
  const below = (list ?? "").split("\n").flatMap((line) => /^ {2}(\S+)/.exec(line)?.[1] ?? []);
  const words = ["quorate utl", ...path].join(" ");
  // Every page repeats the flags of `quorate utl` itself.
  const found = [words, ...flagsOn(text.split("\nGlobal Flags:")[0]!, words)];
  for (const name of below) if (name !== "help") found.push(...(await utlFlags([...path, name])));
  return found;
}

async function utlPage(args: readonly string[]): Promise<{ readonly code: number; readonly text: string }> {
  let text = "";
  const write = (part: string): void => {
    text += part;
  };
  return { code: await utl(args, { stdout: write, stderr: write }), text };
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
