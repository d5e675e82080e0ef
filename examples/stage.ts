/**
 * The harness of all examples: it starts a store, runs programs with their output in one terminal, and cleans up.
 *
 *   show.ts ── stage.start(name, program) ──▶ a process for each program ──▶ the store
 *
 * The programs could run on separate machines: like etcdctl, they find the store through ETCDCTL_ENDPOINTS.
 */
import { type ChildProcess, fork } from "node:child_process";
import { on, once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { styleText } from "node:util";
import { connect, type Store } from "@quorate/client";
import { type Member, startMember } from "@quorate/library";

const COLOURS = ["cyan", "yellow", "green", "magenta", "blue", "red"] as const;
const NAME_WIDTH = 9;
/** How long a program gets to exit after SIGTERM before it is killed. */
const END_LIMIT_MS = 3_000;
/** Preloaded into each program, so that it exits when its IPC channel closes, even if the demo was killed. */
const WITH_SHOW = "process.once('disconnect', () => process.exit()); process.channel.unref();";

export class Stage implements AsyncDisposable {
  /** The store's client port. */
  readonly port: number;
  /** The store's URL, such as `http://localhost:2379`. */
  readonly url: string;
  /** The first of ten ports for the demo's own servers. */
  readonly firstPort: number;
  readonly #ending: AbortController = new AbortController();
  readonly #programs: Set<ChildProcess> = new Set();
  readonly #names: string[] = [];
  #member: Member | undefined;
  #store: Store | undefined;
  #directory: string | undefined;

  constructor(port: number) {
    this.port = port;
    this.url = `http://localhost:${port}`;
    this.firstPort = port + 10;
    for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.on(signal, () => this.#ending.abort());
    // Stop when stdout is closed, as in `npm run example fleet | head`.
    process.stdout.on("error", () => this.#ending.abort());
    // Clean up on any exit, including the crash that a store failure causes.
    process.once("exit", () => {
      for (const program of this.#programs) program.kill("SIGKILL");
      if (this.#directory !== undefined) rmSync(this.#directory, { recursive: true, force: true });
    });
  }

  /** Starts a local store at {@link url}. Rejects if the port is in use, and on Ctrl-C. */
  async openStore(): Promise<Store> {
    this.#member = await startMember({ listenClientUrls: [this.url], signal: this.signal });
    this.#store = connect(this.url);
    return this.#store;
  }

  /** Aborts on Ctrl-C, and when the demo is finished. */
  get signal(): AbortSignal {
    return this.#ending.signal;
  }

  /** Resolves after Ctrl-C, for demos that run until then. */
  async untilInterrupted(): Promise<void> {
    if (!this.signal.aborted) await once(this.signal, "abort");
  }

  /**
   * Runs the script `program` with the current Node binary, and prefixes its output lines with `name`. The process is
   * stopped when the demo finishes.
   */
  start(name: string, program: string, args: readonly string[] = []): ChildProcess {
    const child = fork(program, args, {
      execArgv: ["--import", `data:text/javascript,${WITH_SHOW}`],
      stdio: ["ignore", "pipe", "pipe", "ipc"],
      env: { ...process.env, ETCDCTL_ENDPOINTS: this.url },
    });
    for (const output of [child.stdout, child.stderr]) {
      createInterface({ input: output! }).on("line", (line) => this.say(line, name));
    }
    return this.keep(child);
  }

  /** Like `start`, but resolves when the server has printed its first line, which means that it is ready. */
  async startServer(name: string, program: string, args: readonly string[] = []): Promise<ChildProcess> {
    const server = this.start(name, program, args);
    await this.untilPrinted(server);
    return server;
  }

  /** Resolves when a program prints `words`; by default, any output. Rejects if it exits first. */
  async untilPrinted(program: ChildProcess, words = ""): Promise<void> {
    for await (const [output] of on(program.stdout!, "data", { signal: this.signal, close: ["end"] })) {
      if (String(output).includes(words)) return;
    }
    throw new Error("a program has ended, see above");
  }

  /** Registers a child process to be stopped when the demo finishes. */
  keep<Program extends ChildProcess>(program: Program): Program {
    this.#programs.add(program);
    const forget = (): boolean => this.#programs.delete(program);
    program.once("exit", forget).once("error", forget);
    return program;
  }

  /** A temporary directory for the demo's files, removed on exit. */
  get directory(): string {
    this.#directory ??= mkdtempSync(join(tmpdir(), "quorate-example-"));
    return this.#directory;
  }

  /** Prints a line, prefixed with a program's name if one is given. */
  say(text: string, name = ""): void {
    if (name !== "" && !this.#names.includes(name)) this.#names.push(name);
    const colour = COLOURS[this.#names.indexOf(name) % COLOURS.length];
    const label = name.padEnd(NAME_WIDTH);
    process.stdout.write(`${colour === undefined ? label : styleText(colour, label)} ${text}`.trimEnd().concat("\n"));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#ending.abort();
    await Promise.all([...this.#programs].map(end));
    await this.#store?.close();
    await this.#member?.close();
  }
}

async function end(program: ChildProcess): Promise<void> {
  const ended = once(program, "exit");
  program.kill("SIGTERM");
  // A paused process handles SIGTERM only after it resumes.
  program.kill("SIGCONT");
  const limit = setTimeout(() => program.kill("SIGKILL"), END_LIMIT_MS);
  await ended;
  clearTimeout(limit);
}
