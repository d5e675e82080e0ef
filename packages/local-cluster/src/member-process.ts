/**
 * The process of one member, over all its lives:
 *
 *   killed ──launch─▶ running ◀──pause, resume──▶ paused
 *      ▲                │ └── by itself ──▶ fallen       │
 *      └──── end ───────┴────────────────────────────────┘
 *
 * Its standard input is a pipe from this process, into which nothing is ever written. When this process ends, even by kill -9, the
 * system closes the pipe, and a member that was started by `quorate cluster member` ends as well (exit-with-parent.ts).
 */
import { type ChildProcess, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { nodeProgram } from "@quorate/server/node-program";

/** How long {@link MemberProcess.stop} lets a member end in order. */
export const STOP_TIMEOUT_MS = 15_000;
const KEPT_LOG_CHARACTERS = 64 * 1024;
/** Begins the log line in which a member says why it does not start. */
const START_FAILURE_PREFIX = "cannot start: ";
/** What Node writes before the message of an error that nobody has caught. */
const THROWN = /^\w*Error( \[\w+\])?: /;

export interface Launch {
  readonly program: string;
  readonly args: readonly string[];
  /** Where it runs. Default: where this process does. */
  readonly directory?: string;
  /** Default: that of this process. */
  readonly environment?: NodeJS.ProcessEnv;
  /** Whether Ctrl-C in the terminal reaches this process and not the member. Default: false. */
  readonly hasOwnSession?: boolean;
}

export interface MemberProcessOptions {
  /** How much of the log is kept. Default: 65,536. */
  readonly keptLogCharacters?: number;
  /** Gets each line that the member writes, without the newline. */
  readonly onLine?: (line: string) => void;
  /** Called when the process has ended and all its lines have been passed on. */
  readonly onExit?: (end: MemberExit) => void;
}

export interface MemberExit {
  /** The exit code, the name of the signal that ended it, or the system's error if it could not be started. */
  readonly code: number | string;
  /** How it ended, for people: "exit code 1", "signal SIGKILL", "spawn etcd ENOENT". */
  readonly reason: string;
}

export class MemberProcess {
  readonly name: string;
  readonly #options: MemberProcessOptions;
  #child: ChildProcess | null = null;
  #state: "running" | "paused" | "ending" | "killed" | "fallen" = "killed";
  #ended: Promise<MemberExit> = Promise.resolve({ code: 0, reason: "it was never started" });
  #log = "";
  /** What it has logged since its last start. */
  #written = "";

  constructor(name: string, options: MemberProcessOptions = {}) {
    this.name = name;
    this.#options = options;
  }

  get state(): "running" | "paused" | "ending" | "killed" | "fallen" {
    return this.#state;
  }

  get hasExited(): boolean {
    return this.#state === "killed" || this.#state === "fallen";
  }

  /** Undefined while it does not run, and if it could not be started. */
  get pid(): number | undefined {
    return this.hasExited ? undefined : this.#child?.pid;
  }

  /** The end of what it has written, over all its lives. */
  get log(): string {
    return this.#log;
  }

  /** Why it ended, in a sentence; of use once it has. */
  get exitReason(): string {
    return exitReason(this.#written);
  }

  /** It must not run. A program that cannot be started ends at once, with the reason. */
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
        // After an error of the start, "close" may follow.
        if (this.hasExited) return;
        this.#state = this.#state === "ending" ? "killed" : "fallen";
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

  /** Stops the process where it is (SIGSTOP); its connections stay open. Throws if it does not run. */
  pause(): void {
    this.#requireRunning("paused");
    this.#state = "paused";
    this.#child!.kill("SIGSTOP");
  }

  /** Throws if it does not run. */
  resume(): void {
    this.#requireRunning("resumed");
    this.#state = "running";
    this.#child!.kill("SIGCONT");
  }

  /** Resolves when it has ended, however; at once if it does not run. */
  ended(): Promise<MemberExit> {
    return this.#ended;
  }

  /** Resolves when the signal has ended it; at once if it does not run. */
  end(signal: NodeJS.Signals): Promise<MemberExit> {
    // A child that could not be started has the id 0 for a moment, and a signal to 0 would reach our whole process group.
    if (this.pid !== undefined) {
      this.#state = "ending";
      this.#child!.kill(signal);
      // A paused process is killed where it is, and hears of other signals when it goes on.
      if (signal !== "SIGKILL") this.#child!.kill("SIGCONT");
    }
    return this.#ended;
  }

  /** Ends it in order, or by force after {@link STOP_TIMEOUT_MS}, of which `forced` is told first. */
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
 * Why a member ended, in one sentence, found in what it has `written` in its last life: log lines in JSON among others.
 */
export function exitReason(written: string): string {
  const lines = written.split("\n").filter((line) => line.trim() !== "");
  const logged = lines.flatMap(fieldsOf);
  const startFailure = logged.findLast(({ msg }) => msg.startsWith(START_FAILURE_PREFIX));
  if (startFailure !== undefined) return startFailure.msg.slice(START_FAILURE_PREFIX.length);
  // A wrong flag is told before there is a log. Node shows some source before it names an error.
  const plain = lines.filter((line) => fieldsOf(line).length === 0);
  const thrown = plain.find((line) => THROWN.test(line))?.replace(THROWN, "");
  const last = logged.at(-1);
  return thrown ?? plain[0] ?? last?.error ?? last?.msg ?? "it wrote nothing";
}

/** None if the line is not one of the log. */
function fieldsOf(line: string): { readonly msg: string; readonly error?: string }[] {
  try {
    const fields = JSON.parse(line);
    return typeof fields?.msg === "string" ? [fields] : [];
  } catch {
    return [];
  }
}
