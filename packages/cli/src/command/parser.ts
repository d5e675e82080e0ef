/**
 * Parses a command's arguments: `--name value`, `--name=value`, `-w json` and `-wjson`, before, between or after operands.
 * `--` ends the flags. A value that does not fit its flag's type is rejected here, with Go's error message.
 */
import { flagError } from "./errors.ts";
import { FALSE, type Flag, FlagValues, HELP, TRUE } from "./flags.ts";

/**
 * - "go" is the syntax of etcd's tools, which scripts rely on. It also has `--yes=false` and `-w=json`, and any word may be
 *   a flag's value.
 * - "strict" is for commands that change a cluster. In `--data-dir $EMPTY --dry-run`, the second flag must not become the
 *   value of the first. It also has `-yh` for `-y -h`.
 */
export type Syntax = "go" | "strict";

/** Where a command accepts operands. */
export type OperandPlace = "anywhere" | "after-dashes" | "nowhere";

export interface ParsedArguments {
  readonly values: FlagValues;
  readonly operands: readonly string[];
  /** The number of operands before `--`, or null if there is no `--`. */
  readonly dashAt: number | null;
}

interface ParserOptions {
  /** Default: "go". */
  readonly syntax?: Syntax;
  /** Default: "anywhere". */
  readonly operandPlace?: OperandPlace | undefined;
}

/** Parses arguments into flag values and operands. Throws UsageError. */
export function readFlags(
  flags: readonly Flag[],
  args: readonly string[],
  { syntax = "go", operandPlace = "anywhere" }: ParserOptions = {},
): ParsedArguments {
  const given = new Map<string, string[]>();
  const operands: string[] = [];
  let dashAt: number | null = null;

  const words = args.toReversed();
  for (let word = words.pop(); word !== undefined; word = words.pop()) {
    if (word === "--" && dashAt === null) {
      dashAt = operands.length;
    } else if (dashAt !== null || !looksLikeFlag(word)) {
      const isInPlace = operandPlace === "anywhere" || (operandPlace === "after-dashes" && dashAt !== null);
      if (!isInPlace) throw flagError(`Unexpected argument '${word}'`);
      operands.push(word);
    } else {
      const written = splitFlag(flags, word);
      const { flag, value } = syntax === "go" ? readGoFlag(written, words) : readStrictFlag(written, words);
      given.set(flag.name, [...(given.get(flag.name) ?? []), checked(flag, value)]);
    }
  }
  return { values: new FlagValues(flags, given), operands, dashAt };
}

function looksLikeFlag(word: string): boolean {
  return word.startsWith("-") && word !== "-";
}

/** One argument that begins with a dash. */
interface WrittenFlag {
  readonly word: string;
  readonly isLong: boolean;
  /** The name with its dashes, such as "--name" or "-w". */
  readonly name: string;
  /** What follows the name, with any "=". */
  readonly rest: string;
  readonly flag: Flag | undefined;
}

function splitFlag(flags: readonly Flag[], word: string): WrittenFlag {
  const isLong = word.startsWith("--");
  const name = isLong ? word.split("=", 1)[0]! : word.slice(0, 2);
  return { word, isLong, name, rest: word.slice(name.length), flag: flagNamed(flags, name) };
}

/** Returns the flag that `name` stands for, which is like "--name" or "-w". */
export function flagNamed(flags: readonly Flag[], name: string): Flag | undefined {
  return flags.find((flag) => name === `--${flag.name}` || (flag.short !== undefined && name === `-${flag.short}`));
}

interface Assignment {
  readonly flag: Flag;
  readonly value: string;
}

