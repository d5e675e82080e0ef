/**
 * Parses and lists flags like Go's pflag library: `--name value`, `--name=value`, `-w json` and `-wjson`, before,
 * between or after operands. `--` ends the flags. Invalid values are rejected here, with Go's error messages.
 */
import { flagError } from "./errors.ts";
export interface Flag {
  readonly name: string;
  readonly short?: string;
  /** The type of the flag's value. "strings" is a comma-separated list. */
  readonly type: "bool" | "string" | "strings" | "int" | "uint" | "duration";
  /** The default value, as the help page shows it. An empty default is not shown. */
  readonly default: string;
  readonly help: string;
  readonly isRequired?: boolean;
  /** True for a Quorate extension: etcdctl's command of the same name does not have this flag. */
  readonly isAdded?: boolean;
  /** The values that shell completion suggests. */
  readonly choices?: readonly string[];
}

/** Shorthand for defining a flag by its name, type, help text and default value. */
export function flag(name: string, type: Flag["type"], help: string, value = "", short?: string): Flag {
  return { name, type, default: value, help, ...(short === undefined ? {} : { short }) };
}

/** The `--write-out` flag, for commands that print results (result-printer.ts). */
export const WRITE_OUT: Flag = {
  ...flag("write-out", "string", "set the output format (fields, json, protobuf, simple, table)", "simple", "w"),
  choices: ["fields", "json", "protobuf", "simple", "table"],
};

/** The parsed values of all flags. A flag that was not given has its default value. */
export class FlagValues {
  readonly #flags: readonly Flag[];
  readonly #given: ReadonlyMap<string, string>;

  constructor(flags: readonly Flag[], given: ReadonlyMap<string, string>) {
    this.#flags = flags;
    this.#given = given;
  }

