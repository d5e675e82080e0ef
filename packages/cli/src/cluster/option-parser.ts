/**
 * Reads the arguments of the cluster commands with Node's own parser, shortens its errors to one sentence, and checks values.
 * `quorate serve` and `quorate utl` have parsers of their own, because they must accept Go's syntax.
 */
import { parseArgs } from "node:util";
import { flagConsumedByNpmError } from "../command-line/flags.ts";

/** The arguments are invalid. The message is printed with the usage, and the process exits with 2. */
export class UsageError extends Error {
  readonly kind = "Usage";
}

export interface Option {
  readonly type: "string" | "boolean";
  readonly short?: string;
  /** What stands behind the name in the page of help: the default, or what the value is. */
  readonly value?: string;
  /** Sentences, of which a shell shows the first. Without them the page leaves the option out. */
  readonly help?: string;
  /** What the value may be, if a shell should offer it. */
  readonly choices?: readonly string[];
}

export type OptionTable = Readonly<Record<string, Option>>;
export type OptionValues = Readonly<Record<string, string | boolean | (string | boolean)[] | undefined>>;

const COLUMNS = 120;

/** The list of options in a page of help. */
export function optionsText(options: OptionTable): string {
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

/** Throws {@link UsageError} for an unknown option, a missing value or a stray argument. */
export function readOptions(args: readonly string[], options: OptionTable): OptionValues {
  const complaint = flagConsumedByNpmError(Object.keys(options));
  if (complaint !== null) throw new UsageError(complaint);
  try {
    return parseArgs({ args: [...args], options, strict: true, allowPositionals: false }).values;
  } catch (error) {
    const [sentence] = (error as Error).message.split(/\.\s|\n/);
    throw new UsageError(sentence!, { cause: error });
  }
}

/** For a command that takes names beside its options. Throws {@link UsageError} as {@link readOptions} does. */
export function readOptionsAndNames(
  args: readonly string[],
  options: OptionTable,
): { readonly values: OptionValues; readonly names: readonly string[] } {
  const { tokens } = parseArgs({ args: [...args], options, strict: false, allowPositionals: true, tokens: true });
  const names = tokens.filter(({ kind }) => kind === "positional").map(({ index }) => index);
  return {
    values: readOptions(
      args.filter((_, i) => !names.includes(i)),
      options,
    ),
    names: names.map((i) => args[i]!),
  };
}

/** An integer from `least` to `most`; undefined if the option was not given. Throws {@link UsageError}. */
export function wholeNumber(values: OptionValues, name: string, least: number, most: number): number | undefined {
  const text = values[name];
  if (text === undefined) return undefined;
  const value = typeof text === "string" && /^\d{1,9}$/.test(text) ? Number(text) : Number.NaN;
  if (!(value >= least && value <= most)) {
    throw new UsageError(`--${name} must be a whole number from ${least} to ${most}, not ${JSON.stringify(text)}`);
  }
  return value;
}

/** The text of an option given at most once; an empty one counts as not given. */
export function textOf(values: OptionValues, name: string): string | undefined {
  const value = values[name];
  return typeof value === "string" && value !== "" ? value : undefined;
}