/** `words` are the arguments that are left, the next one last. A value is taken from them if it is needed. */
function readGoFlag({ word, isLong, name, rest, flag }: WrittenFlag, words: string[]): Assignment {
  // Such a word, like "-----BEGIN CERTIFICATE-----", is an operand only after `--`.
  if (/^--[-=]/.test(word)) throw flagError(`bad flag syntax: ${word}`);

  const shown = isLong ? name : `'${name[1]}' in ${word}`;
  if (flag === undefined) throw flagError(`unknown ${isLong ? "flag" : "shorthand flag"}: ${shown}`);
  if (rest !== "") return { flag, value: rest.replace(/^=/, "") };
  if (flag.type === "bool") return { flag, value: "true" };

  const value = words.pop();
  if (value === undefined) throw flagError(`flag needs an argument: ${shown}`);
  return { flag, value };
}

/** Like {@link readGoFlag}. The other letters of `-yh` go back into `words`. */
function readStrictFlag({ isLong, name, rest, flag }: WrittenFlag, words: string[]): Assignment {
  if (flag === undefined) throw flagError(`Unknown option '${name}'`);

  if (flag.type === "bool") {
    const isGroup = !isLong && rest !== "" && !rest.startsWith("-");
    if (isGroup) words.push(`-${rest}`);
    else if (rest !== "") throw flagError(`Option '${bothNames(flag)}' does not take an argument`);
    return { flag, value: "true" };
  }
  if (rest !== "") return { flag, value: isLong ? rest.slice(1) : rest };

  const value = words.pop();
  if (value === undefined) throw flagError(`Option '${bothNames(flag)} <value>' argument missing`);
  if (looksLikeFlag(value)) throw flagError(`Option '${name}' argument is ambiguous`);
  return { flag, value };
}

/** Returns "-w, --write-out", or only the long name. */
export function bothNames({ name, short }: Flag): string {
  return short === undefined ? `--${name}` : `-${short}, --${name}`;
}

function checked(flag: Flag, value: string): string {
  const problem = problemOf(flag, value);
  if (problem === null) return value;
  throw flagError(`invalid argument ${JSON.stringify(value)} for "${bothNames(flag)}" flag: ${problem}`);
}

function problemOf({ type }: Flag, value: string): string | null {
  switch (type) {
    case "string":
    case "strings":
      return null;
    case "bool":
      return TRUE.includes(value) || FALSE.includes(value) ? null : syntaxProblem("Bool", value);
    case "int":
      if (!/^[+-]?\d+$/.test(value)) return syntaxProblem("Int", value);
      return BigInt.asIntN(64, BigInt(value)) === BigInt(value) ? null : rangeProblem("Int", value);
    case "uint":
      if (!/^\d+$/.test(value)) return syntaxProblem("Uint", value);
      return BigInt(value) < 2n ** 64n ? null : rangeProblem("Uint", value);
    case "duration":
      return DURATION.test(value) ? null : `time: ${durationProblem(value)} duration ${JSON.stringify(value)}`;
    default:
      return type satisfies never;
  }
}

/** The syntax of Go's durations. The value is parsed later, by `parseDurationMs` in duration.ts. */
const DURATION = /^[+-]?(?:0|(?:(?:\d+\.?\d*|\.\d+)(?:ns|us|\u00b5s|\u03bcs|ms|s|m|h))+)$/u;

/** Returns Go's error text for the first invalid part of a duration. */
function durationProblem(value: string): string {
  const [, unit] =
    /^[+-]?(?:(?:\d+\.?\d*|\.\d+)(?:ns|us|\u00b5s|\u03bcs|ms|s|m|h))*(?:\d+\.?\d*|\.\d+)([^\d.]*)/u.exec(value) ?? [];
  if (unit === undefined) return "invalid";
  return unit === "" ? "missing unit in" : `unknown unit ${JSON.stringify(unit)} in`;
}

function syntaxProblem(what: string, value: string): string {
  return `strconv.Parse${what}: parsing ${JSON.stringify(value)}: invalid syntax`;
}

function rangeProblem(what: string, value: string): string {
  return `strconv.Parse${what}: parsing ${JSON.stringify(value)}: value out of range`;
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
    const flag = flagNamed([...flags, HELP], arg);
    // A flag that is not known at this level belongs to a subcommand, and is assumed to take a value.
    if (isWhole && flag?.type !== "bool") i++;
  }
  return args.length;
}