  /**
   * Returns a copy of these values, in which each flag that was not given takes its value from `others`, if `others`
   * has it set.
   */
  withDefaults(others: FlagValues): FlagValues {
    return new FlagValues(this.#flags, new Map([...others.#given, ...this.#given]));
  }

  /** Returns a copy of these values, in which the flags that `others` has set take their values from it. */
  with(others: FlagValues): FlagValues {
    return new FlagValues(this.#flags, new Map([...this.#given, ...others.#given]));
  }

  isSet(name: string): boolean {
    return this.#given.has(name);
  }

  text(name: string): string {
    return this.#given.get(name) ?? this.#flags.find((flag) => flag.name === name)!.default;
  }

  isTrue(name: string): boolean {
    return TRUE.includes(this.text(name));
  }

  /** The value of an int or uint flag. */
  integer(name: string): bigint {
    return BigInt(this.text(name));
  }
}

const TRUE: readonly string[] = ["1", "t", "T", "TRUE", "true", "True"];
const FALSE: readonly string[] = ["0", "f", "F", "FALSE", "false", "False"];

/**
 * Parses arguments into flag values and operands. `dashAt` is the number of operands before `--`, or null if there is
 * no `--`. Throws {@link UsageError}.
 */
export function readFlags(
  flags: readonly Flag[],
  args: readonly string[],
): { readonly values: FlagValues; readonly operands: readonly string[]; readonly dashAt: number | null } {
  const given = new Map<string, string>();
  const operands: string[] = [];
  let dashAt: number | null = null;
  for (let i = 0; i < args.length; i++) {
    const arg = args[i]!;
    if (arg === "--") {
      dashAt = operands.length;
      operands.push(...args.slice(i + 1));
      break;
    }
    if (!arg.startsWith("-") || arg === "-") {
      operands.push(arg);
      continue;
    }
    const { flag, value } = parseFlagArgument(flags, arg);
    const text = value ?? (flag.type === "bool" ? "true" : args[++i]);
    if (text !== undefined) given.set(flag.name, mergedValue(given.get(flag.name), flag, checked(flag, text)));
    else throw flagError(`flag needs an argument: ${arg.startsWith("--") ? arg : `'${flag.short}' in ${arg}`}`);
  }
  return { values: new FlagValues(flags, given), operands, dashAt };
}

/** Returns the value of a repeated flag: list flags accumulate, and for other flags the last value wins. */
function mergedValue(before: string | undefined, { type }: Flag, value: string): string {
  if (type !== "strings" || before === undefined) return value;
  return [before, value].filter((each) => each !== "").join(",");
}

/** Parses one flag argument into the flag and its inline value, if any. */
function parseFlagArgument(flags: readonly Flag[], arg: string): { flag: Flag; value: string | null } {
  if (arg.startsWith("--")) {
    // Reject an argument such as "-----BEGIN CERTIFICATE-----", which looks like a malformed flag. Such a value must be
    // preceded by `--`.
    if (/^--[-=]/.test(arg)) throw flagError(`bad flag syntax: ${arg}`);
    const equals = arg.indexOf("=");
    const name = arg.slice(2, equals < 0 ? undefined : equals);
    const flag = flags.find((each) => each.name === name);
    if (flag === undefined) throw flagError(`unknown flag: --${name}`);
    return { flag, value: equals < 0 ? null : arg.slice(equals + 1) };
  }
  const short = arg[1]!;
  const flag = flags.find((each) => each.short === short);
  if (flag === undefined) throw flagError(`unknown shorthand flag: '${short}' in ${arg}`);
  const rest = arg.slice(2);
  const value = rest === "" ? null : rest.startsWith("=") ? rest.slice(1) : rest;
  return { flag, value };
}

function checked(flag: Flag, value: string): string {
  const problem = problemOf(flag, value);
  if (problem === null) return value;
  const written = flag.short === undefined ? `--${flag.name}` : `-${flag.short}, --${flag.name}`;
  throw flagError(`invalid argument ${JSON.stringify(value)} for "${written}" flag: ${problem}`);
}

function problemOf({ type }: Flag, value: string): string | null {
  switch (type) {
    case "string":
    case "strings":
      return null;
    case "bool":
      return TRUE.includes(value) || FALSE.includes(value) ? null : syntax("Bool", value);
    case "int":
      if (!/^[+-]?\d+$/.test(value)) return syntax("Int", value);
      return BigInt.asIntN(64, BigInt(value)) === BigInt(value) ? null : range("Int", value);
    case "uint":
      if (!/^\d+$/.test(value)) return syntax("Uint", value);
      return BigInt(value) < 2n ** 64n ? null : range("Uint", value);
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

function syntax(what: string, value: string): string {
  return `strconv.Parse${what}: parsing ${JSON.stringify(value)}: invalid syntax`;
}

function range(what: string, value: string): string {
  return `strconv.Parse${what}: parsing ${JSON.stringify(value)}: value out of range`;
}

/** Formats flags for a help page: one line per flag, sorted by name, in aligned columns. */
export function flagUsages(flags: readonly Flag[]): string {
  const sorted = [...flags].sort((a, b) => (a.name < b.name ? -1 : 1));
  const heads = sorted.map((flag) => {
    const short = flag.short === undefined ? "    " : `-${flag.short}, `;
    return `  ${short}--${flag.name}${flag.type === "bool" ? "" : ` ${flag.type}`}`;
  });
  const width = Math.max(...heads.map((head) => head.length)) + 3;
  return sorted.map((flag, i) => `${heads[i]!.padEnd(width)}${flag.help}${defaultText(flag)}\n`).join("");
}

function defaultText({ type, default: value }: Flag): string {
  if (value === "" || value === "false" || (value === "0" && type !== "string")) return "";
  if (type === "string") return ` (default "${value}")`;
  return type === "strings" ? ` (default [${value}])` : ` (default ${value})`;
}

/**
 * Flag names that are also npm settings. npm passes such a setting to scripts as an environment variable, even if it
 * comes from npm's configuration. So the variable does not prove that the user typed the flag.
 */
const NPM_SETTINGS: readonly string[] = ["cert", "force", "key", "help", "prefix", "version"];

/**
 * Returns an error message if npm consumed one of the flags `names`, or null. In `npm run quorate cluster up --members
 * 5`, npm consumes `--members`, like every flag before `--`, and exposes it to the script as an environment variable.
 * Continuing without the flag could start a different cluster than the user requested. Only this repository's npm
 * scripts are checked.
 */
export function flagConsumedByNpmError(
  names: Iterable<string>,
  environment: Readonly<Record<string, string | undefined>> = process.env,
): string | null {
  const { npm_package_name: project, npm_lifecycle_event: script } = environment;
  if (project !== "quorate" || (script !== "start" && script !== "quorate")) return null;
  const command = script === "start" ? "npm start" : "npm run quorate";
  for (const name of names) {
    if (NPM_SETTINGS.includes(name) || environment[`npm_config_${name.replaceAll("-", "_")}`] === undefined) continue;
    return `npm consumed --${name}: write -- before the arguments, as in "${command} -- ... --${name}"`;
  }
  return null;
}
