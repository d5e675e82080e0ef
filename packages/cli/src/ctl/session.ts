/**
 * One run of a command of `quorate ctl`: its flags, its connection to the cluster, and its output. The connection is made when it
 * is first needed, so that wrong arguments are told without one.
 */
import type { Readable } from "node:stream";
import type { Init, ResponseHeader } from "@quorate/api/messages";
import type { Store } from "@quorate/client";
import type { ClientFileSource } from "@quorate/client/client-file";
import type { CallLimits, Cluster, IssuedToken, Method, User } from "@quorate/client/cluster";
import { storeOn } from "@quorate/client/on-cluster";
import { parseDurationMs } from "@quorate/platform";
import { CommandError, EXIT, type Output } from "../command-line/command-tree.ts";
import { type Flag, type FlagValues, readFlags } from "../command-line/flags.ts";
import { messageResult, Printer, type Result } from "../command-line/result-printer.ts";
import { chooseClientFile } from "./client-file-precedence.ts";
import type { Screen } from "./commands/progress-bar.ts";
import { clientFileAt, clusterAt, withFlagNames } from "./connection-options.ts";
import { SHARED_FLAGS } from "./global-flags.ts";
import { programNameOf } from "./user-agent.ts";

/** The outside of a command. */
export interface CommandIo {
  readonly environment: NodeJS.ProcessEnv;
  readonly stdin: Readable;
  /** A person reads what goes to `err`, and not a program. */
  readonly showsHints: boolean;
  /** That person types the input, and reads the output as well: they are told what a script should not be bothered with. */
  readonly isInteractive: boolean;
  /** Draws progress among what `err` says. */
  readonly progress: Screen;
  out(bytes: Uint8Array): void;
  err(text: string): void;
  askPassword(prompt: string): Promise<string>;
  /** Flags that lead to the cluster of this machine, for a run in which nothing names endpoints or certificates. Default: none. */
  localClusterFlags?(dataDirectory?: string): Promise<readonly string[]>;
  /** Flags with the certificates of this machine's member, for https endpoints when nothing names certificates. Default: none. */
  certificatesFor?(endpoints: readonly string[]): Promise<readonly string[]>;
}

/** For pages of help, refusals and what shells ask, which need no session. */
export function outputOf({ out, err }: CommandIo): Output {
  return { stdout: (text) => out(Buffer.from(text)), stderr: err };
}

/** Commands with a time limit end within this much after it, with an error of their own. */
const TIMEOUT_MARGIN_MS = 1_000;

const TLS_FLAGS: readonly string[] = ["cacert", "cert", "key", "insecure-skip-tls-verify"];

export class Session {
  readonly io: CommandIo;
  /** Variables that belong to the command itself. */
  readonly #variables: readonly string[];
  /** The words that name the command. */
  readonly #words: string;
  #values: FlagValues;
  #user: User | IssuedToken | null = null;
  #clientFile: ClientFileSource | null = null;
  #connection: Connection | null = null;
  #stopOutageReports: () => void = () => {};

  constructor(values: FlagValues, io: CommandIo, variables: readonly string[] = [], words = "ctl") {
    this.#words = words;
    this.#values = values;
    this.io = io;
    this.#variables = variables;
  }

  /** The flags; the environment's say is there once `connect` was called. */
  get values(): FlagValues {
    return this.#values;
  }

  /** Null if there is none. Only after `connect`. */
  get clientFile(): ClientFileSource | null {
    return this.#clientFile;
  }

