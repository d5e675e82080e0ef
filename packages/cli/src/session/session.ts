/**
 * One run of a `quorate ctl` command: its flags, its connection to the cluster, and its output. The connection is
 * opened lazily, so that invalid arguments are reported without connecting.
 */

import type { Init, KeyValue, RangeRequest, RangeResponse, ResponseHeader } from "@quorate/api/messages";
import type { ClientFileSource } from "@quorate/client/client-file";
import type { CallLimits, Cluster, IssuedToken, Method, User } from "@quorate/client/cluster";
import type { TlsOptions } from "@quorate/client/machine";
import { HIDDEN, nullOnError, parseDurationMs } from "@quorate/platform";
import type { Output } from "../command/command.ts";
import { CommandError } from "../command/errors.ts";
import type { Flag, FlagValues } from "../command/flags.ts";
import { readFlags } from "../command/parser.ts";
import { messageResult, Printer, type Result } from "../command/result-printer.ts";
import type { Terminal } from "../command/terminal.ts";
import {
  asInClientFile,
  type ClientFileChoice,
  chooseClientFile,
  endpointConflictWarning,
} from "./client-file-precedence.ts";
import { clientFileAt, clusterAt, tlsOf, withFlagNames } from "./connection-options.ts";
import { SHARED_FLAGS } from "./global-flags.ts";
import { type memberAtLoopback, SECURE_LOOPBACK } from "./loopback-port.ts";
import { programNameOf } from "./user-agent.ts";

/** The terminal of a session, and the code that it calls only in rare cases. That is passed in, to keep it out of the bundle of `ctl`. */
export interface CommandIo extends Terminal {
  /**
   * Returns the flags that connect to this machine's cluster. Used if no endpoints or certificates are configured.
   * Default: no flags.
   */
  localClusterFlags?(dataDirectory?: string): Promise<readonly string[]>;
  /**
   * Returns flags with the local member's certificates. Used for https endpoints if no certificates are configured.
   * Default: no flags.
   */
  certificatesFor?(endpoints: readonly string[]): Promise<readonly string[]>;
  /** Asks the loopback port whether it needs a certificate. Default: it is called in plaintext. */
  readonly memberAtLoopback?: typeof memberAtLoopback;
  /** These two do `get --from` and `get -w yaml`. */
  rangeOfSnapshot?(values: FlagValues, request: Init<RangeRequest>): Promise<RangeResponse>;
  printYaml?(values: FlagValues, batches: Iterable<readonly KeyValue[]>, out: CommandIo["out"]): Promise<void>;
  /** Resolves with how to read the compacted revision of `get --rev` from backups, or with null. */
  compactedAdvice?(session: Session, typed: FlagValues, keys: readonly string[]): Promise<string | null>;
}

/** Returns the output for help pages, usage errors and shell completion, which need no session. */
export function outputOf({ out, err }: CommandIo): Output {
  return { stdout: (text) => out(Buffer.from(text)), stderr: err };
}

/**
 * An outage is reported only after it has lasted this much longer than --command-timeout. The margin lets a command
 * that times out fail first, and print its own error message instead.
 */
const TIMEOUT_MARGIN_MS = 1_000;

const TLS_FLAGS: readonly string[] = ["cacert", "cert", "key", "insecure-skip-tls-verify"];

export class Session {
  readonly io: CommandIo;
  /** Environment variables that the command reads itself. */
  readonly #variables: readonly string[];
  /** The command's name, such as "lease grant". */
  readonly #words: string;
  readonly #writesYaml: boolean;
  #values: FlagValues;
  #user: User | IssuedToken | null = null;
  #clientFile: ClientFileSource | null = null;
  #cluster: Cluster | null = null;
  #printer: Printer | null = null;
  #stopOutageReports: () => void = () => {};

  constructor(values: FlagValues, io: CommandIo, variables: readonly string[] = [], words = "ctl", writesYaml = false) {
    this.#writesYaml = writesYaml;
    this.#words = words;
    this.#values = values;
    this.io = io;
    this.#variables = variables;
  }

  /** The flag values. They include settings from environment variables only after `connect` has been called. */
  get values(): FlagValues {
    return this.#values;
  }

