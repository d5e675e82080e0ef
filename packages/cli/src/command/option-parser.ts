/**
 * Parses the arguments of the cluster commands with Node's `parseArgs`, shortens its errors to one sentence, and
 * validates values. `quorate serve` and `quorate utl` have their own parsers, because they must accept Go's flag
 * syntax.
 */
import { parseArgs } from "node:util";
import { UsageError } from "./errors.ts";
import { type Flag, flagConsumedByNpmError } from "./flags.ts";
import { writeOut } from "./output.ts";

export interface Option {
  readonly type: "string" | "boolean";
  readonly short?: string;
  /** True if the option may be repeated. Its value is then an array. */
  readonly multiple?: boolean;
  /** The text after the option's name in the help: the default value, or a placeholder. */
  readonly value?: string;
  /** The help text. Shell completion shows its first sentence. An option without help text is hidden. */
  readonly help?: string;
  /** The values that shell completion offers. */
  readonly choices?: readonly string[];
}

export type OptionTable = Readonly<Record<string, Option>>;
export type OptionValues = Readonly<Record<string, string | boolean | (string | boolean)[] | undefined>>;

/** A command of `quorate cluster`, or `quorate console`. */
export interface Subcommand {
  /** The text of the help page above the options: the command lines, and what each does. */
  readonly usage: string;
  /** The options, without --help. */
  readonly options: OptionTable;
  /** The text of the help page below the options, which explains the exit codes. */
  readonly epilog: string;
  /** Where operands are accepted. Default: anywhere. */
  readonly operands?: "nowhere" | "after-dashes";
  /** Resolves with the exit code. Rejects with {@link UsageError} or `CommandError`. */
  run(values: OptionValues, operands: readonly string[]): Promise<number>;
}

/** An entry in the list of `quorate cluster help`. */
export interface ListedSubcommand {
  readonly operands: string;
  readonly does: string;
  load(): Promise<Subcommand>;
}

/** Runs the command, or prints its help page. Resolves and rejects like {@link Subcommand.run}. */
export async function runSubcommand(command: Subcommand, args: readonly string[]): Promise<number> {
  const { options, operands } = command;
  const end = operands === "after-dashes" && args.includes("--") ? args.indexOf("--") : args.length;
  const { values, positionals } = parsed(args.slice(0, end), options, operands === undefined);
  if (values.help !== true) return command.run(values, [...positionals, ...args.slice(end + 1)]);
  writeOut(helpPageOf(command));
  return 0;
}

export function helpPageOf({ usage, options, epilog }: Subcommand): string {
  return `Usage:\n\n  ${usage}\n\nFlags:\n${optionsText(options)}\n${epilog}\n`;
}

const COLUMNS = 120;

/** Formats the list of options for a help page. */
function optionsText(options: OptionTable): string {
  return Object.entries(options)
    .filter(([, { help }]) => help !== undefined)
    .map(([name, { short, value, help }]) => {
      const lines = [""];
      for (const word of help!.split(" ")) {
        if (`    ${lines.at(-1)} ${word}`.length > COLUMNS) lines.push(word);
        else lines.push(`${lines.pop()} ${word}`.trim());
      }
      const head = `${short === undefined ? "" : `-${short}, `}--${name}${value === undefined ? "" : ` ${value}`}`;
      return `  ${head}\n${lines.map((line) => `    ${line}\n`).join("")}`;
    })
    .join("");
}

/** Converts the options to the flags that shell completion offers. */
export function completionFlagsOf(options: OptionTable): Flag[] {
  return Object.entries(options)
    .filter(([, { help }]) => help !== undefined)
    .map(([name, { type, short, help, choices }]) => ({
      name,
      type: type === "boolean" ? "bool" : "string",
      default: "",
      help: help!.split(/(?<=\.) /)[0]!,
      ...(short === undefined ? {} : { short }),
      ...(choices === undefined ? {} : { choices }),
    }));
}

/** Throws {@link UsageError} for an unknown option, a missing value or a stray argument. */
function parsed(
  args: string[],
  own: OptionTable,
  allowPositionals: boolean,
): { values: OptionValues; positionals: string[] } {
  const complaint = flagConsumedByNpmError(Object.keys(own));
  if (complaint !== null) throw new UsageError(complaint);
  try {
    return parseArgs({ args, options: { ...own, help: { type: "boolean", short: "h" } }, allowPositionals });
  } catch (error) {
    const [sentence] = (error as Error).message.split(/\.\s|\n/);
    throw new UsageError(sentence!, { cause: error });
  }
}

/**
 * Returns the option as an integer from `least` to `most`, or undefined if it was not given. Throws {@link UsageError}.
 */
export function wholeNumber(values: OptionValues, name: string, least: number, most: number): number | undefined {
  const text = values[name];
  if (text === undefined) return undefined;
  const value = typeof text === "string" && /^\d{1,9}$/.test(text) ? Number(text) : Number.NaN;
  if (!(value >= least && value <= most)) {
    throw new UsageError(`--${name} must be a whole number from ${least} to ${most}, not ${JSON.stringify(text)}`);
  }
  return value;
}

/** Returns the value of a string option. An empty value counts as not given. */
export function textOf(values: OptionValues, name: string): string | undefined {
  const value = values[name];
  return typeof value === "string" && value !== "" ? value : undefined;
}
