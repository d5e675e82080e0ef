/**
 * The common form of all settings, whether from the command line, the environment or a file: which texts are valid, what they mean, and
 * the errors that refuse them. The rules are those of Go's flag package.
 */
import { parseUrls, type ServiceUrl, urlListProblem } from "@quorate/membership";
import { parseDurationMs } from "@quorate/platform";
import { parseFeatureGates } from "./feature-gates.ts";
import { type Flag, SETTING_BY_NAME } from "./flags.ts";

/** Texts by the name of their flag. Each text is a valid value of its flag's kind. */
export type Settings = Map<string, string>;

/** Bad syntax: usage is printed and the process exits with 2. */
export class UsageError extends Error {
  readonly kind = "Usage";
}

/** `--help` was asked for. */
export class HelpRequested extends Error {
  readonly kind = "Help";
}

/** Well-formed but not acceptable: logged, and the process exits with 1. */
export class ConfigError extends Error {
  readonly kind = "Config";
}

/** Reads settings as numbers, durations, lists and so on. A setting that was not given has its flag's default. */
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

  /** null: the text is empty. */
  textOrNull(name: string): string | null {
    return this.text(name) || null;
  }

  /** The parts between commas, without blanks around them. */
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

  /** A number that is not above 0 means `otherwise`. */
  positive(name: string, otherwise: number): number {
    return orDefault(this.number(name), otherwise);
  }

  /** In milliseconds. */
  duration(name: string): number {
    return parseDurationMs(this.text(name))!;
  }

  /** In milliseconds; a duration that is not above 0 means `otherwise`. */
  positiveDuration(name: string, otherwise: number): number {
    return orDefault(this.duration(name), otherwise);
  }

  /** Throws {@link ConfigError}. */
  urls(name: string): ServiceUrl[] {
    return asConfigError(() => parseUrls(this.text(name)));
  }
}

function orDefault(value: number, otherwise: number): number {
  return value > 0 ? value : otherwise;
}

/** Runs `parse`, and throws its error as a {@link ConfigError}. */
export function asConfigError<T>(parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    throw new ConfigError((error as Error).message, { cause: error });
  }
}

/** Flags that take only these words on the command line. Values from a file are checked later, in config.ts. */
const CHOICES: Readonly<Record<string, readonly string[]>> = {
  "initial-cluster-state": ["new", "existing"],
  "discovery-fallback": ["exit", "proxy"],
};

/** The words that --v2-deprecation takes, one or several of them. */
const V2_STAGES = ["write-only", "write-only-skip-check", "write-only-drop-data", "gone"];

/**
 * Checks by the rules of Go's flag package whether a text is a valid value of a flag.
 *
 * Why etcd would refuse `text` for this flag, in Go's words; null if it would not.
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
      return text === "" ? null : urlListProblem(text);
    case "string":
      if (flag.name === "feature-gates") return gatesProblem(text);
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

function gatesProblem(text: string): string | null {
  try {
    parseFeatureGates(text);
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
 * Reads integers as Go's flag package does: 1000, 1_000, 0x3e8, 0o1750, 0b1111101000, and 01750, which is octal.
 *
 * null: the text is not an integer.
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
