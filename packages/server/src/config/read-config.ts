/** Finds the settings of a start: in a configuration file alone, or on the command line and in ETCD_* variables. */
import type { Log, LogFields } from "@quorate/platform";
import { HIDDEN } from "@quorate/platform";
import { type Config, configOf } from "./config.ts";
import { readConfigFile } from "./config-file.ts";
import { environmentName, FLAG_BY_NAME, FLAGS, type Flag, IGNORED_FLAGS } from "./flags.ts";
import { defaultHost } from "./listen-urls.ts";
import { redactedVariable } from "./secret-redaction.ts";
import { ConfigError, HelpRequested, type Settings, UsageError, valueProblem } from "./settings.ts";
import { literalDirectoryNotice, newDirectoryProblem } from "./unexpanded-paths.ts";

/** The settings that were given, and where. Everything else has its default. */
export interface FoundSettings {
  readonly settings: Settings;
  /** Path of the configuration file, which then gives all settings; null: there is none. */
  readonly file: string | null;
  /** Names of the flags that were given as ETCD_* variables; the others were given on the command line. */
  readonly fromVariables: ReadonlySet<string>;
}

/** A log that can also say why the process ends. */
interface StartLog extends Log {
  fatal(message: string, fields?: LogFields): void;
}

/** `given`: the command line's. Resolves with null if the start is refused, after logging why. Throws {@link ConfigError}. */
export async function findSettings(given: Settings, log: StartLog): Promise<FoundSettings | null> {
  const file = given.get("config-file") || process.env[environmentName("config-file")];
  if (file !== undefined && file !== "") {
    log.info(
      "loaded server configuration, other configuration command line flags and environment variables will be ignored if provided",
      { path: file },
    );
    return { settings: await readConfigFile(file, log), file, fromVariables: new Set() };
  }
  const environment = parseEnvironment(process.env, given);
  if (environment.shadowed !== null) {
    log.fatal(
      "conflicting environment variable is shadowed by corresponding command-line flag " +
        "(either unset environment variable or disable flag))",
      { "environment-variable": environment.shadowed },
    );
    return null;
  }
  for (const name of environment.recognized) {
    log.info("recognized and used environment variable", {
      "variable-name": name,
      "variable-value": redactedVariable(name, process.env[name]!),
    });
  }
  for (const { name, why } of environment.suspicious) {
    log.warn(`the value of ${name} is taken as it stands, ${why}`, {
      "variable-name": name,
      "variable-value": redactedVariable(name, process.env[name]!),
    });
  }
  for (const name of environment.unrecognized) {
    // It may be a password for another program, or a secret flag that is misspelt.
    log.warn("unrecognized environment variable", { "environment-variable": `${name}=${HIDDEN}` });
  }
  return {
    settings: new Map([...environment.settings, ...given]),
    file: null,
    fromVariables: new Set(environment.settings.keys()),
  };
}

/** Throws {@link ConfigError}. */
export function configFrom({ settings, file }: FoundSettings): Config {
  const config = configOf(settings, file !== null, defaultHost);
  const notices = [...config.notices];
  for (const flag of ["data-dir", "wal-dir"]) {
    const path = settings.get(flag) ?? "";
    const problem = newDirectoryProblem(flag, path);
    if (problem !== null) throw new ConfigError(problem);
    const notice = literalDirectoryNotice(flag, path);
    if (notice !== null) notices.push(notice);
  }
  return { ...config, notices };
}

/**
 * Turns argv into settings. The syntax is that of Go's flag package, which etcd's users and scripts rely on: `-x` or `--x`,
 * `=value` or the next argument, booleans only `=value`; of a repeated flag the last one counts. Rules between flags are checked
 * in config.ts.
 *
 * Throws {@link UsageError}, {@link HelpRequested}, or {@link ConfigError} for a stray argument.
 */
export function parseArguments(args: readonly string[]): Settings {
  const settings: Settings = new Map();
  for (let i = 0; i < args.length; i++) {
    const argument = args[i]!;
    if (!argument.startsWith("-") || argument === "-") throw new ConfigError(`"${argument}" is not a valid flag`);
    if (argument === "--") {
      if (i + 1 < args.length) throw new ConfigError(`"${args[i + 1]}" is not a valid flag`);
      break;
    }
    const body = argument.startsWith("--") ? argument.slice(2) : argument.slice(1);
    const equals = body.indexOf("=");
    const name = equals < 0 ? body : body.slice(0, equals);
    if (name === "" || name.startsWith("-")) throw new UsageError(`bad flag syntax: ${argument}`);
    if (name === "h" || name === "help") throw new HelpRequested();
    if (IGNORED_FLAGS.has(name)) continue;
    const flag = FLAG_BY_NAME.get(name);
    if (flag === undefined) throw new UsageError(`flag provided but not defined: -${name}`);
    let value: string;
    if (equals >= 0) value = body.slice(equals + 1);
    else if (flag.kind === "boolean") value = "true";
    else if (i + 1 < args.length) value = args[++i]!;
    else throw new UsageError(`flag needs an argument: -${name}`);
    const problem = valueProblem(flag, value);
    if (problem !== null) {
      throw new UsageError(
        flag.kind === "boolean"
          ? `invalid boolean value ${JSON.stringify(value)} for -${name}: ${problem}`
          : `invalid value ${JSON.stringify(value)} for flag -${name}: ${problem}`,
      );
    }
    settings.set(name, value);
  }
  return settings;
}

