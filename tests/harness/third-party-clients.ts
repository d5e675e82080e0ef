/** Runs third-party clients against a cluster: etcdctl, and programs in Python and Go. */

import { join } from "node:path";
import { goProgram, withoutGoProgram } from "./go-programs.ts";
import { type CommandResult, CTL_TIMEOUTS, RunningCommand } from "./processes.ts";
import { pathOf } from "./programs.ts";

export class Etcdctl {
  readonly #globalFlags: readonly string[];
  readonly #program: readonly string[];
  readonly #started: RunningCommand[] = [];

  /**
   * `flags` are global flags for every command, such as TLS files or the output format. `program` is the executable and
   * its leading arguments.
   */
  constructor(endpoint: string, flags: readonly string[] = [], program: readonly string[] = [pathOf("etcdctl")]) {
    this.#globalFlags = [`--endpoints=${endpoint}`, ...CTL_TIMEOUTS, ...flags];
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

/** For the option `skip`: false if the program in Go is compiled or can be, else why not. */
export function withoutGoClient(): string | false {
  return withoutGoProgram("go-client", GO_SOURCES);
}

/** The program of tests/go, which uses a cluster through etcd's own client. Building takes a minute, once for each version of it. */
export function goClient(): string {
  return goProgram("go-client", GO_SOURCES);
}
