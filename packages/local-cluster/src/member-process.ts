/**
 * Manages the child process of one member, across restarts. The process has these states:
 *
 *   killed ──launch─▶ running ◀──pause, resume──▶ paused
 *      ▲                │ └─ unexpected exit ─▶ crashed  │
 *      └──── end ───────┴────────────────────────────────┘
 *
 * The child's standard input is a pipe from this process, which never writes to it. When this process exits, even by
 * kill -9, the kernel closes the pipe. A member that was started by `quorate cluster member` then exits too
 * (cli/src/commands/serve-for-parent.ts).
 */
import { type ChildProcess, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { nodeProgram } from "@quorate/host/system/node-executable";

/** How long {@link MemberProcess.stop} waits for a graceful shutdown. */
export const STOP_TIMEOUT_MS = 15_000;
const KEPT_LOG_CHARACTERS = 64 * 1024;
/** The prefix of the log message in which a member explains why it cannot start. */
const START_FAILURE_PREFIX = "cannot start: ";
/** Matches the prefix that Node prints before the message of an uncaught error. */
const THROWN = /^\w*Error( \[\w+\])?: /;

export interface Launch {
  readonly program: string;
  readonly args: readonly string[];
  /** The working directory. Default: that of this process. */
  readonly directory?: string;
  /** The environment variables. Default: those of this process. */
  readonly environment?: NodeJS.ProcessEnv;
  /**
   * True to run the member in its own session, so that Ctrl-C in the terminal reaches only this process. Default:
   * false.
   */
  readonly hasOwnSession?: boolean;
}

export interface MemberProcessOptions {
  /** How many characters of log output are retained. Default: 65,536. */
  readonly keptLogCharacters?: number;
  /** Called with each line of the member's output, without the newline. */
  readonly onLine?: (line: string) => void;
  /** Called when the process has exited and all its output has been delivered. */
  readonly onExit?: (end: MemberExit) => void;
}

export interface MemberExit {
  /**
   * The exit code, the name of the terminating signal, or the system's error code if the process could not be spawned.
   */
  readonly code: number | string;
  /** A description for messages: "exit code 1", "signal SIGKILL", "spawn etcd ENOENT". */
  readonly reason: string;
}

export class MemberProcess {
  readonly name: string;
  readonly #options: MemberProcessOptions;
  #child: ChildProcess | null = null;
  #state: "running" | "paused" | "stopping" | "killed" | "crashed" = "killed";
  #ended: Promise<MemberExit> = Promise.resolve({ code: 0, reason: "it was never started" });
  #log = "";
  /** The member's output since its last start. */
  #written = "";

  constructor(name: string, options: MemberProcessOptions = {}) {
    this.name = name;
    this.#options = options;
  }

  get state(): "running" | "paused" | "stopping" | "killed" | "crashed" {
    return this.#state;
  }

  get hasExited(): boolean {
    return this.#state === "killed" || this.#state === "crashed";
  }

  /** The process ID. Undefined while the member is not running, or if it could not be spawned. */
  get pid(): number | undefined {
    return this.hasExited ? undefined : this.#child?.pid;
  }

  /** The tail of the member's output, across restarts. */
  get log(): string {
    return this.#log;
  }

  /** Why the member exited, in one sentence taken from its output. Meaningful only after an exit. */
  get exitReason(): string {
    return exitReason(this.#written);
  }

  /**
   * Spawns the process, which must not be running. If the program cannot be spawned, that is reported as an immediate
   * exit with the reason.
   */
  launch({ program, args, directory, environment, hasOwnSession = false }: Launch): void {
    const { onLine, onExit } = this.#options;
    const found = program === process.execPath ? nodeProgram() : program;
    const child = spawn(found ?? program, args, { cwd: directory, env: environment, detached: hasOwnSession });
    this.#child = child;
    this.#state = "running";
    this.#written = "";
    child.stdin.on("error", () => {});
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8").on("data", (chunk: string) => this.#onData(chunk));
      if (onLine !== undefined) createInterface({ input: stream }).on("line", onLine);
    }
    this.#ended = new Promise((resolve) => {
      const ended = (end: MemberExit): void => {
        // Report the exit only once, because a "close" event may follow a spawn error.
        if (this.hasExited) return;
        this.#state = this.#state === "stopping" ? "killed" : "crashed";
        onExit?.(end);
        resolve(end);
      };
      child.once("error", (error: NodeJS.ErrnoException) => {
        if (child.pid !== undefined) return;
        this.#onData(`${error.message}\n`);
        ended({ code: error.code ?? error.message, reason: error.message });
      });
      child.once("close", (code, signal) => {
        ended(code === null ? { code: signal!, reason: `signal ${signal}` } : { code, reason: `exit code ${code}` });
      });
    });
  }

  /** Suspends the process (SIGSTOP); its connections stay open. Throws if it is not running. */
  pause(): void {
    this.#requireRunning("paused");
    this.#state = "paused";
    this.#child!.kill("SIGSTOP");
  }

  /** Continues a suspended process (SIGCONT). Throws if the process has exited. */
  resume(): void {
    this.#requireRunning("resumed");
    this.#state = "running";
    this.#child!.kill("SIGCONT");
  }

  /** Resolves when the process has exited for any reason, or immediately if it is not running. */
  ended(): Promise<MemberExit> {
    return this.#ended;
  }

  /** Sends the signal, and resolves when the process has exited, or immediately if it is not running. */
  end(signal: NodeJS.Signals): Promise<MemberExit> {
    // A child that could not be spawned briefly has PID 0, and a signal to PID 0 would reach our whole process group.
    if (this.pid !== undefined) {
      this.#state = "stopping";
      this.#child!.kill(signal);
      // SIGKILL terminates a suspended process, but other signals are delivered only after it continues.
      if (signal !== "SIGKILL") this.#child!.kill("SIGCONT");
    }
    return this.#ended;
  }

  /** Shuts the process down with SIGTERM. After {@link STOP_TIMEOUT_MS}, calls `forced` and sends SIGKILL. */
  async stop(forced: () => void = () => {}): Promise<void> {
    const timer = setTimeout(() => {
      forced();
      void this.end("SIGKILL");
    }, STOP_TIMEOUT_MS);
    await this.end("SIGTERM");
    clearTimeout(timer);
  }

  #onData(chunk: string): void {
    const { keptLogCharacters = KEPT_LOG_CHARACTERS } = this.#options;
    this.#log = (this.#log + chunk).slice(-keptLogCharacters);
    this.#written = (this.#written + chunk).slice(-KEPT_LOG_CHARACTERS);
  }

  #requireRunning(wanted: string): void {
    if (this.hasExited) throw new Error(`${this.name} cannot be ${wanted}: it does not run`);
  }
}

