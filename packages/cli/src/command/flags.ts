/** The definition of a flag, and the values that a command gets for its flags. */
import { UsageError } from "./errors.ts";

export interface Flag {
  readonly name: string;
  readonly short?: string;
  /** The type of the flag's value. "strings" is a comma-separated list. */
  readonly type: "bool" | "string" | "strings" | "int" | "uint" | "duration";
  /** The value if the flag is not given. Default: "". */
  readonly default?: string;
  /** What stands for the value on a help page of the plain dialect, such as "FILE". */
  readonly placeholder?: string;
  /** The help text. A flag without one is hidden. */
  readonly help?: string;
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

/** The `--help` flag, which every command and group accepts. */
export const HELP: Flag = { name: "help", short: "h", type: "bool" };

/** Returns {@link HELP} as the command `name` lists it. */
export function helpFlagOf(name: string): Flag {
  return { ...HELP, help: `help for ${name}` };
}

/** The `--write-out` flag, for commands that print results (result-printer.ts). */
export const WRITE_OUT: Flag = {
  ...flag("write-out", "string", "set the output format (fields, json, protobuf, simple, table)", "simple", "w"),
  choices: ["fields", "json", "protobuf", "simple", "table"],
};

/** Go's spellings of the two values of a boolean. */
export const TRUE: readonly string[] = ["1", "t", "T", "TRUE", "true", "True"];
export const FALSE: readonly string[] = ["0", "f", "F", "FALSE", "false", "False"];

/**
 * The parsed values of a command's flags. A flag that was not given has its default. So that commands can share code, a
 * flag that this command lacks reads as not given.
 */
export class FlagValues {
  readonly #flags: readonly Flag[];
  /** The values of each flag that was given, in their order. */
  readonly #given: ReadonlyMap<string, readonly string[]>;

  constructor(flags: readonly Flag[], given: ReadonlyMap<string, readonly string[]>) {
    this.#flags = flags;
    this.#given = given;
  }

  /** Returns values in which exactly these flags are given. An undefined one is not. */
  static of(given: Readonly<Record<string, string | boolean | undefined>>): FlagValues {
    const defined = Object.entries(given).filter(([, value]) => value !== undefined);
    return new FlagValues([], new Map(defined.map(([name, value]) => [name, [String(value)]])));
  }

  /** Returns a copy of these values, in which each flag that was not given takes the value that `others` has for it. */
  withDefaults(others: FlagValues): FlagValues {
    return new FlagValues(this.#flags, new Map([...others.#given, ...this.#given]));
  }

  /** Returns a copy of these values, in which the flags that `others` has set take their values from it. */
  with(others: FlagValues): FlagValues {
    return new FlagValues(this.#flags, new Map([...this.#given, ...others.#given]));
  }

  /** Returns a copy of these values, in which the flags `names` are not given. */
  without(...names: readonly string[]): FlagValues {
    return new FlagValues(this.#flags, new Map([...this.#given].filter(([name]) => !names.includes(name))));
  }

  /** True if the flag was given, even with an empty value. */
  isSet(name: string): boolean {
    return this.#given.has(name);
  }

  /** The flag's value. If it was repeated, the last one wins, except that lists accumulate. */
  text(name: string): string {
    const flag = this.#flags.find((each) => each.name === name);
    const given = this.#given.get(name);
    if (given === undefined) return flag?.default ?? "";

    return flag?.type === "strings" ? given.filter((each) => each !== "").join(",") : given.at(-1)!;
  }

  /** The value that was given, which may be empty; undefined if there is none. */
  given(name: string): string | undefined {
    return this.isSet(name) ? this.text(name) : undefined;
  }

  /** Like {@link given}, but an empty value counts as none. */
  optional(name: string): string | undefined {
    return this.given(name) || undefined;
  }

  /** Every value that was given for a flag that may be repeated. */
  all(name: string): readonly string[] {
    return this.#given.get(name) ?? [];
  }

  isTrue(name: string): boolean {
    return TRUE.includes(this.text(name));
  }

  /** The value of an int or uint flag. */
  integer(name: string): bigint {
    return BigInt(this.text(name));
  }

  /** The value as an integer from `least` to `most`, or undefined if the flag was not given. Throws UsageError. */
  wholeNumber(name: string, least: number, most: number): number | undefined {
    if (!this.isSet(name)) return undefined;

    const text = this.text(name);
    const value = /^\d{1,9}$/.test(text) ? Number(text) : Number.NaN;
    if (value >= least && value <= most) return value;

    throw new UsageError(`--${name} must be a whole number from ${least} to ${most}, not ${JSON.stringify(text)}`);
  }
}
