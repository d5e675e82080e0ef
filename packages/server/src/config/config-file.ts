/**
 * Turns a configuration file into settings. The file is YAML, or JSON, which is YAML as well. Keys follow Go's rules, as in etcd:
 * any case, and unknown ones are ignored. Likely mistakes are logged. A value that etcd refuses although its meaning is plain
 * (a number for a name, a text for a list) is taken.
 */
import { readFileSync } from "node:fs";
import { type Log, parseDurationMs } from "@quorate/platform";
import { FLAGS, type Flag, SETTING_BY_NAME } from "./flags.ts";
import { ConfigError, type Settings, valueProblem } from "./settings.ts";
import type { FileDocument, FileMap, FileScalar, FileValue, FileWarning } from "./yaml.ts";

/** Settings of text for which an empty text means the default. It does for every list, too. */
const EMPTY_IS_DEFAULT: ReadonlySet<string> = new Set(["initial-cluster-state", "log-format", "log-level"]);

export interface FileSettings {
  readonly settings: Settings;
  /** Likely mistakes, sorted by line. */
  readonly warnings: readonly FileWarning[];
}

/** Throws {@link ConfigError}. Remarks go to the log. */
export async function readConfigFile(path: string, log: Log): Promise<Settings> {
  const bytes = readBytes(path);
  const { parseYaml } = await import("./yaml.ts");
  try {
    const { settings, warnings } = settingsOf(parseYaml(textOf(bytes)));
    for (const { line, text } of warnings) {
      log.warn("configuration file may not say what was meant", { path, line, remark: text });
    }
    return settings;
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

/** Throws {@link ConfigError}, which names the line. */
export function settingsOf(document: FileDocument): FileSettings {
  const { root } = document;
  if (root === null || isNothing(root)) {
    const remark = { line: 1, text: "it says nothing: everything has its default" };
    return { settings: new Map(), warnings: [remark, ...document.warnings] };
  }
  if (root.kind !== "map") throw new ConfigError(`line ${root.line}: the top level must be a mapping (key: value)`);
  const reader = new SettingsReader();
  reader.read(root, "");
  const warnings = [...document.warnings, ...reader.warnings];
  if (reader.obsoleteKeys.size > 0) {
    const [line] = reader.obsoleteKeys.values();
    const names = [...reader.obsoleteKeys.keys()].join(", ");
    warnings.push({ line: line!, text: `of older etcds, and without effect: ${names}` });
  }
  return { settings: reader.settings, warnings: warnings.sort((a, b) => a.line - b.line) };
}

class SettingsReader {
  readonly settings: Settings = new Map();
  readonly warnings: FileWarning[] = [];
  /** Keys that etcd itself ignores by now, and their lines. One remark names them all, because etcd's sample file has a dozen. */
  readonly obsoleteKeys = new Map<string, number>();

  /** `prefix`: the section's path with its dot. */
  read(section: FileMap, prefix: string): void {
    // Go reads keys in this order: if a file has both `Name` and `name`, the latter counts.
    for (const key of [...section.entries.keys()].sort()) {
      const { value, line } = section.entries.get(key)!;
      const given = prefix + key;
      const path = prefix + key.toLowerCase();
      const flag = FLAG_BY_KEY.get(path);
      if (flag === undefined && !SECTIONS.has(path)) {
        if (!OBSOLETE_KEYS.has(path)) this.#warnUnknown(given, line);
        else if (!isNothing(value)) this.obsoleteKeys.set(key, line);
        continue;
      }
      if (given !== path) this.warnings.push({ line, text: `${given} is taken for ${path}` });
      if (isNothing(value)) continue;
      if (flag !== undefined) this.#set(flag, value);
      else if (value.kind === "map") this.read(value, `${path}.`);
      else throw new ConfigError(`line ${value.line}: ${path} must be a mapping (key: value)`);
    }
  }

  #warnUnknown(given: string, line: number): void {
    const likely = likelyKey(given);
    const question = likely === null ? "" : `; ${likely} may be meant`;
    this.warnings.push({ line, text: `nobody knows ${given}, which is ignored${question}` });
  }

  #set(flag: Flag, value: FileValue): void {
    const text = textOfValue(flag, value);
    const isList = flag.kind === "urls" || flag.kind === "list";
    if (text.trim() === "" && (isList || EMPTY_IS_DEFAULT.has(flag.name))) return;
    this.settings.set(flag.name, text);
  }
}

function isNothing(value: FileValue): boolean {
  return value.kind === "scalar" && value.isPlain && isNull(value.text);
}

/**
 * Turns a value of a configuration file into the text that its flag would have on the command line.
 *
 * Throws {@link ConfigError}, which names the line. It never quotes a value of text, which may be a password.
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
 * etcd refuses a text without quotes that looks like a number or a boolean. We refuse it only where the text that was meant is
 * unclear (0123, 1.10).
 */
function wordOf(key: string, { text, isPlain, line }: FileScalar): string {
  if (isPlain && isNull(text)) return "";
  if (isPlain && isOddNumber(text)) {
    throw new ConfigError(`line ${line}: ${key} must be text: put quotes around what could be a number`);
  }
  return text;
}

