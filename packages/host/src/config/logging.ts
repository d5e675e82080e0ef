/** Parses the logging flags: level, format, outputs and rotation. */
import { fileURLToPath } from "node:url";
import { asConfigError, ConfigError, type SettingValues } from "./settings.ts";

const LEVELS = ["debug", "info", "warn", "error", "panic", "fatal"] as const;
const LEVEL_ALIASES: Readonly<Record<string, string>> = { "": "info", warning: "warn", dpanic: "panic" };

export interface LogConfig {
  readonly level: (typeof LEVELS)[number];
  readonly format: "json" | "console";
  /** Each output is default, stderr, stdout, systemd/journal or a file path. */
  readonly outputs: readonly string[];
  /** The rotation settings for the single file output, or null if rotation is disabled. */
  readonly rotation: LogRotation | null;
}

/** Returns the logging settings. Throws {@link ConfigError} for an invalid flag. */
export function logOf(values: SettingValues): LogConfig {
  const logger = values.text("logger");
  if (logger !== "zap" && logger !== "capnslog") throw new ConfigError(`unknown logger option "${logger}"`);
  const outputs = outputsOf(values.list("log-outputs"));
  if (outputs.length > 1 && outputs.includes("default")) {
    throw new ConfigError(`multi logoutput for "default" is not supported yet`);
  }
  const rotation = values.boolean("enable-log-rotation")
    ? logRotationOf(outputs, values.text("log-rotation-config-json"))
    : null;
  const format = values.text("log-format") || "json";
  if (format !== "json" && format !== "console") {
    throw new ConfigError(`unknown log format: ${format}, supported values json, console`);
  }
  if (outputs.length > 1 && outputs.includes("systemd/journal")) {
    const list = outputs.map((output) => JSON.stringify(output)).join(" ");
    throw new ConfigError(
      `running with systemd/journal but other '--log-outputs' values ([${list}]) are configured with 'default'; ` +
        "override 'default' value with something else",
    );
  }
  return { level: levelOf(values.text("log-level")), format, outputs, rotation };
}

/** Returns the outputs without duplicates, with file: URLs converted to paths. */
function outputsOf(texts: readonly string[]): string[] {
  if (texts.length === 0) return ["default"];
  return [
    ...new Set(texts.map((text) => (text.startsWith("file:") ? asConfigError(() => fileURLToPath(text)) : text))),
  ];
}

/** Parses a log level. It is case-insensitive and accepts the aliases of Go's zap library. */
function levelOf(text: string): LogConfig["level"] {
  const given = text.toLowerCase();
  const level = LEVELS.find((each) => each === (LEVEL_ALIASES[given] ?? given));
  if (level === undefined) throw new ConfigError(`unrecognized level: ${JSON.stringify(text)}`);
  return level;
}

export interface LogRotation {
  /** The log file is rotated before it would exceed this size. */
  readonly maxBytes: number;
  /** Rotated files older than this are deleted. 0 means no age limit. */
  readonly maxAgeDays: number;
  /** The number of rotated files to keep. 0 keeps all. */
  readonly maxBackups: number;
  /** If true, the names of rotated files use local time instead of UTC. */
  readonly isLocalTime: boolean;
  /** If true, rotated files are compressed with gzip. */
  readonly isCompressed: boolean;
}

const MEGABYTE = 1024 * 1024;
const MEGABYTES_DEFAULT = 100;
const STREAMS: ReadonlySet<string> = new Set(["default", "stderr", "stdout"]);

/**
 * Parses --log-rotation-config-json as etcd does: the settings of Go's lumberjack library, with keys in any case.
 *
 * Throws {@link ConfigError}.
 */
export function logRotationOf(outputs: readonly string[], json: string): LogRotation {
  const fileCount = outputs.filter((output) => !STREAMS.has(output)).length;
  if (fileCount > 1 || (fileCount === 0 && outputs.length <= 1)) {
    throw new ConfigError("--log-outputs requires a single file path when --log-rotate-config-json is defined");
  }
  const values = valuesOf(json);
  const megabytes = values.number("maxsize");
  // With a negative size etcd starts but loses every log line.
  if (megabytes < 0) throw invalid("maxsize must not be negative");
  return {
    maxBytes: (megabytes || MEGABYTES_DEFAULT) * MEGABYTE,
    maxAgeDays: Math.max(0, values.number("maxage")),
    maxBackups: Math.max(0, values.number("maxbackups")),
    isLocalTime: values.truth("localtime"),
    isCompressed: values.truth("compress"),
  };
}

/** Returns typed accessors for the JSON object. As in Go, a missing or null key has its type's zero value. */
function valuesOf(json: string): { number(name: string): number; truth(name: string): boolean } {
  const parsed = parse(json);
  if (typeof parsed !== "object" || parsed === null || Array.isArray(parsed)) throw invalid("it must be an object");
  const values = new Map(Object.entries(parsed).map(([name, value]) => [name.toLowerCase(), value as unknown]));
  return {
    number(name) {
      const value = values.get(name) ?? 0;
      if (!Number.isSafeInteger(value)) throw invalid(`${name} must be a whole number, not ${JSON.stringify(value)}`);
      return value as number;
    },
    truth(name) {
      const value = values.get(name) ?? false;
      if (typeof value !== "boolean") throw invalid(`${name} must be true or false, not ${JSON.stringify(value)}`);
      return value;
    },
  };
}

function parse(json: string): unknown {
  try {
    return JSON.parse(json);
  } catch (error) {
    const { message } = error as Error;
    const text = message.charAt(0).toLowerCase() + message.slice(1);
    throw new ConfigError(`improperly formatted log rotation config: ${text}`, { cause: error });
  }
}

function invalid(problem: string): ConfigError {
  return new ConfigError(`invalid log rotation config: ${problem}`);
}
