/**
 * Exposes the flags as fields of an options object, for programs that embed a member: `--listen-client-urls` becomes
 * `listenClientUrls`, a list of strings. Validates such an object and converts it into {@link Settings}.
 */
import { parseDurationMs } from "@quorate/platform";
import { type Flag, type FlagKind, SETTING_BY_NAME } from "./flags.ts";
import { redactedValue } from "./secret-redaction.ts";
import { ConfigError, type Settings, valueProblem } from "./settings.ts";

/** Flags that have no field, because they only print something or name a configuration file. */
const NO_FIELDS: ReadonlySet<string> = new Set(["config-file", "version", "print-config"]);

const EXPECTED: Readonly<Record<FlagKind, string>> = {
  string: "a string",
  boolean: "true or false",
  integer: "a whole number",
  unsigned: "a whole number from 0 on",
  duration: 'a number of milliseconds or a text such as "1m30s"',
  urls: "a list of strings without commas",
  list: "a list of strings without commas",
};

/** All flags that have a field, plus the file-only settings, by field name. */
export const FLAG_BY_FIELD: ReadonlyMap<string, Flag> = new Map(
  [...SETTING_BY_NAME.values()].filter(({ name }) => !NO_FIELDS.has(name)).map((flag) => [fieldName(flag.name), flag]),
);

/** Converts a flag name to camel case: `listen-client-urls` becomes `listenClientUrls`. */
function fieldName(flagName: string): string {
  return flagName.replaceAll(/-(.)/g, (_, letter: string) => letter.toUpperCase());
}

/**
 * Converts an options object into settings, ignoring undefined fields. Throws {@link ConfigError} for an unknown field
 * or an invalid value.
 */
export function settingsOfFields(fields: Readonly<Record<string, unknown>>): Settings {
  const settings: Settings = new Map();
  for (const [field, value] of Object.entries(fields)) {
    const flag = FLAG_BY_FIELD.get(field);
    if (flag === undefined) throw new ConfigError(`there is no option ${field}${suggestion(field)}`);
    if (value !== undefined) settings.set(flag.name, textOf(field, flag, value));
  }
  return settings;
}

/**
 * Rewrites the flag names in an error message as field names: `--name=a` becomes `name: a`, and `--name` becomes
 * `name`.
 */
export function withFieldNames(message: string): string {
  return message.replaceAll(/(?<![\w/-])--([a-z][a-z0-9-]*[a-z0-9])(=?)/g, (text, name: string, equals: string) =>
    SETTING_BY_NAME.has(name) ? `${fieldName(name)}${equals === "" ? "" : ": "}` : text,
  );
}

function textOf(field: string, flag: Flag, value: unknown): string {
  const text = asText(flag.kind, value);
  const problem = text === null ? "parse error" : valueProblem(flag, text);
  if (text !== null && problem === null) return text;
  const given = redactedValue(flag.name, shown(value));
  const isOfWrongKind = problem === "parse error" || problem === "value out of range";
  throw new ConfigError(
    isOfWrongKind
      ? `${field} has to be ${EXPECTED[flag.kind]}, and not ${given}`
      : `${field} cannot be ${given}: ${problem}`,
  );
}

/** Returns the value in command-line syntax, or null if it has the wrong type. */
function asText(kind: FlagKind, value: unknown): string | null {
  switch (kind) {
    case "string":
      return typeof value === "string" ? value : null;
    case "boolean":
      return typeof value === "boolean" ? String(value) : null;
    case "integer":
    case "unsigned":
      return Number.isSafeInteger(value) ? String(value) : null;
    case "duration":
      if (typeof value === "string") return parseDurationMs(value) === null ? null : value;
      // Format the duration as a whole number of nanoseconds. JavaScript may print a plain number with an exponent
      // (1e-7), which the duration parser rejects.
      return typeof value === "number" && Number.isFinite(value) ? `${BigInt(Math.round(value * 1e6))}ns` : null;
    case "urls":
    case "list":
      return Array.isArray(value) && value.every(isListed) ? value.join(",") : null;
    default:
      return kind satisfies never;
  }
}

/** True for a valid list element. It must not contain a comma, which separates elements. */
function isListed(element: unknown): boolean {
  return typeof element === "string" && element !== "" && !element.includes(",");
}

function shown(value: unknown): string {
  if (typeof value === "function") return "a function";
  if (typeof value === "object" && value !== null && !Array.isArray(value)) return "an object";
  return typeof value === "bigint" ? `${value}n` : (JSON.stringify(value) ?? String(value));
}

/** Returns a hint with the correct field name, for users who wrote the flag's name or used the wrong case. */
function suggestion(field: string): string {
  const plain = (text: string): string => text.replaceAll(/[-_]/g, "").toLowerCase();
  const meant = [...FLAG_BY_FIELD.keys()].find((each) => plain(each) === plain(field));
  return meant === undefined ? "" : `; it is called ${meant}`;
}