/** etcd refuses a number in quotes; we take it, because only one thing can be meant. */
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
 * Reads YAML words without quotes like the Go library behind etcd's configuration files: booleans are those of YAML 1.1, numbers
 * those of Go's source code, and dates and times of day are text.
 *
 * null: the word is not a boolean.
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
/** Go writes floats from this size on with an exponent, and then refuses them as integers. */
const FLOATS_END = 1e21;

/** A whole number in any spelling: 1000, 1_000, 1e3, 0x3e8, 0o1750, 01750. null: the word is not one. */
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

/** Whether the word is a number in an unusual spelling (0123, 1.10, 1e3), and so may be meant as text. */
export function isOddNumber(word: string): boolean {
  const value = Number(word);
  return Number.isFinite(value) && String(value) !== word;
}

/** Flags by the dotted path of their key in a file. */
const FLAG_BY_KEY: ReadonlyMap<string, Flag> = new Map(
  [...SETTING_BY_NAME.values()].flatMap((flag) => (flag.fileKey === null ? [] : [[flag.fileKey, flag]])),
);

/** Keys that hold other keys, such as `client-transport-security` and `discovery-config.client`. */
const SECTIONS: ReadonlySet<string> = new Set(
  [...FLAG_BY_KEY.keys()].flatMap((key) => {
    const parts = key.split(".");
    return parts.slice(1).map((_, i) => parts.slice(0, i + 1).join("."));
  }),
);

/** Keys of older etcds, which etcd 3.7 ignores. Its sample file still has most of them. */
const OBSOLETE_KEYS: ReadonlySet<string> = new Set([
  "discovery",
  "discovery-fallback",
  "discovery-proxy",
  "proxy",
  "proxy-failure-wait",
  "proxy-refresh-interval",
  "proxy-dial-timeout",
  "proxy-write-timeout",
  "proxy-read-timeout",
  "grpc-additional-server-options",
  "enable-v2",
  "debug",
  "log-package-levels",
]);

/**
 * The keys that a configuration file may have, and a guess which of them a misspelt key means.
 *
 * The key that was probably meant by the unknown key `path`; null if none is similar.
 */
function likelyKey(path: string): string | null {
  const given = normalizedKey(path);
  let best: string | null = null;
  // One slip in a short word, two in a long one.
  let least = Math.min(2, Math.floor(given.length / 4)) + 1;
  const candidates = [...FLAG_BY_KEY.keys(), ...SECTIONS].map((key) => [key, key] as const);
  // People who forget the section write the flag's own name.
  const flags = FLAGS.flatMap((flag) => (flag.fileKey === null ? [] : [[flag.name, flag.fileKey] as const]));
  for (const [name, key] of [...candidates, ...flags]) {
    const distance = editDistance(given, normalizedKey(name), least);
    if (distance >= least) continue;
    least = distance;
    best = key;
  }
  return best;
}

/** The letters that matter in a comparison: `ETCD_DATA_DIR`, `dataDir` and `experimental-data-dir` all give `datadir`. */
function normalizedKey(path: string): string {
  return path
    .toLowerCase()
    .replace(/^(?:etcd_|experimental-)/, "")
    .replace(/[^a-z0-9.]/g, "");
}

/** How many letters are added, missing, changed or swapped with their neighbour; `enough` if there are that many or more. */
function editDistance(a: string, b: string, enough: number): number {
  if (Math.abs(a.length - b.length) >= enough) return enough;
  let beforeLast: number[] = [];
  let last = Array.from({ length: b.length + 1 }, (_, i) => i);
  for (let i = 1; i <= a.length; i++) {
    const row = [i];
    for (let j = 1; j <= b.length; j++) {
      const changed = last[j - 1]! + (a[i - 1] === b[j - 1] ? 0 : 1);
      row[j] = Math.min(changed, last[j]! + 1, row[j - 1]! + 1);
      const isSwap = i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1];
      if (isSwap) row[j] = Math.min(row[j]!, beforeLast[j - 2]! + 1);
    }
    beforeLast = last;
    last = row;
  }
  return Math.min(last[b.length]!, enough);
}

/**
 * Decodes files that people write, however their editor saved them: UTF-8 with or without a byte order mark, UTF-16 with one,
 * and any line ends.
 *
 * The text, with lines that end in \n. U+FFFD stands for bytes that are no text in the file's encoding; files in a code page of
 * Windows have them for nearly every letter beyond ASCII.
 */
export function textOf(bytes: Buffer): string {
  // Files that were joined have byte order marks in the middle, too.
  return decoded(bytes)
    .replace(/\r\n|[\r\u0085\u2028\u2029]/g, "\n")
    .replace(/^\ufeff+/gm, "");
}

function decoded(bytes: Buffer): string {
  const mark = bytes.length < 2 ? 0 : bytes.readUInt16BE(0);
  if (mark !== 0xfffe && mark !== 0xfeff) return bytes.toString("utf8");
  const whole = bytes.subarray(0, bytes.length & ~1);
  const text = (mark === 0xfffe ? whole : Buffer.from(whole).swap16()).toString("utf16le").toWellFormed();
  return whole.length === bytes.length ? text : `${text}\ufffd`;
}
