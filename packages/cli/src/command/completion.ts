/**
 * Computes shell completion candidates for the last, incomplete word of a command line. Quorate's completion scripts
 * call the hidden command `__offer WORD...`. etcdctl's completion scripts call `__complete WORD...`, and get the same
 * output as from etcdctl.
 *
 * The output has one line per candidate, with a description. A final line says whether the shell may also complete file
 * names.
 */

import {
  COMPLETION_REQUEST,
  type Command,
  type CommandGroup,
  type Dialect,
  findCommand,
  HELP_COMMAND,
  loadRow,
  type Output,
  type Program,
} from "./command.ts";
import { UsageError } from "./errors.ts";
import { type Flag, type FlagValues, HELP, helpFlagOf } from "./flags.ts";
import { firstWord, flagNamed, type ParsedArguments, readFlags } from "./parser.ts";

/** The hidden completion commands of etcdctl. The second one omits descriptions. */
const COMPLETE: readonly string[] = ["__complete", "__completeNoDesc"];

/** The parts of a command's definition that completion needs. */
export type CompletableCommand = Omit<Command, "run">;

export interface CompletableGroup extends Omit<CommandGroup, "commands"> {
  readonly commands: readonly (CompletableCommand | CompletableGroup)[];
}

export function isCompletionRequest(word: string | undefined): boolean {
  return word === COMPLETION_REQUEST || COMPLETE.includes(word ?? "");
}

/** If `args` are a completion request from a shell, prints the candidates and resolves with true. */
export async function answerCompletionRequest(
  { root, globalFlags = [], dialect }: Program,
  args: readonly string[],
  output: Output,
): Promise<boolean> {
  const at = firstWord(args, globalFlags);
  const request = args[at];
  const words = args.toSpliced(at, 1);
  if (!isCompletionRequest(request) || at >= words.length) return false;

  const candidates = candidatesFor(
    await completable(root, dialect),
    globalFlags,
    words,
    request === COMPLETION_REQUEST,
  );
  const { out, err } = formatCandidates(candidates, request !== COMPLETE[1]);
  output.stdout(out);
  output.stderr(err);
  return true;
}

/** Resolves with the group as a shell sees it: its rows loaded, and without hidden flags. */
async function completable(group: CommandGroup, dialect: Dialect): Promise<CompletableGroup> {
  const commands = group.commands.map(async (each) => {
    if ("commands" in each) return completable(each, dialect);

    const command = "load" in each ? await loadRow(each) : each;
    const flags = command.flags?.filter(({ help }) => help !== undefined) ?? [];
    return { ...command, flags: flags.map((flag) => ({ ...flag, help: dialect.brief?.(flag.help!) ?? flag.help! })) };
  });
  return { ...group, commands: await Promise.all(commands) };
}

/** Completion candidates. Each line is a word, optionally followed by a tab and a description. */
export interface Candidates {
  readonly lines: readonly string[];
  /** True if the shell may also complete file names. */
  readonly takesFiles: boolean;
  /** The reason why there are no candidates, for debug output. */
  readonly problem?: string;
}

/** Formats candidates: `out` is for the shell, and `err` is debug output. */
export function formatCandidates(
  { lines, takesFiles, problem }: Candidates,
  isDescribed: boolean,
): { readonly out: string; readonly err: string } {
  const shown = isDescribed ? lines : lines.map((line) => line.replace(/\t.*/, ""));
  const [code, name] = takesFiles ? [0, "Default"] : [4, "NoFileComp"];
  const debug = problem === undefined ? "" : `[Debug] [Error] ${problem}\n`;
  return {
    out: `${[...shown, `:${code}`].join("\n")}\n`,
    err: `${debug}Completion ended with directive: ShellCompDirective${name}\n`,
  };
}

/**
 * Returns the candidates for the last of `words`, which are the arguments after the program name. The last word is ""
 * if the user has not started typing it. `isExtended` adds two kinds of candidates that etcdctl omits: global flags,
 * and flags at positions where nothing else can follow.
 */