  /**
   * `timeoutMs`: how long calls may take that do not say; Infinity for no limit. Default: what --command-timeout says. Throws
   * CommandError for flags and variables that cannot be used.
   */
  async connect(timeoutMs?: number): Promise<Connection> {
    if (this.#connection !== null) return this.#connection;
    const { err, out } = this.io;
    this.#readSettings();
    await this.#useLocalCluster();
    if (this.#values.isTrue("debug")) err(variablesOf(SHARED_FLAGS, this.#values));
    const printer = new Printer(this.#values.text("write-out"), this.#values.isTrue("hex"), out);
    this.#user = await this.#askUser();
    const cluster = await this.#clusterAt(this.#values.text("endpoints"), timeoutMs);
    this.#stopOutageReports = reportOutages(
      cluster,
      parseDurationMs(this.#values.text("command-timeout"))! + TIMEOUT_MARGIN_MS,
      err,
    );
    this.#connection = new Connection(cluster, printer);
    return this.#connection;
  }

  /** Asks a member, and prints its answer with these texts. Rejects with StoreError. */
  async show<Request extends object, Response extends object>(
    method: Method<Request, Response>,
    request: Init<Request>,
    textsOf: (response: Response) => Pick<Result, "simple" | "fields">,
  ): Promise<void> {
    const connection = await this.connect();
    const response = await connection.call(method, request);
    connection.print(messageResult(method.response, response, textsOf(response)));
  }

  /** Has a member change something, and prints no more than that it did. Rejects with StoreError. */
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

  /** Says something to a person that is no error. */
  notice(text: string): void {
    if (this.io.isInteractive) this.io.err(`${text}\n`);
  }

  /** A connection to one member, which the caller closes. Only after `connect`. */
  async connectTo(endpoint: string): Promise<Connection> {
    const { printer } = await this.connect();
    return new Connection(await this.#clusterAt(endpoint), printer);
  }

  /** Fills in the flags that were not given, from variables and from the client file. */
  #readSettings(): void {
    const flag = this.#values.isSet("client-file") ? this.#values.text("client-file") : undefined;
    const { given, environment } = chooseClientFile(flag, this.io.environment);
    this.#values = withEnvironment(SHARED_FLAGS, this.#values, environment, this.#variables, this.io.err);
    if (given === undefined) return;
    this.#clientFile = clientFileAt(given);
    const endpoints = `--endpoints=${this.#clientFile.file.endpoints.join()}`;
    this.#values = this.#values.withDefaults(readFlags(SHARED_FLAGS, [endpoints]).values);
  }

  async #useLocalCluster(): Promise<void> {
    const { localClusterFlags: accessHere } = this.io;
    if (accessHere === undefined || ["endpoints", "cacert", "cert"].some((name) => this.#values.isSet(name))) return;
    const dataDirectory = this.#values.isSet("data-dir") ? this.#values.text("data-dir") : undefined;
    this.#values = this.#values.withDefaults(readFlags(SHARED_FLAGS, await accessHere(dataDirectory)).values);
  }

  async #valuesFor(endpoints: string): Promise<FlagValues> {
    const values = this.#values;
    const { certificatesFor } = this.io;
    const urls = endpoints.split(",").map((each) => each.trim());
    const isChosen = this.#clientFile !== null || TLS_FLAGS.some((name) => values.isSet(name));
    // Certificates would turn an endpoint without a scheme into an https one.
    const wantsTls = urls.some((url) => url.startsWith("https://")) && urls.every((url) => url.includes("://"));
    if (certificatesFor === undefined || isChosen || !wantsTls) return values;
    return values.withDefaults(readFlags(SHARED_FLAGS, await certificatesFor(urls)).values);
  }

  async #clusterAt(
    endpoints: string,
    timeoutMs: number = parseDurationMs(this.#values.text("command-timeout"))!,
  ): Promise<Cluster> {
    return clusterAt(endpoints, await this.#valuesFor(endpoints), {
      flagPrefix: "",
      user: this.#user,
      timeoutMs,
      clientFile: this.#clientFile,
      program: programNameOf(this.#words),
    });
  }

  close(): void {
    this.#stopOutageReports();
    this.#connection?.cluster.close();
  }

  async #askUser(): Promise<User | IssuedToken | null> {
    const token = this.#values.text("auth-jwt-token");
    if (token !== "") return { token };
    const ask = (): Promise<string> => this.io.askPassword("Password: ");
    return userOf(this.#values.text("user"), this.#values.text("password"), ask);
  }
}

/**
 * The user that --user and --password name. The password may stand behind the name, and `ask` asks for one that is nowhere. Null if no
 * user is named, and for users without a password, who are known by their certificates.
 */
export async function userOf(user: string, password: string, ask: () => Promise<string>): Promise<User | null> {
  if (user === "") return null;
  if (password !== "") return { name: user, password };
  const colon = user.indexOf(":");
  const name = colon < 0 ? user : user.slice(0, colon);
  const found = colon < 0 ? await ask() : user.slice(colon + 1);
  return name === "" || found === "" ? null : { name, password: found };
}

/** A cluster that a command talks to, and the printer for what it says. */
export class Connection {
  readonly cluster: Cluster;
  readonly printer: Printer;

  constructor(cluster: Cluster, printer: Printer) {
    this.cluster = cluster;
    this.printer = printer;
  }

  /** Rejects with StoreError. */
  call<Request extends object, Response extends object>(
    method: Method<Request, Response>,
    request: Init<Request>,
    limits?: CallLimits,
  ): Promise<Response> {
    return this.cluster.call(method, request, limits);
  }

  /** The store, for recipes. It ends with the connection. */
  store(): Store {
    return storeOn(this.cluster);
  }

  print(result: Result): void {
    this.printer.print(result);
  }
}

/** What variables begin with that stand for the flags that every command takes. */
const PREFIX = "ETCDCTL_";

/**
 * The flags with what the environment says of those that were not given. Warns of unknown variables. Throws CommandError if a
 * setting is both a flag and a variable. A value that cannot be read has no effect, as in etcdctl.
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
      warn(logLine("warn", "unrecognized environment variable", `${variable}=${value}`));
    } else if (values.isSet(name)) {
      warn(logLine("fatal", SHADOWED, variable));
      throw new CommandError(EXIT.error, "", {
        cause: new Error(`${variable} is set, and so is --${name}: unset one of them`),
      });
    } else if (value !== undefined && value !== "" && isReadable(flag, value)) given.push(`--${name}=${value}`);
  }
  return given.length === 0 ? values : values.withDefaults(readFlags(flags, given).values);
}

const SHADOWED =
  "conflicting environment variable is shadowed by corresponding command-line flag (either unset environment variable or disable flag))";

function variableOf({ name }: Flag): string {
  return PREFIX + name.toUpperCase().replaceAll("-", "_");
}

/** A line for each flag: the variable that stands for it, and its value. */
function variablesOf(flags: readonly Flag[], values: FlagValues): string {
  const lines = flags.map((flag) => {
    const text = flag.type === "bool" ? values.isTrue(flag.name) : values.text(flag.name);
    return `${variableOf(flag)}=${flag.type === "strings" ? `[${text}]` : text}\n`;
  });
  return lines.sort().join("");
}

function isReadable(flag: Flag, value: string): boolean {
  try {
    readFlags([flag], [`--${flag.name}=${value}`]);
    return true;
  } catch {
    return false;
  }
}

/** A line of etcdctl's log. */
function logLine(level: string, message: string, variable: string): string {
  const ts = new Date().toISOString();
  return `${JSON.stringify({ level, ts, msg: message, "environment-variable": variable })}\n`;
}

const POLL_MS = 500;

/**
 * Some commands have no time limit, such as `watch` and `lock`. Whoever runs one is told once why it does not go on, each time that it
 * cannot; a script's log is often all that is left of it.
 *
 * `thresholdMs`: how long no member may serve before that is told. Returns what ends the looks, which keep no process alive.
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