interface EnvironmentSettings {
  readonly settings: Settings;
  /** Variables that were used, for the log. */
  readonly recognized: readonly string[];
  /** Variables whose value may not be what was meant, and why, for the log. */
  readonly suspicious: readonly SuspiciousVariable[];
  /** ETCD_* variables that belong to no flag, for the log. */
  readonly unrecognized: readonly string[];
  /** A variable whose flag is also on the command line. The start is refused, as by etcd: one of the two would silently lose. */
  readonly shadowed: string | null;
}

interface SuspiciousVariable {
  readonly name: string;
  /** "with the quotes around it" */
  readonly why: string;
}

const ENVIRONMENT_ONLY: ReadonlySet<string> = new Set([
  "ETCD_VERIFY",
  "ETCD_CLIENT_DEBUG",
  "ETCD_UNSUPPORTED_ARCH",
  "ETCD_VERSION",
]);

/** Flags that make the process do something else than serve. Their variables are ignored. */
export const COMMAND_LINE_ONLY: ReadonlySet<string> = new Set(["version", "print-config"]);

/**
 * Turns ETCD_* variables into settings. What stands behind "=" in a file does not always arrive as it was meant:
 *
 *   ETCD_X="7"  # why     systemd: 7  # why        docker --env-file, kubectl --from-env-file: "7"  # why        Compose: 7
 *
 * So a value that its flag refuses only because of blanks or quotes around it is taken without them. Any text is a name or a path,
 * though, and a member may have run under it for long: that is taken as it stands, and a warning says so.
 *
 * Throws {@link ConfigError} for a value of the wrong kind. An empty variable counts as unset.
 */
export function parseEnvironment(
  environment: Readonly<Record<string, string | undefined>>,
  given: Settings,
): EnvironmentSettings {
  const settings: Settings = new Map();
  const recognized: string[] = [];
  const suspicious: SuspiciousVariable[] = [];
  const known = new Set<string>();
  let shadowed: string | null = null;
  for (const flag of FLAGS) {
    const variable = environmentName(flag.name);
    if (flag.name === "address" && isUnrelatedAddressVariable(environment, given)) continue;
    known.add(variable);
    // A file of variables with the line ends of Windows leaves them on every value.
    const value = environment[variable]?.replace(/\r$/, "");
    if (value === undefined || value === "" || COMMAND_LINE_ONLY.has(flag.name)) continue;
    if (given.has(flag.name)) {
      shadowed ??= variable;
      continue;
    }
    const meant = intendedValue(value, flag, variable);
    if (meant === "") continue;
    settings.set(flag.name, meant);
    recognized.push(variable);
    const why = suspicionAbout(meant, flag);
    if (why !== null) suspicious.push({ name: variable, why });
  }
  const unrecognized = Object.keys(environment)
    .filter((name) => name.startsWith("ETCD_") && !known.has(name) && !ENVIRONMENT_ONLY.has(name))
    .sort();
  return { settings, recognized, suspicious, unrecognized, shadowed };
}

/** Texts of which config.ts refuses all but certain words, numbers, durations or URLs, or drops the quotes itself. */
const NEVER_QUOTED: ReadonlySet<string> = new Set([
  "auto-compaction-mode",
  "auto-compaction-retention",
  "backup-to",
  "initial-cluster",
  "log-format",
  "log-level",
  "logger",
  "metrics",
  "tls-max-version",
  "tls-min-version",
]);

/** The value, without blanks and quotes around it if it is valid only so. Throws {@link ConfigError}. */
function intendedValue(value: string, flag: Flag, variable: string): string {
  const problem = valueProblem(flag, value);
  if (problem === null && !NEVER_QUOTED.has(flag.name)) return value;
  const bare = withoutQuotes(value.trim()).trim();
  if (bare === "" || problem === null || valueProblem(flag, bare) === null) return bare;
  const advice = COMMENT.test(value) ? "; a comment needs a line of its own" : "";
  throw new ConfigError(`invalid value ${JSON.stringify(value)} for ${variable}: ${problem}${advice}`);
}

const COMMENT = /\s#/;

function withoutQuotes(text: string): string {
  return /^(["']).*\1$/s.test(text) ? text.slice(1, -1) : text;
}

/** What in a valid value may not have been meant as a part of it; null if nothing looks so. */
function suspicionAbout(value: string, { kind }: Flag): string | null {
  if (COMMENT.test(value)) return "with what looks like a comment, which needs a line of its own";
  if (withoutQuotes(value.trim()) !== value.trim()) return "with the quotes around it";
  // Blanks between the parts of a list do not count.
  return kind === "string" && value !== value.trim() ? "with the blanks around it" : null;
}

/** etcd's own flags for a member's addresses. */
const OWN_ADDRESSES =
  /^((listen|advertise|initial-advertise)-(client|peer)-urls|initial-cluster|discovery-(srv|endpoints))$/;

/** Scripts and applications around etcd have long had a variable ETCD_ADDRESS of their own, which must not change their members. */
function isUnrelatedAddressVariable(
  environment: Readonly<Record<string, string | undefined>>,
  given: Settings,
): boolean {
  const isSet = (name: string): boolean => given.has(name) || Boolean(environment[environmentName(name)]);
  if (isSet("join")) return false;
  const isEndpoint = /[/,]|^[^:]*:\d+\s*$/.test(environment.ETCD_ADDRESS ?? "");
  return isEndpoint || FLAGS.some(({ name }) => OWN_ADDRESSES.test(name) && isSet(name));
}
