/**
 * Reads the server's settings, either from a configuration file or from the command line and ETCD_* environment
 * variables.
 */
import { existsSync, readFileSync } from "node:fs";
import type { Log, LogFields } from "@quorate/platform";
import { HIDDEN } from "@quorate/platform";
import { createTextDecoder } from "@quorate/platform/text-decoding";
import { cleanValue } from "../system/clean-value.ts";
import { type Config, configOf } from "./config.ts";
import { readConfigFile } from "./config-file.ts";
import { environmentName, FLAG_BY_NAME, FLAGS, type Flag, IGNORED_FLAGS } from "./flags.ts";
import { defaultHost } from "./listen-urls.ts";
import * as old from "./old-flags.ts";
import { type Environment, honor, type StraySetting, strayFlags, strayVariables } from "./protective-settings.ts";
import { redactedValue, withoutVariableValues } from "./secret-redaction.ts";
import { ConfigError, HelpRequested, type Settings, UsageError, valueProblem } from "./settings.ts";
import { isSameValue } from "./shared-settings.ts";
import { literalDirectoryNotice, newDirectoryProblem } from "./unexpanded-paths.ts";

/** The explicit settings and their sources. All other settings have their defaults. */
export interface FoundSettings {
  readonly settings: Settings;
  /**
   * The path of the configuration file, or null if there is none. If a file is given, all settings come from the file,
   * except protective ones that it lacks.
   */
  readonly file: string | null;
  /** The variable, flag or key that set each setting, unless it is the setting's own flag, or its own key in the file. */
  readonly origins: ReadonlyMap<string, string>;
  /** How to correct an ETCD_ADDRESS that is meant for this member, and is ignored only because of its form. */
  readonly addressProblem?: string | undefined;
}

/** A logger that also has the fatal level. */
interface StartLog extends Log {
  fatal(message: string, fields?: LogFields): void;
}

/**
 * Combines the command-line settings `given` with the environment, or reads the configuration file. If a flag conflicts
 * with its environment variable, it logs the conflict and resolves with null. Throws {@link ConfigError} for an invalid
 * value, and for a protective setting that cannot be honored.
 */
