/**
 * Converts a YAML or JSON configuration file into settings. As in etcd, keys are case-insensitive and unknown keys are
 * ignored, unless they ask for protection. Likely mistakes are logged. Some values that etcd rejects are accepted
 * because they are unambiguous, such as a number for a name or a string for a list.
 */

import { readFileSync } from "node:fs";
import { type Log, parseDurationMs } from "@quorate/platform";
import { decodeText } from "@quorate/platform/text-decoding";
import { FLAGS, type Flag, SETTING_BY_NAME } from "./flags.ts";
import { likelyMeaning } from "./misspellings.ts";
import { DROPPED_FLAGS, RENAMED_FLAGS } from "./old-flags.ts";
import { honor, isInForce, meaningOfKey } from "./protective-settings.ts";
import { ConfigError, type Settings, valueProblem } from "./settings.ts";
import type { FileDocument, FileMap, FileScalar, FileValue, FileWarning } from "./yaml.ts";

/**
 * The string settings for which an empty value selects the default. An empty value also selects the default for every
 * list setting.
 */
const EMPTY_IS_DEFAULT: ReadonlySet<string> = new Set(["initial-cluster-state", "log-format", "log-level"]);

export interface FileSettings {
  readonly settings: Settings;
  /** The dotted path of the key of each setting that was not at its own key. */
  readonly origins: Map<string, string>;
  /** Likely mistakes, sorted by line. */
  readonly warnings: readonly FileWarning[];
}

/**
 * Reads the configuration file and logs warnings about likely mistakes. Throws {@link ConfigError} if the file is
 * invalid.
 */
export async function readConfigFile(path: string, log: Log): Promise<FileSettings> {
  const bytes = readBytes(path);
  const { parseYaml } = await import("./yaml.ts");
  try {
    const found = settingsOf(parseYaml(textOf(bytes)));
    for (const { line, text } of found.warnings) {
      log.warn("configuration file may not say what was meant", { path, line, remark: text });
    }
    return found;
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    throw new ConfigError(`configuration file ${path}: ${error.message}`, { cause: error });
  }
}

function readBytes(path: string): Buffer {
  try {
    return readFileSync(path);
  } catch (error) {
    throw new ConfigError(`cannot read configuration file: ${(error as Error).message}`, { cause: error });
  }
}

/** Converts a parsed file into settings. Throws {@link ConfigError} with the line number for an invalid value. */
export function settingsOf(document: FileDocument): FileSettings {
  const { root } = document;
  if (root === null || isNothing(root)) {
    const remark = { line: 1, text: "it says nothing: everything has its default" };
    return { settings: new Map(), origins: new Map(), warnings: [remark, ...document.warnings] };
  }
  if (root.kind !== "map") throw new ConfigError(`line ${root.line}: the top level must be a mapping (key: value)`);
  const reader = new SettingsReader();
  reader.read(root, "");
  reader.honorUnknownKeys();
  const warnings = [...document.warnings, ...reader.warnings.values()];
  return { settings: reader.settings, origins: reader.origins, warnings: warnings.sort((a, b) => a.line - b.line) };
}

class SettingsReader {
  readonly settings: Settings = new Map();
  readonly origins = new Map<string, string>();
  /** By the dotted path of their key, as it was written. */
  readonly warnings = new Map<string, FileWarning>();
  /** The unknown keys whose value is neither empty nor false, by their dotted paths. */
  readonly #unknownKeys = new Map<string, { readonly value: FileValue; readonly line: number }>();

  /** Reads the keys of one section. `prefix` is the section's dotted path, including the trailing dot. */
  read(section: FileMap, prefix: string): void {
    // Read the keys in sorted order, as Go does: if a file has both `Name` and `name`, `name` wins.
    for (const key of [...section.entries.keys()].sort()) {
      const { value, line } = section.entries.get(key)!;
      const given = prefix + key;
      const path = prefix + key.toLowerCase();
      const flag = FLAG_BY_KEY.get(path);
      if (flag === undefined && !SECTIONS.has(path)) {
        if (!DROPPED_FLAGS.includes(path)) this.#noteUnknown(given, value, line);
        else if (value.kind === "scalar" && !isNothing(value)) this.settings.set(path, value.text);
        continue;
      }
      if (given !== path) this.warnings.set(given, { line, text: `${given} is taken for ${path}` });
      if (isNothing(value)) continue;
      if (flag !== undefined) this.#set(flag, value);
      else if (value.kind === "map") this.read(value, `${path}.`);
      else throw new ConfigError(`line ${value.line}: ${path} must be a mapping (key: value)`);
    }
  }

