/** The flags about the server's own log: level, format, outputs and rotation. */
import { fileURLToPath } from "node:url";
import { asConfigError, ConfigError, type SettingValues } from "./settings.ts";

export interface LogConfig {
  readonly level: "debug" | "info" | "warn" | "error" | "panic" | "fatal";
  readonly format: "json" | "console";
  /** default, stderr, stdout, systemd/journal or paths of files. */
  readonly outputs: readonly string[];
  /** When the one file among the outputs is replaced by a new one; null: never. */
  readonly rotation: LogRotation | null;
}

/** Throws {@link ConfigError}. */
export function logOf(values: SettingValues): LogConfig {
  const logger = values.text("logger");
  if (logger === "capnslog") throw new ConfigError("--logger=capnslog is removed in v3.5");
  if (logger !== "zap") throw new ConfigError(`unknown logger option "${logger}"`);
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

/** The outputs without repetitions. A file may also be given as a file: URL. */
function outputsOf(texts: readonly string[]): string[] {
  if (texts.length === 0) return ["default"];
  return [
    ...new Set(texts.map((text) => (text.startsWith("file:") ? asConfigError(() => fileURLToPath(text)) : text))),
  ];
}

/** Takes levels in any case, and by the other names that Go's zap library has for them. */
function levelOf(text: string): LogConfig["level"] {
  const level = text.toLowerCase();
  switch (level) {
    case "debug":
    case "info":
    case "warn":
    case "error":
    case "panic":
    case "fatal":
      return level;
    case "":
      return "info";
    case "warning":
      return "warn";
    case "dpanic":
      return "panic";
    default:
      throw new ConfigError(`unrecognized level: ${JSON.stringify(text)}`);
  }
}

export interface LogRotation {
  /** A log file that would grow beyond this is renamed, and a new one begins. */
  readonly maxBytes: number;
  /** Renamed files older than this are deleted; 0: none are. */
  readonly maxAgeDays: number;
  /** How many renamed files are kept; 0: all. */
  readonly maxBackups: number;
  /** The names of renamed files have local time instead of UTC. */
  readonly isLocalTime: boolean;
  /** Renamed files are compressed with gzip. */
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
  // With such a size etcd starts, and loses every line.
  if (megabytes < 0) throw invalid("maxsize must not be negative");
  return {
    maxBytes: (megabytes || MEGABYTES_DEFAULT) * MEGABYTE,
    maxAgeDays: Math.max(0, values.number("maxage")),
    maxBackups: Math.max(0, values.number("maxbackups")),
    isLocalTime: values.truth("localtime"),
    isCompressed: values.truth("compress"),
  };
}

/** A key that is missing or null has its type's zero, as in Go. */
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