export async function findSettings(given: Settings, log: StartLog): Promise<FoundSettings | null> {
  const file = given.get("config-file") || variableIn(process.env, "ETCD_CONFIG_FILE");
  if (file !== undefined && file !== "") {
    log.info(
      "loaded server configuration, other configuration command line flags and environment variables will be ignored if provided",
      { path: file },
    );
    const { settings, origins } = await readConfigFile(file, log);
    const variables = Object.keys(process.env).filter((name) => name.startsWith("ETCD_"));
    adapt(settings, origins, [...strayVariables(variables, process.env, settings), ...strayFlags(given)], log);
    return { settings, file, origins };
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
  // No line shows a variable's value: it may be another program's password, or a secret under the wrong name.
  for (const name of environment.recognized) {
    log.info("recognized and used environment variable", { "variable-name": name });
  }
  for (const { name, why } of environment.suspicious) {
    log.warn(`the value of ${name} is used verbatim, ${why}`, { "variable-name": name });
  }
  for (const name of environment.unrecognized) {
    log.warn("unrecognized environment variable", { "environment-variable": `${name}=${HIDDEN}` });
  }
  const settings = new Map([...environment.settings, ...given]);
  const origins = new Map([...environment.settings.keys()].map((name) => [name, environmentName(name)]));
  adapt(settings, origins, strayVariables(environment.unrecognized, process.env, settings), log);

  const hasAddress = settings.has("address") || hasAny(OWN_ADDRESSES, process.env, given);
  const ignoredAddress = hasAddress ? "" : cleanValue(process.env.ETCD_ADDRESS ?? "");
  if (ignoredAddress !== "") {
    log.warn(
      "ETCD_ADDRESS is ignored: a member takes one IP address or DNS name, without a scheme, port or prefix length",
    );
  }
  return { settings, file: null, origins, addressProblem: addressProblemOf(ignoredAddress) };
}

/** Applies the stray protective settings and the flags of older versions to `settings`, and logs the warnings. */
function adapt(settings: Settings, origins: Map<string, string>, strays: readonly StraySetting[], log: Log): void {
  old.renameOldFlags(settings, origins);
  for (const warning of [...honor(strays, settings, origins), ...old.droppedFlagWarnings(settings)]) log.warn(warning);
}

/**
 * Builds the configuration and checks it against the directories on disk. Throws {@link ConfigError} if it is invalid.
 */
export function configFrom(found: FoundSettings): Config {
  try {
    return checkedConfig(found);
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;

    const variables = [...found.origins].filter(([, origin]) => origin.startsWith("ETCD_"));
    const values = variables.map(([flag, variable]) => [variable, found.settings.get(flag) ?? ""] as const);
    throw new ConfigError(withoutVariableValues(error.message, values));
  }
}

function checkedConfig({ settings, file, addressProblem }: FoundSettings): Config {
  const config = configOf(settings, file !== null, defaultHost);
  const problems = old.droppedFlagProblems(settings);
  if (addressProblem !== undefined) problems.push(addressProblem);
  // Without these settings, a first start would make a cluster of one. A member that has data does not need them.
  // Data that cannot be seen excuses nothing.
  if (problems.length > 0 && !existsSync(`${config.dataDirectory}/member`)) throw new ConfigError(problems.join("; "));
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
 * Parses argv into settings, with the syntax of Go's flag package, which etcd's users and scripts rely on: `-x` or
 * `--x`; the value after `=` or in the next argument, for booleans only after `=`; the last of a repeated flag wins,
 * except that the recipients of --backup-encrypt-to accumulate.
 * config.ts checks the rules between flags.
 *
 * Throws {@link UsageError}, {@link HelpRequested}, or {@link ConfigError} for a stray argument.
 */
export function parseArguments(args: readonly string[]): Settings {
  const settings: Settings = new Map();
  const unknown: string[] = [];
  for (let i = 0; i < args.length; i++) {
    const argument = args[i]!;
    if (!argument.startsWith("-") || argument === "-")
      throw new ConfigError(`"${redactedValue("", argument)}" is not a valid flag`);
    if (argument === "--") {
      if (i + 1 < args.length) throw new ConfigError(`"${args[i + 1]}" is not a valid flag`);
      break;
    }
    const body = argument.startsWith("--") ? argument.slice(2) : argument.slice(1);
    const equals = body.indexOf("=");
    const name = equals < 0 ? body : body.slice(0, equals);
    if (name === "" || name.startsWith("-")) throw new UsageError(`bad flag syntax: ${argument}`);
    if (name === "h" || name === "help") throw new HelpRequested();
    if (name === "config" && /=./.test(body)) throw new ConfigError("--config reads no file: use --config-file");
    if (IGNORED_FLAGS.has(name)) continue;
    const flag = FLAG_BY_NAME.get(name) ?? old.RENAMED_FLAGS.find((each) => each.name === name);
    if (flag === undefined) {
      const hasArgument = equals < 0 && args[i + 1]?.startsWith("-") === false;
      const text = hasArgument ? args[++i]! : body.slice(name.length + 1);
      if (old.DROPPED_FLAGS.includes(name)) settings.set(name, text);
      else unknown.push(`flag provided but not defined: -${name}`);
      continue;
    }
    let value: string;
    if (equals >= 0) value = body.slice(equals + 1);
    else if (flag.kind === "boolean") value = "true";
    else if (name === "backup-continuous" && (args[i + 1] ?? "-").startsWith("-")) value = "true";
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
    // A dropped recipient would be noticed only when its key fails to decrypt a backup. The line break ends any
    // comment in the earlier value.
    const earlier = name === "backup-encrypt-to" ? settings.get(name) : undefined;
    settings.set(name, earlier === undefined ? value : `${earlier}\n,${value}`);
  }
  if (unknown.length > 0) throw new UsageError(unknown.join("\n"));
  return settings;
}

interface EnvironmentSettings {
  readonly settings: Settings;
  /** The environment variables that were used, to be logged. */
  readonly recognized: readonly string[];
  /** The environment variables whose values look unintended, with the reasons, to be logged. */
  readonly suspicious: readonly SuspiciousVariable[];
  /** The ETCD_* variables that match no flag, to be logged. */
  readonly unrecognized: readonly string[];
  /**
   * A variable whose flag has another value on the command line. Startup fails, because one of the two would be silently
   * ignored. The same value is accepted, because the command printed for a new member may repeat its environment.
   */
  readonly shadowed: string | null;
}

interface SuspiciousVariable {
  readonly name: string;
  /** Why the value looks unintended, worded as the end of the warning message, such as "with the quotes around it". */
  readonly why: string;
}

const ENVIRONMENT_ONLY: ReadonlySet<string> = new Set([
  "ETCD_VERIFY",
  "ETCD_CLIENT_DEBUG",
  "ETCD_UNSUPPORTED_ARCH",
  "ETCD_VERSION",
  "ETCD_ROOT_PASSWORD",
  "ETCD_ROOT_PASSWORD_FILE",
]);

const VARIABLE_FLAGS: readonly Flag[] = [...FLAGS, ...old.RENAMED_FLAGS.filter(({ fileKey }) => fileKey !== null)];

/** Flags that select another action than serving. Their environment variables are ignored. */
export const COMMAND_LINE_ONLY: ReadonlySet<string> = new Set(["version", "print-config"]);

/**
 * Parses ETCD_* variables into settings. Tools differ in how they read a value from an environment file:
 *
 *   ETCD_X="7"  # why     systemd: 7  # why        docker --env-file, kubectl --from-env-file: "7"  # why        Compose: 7
 *
 * If a value is invalid only because of surrounding whitespace or quotes, they are removed. Names and paths are used
 * verbatim, with a warning, because any string is valid for them and a member may have long been running with that
 * value.
 *
 * An empty variable counts as unset. Throws {@link ConfigError} for a value of the wrong type.
 */
export function parseEnvironment(environment: Environment, given: Settings): EnvironmentSettings {
  const settings: Settings = new Map();
  const recognized: string[] = [];
  const suspicious: SuspiciousVariable[] = [];
  const names = [...VARIABLE_FLAGS.map(({ name }) => name), ...old.DROPPED_FLAGS];
  const known = new Set([...names.map(environmentName), ...ENVIRONMENT_ONLY]);
  const unrecognized = Object.keys(environment).filter((name) => name.startsWith("ETCD_") && !known.has(name));
  let shadowed: string | null = null;
  for (const name of old.DROPPED_FLAGS) {
    const value = cleanValue(environment[environmentName(name)] ?? "");
    if (value !== "") settings.set(name, value);
  }
  for (const flag of VARIABLE_FLAGS) {
    const variable = environmentName(flag.name);
    const value = variableIn(environment, variable);
    if (flag.name === "address" && isUnrelatedAddressVariable(environment, given)) {
      if (value !== undefined) unrecognized.push(variable);
      continue;
    }
    if (value === undefined || value === "" || COMMAND_LINE_ONLY.has(flag.name)) continue;
    const meant = intendedValue(value, flag, variable);
    if (meant === "") continue;
    if (given.has(flag.name)) {
      if (!isSameValue(flag, given.get(flag.name)!, meant)) shadowed ??= variable;
      continue;
    }
    settings.set(flag.name, meant);
    recognized.push(variable);
    const why = suspicionAbout(meant, flag);
    if (why !== null) suspicious.push({ name: variable, why });
  }
  return { settings, recognized, suspicious, unrecognized: unrecognized.sort(), shadowed };
}

/** Returns a variable's value, without the carriage return that an environment file with Windows line endings leaves. */
function variableIn(environment: Environment, name: string): string | undefined {
  return environment[name]?.replace(/\r$/, "");
}

/**
 * Returns the password in ETCD_ROOT_PASSWORD, or in the file that ETCD_ROOT_PASSWORD_FILE names. As in Bitnami's image,
 * the file wins, and loses its final line feeds. What Windows adds is removed too, with a warning. Undefined if neither
 * is set. Throws {@link ConfigError} if the file is unreadable or the password is empty.
 */
export function rootPasswordIn(environment: Environment, log: Log): string | undefined {
  const path = variableIn(environment, "ETCD_ROOT_PASSWORD_FILE");
  const source = path ? "the file of ETCD_ROOT_PASSWORD_FILE" : "ETCD_ROOT_PASSWORD";
  if (!environment.ETCD_ROOT_PASSWORD_FILE && !environment.ETCD_ROOT_PASSWORD) return undefined;
  let text = environment.ETCD_ROOT_PASSWORD ?? "";
  try {
    if (path) {
      const bytes = readFileSync(path);
      // The mark stays in the text, so that it is reported like one in the variable.
      text = createTextDecoder(bytes, { ignoreBOM: true }).decode(bytes).replace(/\n+$/, "");
    }
  } catch (error) {
    // The error's message has the path, which may be the password itself, in the wrong variable.
    throw new ConfigError(`${source} cannot be read: ${(error as NodeJS.ErrnoException).code}`);
  }
  const password = text.replace(/^\ufeff|\n*\r[\r\n]*$/g, "");
  if (text === "") throw new ConfigError(`${source} is empty`);
  const removal =
    `${source} has a carriage return or a byte order mark, which is not part of the password. ` +
    "If Quorate 1.1.0 or Bitnami's image has enabled authentication with it, root's password still has it. To change that: " +
    `quorate ctl --user "root:${path ? '$(cat "$ETCD_ROOT_PASSWORD_FILE")' : "$ETCD_ROOT_PASSWORD"}" user passwd root`;
  if (password === "") throw new ConfigError(`the root password is empty, so set one: ${removal}`);
  if (password !== text) log.warn(removal);
  if (/^\s|\s$|[\p{Cc}\ufffd]/u.test(password)) {
    log.warn(`${source} is used verbatim, with outer blanks, several lines or bytes that are not UTF-8`);
  }
  return password;
}

/**
 * The string flags whose valid values never contain quotes, so quotes around an environment variable's value can be
 * removed. For these flags, config.ts accepts only certain words, numbers, durations or URLs, or strips the quotes
 * itself.
 */
const NEVER_QUOTED: ReadonlySet<string> = new Set([
  "audit-log",
  "auto-compaction-mode",
  "auto-compaction-retention",
  "backup-s3-sse",
  "backup-s3-sse-kms-key-id",
  "backup-to",
  "initial-cluster",
  "log-format",
  "log-level",
  "logger",
  "metrics",
  "tls-max-version",
  "tls-min-version",
]);

/**
 * Returns the value, without surrounding whitespace and quotes if that is needed to make it valid. Throws
 * {@link ConfigError} if it is invalid.
 */
function intendedValue(value: string, flag: Flag, variable: string): string {
  // The log shows the paths of files.
  if (flag.name.endsWith("-file") && PEM_START.test(value))
    throw new ConfigError(`${variable} takes the path of a file, and not its contents`);

  const problem = valueProblem(flag, value);
  if (problem === null && !NEVER_QUOTED.has(flag.name)) return value;
  const bare = cleanValue(value);
  if (bare === "" || problem === null || valueProblem(flag, bare) === null) return bare;
  const advice = COMMENT.test(value) ? "; a comment needs a line of its own" : "";
  const reason = withoutVariableValues(problem, [[variable, value]]);
  throw new ConfigError(`invalid value for ${variable}: ${reason}${advice}`);
}

const COMMENT = /\s#/;
/** Matches PEM, also in base64. */
const PEM_START = /-----BEGIN |LS0tLS1CRUdJTi/;

/** Describes the part of a valid value that looks unintended, or returns null if there is none. */
function suspicionAbout(value: string, { kind }: Flag): string | null {
  if (COMMENT.test(value)) return "with what looks like a comment, which needs a line of its own";
  if (cleanValue(value) !== value.trim()) return "with the quotes around it";
  // Surrounding whitespace matters only for string flags, because the values of list flags are trimmed anyway.
  return kind === "string" && value !== value.trim() ? "with the blanks around it" : null;
}

/** Matches etcd's flags for a member's addresses. */
const OWN_ADDRESSES =
  /^((listen|advertise|initial-advertise)-(client|peer)-urls|initial-cluster|discovery-(srv|endpoints))$/;
/** Matches an address as `ip address` prints it, or with a netmask. No client takes that for an endpoint. */
const WITH_PREFIX_LENGTH = /^[\s"']*([\d.]+|[\da-f]*:[\da-f]*:[\da-f:.]*)\/[\d.]+(?![^\s"'])/i;
/** Matches an address or URL with the peer port, to which no client connects. */
const WITH_PEER_PORT = /^[\s"']*(?:https?:\/\/)?([\w.-]+|\[[\da-f:.]+\]):2380\/?(?![^\s"'])/i;

/**
 * Returns the correction for an ignored ETCD_ADDRESS, or undefined if the value may be a client's endpoint.
 * packaging/container.sh recognizes the same forms.
 */
function addressProblemOf(value: string): string | undefined {
  const beforePrefixLength = WITH_PREFIX_LENGTH.exec(value)?.[1];
  if (beforePrefixLength !== undefined) return `ETCD_ADDRESS takes no prefix length: set it to ${beforePrefixLength}`;

  const beforePort = WITH_PEER_PORT.exec(value)?.[1];
  return beforePort === undefined ? undefined : `ETCD_ADDRESS takes no port or scheme: set it to ${beforePort}`;
}

/**
 * True if ETCD_ADDRESS should be ignored. Many scripts and applications around etcd define that variable for their own
 * use, and the variable must not reconfigure the members that they start.
 */
function isUnrelatedAddressVariable(environment: Environment, given: Settings): boolean {
  if (hasAny(/^join$/, environment, given)) return false;
  const isEndpoint = /[/,]|^[^:]*:\d+\s*$/.test(environment.ETCD_ADDRESS ?? "");
  return isEndpoint || hasAny(OWN_ADDRESSES, environment, given);
}

function hasAny(names: RegExp, environment: Environment, given: Settings): boolean {
  return FLAGS.some(({ name }) => names.test(name) && (given.has(name) || environment[environmentName(name)]));
}
