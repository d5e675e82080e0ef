/**
 * The flags as fields of an object, for programs that run a member in their own process: `--listen-client-urls` is
 * `listenClientUrls`, a list of strings. Checks such an object and turns it into the common form of all settings.
 */
import { parseDurationMs } from "@quorate/platform";
import { type Flag, type FlagKind, SETTING_BY_NAME } from "./flags.ts";
import { redactedValue } from "./secret-redaction.ts";
import { ConfigError, type Settings, valueProblem } from "./settings.ts";

/** These are for a command line alone: they print something, or name a file with all other settings. */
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

/** All flags that have a field, and the settings that only a configuration file has, by the field's name. */
export const FLAG_BY_FIELD: ReadonlyMap<string, Flag> = new Map(
  [...SETTING_BY_NAME.values()].filter(({ name }) => !NO_FIELDS.has(name)).map((flag) => [fieldName(flag.name), flag]),
);

/** `listenClientUrls` for `listen-client-urls`. */
function fieldName(flagName: string): string {
  return flagName.replaceAll(/-(.)/g, (_, letter: string) => letter.toUpperCase());
}

/** Throws {@link ConfigError}. A field that is undefined was not given. */
export function settingsOfFields(fields: Readonly<Record<string, unknown>>): Settings {
  const settings: Settings = new Map();
  for (const [field, value] of Object.entries(fields)) {
    const flag = FLAG_BY_FIELD.get(field);
    if (flag === undefined) throw new ConfigError(`there is no option ${field}${suggestion(field)}`);
    if (value !== undefined) settings.set(flag.name, textOf(field, flag, value));
  }
  return settings;
}

/** A message about flags, in the words of somebody who has fields: `--name=a` becomes `name: a`, and `--name` becomes `name`. */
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

/** The value in command-line syntax; null if it has the wrong type. */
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
      // In nanoseconds, because numbers may be written with an exponent, which durations do not have.
      return typeof value === "number" && Number.isFinite(value) ? `${BigInt(Math.round(value * 1e6))}ns` : null;
    case "urls":
    case "list":
      return Array.isArray(value) && value.every(isListed) ? value.join(",") : null;
    default:
      return kind satisfies never;
  }
}

/** A comma would begin the next element. */
function isListed(element: unknown): boolean {
  return typeof element === "string" && element !== "" && !element.includes(",");
}

function shown(value: unknown): string {
  if (typeof value === "function") return "a function";
  if (typeof value === "object" && value !== null && !Array.isArray(value)) return "an object";
  return typeof value === "bigint" ? `${value}n` : (JSON.stringify(value) ?? String(value));
}

/** People who know etcd's flags may write one as it is, or differ in case. */
function suggestion(field: string): string {
  const plain = (text: string): string => text.replaceAll(/[-_]/g, "").toLowerCase();
  const meant = [...FLAG_BY_FIELD.keys()].find((each) => plain(each) === plain(field));
  return meant === undefined ? "" : `; it is called ${meant}`;
}