  /** The client file (a kubeconfig-like credentials file), or null if there is none. Valid only after `connect`. */
  get clientFile(): ClientFileSource | null {
    return this.#clientFile;
  }

  /** The printer for the format of --write-out. Valid only after `connect` or `workOffline`. */
  get printer(): Printer {
    return this.#printer!;
  }

  /** Prepares `values` and `printer` in place of `connect`, for a command that calls no member. Throws CommandError. */
  workOffline(): void {
    this.#readSettings();
    this.#printer = this.#newPrinter();
  }

  #newPrinter(): Printer {
    return new Printer(this.#values.text("write-out"), this.#values.isTrue("hex"), this.io.out, this.#writesYaml);
  }

  /**
   * Returns the session's client, creating it on the first call. `timeoutMs` is the timeout for calls that do not
   * set their own, and Infinity means no limit. If `timeoutMs` is omitted, --command-timeout applies. Calls fail after
   * `refusedMs` if no endpoint accepts connections; by default they wait for their timeout. Throws CommandError for
   * invalid flags or environment variables.
   */
  async connect(timeoutMs?: number, refusedMs?: number): Promise<Cluster> {
    if (this.#cluster !== null) return this.#cluster;
    const { err } = this.io;
    this.#readSettings();
    this.#warnOfEndpointConflict();
    const isLocalCluster = await this.#useLocalCluster();
    if (!isLocalCluster) await this.#secureLoopback();
    if (this.#values.isTrue("debug")) err(variablesOf(SHARED_FLAGS, this.#values, this.io.environment));
    this.#printer = this.#newPrinter();
    this.#user = await this.#askUser();
    this.#cluster = await this.connectTo(this.#values.text("endpoints"), timeoutMs, refusedMs);
    this.#stopOutageReports = reportOutages(this.#cluster, this.#commandTimeoutMs + TIMEOUT_MARGIN_MS, err);
    return this.#cluster;
  }

  /** Connects if necessary, and sends a unary request. Rejects with StoreError, or like {@link connect}. */
  async call<Request extends object, Response extends object>(
    method: Method<Request, Response>,
    request: Init<Request>,
    limits?: CallLimits,
  ): Promise<Response> {
    return (await this.connect()).call(method, request, limits);
  }

  /** Sends a request and prints the response, using `textsOf` for the text formats. Rejects with StoreError. */
  async show<Request extends object, Response extends object>(
    method: Method<Request, Response>,
    request: Init<Request>,
    textsOf: (response: Response) => Result,
    limits?: CallLimits,
  ): Promise<void> {
    const response = await this.call(method, request, limits);
    this.print(messageResult(method.response, response, textsOf(response)));
  }

  /** Sends a write request and prints the confirmation `done`. Rejects with StoreError. */
  change<Request extends object, Response extends { readonly header: ResponseHeader | undefined }>(
    method: Method<Request, Response>,
    request: Init<Request>,
    done: string,
  ): Promise<void> {
    return this.show(method, request, ({ header }) => ({
      simple: () => [`${done}\n`],
      fields: (printer) => printer.headerFields(header),
    }));
  }

  /** Prints a result in the format of --write-out. Call only after `connect`. */
  print(result: Result): void {
    this.printer.print(result);
  }

  /** Prints a line to stdout, in any output format. */
  printLine(text: string): void {
    this.io.out(Buffer.from(`${text}\n`));
  }

  /** Prints an informational message to stderr, but only in an interactive terminal. */
  notice(text: string): void {
    if (this.io.isInteractive) this.io.err(`${text}\n`);
  }

  /** Creates a separate client of `endpoints`, which the caller must close. Call only after `connect`. */
  async connectTo(endpoints: string, timeoutMs: number = this.#commandTimeoutMs, refusedMs?: number): Promise<Cluster> {
    const urls = endpoints.split(",").map((url) => asInClientFile(url, this.#clientFile?.file.endpoints));
    return clusterAt(urls.join(), await this.#valuesFor(endpoints), {
      flagPrefix: "",
      user: this.#user,
      timeoutMs,
      refusedMs,
      clientFile: this.#clientFile,
      program: programNameOf(this.#words),
      savesMemory: this.io.memory?.isInMemberContainer === true,
    });
  }

  /** Returns the user and the TLS options with which the session connects. Call only after `connect`. */
  async credentials(): Promise<{ readonly user: User | IssuedToken | null; readonly tls: TlsOptions | undefined }> {
    const given = tlsOf(await this.#valuesFor(this.#values.text("endpoints")), "");
    return { user: this.#user, tls: this.#clientFile?.tls(given) ?? given };
  }

  get #commandTimeoutMs(): number {
    return parseDurationMs(this.#values.text("command-timeout"))!;
  }

  /**
   * Fills in the flags that were not given, from environment variables and from the client file (a kubeconfig-like
   * credentials file).
   */
  #readSettings(): void {
    const { given, environment } = this.#clientFileChoice;
    this.#values = withEnvironment(SHARED_FLAGS, this.#values, environment, this.#variables, this.io.err);
    if (given === undefined) return;
    this.#clientFile = clientFileAt(given);
    const endpoints = `--endpoints=${this.#clientFile.file.endpoints.join()}`;
    this.#values = this.#values.withDefaults(readFlags(SHARED_FLAGS, [endpoints]).values);
  }

  get #clientFileChoice(): ClientFileChoice {
    const flag = this.#values.isSet("client-file") ? this.#values.text("client-file") : undefined;
    return chooseClientFile(flag, this.io.environment);
  }

  #warnOfEndpointConflict(): void {
    if (this.#clientFile === null) return;
    const warning = endpointConflictWarning(this.#clientFileChoice, this.#clientFile.file.endpoints);
    if (warning !== null) this.io.err(warning);
  }

  /** Resolves with true if it has chosen the endpoints. */
  async #useLocalCluster(): Promise<boolean> {
    const { localClusterFlags } = this.io;
    if (localClusterFlags === undefined || ["endpoints", "cacert", "cert"].some((name) => this.#values.isSet(name)))
      return false;
    const dataDirectory = this.#values.isSet("data-dir") ? this.#values.text("data-dir") : undefined;
    this.#values = this.#values.withDefaults(readFlags(SHARED_FLAGS, await localClusterFlags(dataDirectory)).values);
    return this.#values.isSet("endpoints");
  }

  /** Reaches the loopback port with its member's certificate, if the port needs one and the user has named none. */
  async #secureLoopback(): Promise<void> {
    const { memberAtLoopback, environment } = this.io;
    if (memberAtLoopback === undefined || this.#hasChosenTls) return;

    const member = await memberAtLoopback(this.#values.text("endpoints"), environment.ETCD_DATA_DIR || undefined);
    if (member === null) return;

    const { caFile, certFile, keyFile } = member.files;
    const flags = [`--endpoints=${SECURE_LOOPBACK}`, `--cacert=${caFile}`, `--cert=${certFile}`, `--key=${keyFile}`];
    this.#values = this.#values.with(readFlags(SHARED_FLAGS, flags).values);
  }

  get #hasChosenTls(): boolean {
    return this.#clientFile !== null || TLS_FLAGS.some((name) => this.#values.isSet(name));
  }

  async #valuesFor(endpoints: string): Promise<FlagValues> {
    const values = this.#values;
    const { certificatesFor } = this.io;
    const urls = endpoints.split(",").map((each) => each.trim());
    // Add the local member's certificates only if every endpoint has a scheme, because certificates would turn an
    // endpoint without a scheme into an https endpoint.
    const wantsTls = urls.some((url) => url.startsWith("https://")) && urls.every((url) => url.includes("://"));
    if (certificatesFor === undefined || this.#hasChosenTls || !wantsTls) return values;
    return values.withDefaults(readFlags(SHARED_FLAGS, await certificatesFor(urls)).values);
  }

  close(): void {
    this.#stopOutageReports();
    this.#cluster?.close();
  }

  async #askUser(): Promise<User | IssuedToken | null> {
    const token = this.#values.text("auth-jwt-token");
    if (token !== "") return { token };
    const ask = (): Promise<string> => this.io.askPassword("Password: ");
    return userOf(this.#values.text("user"), this.#values.text("password"), ask);
  }
}

/**
 * Returns the credentials from --user and --password. The password may follow the name as `name:password`. If no
 * password is given, `ask` prompts for one. Returns null if no user is given. Also returns null if the password is
 * empty, because a user without a password authenticates by client certificate.
 */
export async function userOf(user: string, password: string, ask: () => Promise<string>): Promise<User | null> {
  if (user === "") return null;
  if (password !== "") return { name: user, password };
  const colon = user.indexOf(":");
  const name = colon < 0 ? user : user.slice(0, colon);
  const found = colon < 0 ? await ask() : user.slice(colon + 1);
  return name === "" || found === "" ? null : { name, password: found };
}

/** The prefix of the environment variables that correspond to global flags. */
const PREFIX = "ETCDCTL_";

/**
 * Returns the flag values, with flags that were not given taken from environment variables. Warns about unknown
 * ETCDCTL_ variables. Throws CommandError if a setting is given both as a flag and as an environment variable. An
 * invalid value is ignored, as in etcdctl.
 */
export function withEnvironment(
  flags: readonly Flag[],
  values: FlagValues,
  environment: NodeJS.ProcessEnv,
  known: readonly string[],
  warn: (line: string) => void,
): FlagValues {
  const given: string[] = [];
  for (const [variable, value] of Object.entries(environment)) {
    if (!variable.startsWith(PREFIX) || known.includes(variable)) continue;
    const name = variable.slice(PREFIX.length).toLowerCase().replaceAll("_", "-");
    const flag = flags.find((each) => each.name === name && variableOf(each) === variable);
    if (flag === undefined) {
      // The value may be a password under a misspelled name.
      warn(logLine("warn", "unrecognized environment variable", `${variable}=${HIDDEN}`));
    } else if (values.isSet(name)) {
      warn(logLine("fatal", SHADOWED, variable));
      throw new CommandError("", { cause: new Error(`${variable} is set, and so is --${name}: unset one of them`) });
    } else if (value !== undefined && value !== "" && isReadable(flag, value)) given.push(`--${name}=${value}`);
  }
  return given.length === 0 ? values : values.withDefaults(readFlags(flags, given).values);
}

const SHADOWED =
  "conflicting environment variable is shadowed by corresponding command-line flag (either unset environment variable or disable flag))";

function variableOf({ name }: Flag): string {
  return PREFIX + name.toUpperCase().replaceAll("-", "_");
}

/** The flags whose values are, or may hold, a secret. */
const SECRET_FLAGS: readonly string[] = ["auth-jwt-token", "password", "user"];

/** Formats the --debug output: one `ETCDCTL_NAME=value` line per flag. It hides secrets, and what variables hold. */
function variablesOf(flags: readonly Flag[], values: FlagValues, environment: NodeJS.ProcessEnv): string {
  const lines = flags.map((flag) => {
    const isSecret = SECRET_FLAGS.includes(flag.name) && values.text(flag.name) !== "";
    if (isSecret || environment[variableOf(flag)]) return `${variableOf(flag)}=${HIDDEN}\n`;

    const text = flag.type === "bool" ? values.isTrue(flag.name) : values.text(flag.name);
    return `${variableOf(flag)}=${flag.type === "strings" ? `[${text}]` : text}\n`;
  });
  return lines.sort().join("");
}

function isReadable(flag: Flag, value: string): boolean {
  return nullOnError(() => readFlags([flag], [`--${flag.name}=${value}`])) !== null;
}

/** Formats a log line as etcdctl does. */
function logLine(level: string, message: string, variable: string): string {
  const ts = new Date().toISOString();
  return `${JSON.stringify({ level, ts, msg: message, "environment-variable": variable })}\n`;
}

const POLL_MS = 500;

/**
 * Prints why no member is serving, once per outage. Commands without a timeout, such as `watch` and `lock`, would
 * otherwise hang silently. A script's log is often the only evidence of the outage afterwards.
 *
 * `thresholdMs` is how long an outage must last before it is reported. Returns a function that stops the polling. The
 * timer does not keep the process alive.
 */
export function reportOutages(
  cluster: Pick<Cluster, "problem">,
  thresholdMs: number,
  report: (text: string) => void,
): () => void {
  let failedPolls = 0;
  const timer = setInterval(() => {
    const { problem } = cluster;
    failedPolls = problem === null ? 0 : failedPolls + 1;
    if (failedPolls === Math.ceil(thresholdMs / POLL_MS)) report(`still trying: ${withFlagNames(problem!)}\n`);
  }, POLL_MS);
  timer.unref();
  return () => clearInterval(timer);
}
