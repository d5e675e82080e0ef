/**
 * Finds and runs a command in a command tree, as etcd's tools do: command names may be abbreviated, and flags may
 * appear anywhere. Exit codes are the same as those of etcd's tools, so that scripts behave identically. A program's
 * {@link HelpFormatter} formats its help pages and usage errors.
 *
 *   utl ─┬─ snapshot ─┬─ status <filename>
 *        │            └─ restore <filename> [flags]
 *        └─ hashkv, defrag, migrate, ...
 */

import { CommandError, EXIT, flagError, UsageError } from "./errors.ts";
import { type Flag, type FlagValues, flagConsumedByNpmError, readFlags } from "./flags.ts";

export interface Command {
  readonly name: string;
  /**
   * The operands as the usage line shows them, such as "<filename>". Undefined if the command takes none; the same goes
   * for `flags`.
   */
  readonly operands?: string;
  readonly summary: string;
  /** The long description on the help page. Default: the summary. */
  readonly description?: string;
  /** Example command lines for the help page, each with an explanation. */
  readonly examples?: string;
  readonly flags?: readonly Flag[];
  /** If true, the usage line omits "[flags]". */
  readonly hidesFlags?: boolean;
  /** The valid values of the first operand, for shell completion. */
  readonly choices?: readonly string[];
  /**
   * The required number of operands, checked before the command runs. Undefined if the command validates its operands
   * itself.
   */
  readonly operandCount?: number;
  /**
   * Runs the command. To fail, it throws CommandError, or another error with a `kind` property; such an error's message
   * is printed, and the exit code is 1. `dashAt` is the number of operands before `--`, or null if there is no `--`.
   */
  run(values: FlagValues, operands: readonly string[], dashAt: number | null): Promise<void> | void;
}

/** A group of subcommands with a common first word, such as `snapshot`. */
export interface CommandGroup extends Pick<Command, "name" | "summary" | "description" | "examples"> {
  /** Flags that every command in the group inherits. */
  readonly flags?: readonly Flag[];
  readonly commands: readonly (Command | CommandGroup)[];
}

/** Formats a program's help pages and usage errors. */
export interface HelpFormatter {
  /** Returns the `--help` page of a command. `flags` are the flags that the command inherits. */
  commandHelp(command: Command, path: string, flags: readonly Flag[]): string;
  groupHelp(group: CommandGroup, path: string, flags: readonly Flag[], isRoot: boolean): string;
  /** Returns the usage section of a help page, which is printed for an unknown help topic. */
  usage(page: string): string;
  /** Formats the error for invalid arguments. `help` is the command's help page. */
  usageError(message: string, help: string): string;
  unknownCommand(word: string, root: CommandGroup, path: string): string;
  /**
   * Returns a hint to print after an error of the command at `path`, which accepts `flags`, or "" if there is no hint.
   */
  hint?(error: unknown, path: string, flags: readonly Flag[]): string;
}

export interface Program {
  readonly root: CommandGroup;
  /** The words that users type to invoke `root`, such as "quorate utl". */
  readonly path: string;
  readonly globalFlags: readonly Flag[];
  readonly formatter: HelpFormatter;
}

export interface Output {
  readonly stdout: (text: string) => void;
  readonly stderr: (text: string) => void;
}

/** Runs the command that `args` name. Resolves with the exit code. */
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
      // For an unknown subcommand, a nested command group prints its help page. Only the root group reports an error.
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
 * Returns the index of the first argument that is neither a flag nor a flag's value, or `args.length` if there is none.
 * Empty arguments are skipped, because scripts pass shell variables that may be empty.
 */
export function firstWord(args: readonly string[], flags: readonly Flag[]): number {
  for (let i = 0; i < args.length; i++) {
    const arg = args[i]!;
    if (arg === "") continue;
    if (!arg.startsWith("-")) return i;
    if (arg === "--") return args.length;
    const isWhole = arg.startsWith("--") ? !arg.includes("=") : arg.length === 2;
    const flag = [...flags, HELP].find(({ name, short }) => arg === `--${name}` || arg === `-${short}`);
    // A flag that is not known at this level belongs to a subcommand, and is assumed to take a value.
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
    if (!(error instanceof UsageError)) throw error;
    output.stderr(formatter.usageError(error.message, page));
    return EXIT.error;
  }
  return help(output, page);
}

function help(output: Output, text: string): number {
  output.stdout(text);
  return EXIT.ok;
}

/** Finds a command by its name, or by an unambiguous prefix of its name. */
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
    if (errorMessage !== null) throw flagError(errorMessage);
    const { values, operands, dashAt } = readFlags(flags, args);
    if (values.isSet("help")) return help(output, page());
    checkOperandCount(command, operands.length);
    checkRequired(command, values);
    await command.run(values, operands, dashAt);
    return EXIT.ok;
  } catch (error) {
    if (error instanceof UsageError && error.isOfSyntax) {
      output.stderr(formatter.usageError(error.message, page()) + (formatter.hint?.(error, path, flags) ?? ""));
      return EXIT.error;
    }
    // An error without a `kind` is a bug in Quorate, and must not look like a user error.
    if (typeof (error as { kind?: unknown } | null)?.kind !== "string" && !isPlainError(error)) throw error;
    // The message is empty if the command has already reported why it failed.
    if ((error as Error).message !== "") output.stderr(`Error: ${(error as Error).message}\n`);
    output.stderr(formatter.hint?.(error, path, flags) ?? "");
    return error instanceof CommandError ? error.code : EXIT.error;
  }
}

/** True for a plain Error (not a subclass), which is what URL validation throws. */
function isPlainError(error: unknown): boolean {
  return error instanceof Error && error.constructor === Error;
}

function checkOperandCount({ operandCount }: Command, count: number): void {
  if (operandCount === undefined || count === operandCount) return;
  throw flagError(`accepts ${operandCount} arg(s), received ${count}`);
}

function checkRequired({ flags = [] }: Command, values: FlagValues): void {
  const missing = flags.filter(({ name, isRequired }) => isRequired === true && !values.isSet(name));
  if (missing.length === 0) return;
  throw flagError(`required flag(s) ${missing.map(({ name }) => `"${name}"`).join(", ")} not set`);
}

/** The `--help` flag, which every command and group accepts. */
export const HELP: Flag = { name: "help", short: "h", type: "bool", default: "", help: "" };

/** The built-in `help` command, which {@link runCommand} handles itself. */
export const HELP_COMMAND = { name: "help", summary: "Help about any command" } as const;

/** Formats the command list of a help page: one line per command, sorted by name. */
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

/** Writes to the process's stdout and stderr. Used by commands that have no session. */
export const TERMINAL: Output = {
  stdout: (text) => void process.stdout.write(text),
  stderr: (text) => void process.stderr.write(text),
};
