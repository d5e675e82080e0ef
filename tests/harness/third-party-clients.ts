/** Runs third-party clients against a cluster: etcdctl, and programs in Python and Go. */

import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync } from "node:fs";
import { homedir } from "node:os";
import { dirname, join } from "node:path";
import { type CommandResult, RunningCommand } from "./processes.ts";
import { pathOf, without } from "./programs.ts";

/** Raises etcdctl's default timeouts (5 s per command, 2 s for login). A later flag overrides these. */
const TIMEOUT_FLAGS = ["--command-timeout=30s", "--dial-timeout=30s"];

export class Etcdctl {
  readonly #globalFlags: readonly string[];
  readonly #program: readonly string[];
  readonly #started: RunningCommand[] = [];

  /**
   * `flags` are global flags for every command, such as TLS files or the output format. `program` is the executable and
   * its leading arguments.
   */
  constructor(endpoint: string, flags: readonly string[] = [], program: readonly string[] = [pathOf("etcdctl")]) {
    this.#globalFlags = [`--endpoints=${endpoint}`, ...TIMEOUT_FLAGS, ...flags];
    this.#program = program;
  }

  /** Runs a command to its end, with `stdin` as its whole input. */
  async run(args: readonly string[], stdin = ""): Promise<CommandResult> {
    const command = this.start(args);
    command.child.stdin!.end(stdin);
    return command.end();
  }

  /** Runs a command that must succeed, and returns its stdout. Otherwise throws with its stderr. */
  async ok(args: readonly string[], stdin = ""): Promise<string> {
    const end = await this.run(args, stdin);
    if (end.code !== 0) throw new Error(`etcdctl ${args.join(" ")} ended with ${end.code}: ${end.stderr}`);
    return end.stdout;
  }

  /** Runs a command and parses its JSON output. IDs above 2^53 lose precision. */
  async json<T>(args: readonly string[], stdin = ""): Promise<T> {
    return JSON.parse(await this.ok([...args, "--write-out=json"], stdin)) as T;
  }

  /** Starts a command that goes on until it is stopped. */
  start(args: readonly string[]): RunningCommand {
    const [program, ...words] = this.#program;
    const command = new RunningCommand(program!, [...words, ...this.#globalFlags, ...args], {
      env: { ...process.env, ETCDCTL_API: "3" },
    });
    this.#started.push(command);
    return command;
  }

  /** Kills all commands that are still running. For `after` hooks. */
  async stopAll(): Promise<void> {
    await Promise.all(this.#started.map((command) => command.stop()));
  }
}

/** Starts tests/python/`name` with the Python that has the client it needs. */
export function startPython(
  python: "python3-etcd3gw" | "python3-patroni",
  name: string,
  args: readonly string[],
  environment: Readonly<Record<string, string>> = {},
): RunningCommand {
  const program = join(import.meta.dirname, "../python", name);
  return new RunningCommand(pathOf(python), [program, ...args], { env: { ...process.env, ...environment } });
}

const GO_SOURCES = join(import.meta.dirname, "../go");
const CACHE = process.env.XDG_CACHE_HOME ?? join(homedir(), ".cache");

/** Returns the cache path of the compiled tests/go program. */
function compiledGo(): string {
  const hash = createHash("sha256");
  for (const name of readdirSync(GO_SOURCES).sort()) hash.update(readFileSync(join(GO_SOURCES, name)));
  return join(CACHE, "quorate-ci", `go-client-${hash.digest("hex").slice(0, 12)}`);
}

/** For the option `skip`: false if the program in Go is compiled or can be, else why not. */
export function withoutGoClient(): string | false {
  return existsSync(compiledGo()) ? false : without("go 1.26");
}

/** The program of tests/go, which uses a cluster through etcd's own client. Building takes a minute, once for each version of it. */
export function goClient(): string {
  const program = compiledGo();
  if (existsSync(program)) return program;
  mkdirSync(dirname(program), { recursive: true });
  const unfinished = `${program}.${process.pid}`;
  execFileSync("go", ["build", "-o", unfinished, "."], { cwd: GO_SOURCES, stdio: ["ignore", "ignore", "pipe"] });
  renameSync(unfinished, program);
  return program;
}
