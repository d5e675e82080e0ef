/** What a command is, and how commands form a program. run.ts runs one. */
import type { Flag, FlagValues } from "./flags.ts";
import type { OutputPolicy } from "./output.ts";
import type { OperandPlace, Syntax } from "./parser.ts";

/** What the help page and the shell completion of a group show of each command in it. */
export interface Listed {
  readonly name: string;
  readonly summary: string;
}

/** What a command's file exports, if its name and summary are in a {@link Row}. */
export interface Definition {
  /** The operands as the usage line shows them, such as "<filename>". Default: none. */
  readonly operands?: string;
  /** The text at the top of the help page. Default: the summary. */
  readonly description?: string;
  /** Example command lines for the help page, each with an explanation. */
  readonly examples?: string;
  /** The text below the flags on a help page of the plain dialect, which explains the exit codes. */
  readonly epilog?: string;
  /** Without --help. */
  readonly flags?: readonly Flag[];
  /** If true, the usage line omits "[flags]". */
  readonly hidesFlags?: boolean;
  /** The valid values of the first operand, for shell completion. */
  readonly choices?: readonly string[];
  /** The required number of operands, checked before the command runs. Default: the command checks them itself. */
  readonly operandCount?: number;
  /** Default: "anywhere". */
  readonly operandPlace?: OperandPlace;
  /** True if the operands are another program's command line, which follows `--`. */
  readonly runsProgram?: boolean;
  /** The flags that shell completion offers after `--`, for a command that passes them on. */
  readonly flagsAfterDashes?: Listed & Pick<Definition, "flags">;
  /** Default: that of the program. */
  readonly outputPolicy?: OutputPolicy;
  /**
   * Runs the command, and may return its exit code; the default is 0. To fail, it throws CommandError, or another error
   * with a `kind`. `dashAt` is the number of operands before `--`, or null if there is no `--`.
   */
  run(values: FlagValues, operands: readonly string[], dashAt: number | null): Promise<Outcome> | Outcome;
}

// biome-ignore lint/suspicious/noConfusingVoidType: most commands return nothing
type Outcome = number | void;

export interface Command extends Listed, Definition {}

/** A command whose file is loaded only if it is needed. */
export interface Row extends Listed {
  /** What follows the name in the group's list, such as "MEMBER [flags]". */
  readonly synopsis: string;
  load(): Promise<Definition>;
}

/** Commands with a common first word, such as `snapshot`. */
export interface CommandGroup extends Listed, Pick<Definition, "description" | "examples"> {
  /** Flags that every command in the group inherits. */
  readonly flags?: readonly Flag[];
  readonly commands: readonly (Command | CommandGroup | Row)[];
}

export interface Program {
  readonly root: CommandGroup;
  /** The words that users type to invoke `root`, such as "quorate utl". */
  readonly path: string;
  /** Default: none. */
  readonly globalFlags?: readonly Flag[];
  readonly dialect: Dialect;
  /** Default: "stop". */
  readonly outputPolicy?: OutputPolicy;
}

/** The syntax, the help pages and the errors of a program. Those that replace one of etcd's tools have its dialect. */
export interface Dialect {
  readonly syntax: Syntax;
  /** Returns the `--help` page of a command. `flags` are those that it inherits. */
  commandHelp(command: Command, path: string, flags: readonly Flag[]): string;
  groupHelp(group: CommandGroup, path: string, flags: readonly Flag[], isRoot: boolean): string;
  unknownCommand(word: string, root: CommandGroup, path: string): Report;
  /** Reports that `help WORDS` names no command. `page` is the program's. If absent, `help` takes no command. */
  unknownTopic?(words: readonly string[], page: string): Report;
  failure(error: Error, place: Place): Report;
  /** Shortens a flag's help text for shell completion. Default: it stays whole. */
  brief?(help: string): string;
}

/** The text for standard error, and the exit code. */
export interface Report {
  readonly text: string;
  readonly code: number;
}

/** The command or group that has failed. */
export interface Place {
  readonly path: string;
  /** The flags that it accepts. */
  readonly flags: readonly Flag[];
  /** Returns its help page. */
  help(): string;
}

/** Where help pages, errors and completions go. */
export interface Output {
  readonly stdout: (text: string) => void;
  readonly stderr: (text: string) => void;
}

/** The built-in `help` command of every program. */
export const HELP_COMMAND: Listed = { name: "help", summary: "Help about any command" };

/** The hidden command with which the shell completion scripts request candidates: `quorate __offer WORD...`. */
export const COMPLETION_REQUEST = "__offer";

/** Finds a command by its name. In the syntax "go", an unambiguous prefix of the name is enough. */
export function findCommand<Each extends Listed>(
  commands: readonly Each[],
  word: string,
  syntax: Syntax = "go",
): Each | null {
  const exact = commands.find(({ name }) => name === word);
  if (exact !== undefined || syntax === "strict") return exact ?? null;

  const matches = commands.filter(({ name }) => name.startsWith(word));
  return matches.length === 1 ? matches[0]! : null;
}

/** Resolves with the command of a row. */
export async function loadRow({ name, summary, load }: Row): Promise<Command> {
  return { name, summary, ...(await load()) };
}
