/**
 * The common representation of settings from the command line, the environment or a file, with their validation,
 * parsing and errors. The rules are those of Go's flag package.
 */
import { parseUrls, type ServiceUrl } from "@quorate/membership";
import { parseDurationMs } from "@quorate/platform";
import { parseFeatureGates } from "./feature-gates.ts";
import { type Flag, SETTING_BY_NAME } from "./flags.ts";

/** Maps flag names to values in command-line syntax. Each value is valid for its flag's type. */
export type Settings = Map<string, string>;

/** A command-line syntax error. The process prints its usage and exits with code 2. */
export class UsageError extends Error {
  readonly kind = "Usage";
}

/** Thrown when the command line contains `--help`. */
export class HelpRequested extends Error {
  readonly kind = "Help";
}

/** A well-formed but invalid configuration. The process logs the error and exits with code 1. */
export class ConfigError extends Error {
  readonly kind = "Config";
}

/** Typed accessors for settings. An unset setting has its flag's default. */
export class SettingValues {
  readonly #settings: Settings;

  constructor(settings: Settings) {
    this.#settings = settings;
  }

  isSet(name: string): boolean {
    return this.#settings.has(name);
  }

  text(name: string): string {
    return this.#settings.get(name) ?? SETTING_BY_NAME.get(name)!.default;
  }

  /** Returns the value, or null if it is empty. */
  textOrNull(name: string): string | null {
    return this.text(name) || null;
  }

  /** Returns the comma-separated elements, trimmed. */
  list(name: string): string[] {
    const text = this.text(name);
    return text === "" ? [] : text.split(",").map((each) => each.trim());
  }

  boolean(name: string): boolean {
    return isTrue(this.text(name));
  }

  number(name: string): number {
    return Number(integerIn(this.text(name)));
  }

  /** Returns the number, or `otherwise` if it is not positive. */
  positive(name: string, otherwise: number): number {
    return orDefault(this.number(name), otherwise);
  }

  /** Returns the duration in milliseconds. */
  duration(name: string): number {
    return parseDurationMs(this.text(name))!;
  }

  /** Returns the duration in milliseconds, or `otherwise` if it is not positive. */
  positiveDuration(name: string, otherwise: number): number {
    return orDefault(this.duration(name), otherwise);
  }

  /** Returns the parsed URLs. Throws {@link ConfigError} if one is invalid. */
  urls(name: string): ServiceUrl[] {
    return asConfigError(() => parseUrls(this.text(name)));
  }
}

function orDefault(value: number, otherwise: number): number {
  return value > 0 ? value : otherwise;
}

/** Runs `parse` and rethrows any error as a {@link ConfigError}. */
export function asConfigError<T>(parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    throw new ConfigError((error as Error).message, { cause: error });
  }
}

/** The allowed values of enumerated flags on the command line. config.ts checks values from a file later. */
const CHOICES: Readonly<Record<string, readonly string[]>> = {
  "initial-cluster-state": ["new", "existing"],
  "discovery-fallback": ["exit", "proxy"],
};

/** The allowed values of --v2-deprecation, which accepts one or several. */
const V2_STAGES = ["not-yet", "write-only", "write-only-skip-check", "write-only-drop-data", "gone"];

/**
 * Validates a flag value by the rules of Go's flag package. Returns Go's error message, or null if the value is valid.
 */
export function valueProblem(flag: Flag, text: string): string | null {
  switch (flag.kind) {
    case "boolean":
      return /^(1|0|t|f|T|F|true|false|TRUE|FALSE|True|False)$/.test(text) ? null : "parse error";
    case "integer":
      return rangeProblem(integerIn(text), -(2n ** 63n), 2n ** 63n - 1n);
    case "unsigned":
      return rangeProblem(/^[+-]/.test(text) ? null : integerIn(text), 0n, unsignedLimit(flag.name));
    case "duration":
      return parseDurationMs(text) === null ? "parse error" : null;
    case "urls":
      return text === "" ? null : parseProblem(parseUrls, text);
    case "string":
      if (flag.name === "feature-gates") return parseProblem(parseFeatureGates, text);
      if (flag.name === "v2-deprecation") return stagesProblem(text);
      return CHOICES[flag.name]?.includes(text) === false ? "invalid value" : null;
    case "list":
      return null;
    default:
      return flag.kind satisfies never;
  }
}

function stagesProblem(text: string): string | null {
  const unknown = text.split(",").find((each) => !V2_STAGES.includes(each));
  return unknown === undefined ? null : `invalid value ${JSON.stringify(unknown)}`;
}

function parseProblem(parse: (text: string) => unknown, text: string): string | null {
  try {
    parse(text);
    return null;
  } catch (error) {
    return (error as Error).message;
  }
}

/** max-concurrent-streams is a u32 in the protocol; every other number must be exact in JavaScript. */
function unsignedLimit(name: string): bigint {
  return name === "max-concurrent-streams" ? 2n ** 32n - 1n : 2n ** 53n - 1n;
}

function rangeProblem(value: bigint | null, least: bigint, most: bigint): string | null {
  if (value === null) return "parse error";
  return value >= least && value <= most ? null : "value out of range";
}

export function isTrue(text: string): boolean {
  return /^(1|t|true)$/i.test(text);
}

const DIGITS = {
  "0x": /^_?[\da-f]+(_[\da-f]+)*$/i,
  "0o": /^_?[0-7]+(_[0-7]+)*$/,
  "0b": /^_?[01]+(_[01]+)*$/,
} as const;

/**
 * Parses an integer as Go's flag package does: 1000, 1_000, 0x3e8, 0o1750, 0b1111101000, or 01750 (octal). Returns null
 * if the text is not an integer.
 */
export function integerIn(text: string): bigint | null {
  const body = text.replace(/^[+-]/, "");
  const size = /^(0|[1-9]\d*(_\d+)*)$/.test(body) ? BigInt(body.replaceAll("_", "")) : prefixed(body.toLowerCase());
  return size !== null && text.startsWith("-") ? -size : size;
}

function prefixed(body: string): bigint | null {
  const hasPrefix = Object.hasOwn(DIGITS, body.slice(0, 2));
  if (!hasPrefix && !body.startsWith("0")) return null;
  const prefix = hasPrefix ? (body.slice(0, 2) as keyof typeof DIGITS) : "0o";
  const digits = body.slice(hasPrefix ? 2 : 1);
  return DIGITS[prefix].test(digits) ? BigInt(prefix + digits.replaceAll("_", "")) : null;
}
