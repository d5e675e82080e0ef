/**
 * Tells what the last word of a line, which is not finished, may become. Completion scripts ask: ours with `__offer WORD...`, and those
 * of etcdctl, which are answered as etcdctl does, with `__complete WORD...`. Either gets a line for each offer, with what it means, and
 * a last one that says whether names of files may follow as well.
 */
import { findCommand, firstWord, HELP, HELP_COMMAND, helpFlagOf, type Output } from "../command-line/command-tree.ts";
import { type Flag, FlagError, type FlagValues, readFlags } from "../command-line/flags.ts";
import { COMPLETION_REQUEST, SHORT_COMMANDS, SUBCOMMANDS } from "../subcommands.ts";

/** The second leaves out what the offers mean. */
const COMPLETE: readonly string[] = ["__complete", "__completeNoDesc"];

/** What a shell has to know of a command. */
export interface CompletableCommand {
  readonly name: string;
  readonly summary: string;
  /** Missing or empty if it takes none. */
  readonly operands?: string;
  readonly flags?: readonly Flag[];
  /** What the first operand may be, if that is known. */
  readonly choices?: readonly string[];
}

export interface CompletableGroup {
  readonly name: string;
  readonly summary: string;
  readonly flags?: readonly Flag[];
  readonly commands: readonly (CompletableCommand | CompletableGroup)[];
}

/** Whether the arguments are a shell's question, which is then answered. */
export function handleCompletionRequest(
  root: CompletableGroup,
  globalFlags: readonly Flag[],
  args: readonly string[],
  output: Output,
): boolean {
  const at = firstWord(args, globalFlags);
  const first = args[at];
  const words = args.toSpliced(at, 1);
  if (first === undefined || at >= words.length) return false;
  if (first !== COMPLETION_REQUEST && !COMPLETE.includes(first)) return false;
  const candidates = candidatesFor(root, globalFlags, words, first === COMPLETION_REQUEST);
  const { out, err } = formatCandidates(candidates, first !== COMPLETE[1]);
  output.stdout(out);
  output.stderr(err);
  return true;
}

/** A word, and behind a tab what it means. */
export interface Candidates {
  readonly lines: readonly string[];
  /** Names of files may follow as well. */
  readonly takesFiles: boolean;
  /** Why nothing can be offered. */
  readonly problem?: string;
}

/** The text for the shell, and the one for people who look for an error. */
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
 * `words`: what is typed behind the program's name; the last is "" if it is not begun. `isExtended`: two things are offered, too, that
 * etcdctl keeps to itself: global flags, and flags where nothing else can follow.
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
      rest[at] === undefined ? null : findCommand(node, rest[at]);
    if (found === null && rest[at] !== undefined && node === root) {
      return { ...NOTHING, problem: `unable to find a command for arguments: [${rest.join(" ")}]` };
    }
    if (found === null) break;
    rest.splice(at, 1);
    inherited = [...(node.flags ?? []), ...inherited];
    node = found;
  }
  if (wantsHelp) return { lines: commandsIn(node, root, last), takesFiles: false };

  const own = [...(node.flags ?? []), ...(node === root ? [] : [helpFlagOf(node.name)])];
  const flags = [...own, ...inherited, ...globalFlags, HELP];
  const pendingFlag = flagBefore(flags, rest, last);
  if (pendingFlag !== undefined && !last.startsWith("-")) rest.pop();
  let read: ReturnType<typeof readFlags>;
  try {
    read = readFlags(flags, rest);
  } catch (error) {
    if (!(error instanceof FlagError)) throw error;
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
    if (isExtended && !("commands" in node) && (node.operands ?? "") === "") {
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

/** The flag whose value is being typed: that of `--order=A`, or that of `--order A`. */
function flagBefore(flags: readonly Flag[], words: readonly string[], last: string): Flag | undefined {
  const typed = last.startsWith("-") ? (/^(.*?)=/.exec(last)?.[1] ?? "") : (words.at(-1) ?? "");
  const flag = flags.find(({ name, short }) => typed === `--${name}` || (short !== undefined && typed === `-${short}`));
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

/** Those that were not given yet. */
function flagsIn(flags: readonly Flag[], values: FlagValues, prefix: string): string[] {
  return [...flags]
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .filter(({ name }) => !values.isSet(name))
    .flatMap(({ name, short, help }) => {
      const forms = [`--${name}`, ...(short === undefined ? [] : [`-${short}`])];
      return forms.filter((form) => form.startsWith(prefix)).map((form) => `${form}\t${help}`);
    });
}

/** What may follow `quorate` itself: its parts, and the commands that are found without the word `ctl`. */
export function withSubcommands(ctl: CompletableGroup): CompletableGroup {
  const parts = new Map<string, CompletableCommand>();
  for (const [words, does] of SUBCOMMANDS) {
    const [name] = words.split(" ") as [string];
    const others = parts.get(name)?.summary;
    const summary = others === undefined ? does : `${others}; ${does}`;
    parts.set(name, { name, summary });
  }
  const short = ctl.commands.filter(({ name }) => SHORT_COMMANDS.includes(name));
  return { ...ctl, commands: [...parts.values(), ...short] };
}
