/**
 * Child processes for end-to-end tests: Quorate and etcd servers, each with its own ports and temporary directory, and
 * CLI commands, whose output and exit status tests can inspect.
 */
import { type ChildProcess, execFileSync, type SpawnOptions, spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "@quorate/local-cluster/free-ports";
import { initialClusterOf, memberFlags } from "@quorate/local-cluster/member-flags";
import { isServing } from "@quorate/local-cluster/member-probes";
import { type MemberExit, MemberProcess } from "@quorate/local-cluster/member-process";
import { SHORT_COMMANDS } from "../../packages/cli/src/commands/table.ts";
import "../../packages/host/src/testing/no-aws.ts";
import { pathOf, unless } from "./programs.ts";

/**
 * The Node binary that runs `quorate`. By default it is the current one, running the sources. If QUORATE_TEST_NODE is
 * set, that binary runs the output of `npm run build`, and may be another release of Node. `npm test` sets it, because the
 * build starts in half the CPU time.
 */
export const NODE: string = process.env.QUORATE_TEST_NODE ?? process.execPath;
const COMMAND = process.env.QUORATE_TEST_NODE === undefined ? "packages/cli/src/main.ts" : "dist/quorate.js";
export const MAIN: string = join(import.meta.dirname, "../..", COMMAND);
/** Where a module of the package is: compiled if {@link MAIN} is, and so are the members that it starts. */
export function libraryModule(name: "index" | "testing"): string {
  const path = COMMAND.endsWith(".ts") ? `packages/library/src/${name}.ts` : `dist/${name}.js`;
  return join(import.meta.dirname, "../..", path);
}

/** The seed of the tests that choose faults at random. The command that a failure prints has it, as `--seed`. */
export const RUN_SEED: number = Number(process.env.QUORATE_TEST_SEED ?? 1);

/**
 * The default timeout for waiting on a condition. Only failing tests wait this long, so it is generous enough for a
 * machine that runs many test files in parallel.
 */
export const WAIT_TIMEOUT_MS = 60_000;

/**
 * Replaces etcdctl's timeouts of 5 s for a command and 2 s for a login, which a pause of the machine or an election
 * would use up. A later flag overrides these.
 */
export const CTL_TIMEOUTS: readonly string[] = ["--command-timeout=30s", "--dial-timeout=30s"];

/**
 * The TTL for a lease that must survive while it is renewed, in a test that also waits for it to expire. Clients renew
 * after a third of the TTL and up to 0.5 s late, which leaves time for a 2 s pause of the machine.
 */
export const SHORT_TTL_SECONDS = 6;

/** At the default bcrypt cost, each login takes 0.1 s of CPU time. */
export const CHEAP_PASSWORDS = "--bcrypt-cost=4";

export interface Ports {
  readonly client: number;
  readonly peer: number;
}

/** Returns a free client port and a free peer port on 127.0.0.1. */
export async function freePorts(): Promise<Ports> {
  return { client: await freePort(), peer: await freePort() };
}

/** A member of the initial cluster. */
export interface InitialMember {
  readonly name: string;
  readonly ports: Ports;
}

/** Allocates names (m1, m2, …) and free ports for `count` members. */
export function allocateMembers(count: number): Promise<InitialMember[]> {
  return Promise.all(Array.from({ length: count }, async (_, i) => ({ name: `m${i + 1}`, ports: await freePorts() })));
}

export interface StartOptions {
  /** The server's directory, which the caller removes. Default: a temporary one that `dispose` removes. */
  readonly directory?: string;
  /** The ports of an earlier start, to restart a member at the same addresses. Default: free ports. */
  readonly ports?: Ports;
  /** Default: "default". */
  readonly name?: string;
  /** All members of the initial cluster, including this one. Default: a single-member cluster. */
  readonly cluster?: readonly InitialMember[];
  /** Members reach each other by https://. Default: false. */
  readonly hasPeerTls?: boolean;
  readonly flags?: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
  /** The server's working directory. Default: the test's. */
  readonly cwd?: string;
  /** Whether to wait until /health reports ready. Default: true. */
  readonly waitUntilReady?: boolean;
  /** The main file of another release. Default: this repository's. */
  readonly main?: string;
  /** The program that runs `main`. Default: {@link NODE}. */
  readonly node?: string;
  /** Which etcd to run. Default: the one that ETCD names, else the one on PATH. */
  readonly program?: string;
  /** `ulimit -n`; default: the test's. */
  readonly openFiles?: number;
  /** Runs the server as process 1, as in a container; see {@link withoutPidNamespaces}. Default: false. */
  readonly isProcess1?: boolean;
  /** `ulimit -v`, in KiB; default: the test's. */
  readonly addressSpaceKiB?: number;
  /** The directory of the cgroup to run in (memory-cgroup.ts); default: the test's. */
  readonly cgroup?: string;
}

const IN_PID_NAMESPACE = ["unshare", "--pid", "--fork", "--mount-proc", "--kill-child"] as const;

export class ServerProcess extends MemberProcess {
  readonly directory: string;
  readonly ports: Ports;
  readonly #ownsDirectory: boolean;
  /** True if the child process is `unshare`, which runs the server as PID 1. */
  readonly #isParent: boolean;

  private constructor(directory: string, ports: Ports, { name, directory: given, isProcess1 = false }: StartOptions) {
    super(name ?? "default", { keptLogCharacters: Number.POSITIVE_INFINITY });
    this.directory = directory;
    this.ports = ports;
    this.#ownsDirectory = given === undefined;
    this.#isParent = isProcess1;
  }

  static quorate(options: StartOptions = {}): Promise<ServerProcess> {
    return ServerProcess.#start([options.node ?? NODE, options.main ?? MAIN, "serve"], options);
  }

  static etcd(options: StartOptions = {}): Promise<ServerProcess> {
    return ServerProcess.#start([options.program ?? pathOf("etcd")], options);
  }

  static async #start(command: readonly string[], options: StartOptions): Promise<ServerProcess> {
    const directory = options.directory ?? mkdtempSync(join(tmpdir(), "quorate-test-"));
    const server = new ServerProcess(directory, options.ports ?? (await freePorts()), options);
    const { name, ports } = server;
    const peerUrlOf = ({ peer }: Ports): string => `${options.hasPeerTls ? "https" : "http"}://127.0.0.1:${peer}`;
    const place = {
      name,
      dataDirectory: join(directory, "data"),
      clientUrl: `http://127.0.0.1:${ports.client}`,
      peerUrl: peerUrlOf(ports),
    };
    const { cluster = [{ name, ports }], openFiles, addressSpaceKiB, cgroup, isProcess1 = false } = options;
    const seats = cluster.map((each) => ({ name: each.name, peerUrl: peerUrlOf(each.ports) }));
    const flags = [...memberFlags(place, initialClusterOf(seats)), CHEAP_PASSWORDS, ...(options.flags ?? [])];
    const limits = [
      ...(openFiles === undefined ? [] : [`ulimit -n ${openFiles}`]),
      ...(addressSpaceKiB === undefined ? [] : [`ulimit -v ${addressSpaceKiB}`]),
      ...(cgroup === undefined ? [] : [`echo $$ > '${cgroup}/cgroup.procs' || exit`]),
    ];
    const limited = limits.length === 0 ? [] : ["sh", "-c", `${limits.join("; ")}; exec "$@"`, "sh"];
    const [program, ...args] = [...(isProcess1 ? IN_PID_NAMESPACE : []), ...limited, ...command, ...flags];
    server.launch({
      program: program!,
      args,
      directory: options.cwd ?? process.cwd(),
      environment: { ...process.env, ...options.environment },
    });
    if (options.waitUntilReady ?? true) {
      try {
        await server.untilReady();
      } catch (error) {
        // A process left behind would keep the test run from ending.
        await server.dispose();
        throw error;
      }
    }
    return server;
  }

  get endpoint(): string {
    return `127.0.0.1:${this.ports.client}`;
  }

  /** Returns the parsed log lines so far that have this message. */
  logged(message: string): Readonly<Record<string, unknown>>[] {
    return this.log
      .split("\n")
      .filter((line) => line.includes(message) && line.endsWith("}"))
      .map((line) => JSON.parse(line))
      .filter(({ msg }) => msg === message);
  }

  async untilReady(): Promise<void> {
    // Ignore the NOSPACE alarm, which tests check themselves.
    const isReady = (): Promise<boolean> => isServing(`http://${this.endpoint}`, "?exclude=NOSPACE");
    const isInTime = await until("the server is ready", async () => this.hasExited || isReady()).catch(() => false);
    if (this.hasExited || !isInTime) throw new Error(`the server did not become ready; it wrote:\n${this.log}`);
  }

  /** Sends the signal and waits for the server to exit. Keeps the directory. */
  override async end(signal: NodeJS.Signals): Promise<MemberExit> {
    if (!this.#isParent || this.hasExited) return super.end(signal);
    process.kill(Number(readFileSync(`/proc/${this.pid}/task/${this.pid}/children`, "latin1")), signal);
    return this.ended();
  }

  /** Like `end`, but resolves with the exit code or the signal's name. */
  async kill(signal: NodeJS.Signals): Promise<number | string> {
    return (await this.end(signal)).code;
  }

  /** Kills the server, and removes its directory unless the caller supplied it. For `after` hooks. */
  async dispose(): Promise<void> {
    await this.end("SIGKILL");
    if (this.#ownsDirectory) rmSync(this.directory, { recursive: true, force: true });
  }
}

/** For the `skip` option: false if a PID namespace can be created here, else the reason. */
export function withoutPidNamespaces(): string | false {
  const [program, ...flags] = IN_PID_NAMESPACE;
  return unless(() => execFileSync(program, [...flags, "true"], { stdio: "pipe" }), "no process can be number 1 here");
}

export interface CommandResult {
  /** Exit code, or the name of the signal that ended it. */
  readonly code: number | string;
  readonly stdout: string;
  readonly stderr: string;
}

/** A running child process whose output can be awaited line by line. */
export class RunningCommand implements Disposable {
  readonly child: ChildProcess;
  #stdout = "";
  #stderr = "";
  #read = 0;
  #hasEnded = false;
  readonly #ended: Promise<CommandResult>;

  constructor(program: string, args: readonly string[], options: SpawnOptions = {}) {
    const child = spawn(program, args, { ...options, stdio: "pipe" });
    this.child = child;
    // Ignore EPIPE from a command that exits before reading its input.
    child.stdin!.on("error", () => {});
    child.stdout!.setEncoding("utf8").on("data", (chunk: string) => {
      this.#stdout += chunk;
    });
    child.stderr!.setEncoding("utf8").on("data", (chunk: string) => {
      this.#stderr += chunk;
    });
    this.#ended = new Promise((resolve, reject) => {
      child.once("error", reject);
      child.once("close", (code, signal) => {
        this.#hasEnded = true;
        resolve({ code: code ?? signal!, stdout: this.#stdout, stderr: this.#stderr });
      });
    });
  }

  /** The output so far: stdout followed by stderr. */
  get output(): string {
    return this.#stdout + this.#stderr;
  }

  /** The whole lines that it has printed so far. */
  get printed(): string[] {
    return this.#stdout.split("\n").slice(0, -1);
  }

  /** The next line of its output; throws if none comes in time or the command has ended. */
  async line(): Promise<string> {
    await this.until("it prints a line", () => this.printed.length > this.#read);
    return this.printed[this.#read++]!;
  }

  async lines(count: number): Promise<string[]> {
    const lines: string[] = [];
    while (lines.length < count) lines.push(await this.line());
    return lines;
  }

  /** Waits for the first output line that starts with `word`. */
  untilLineStartsWith(word: string): Promise<string> {
    return this.until(`it says ${word}`, () => this.printed.find((line) => line.startsWith(word)));
  }

  /**
   * Polls `find` until it returns a result. Throws with the command's output if the command exits first or the wait
   * times out.
   */
  async until<Found>(claim: string, find: () => Found | Missing): Promise<Found> {
    await until(claim, () => this.#hasEnded || find()).catch(() => {});
    const found = find();
    if (found !== false && found !== undefined && found !== null) return found;
    const why = this.#hasEnded ? "it has ended" : "it takes too long";
    throw new Error(`waited in vain until ${claim}: ${why}; stdout:\n${this.#stdout}\nstderr:\n${this.#stderr}`);
  }

  write(text: string): void {
    this.child.stdin!.write(text);
  }

  end(): Promise<CommandResult> {
    return this.#ended;
  }

  async stop(signal: NodeJS.Signals = "SIGKILL"): Promise<CommandResult> {
    this.child.kill(signal);
    return this.#ended;
  }

  [Symbol.dispose](): void {
    this.child.kill("SIGKILL");
  }
}

/** Runs `quorate` until it exits. The commands of etcdctl get {@link CTL_TIMEOUTS}. */
export async function runQuorate(
  args: readonly string[],
  options: {
    readonly environment?: Readonly<Record<string, string>>;
    readonly cwd?: string;
    readonly input?: string | Uint8Array;
  } = {},
): Promise<CommandResult> {
  const command = new RunningCommand(NODE, [MAIN, ...withCtlTimeouts(args)], {
    env: { ...process.env, ...options.environment },
    cwd: options.cwd,
  });
  command.child.stdin!.end(options.input);
  // A command that wrongly starts a server would otherwise hang the suite.
  const timer = setTimeout(() => command.child.kill("SIGKILL"), WAIT_TIMEOUT_MS);
  return command.end().finally(() => clearTimeout(timer));
}

function withCtlTimeouts(args: readonly string[]): readonly string[] {
  const [first = "", ...rest] = args;
  // A snapshot has no time limit by default, and the flag would set one.
  if (args.includes("snapshot") || (first !== "ctl" && !SHORT_COMMANDS.some(({ name }) => name === first))) return args;
  return [first, ...CTL_TIMEOUTS, ...rest];
}

/**
 * Polls `find` until it returns a result, and throws with `claim` on timeout. The polling interval grows, because each
 * poll costs the member and the test CPU time. It grows further if a poll takes long, as one that runs a command does.
 */
export async function until<Found>(
  claim: string,
  find: () => Found | Missing | Promise<Found | Missing>,
  withinMs: number = WAIT_TIMEOUT_MS,
): Promise<Found> {
  const startMs = performance.now();
  for (;;) {
    const pollStartMs = performance.now();
    const found = await find();
    if (found !== false && found !== undefined && found !== null) return found;
    const waitedMs = performance.now() - startMs;
    const pauseMsMax = Math.min(Math.max(3 * (performance.now() - pollStartMs), 100), 1000);
    if (waitedMs > withinMs) throw new Error(`waited ${withinMs} ms in vain until ${claim}`);
    await sleep(Math.min(Math.max(waitedMs / 10, 20), pauseMsMax));
  }
}

/**
 * Repeats `attempt` for as long as it fails with the expected error, or with a message that matches it. Any other error
 * is thrown at once and unchanged, so that the repetition hides no fault.
 */
export async function repeatWhile<Result>(
  expected: RegExp | ((error: Error) => boolean),
  claim: string,
  attempt: () => PromiseLike<Result>,
): Promise<Result> {
  let cause: Error | undefined;
  const failed = (error: Error): null => {
    const isExpected = expected instanceof RegExp ? expected.test(error.message) : expected(error);
    cause = isExpected ? error : undefined;
    if (!isExpected) throw error;
    return null;
  };
  const { result } = await until(claim, async () => attempt().then((result) => ({ result }), failed)).catch(
    (error: Error) => {
      throw cause === undefined ? error : new Error(`${error.message}; the last attempt: ${cause.message}`, { cause });
    },
  );
  return result;
}

type Missing = false | undefined | null;

export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
