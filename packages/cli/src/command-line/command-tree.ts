/**
 * Finds and runs a command in a tree of commands, as etcd's tools do: names may be abbreviated, and flags may stand anywhere. Exit
 * codes are those of etcd's tools, so that scripts cannot tell ours apart. How a program describes itself and refuses arguments is
 * its {@link HelpFormatter}.
 *
 *   utl ─┬─ snapshot ─┬─ status <filename>
 *        │            └─ restore <filename> [flags]
 *        └─ hashkv, defrag, migrate, ...
 */
import { type Flag, FlagError, type FlagValues, flagConsumedByNpmError, readFlags } from "./flags.ts";

/** Exit codes of etcd's tools. */
export const EXIT = {
  ok: 0,
  error: 1,
  badConnection: 2,
  badInput: 3,
  badFeature: 4,
  interrupted: 5,
  badArguments: 128,
} as const;

/** The command cannot be carried out. The message is printed in one line, and the process exits with the code. */
export class CommandError extends Error {
  readonly kind = "Command";
  readonly code: number;
  constructor(code: number, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}

export interface Command {
  readonly name: string;
  /** The operands in the usage line: "<filename>". Missing, as the flags may be: there are none. */
  readonly operands?: string;
  readonly summary: string;
  /** What its help says, if that is more than the summary. */
  readonly description?: string;
  /** Lines to type, each with what it does. */
  readonly examples?: string;
  readonly flags?: readonly Flag[];
  /** The usage line leaves out "[flags]". */
  readonly hidesFlags?: boolean;
  /** What the first operand may be, if that is known. */
  readonly choices?: readonly string[];
  /** Checked before the command runs, unless it checks the number itself. */
  readonly operandCount?: number;
  /**
   * Throws or rejects with CommandError, or with another error that has a `kind`: its message is printed, and the exit code
   * is 1. `dashAt`: how many operands come before `--`; null without it.
   */
  run(values: FlagValues, operands: readonly string[], dashAt: number | null): Promise<void> | void;
}

/** Commands with a common first word, such as `snapshot`. */
export interface CommandGroup {
  readonly name: string;
  readonly summary: string;
  readonly description?: string;
  readonly examples?: string;
  /** Taken by each of the commands. */
  readonly flags?: readonly Flag[];
  readonly commands: readonly (Command | CommandGroup)[];
}

/** A program's words for itself and for arguments that it refuses. */
export interface HelpFormatter {
  /** The page for `--help`. `flags`: those that the command takes besides its own. */
  commandHelp(command: Command, path: string, flags: readonly Flag[]): string;
  groupHelp(group: CommandGroup, path: string, flags: readonly Flag[], isRoot: boolean): string;
  /** The part of a page that is shown to who has asked for a page that there is not. */
  usage(page: string): string;
  /** Arguments are refused; `help` is the page of the command. */
  usageError(message: string, help: string): string;
  unknownCommand(word: string, root: CommandGroup, path: string): string;
  /** What to print behind an error of the command at `path`, which takes `flags`; "" for nothing. */
  hint?(error: unknown, path: string, flags: readonly Flag[]): string;
}

export interface Program {
  readonly root: CommandGroup;
  /** The words that users type for `root`. */
  readonly path: string;
  readonly globalFlags: readonly Flag[];
  readonly formatter: HelpFormatter;
}

export interface Output {
  readonly stdout: (text: string) => void;
  readonly stderr: (text: string) => void;
}

/** Runs the command that the arguments name. Resolves with the exit code. */
export async function runCommand(program: Program, args: readonly string[], output: Output): Promise<number> {
  const { root, path, formatter } = program;
  let group = root;
  let words = path;
  let flags = program.globalFlags;
  const rest = [...args];
  const first = firstWord(rest, flags);
  const wantsHelp = rest[first] === "help";
  if (wantsHelp) rest.splice(first, 1);
  for (;;) {
    const at = firstWord(rest, flags);
    const word = rest[at];
    if (word === undefined) break;
    const found = findCommand(group, word);
    if (found === null) {
      // A group under the root shows its help instead.
      if (group !== root) break;
      if (wantsHelp) return unknownTopic(program, rest.slice(at), output);
      output.stderr(formatter.unknownCommand(word, root, path));
      return EXIT.error;
    }
    words += ` ${found.name}`;
    rest.splice(at, 1);
    if (!("commands" in found)) {
      return wantsHelp
        ? help(output, formatter.commandHelp(found, words, flags))
        : runOne(found, words, flags, rest, formatter, output);
    }
    flags = [...(found.flags ?? []), ...flags];
    group = found;
  }
  return showGroup(group, words, flags, rest, program, output);
}

/**
 * Index of the first argument that is neither a flag nor a flag's value; the number of arguments if there is none. Empty ones are
 * no words: scripts pass variables that may be empty.
 */
export function firstWord(args: readonly string[], flags: readonly Flag[]): number {
  for (let i = 0; i < args.length; i++) {
    const arg = args[i]!;
    if (arg === "") continue;
    if (!arg.startsWith("-")) return i;
    if (arg === "--") return args.length;
    const isWhole = arg.startsWith("--") ? !arg.includes("=") : arg.length === 2;
    const flag = [...flags, HELP].find(({ name, short }) => arg === `--${name}` || arg === `-${short}`);
    // A flag that only the command knows is taken for one with a value.
    if (isWhole && flag?.type !== "bool") i++;
  }
  return args.length;
}

function unknownTopic(
  { root, path, globalFlags, formatter }: Program,
  words: readonly string[],
  output: Output,
): number {
  const topics = words
    .filter((word) => !word.startsWith("-"))
    .map((word) => `\`${word}\``)
    .join(" ");
  output.stderr(
    `Unknown help topic [${topics}]\n${formatter.usage(formatter.groupHelp(root, path, globalFlags, true))}`,
  );
  return EXIT.ok;
}

function showGroup(
  group: CommandGroup,
  path: string,
  flags: readonly Flag[],
  args: readonly string[],
  { root, formatter }: Program,
  output: Output,
): number {
  const page = formatter.groupHelp(group, path, flags, group === root);
  try {
    readFlags([...flags, HELP], args);
  } catch (error) {
    if (!(error instanceof FlagError)) throw error;
    output.stderr(formatter.usageError(error.message, page));
    return EXIT.error;
  }
  return help(output, page);
}

function help(output: Output, text: string): number {
  output.stdout(text);
  return EXIT.ok;
}

/** Finds a command by its name, or by a beginning of the name that no other command shares. */
export function findCommand<Each extends { readonly name: string }>(
  { commands }: { readonly commands: readonly Each[] },
  word: string,
): Each | null {
  const exact = commands.find(({ name }) => name === word);
  if (exact !== undefined) return exact;
  const matches = commands.filter(({ name }) => name.startsWith(word));
  return matches.length === 1 ? matches[0]! : null;
}

async function runOne(
  command: Command,
  path: string,
  inherited: readonly Flag[],
  args: readonly string[],
  formatter: HelpFormatter,
  output: Output,
): Promise<number> {
  const page = (): string => formatter.commandHelp(command, path, inherited);
  const flags = [...(command.flags ?? []), ...inherited, HELP];
  try {
    const errorMessage = flagConsumedByNpmError(flags.map(({ name }) => name));
    if (errorMessage !== null) throw new FlagError(errorMessage);
    const { values, operands, dashAt } = readFlags(flags, args);
    if (values.isSet("help")) return help(output, page());
    checkOperandCount(command, operands.length);
    checkRequired(command, values);
    await command.run(values, operands, dashAt);
    return EXIT.ok;
  } catch (error) {
    if (error instanceof FlagError) {
      output.stderr(formatter.usageError(error.message, page()) + (formatter.hint?.(error, path, flags) ?? ""));
      return EXIT.error;
    }
    // An error without a kind is a bug of ours, which must not look like the operator's mistake.
    if (typeof (error as { kind?: unknown } | null)?.kind !== "string" && !isPlainError(error)) throw error;
    // A command that has told already why it fails gives no message.
    if ((error as Error).message !== "") output.stderr(`Error: ${(error as Error).message}\n`);
    output.stderr(formatter.hint?.(error, path, flags) ?? "");
    return error instanceof CommandError ? error.code : EXIT.error;
  }
}

/** Invalid URLs are refused with a plain Error. */
function isPlainError(error: unknown): boolean {
  return error instanceof Error && error.constructor === Error;
}

function checkOperandCount({ operandCount }: Command, count: number): void {
  if (operandCount === undefined || count === operandCount) return;
  throw new FlagError(`accepts ${operandCount} arg(s), received ${count}`);
}

function checkRequired({ flags = [] }: Command, values: FlagValues): void {
  const missing = flags.filter(({ name, isRequired }) => isRequired === true && !values.isSet(name));
  if (missing.length === 0) return;
  throw new FlagError(`required flag(s) ${missing.map(({ name }) => `"${name}"`).join(", ")} not set`);
}

/** Shows the help of the command before it. */
export const HELP: Flag = { name: "help", short: "h", type: "bool", default: "", help: "" };

/** Found by the tree of commands itself. */
export const HELP_COMMAND = { name: "help", summary: "Help about any command" } as const;

/** A line for each command, sorted by name, as pages of help have them. */
export function commandList(commands: readonly { readonly name: string; readonly summary: string }[]): string {
  const width = Math.max(11, ...commands.map(({ name }) => name.length));
  return [...commands]
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .map(({ name, summary }) => `  ${name.padEnd(width)} ${summary}\n`)
    .join("");
}

export function helpFlagOf(name: string): Flag {
  return { ...HELP, help: `help for ${name}` };
}

/** The process's own output, as commands without a session write it. */
export const TERMINAL: Output = {
  stdout: (text) => void process.stdout.write(text),
  stderr: (text) => void process.stderr.write(text),
};