  /** Applies the unknown keys that ask for protection. Call it when all known keys are read. */
  honorUnknownKeys(): void {
    const strays = [...this.#unknownKeys].flatMap(([source, { value, line }]) => {
      const flag = SETTING_BY_NAME.get(meaningOfKey(source.toLowerCase(), line, this.settings) ?? "");
      if (flag === undefined) return [];
      // etcd never checked this value, so a boolean may be in quotes.
      const lenient = flag.kind === "boolean" ? { ...value, isPlain: true } : value;
      const text = isInForce(flag.name, this.settings) ? "" : textOfValue({ ...flag, fileKey: source }, lenient);
      return { name: flag.name, source, line, text };
    });
    for (const [i, text] of honor(strays, this.settings, this.origins).entries()) {
      this.warnings.set(strays[i]!.source, { line: strays[i]!.line, text });
    }
  }

  #noteUnknown(given: string, value: FileValue, line: number): void {
    const likely = likelyKey(given);
    const question = likely === null ? "" : `; ${likely} may be meant`;
    this.warnings.set(given, { line, text: `unknown key ${given}, which is ignored${question}` });
    if (value.kind !== "map") {
      if (!isOff(value)) this.#unknownKeys.set(given, { value, line });
      return;
    }
    // Look one level into an unknown section, which may be a misspelt one. Aliases could make a full walk exponential.
    for (const [key, entry] of value.entries) if (!isOff(entry.value)) this.#unknownKeys.set(`${given}.${key}`, entry);
  }

  #set(flag: Flag, value: FileValue): void {
    const text = textOfValue(flag, value);
    const isList = flag.kind === "urls" || flag.kind === "list";
    if (text.trim() === "" && (isList || EMPTY_IS_DEFAULT.has(flag.name))) return;
    this.settings.set(flag.name, text);
  }
}

function isOff(value: FileValue): boolean {
  if (value.kind === "list") return value.items.length === 0;
  return value.kind === "scalar" && (isNull(value.text) || booleanOf(value.text) === false);
}

function isNothing(value: FileValue): boolean {
  return value.kind === "scalar" && value.isPlain && isNull(value.text);
}

/**
 * Converts a value from a configuration file into the flag's command-line syntax.
 *
 * @throws ConfigError with the line number. The message never quotes a string value, which may be a password.
 */
function textOfValue(flag: Flag, value: FileValue): string {
  const key = flag.fileKey!;
  if (value.kind === "list" && flag.kind === "list") {
    return value.items
      .map((each) => (each.kind === "scalar" ? wordOf(key, each) : reject(key, each, "words")))
      .join(",");
  }
  if (value.kind !== "scalar") return reject(key, value, flag.kind === "list" ? "a list of words" : "a single value");
  switch (flag.kind) {
    case "boolean":
      return String(
        (value.isPlain ? booleanOf(value.text) : null) ?? reject(key, value, "true or false, without quotes"),
      );
    case "duration":
      return `${(value.isPlain ? integerOf(value.text) : null) ?? reject(key, value, nanoseconds(value))}ns`;
    case "integer":
    case "unsigned":
      return numberOf(flag, value);
    case "urls": {
      const problem = valueProblem(flag, value.text);
      if (problem !== null) throw new ConfigError(`unexpected error setting up ${key}: ${problem}`);
      return value.text;
    }
    case "list":
    case "string":
      return wordOf(key, value);
    default:
      return flag.kind satisfies never;
  }
}

/**
 * Returns a YAML scalar as a string. etcd rejects any unquoted string that looks like a number or a boolean. Quorate
 * rejects such a value only if the intended string is ambiguous (0123, 1.10).
 */
function wordOf(key: string, { text, isPlain, line }: FileScalar): string {
  if (isPlain && isNull(text)) return "";
  if (isPlain && isOddNumber(text)) {
    throw new ConfigError(`line ${line}: ${key} must be text: put quotes around what could be a number`);
  }
  return text;
}

/**
 * Converts a number in the configuration file to the string that one would type on the command line. Unlike etcd, it
 * also accepts a number in quotes, because the intent is clear.
 */
function numberOf(flag: Flag, value: FileScalar): string {
  const text = value.isPlain ? String(integerOf(value.text) ?? value.text) : value.text;
  const problem = valueProblem(flag, text);
  return problem === null ? text : reject(flag.fileKey!, value, `a number (${problem})`);
}