/**
 * Extracts the reason for a member's exit, as one sentence, from the output of its last run: a mix of JSON log lines
 * and plain text.
 */
export function exitReason(written: string): string {
  const lines = written.split("\n").filter((line) => line.trim() !== "");
  const logged = lines.flatMap(fieldsOf);
  const startFailure = logged.findLast(({ msg }) => msg.startsWith(START_FAILURE_PREFIX));
  if (startFailure !== undefined) return startFailure.msg.slice(START_FAILURE_PREFIX.length);
  // Fall back to the plain-text lines. An invalid flag is reported in plain text, because logging has not started yet.
  // For an uncaught error, search for the message line, because Node prints source code before it.
  const plain = lines.filter((line) => fieldsOf(line).length === 0);
  const thrown = plain.find((line) => THROWN.test(line))?.replace(THROWN, "");
  const last = logged.at(-1);
  return thrown ?? plain[0] ?? last?.error ?? last?.msg ?? "it wrote nothing";
}

/** Parses a JSON log line into a one-element array. Returns an empty array for any other line. */
function fieldsOf(line: string): { readonly msg: string; readonly error?: string }[] {
  try {
    const fields = JSON.parse(line);
    return typeof fields?.msg === "string" ? [fields] : [];
  } catch {
    return [];
  }
}