export function candidatesFor(
  root: CompletableGroup,
  globalFlags: readonly Flag[],
  words: readonly string[],
  isExtended = false,
): Candidates {
  const last = words.at(-1)!;
  const rest = words.slice(0, -1);
  const wantsHelp = rest[0] === HELP_COMMAND.name;
  if (wantsHelp) rest.shift();
  let node: CompletableCommand | CompletableGroup = root;
  let inherited: readonly Flag[] = [];
  while ("commands" in node) {
    const at = firstWord(rest, [...(node.flags ?? []), ...inherited, ...globalFlags]);
    const found: CompletableCommand | CompletableGroup | null =
      rest[at] === undefined ? null : findCommand(node.commands, rest[at]);
    if (found === null && rest[at] !== undefined && node === root) {
      return { ...NOTHING, problem: `unable to find a command for arguments: [${rest.join(" ")}]` };
    }
    if (found === null) break;
    rest.splice(at, 1);
    inherited = [...(node.flags ?? []), ...inherited];
    node = found;
  }
  if (wantsHelp) return { lines: commandsIn(node, root, last), takesFiles: false };

  const passedOn = "commands" in node ? undefined : node.flagsAfterDashes;
  if (passedOn !== undefined && rest.includes("--")) {
    const afterDashes = rest.slice(rest.indexOf("--") + 1);
    return candidatesFor({ ...root, commands: [passedOn] }, [], [passedOn.name, ...afterDashes, last], isExtended);
  }

  const own = [...(node.flags ?? []), ...(node === root ? [] : [helpFlagOf(node.name)])];
  const flags = [...own, ...inherited, ...globalFlags, HELP];
  const pendingFlag = flagBefore(flags, rest, last);
  if (pendingFlag !== undefined && !last.startsWith("-")) rest.pop();
  let read: ParsedArguments;
  try {
    read = readFlags(flags, rest);
  } catch (error) {
    if (!(error instanceof UsageError)) throw error;
    return { ...NOTHING, problem: `Error while parsing flags from args [${rest.join(" ")}]: ${error.message}` };
  }
  const { values, operands, dashAt } = read;
  if (values.isSet("help")) return { lines: [], takesFiles: false };
  if (dashAt === null) {
    if (pendingFlag !== undefined) return { lines: pendingFlag.choices ?? [], takesFiles: true };
    if (last.startsWith("-") && !last.includes("=")) {
      const offered = [inherited, own, isExtended ? globalFlags : []];
      return { lines: offered.flatMap((each) => flagsIn(each, values, last)), takesFiles: false };
    }
    if (isExtended && !("commands" in node) && (node.runsProgram || (node.operands ?? "") === "")) {
      return { lines: last === "" ? flagsIn(own, values, "--") : [], takesFiles: false };
    }
  }
  if (operands.length > 0) return NOTHING;
  if ("commands" in node) return { lines: commandsIn(node, root, last), takesFiles: false };
  const { choices } = node;
  if (choices === undefined) return NOTHING;
  return { lines: choices.filter((choice) => choice.startsWith(last)), takesFiles: false };
}

const NOTHING: Candidates = { lines: [], takesFiles: true };

/** Returns the flag whose value is being completed, as in `--order=A` or `--order A`. */
function flagBefore(flags: readonly Flag[], words: readonly string[], last: string): Flag | undefined {
  const typed = last.startsWith("-") ? (/^(.*?)=/.exec(last)?.[1] ?? "") : (words.at(-1) ?? "");
  const flag = flagNamed(flags, typed);
  return flag?.type === "bool" && !last.startsWith("-") ? undefined : flag;
}

function commandsIn(node: CompletableCommand | CompletableGroup, root: CompletableGroup, prefix: string): string[] {
  if (!("commands" in node)) return [];
  const commands = [...node.commands, ...(node === root ? [HELP_COMMAND] : [])];
  return commands
    .filter(({ name }) => name.startsWith(prefix))
    .map(({ name, summary }) => `${name}\t${summary}`)
    .sort();
}

/** Returns the flags that start with `prefix` and have not been given yet. */
function flagsIn(flags: readonly Flag[], values: FlagValues, prefix: string): string[] {
  return [...flags]
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .filter(({ name }) => !values.isSet(name))
    .flatMap(({ name, short, help }) => {
      const forms = [`--${name}`, ...(short === undefined ? [] : [`-${short}`])];
      return forms.filter((form) => form.startsWith(prefix)).map((form) => `${form}\t${help}`);
    });
}