function nanoseconds({ text, isPlain }: FileScalar): string {
  const ms = parseDurationMs(text);
  const example = ms === null ? "" : ` (${Math.round(ms * 1e6)})`;
  return `an integer of nanoseconds${example}${isPlain ? "" : ", without quotes"}`;
}

function reject(key: string, value: FileValue, wanted: string): never {
  const given = value.kind === "scalar" ? JSON.stringify(value.text) : `a ${value.kind}`;
  throw new ConfigError(`line ${value.line}: ${key} must be ${wanted}, not ${given}`);
}

/**
 * Parses an unquoted YAML scalar as a boolean, or returns null if it is not one.
 *
 * This function and the following ones match the Go library that etcd uses: booleans follow YAML 1.1, numbers follow
 * Go's literals, and dates and times are strings.
 */
export function booleanOf(word: string): boolean | null {
  if (/^(?:y|Y|yes|Yes|YES|true|True|TRUE|on|On|ON)$/.test(word)) return true;
  if (/^(?:n|N|no|No|NO|false|False|FALSE|off|Off|OFF)$/.test(word)) return false;
  return null;
}

export function isNull(word: string): boolean {
  return /^(?:|~|null|Null|NULL)$/.test(word);
}

const INTEGER = /^([+-]?)(0x[0-9a-f]+|0b[01]+|0o?[0-7]+|0|[1-9][0-9]*)$/i;
const FLOAT = /^[+-]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:e[+-]?[0-9]+)?$/i;
/**
 * The magnitude from which a float is not accepted as an integer. Go formats such a float with an exponent, and then
 * fails to parse that text as an integer.
 */
const FLOATS_END = 1e21;

/**
 * Parses an integer in any notation: 1000, 1_000, 1e3, 0x3e8, 0o1750, 01750. Returns null if the scalar is not an
 * integer.
 */
export function integerOf(word: string): bigint | null {
  if (word.startsWith("_")) return null;
  const plain = word.replaceAll("_", "");
  const [, sign, digits] = INTEGER.exec(plain) ?? [];
  if (digits !== undefined) {
    const value = BigInt(/^0[0-7]+$/.test(digits) ? `0o${digits}` : digits.toLowerCase());
    return sign === "-" ? -value : value;
  }
  const value = FLOAT.test(plain) ? Number(plain) : Number.NaN;
  return Number.isInteger(value) && Math.abs(value) < FLOATS_END ? BigInt(value) : null;
}

/**
 * True if the scalar is a number in non-canonical notation (0123, 1.10, 1e3), which the author may have meant as a
 * string.
 */
export function isOddNumber(word: string): boolean {
  const value = Number(word);
  return Number.isFinite(value) && String(value) !== word;
}

/** Flags by the dotted path of their key in a file. */
const FLAG_BY_KEY: ReadonlyMap<string, Flag> = new Map(
  [...SETTING_BY_NAME.values(), ...RENAMED_FLAGS].flatMap((flag) =>
    flag.fileKey === null ? [] : [[flag.fileKey, flag]],
  ),
);

/** The keys that contain other keys, such as `client-transport-security` and `discovery-config.client`. */
const SECTIONS: ReadonlySet<string> = new Set(
  [...FLAG_BY_KEY.keys()].flatMap((key) => {
    const parts = key.split(".");
    return parts.slice(1).map((_, i) => parts.slice(0, i + 1).join("."));
  }),
);

/** Returns the valid key that the unknown key `path` is probably a misspelling of, or null if none is similar. */
function likelyKey(path: string): string | null {
  const candidates = [...FLAG_BY_KEY.keys(), ...SECTIONS].map((key) => [key, key] as const);
  // Also match flag names, because users often omit the section and write the flag's name.
  const flags = FLAGS.flatMap((flag) => (flag.fileKey === null ? [] : [[flag.name, flag.fileKey] as const]));
  return likelyMeaning(path, [...candidates, ...flags]);
}

/**
 * Decodes a hand-edited file: UTF-8 with or without a byte order mark, or UTF-16 with one. All line endings become \n.
 *
 * Invalid bytes become U+FFFD. In a file saved in a Windows code page, that affects nearly every non-ASCII letter.
 */
export function textOf(bytes: Buffer): string {
  // Concatenated files can also have byte order marks in the middle.
  return decodeText(bytes)
    .replace(/\r\n|[\r\u0085\u2028\u2029]/g, "\n")
    .replace(/^\ufeff+/gm, "");
}
