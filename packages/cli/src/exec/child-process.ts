/**
 * A program that runs in this one's place: it has the same input and output, gets the same signals, and its end is this one's.
 *
 * Without a terminal it leads a process group of its own, so that a signal reaches what it has started, too. With a terminal it has to
 * stay in the group that may read from it; Ctrl-C comes to all of that group by itself.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { constants } from "node:os";
import type { Writable } from "node:stream";
import { isatty } from "node:tty";
import { reasonOf } from "../command-line/go-formatting.ts";
import { ignoresHangup, withInheritedNohup } from "../launcher-environment.ts";

const FORWARDED_SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT", "SIGUSR1", "SIGUSR2"] as const;
/** Those that the terminal sends. */
const FROM_KEYBOARD: readonly string[] = ["SIGINT", "SIGQUIT"];
/** Those that end a program which waits for its turn. */
const TERMINATING_SIGNALS: readonly string[] = ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT"];

/** As shells have it. */
const NOT_FOUND = 127;
const NOT_EXECUTABLE = 126;

export class ChildProgram {
  readonly #command: readonly string[];
  readonly #killAfterMs: number;
  readonly #stopped: AbortController = new AbortController();
  readonly #hasTerminal: boolean = [0, 1, 2].some((descriptor) => isatty(descriptor));
  /** Windows has no process groups that could be sent a signal. */
  readonly #hasOwnGroup: boolean = !this.#hasTerminal && process.platform !== "win32";
  #child: ChildProcess | null = null;

  /** `killAfterMs`: how long it may go on after it was told to end. */
  constructor(command: readonly string[], killAfterMs: number) {
    this.#command = command;
    this.#killAfterMs = killAfterMs;
    for (const signal of FORWARDED_SIGNALS) {
      if (signal !== "SIGHUP" || !ignoresHangup) process.on(signal, () => this.#forward(signal));
    }
  }

  /** Aborts with the name of a signal that came before the program was started. */
  get stopped(): AbortSignal {
    return this.#stopped.signal;
  }

  /** Resolves with the exit code when the program has ended. */
  run(variables: NodeJS.ProcessEnv): Promise<number> {
    const [name, ...rest] = this.#command;
    const [program, args] = withInheritedNohup(name!, rest);
    const orphanKiller = new OrphanKiller(this.#killAfterMs);
    return new Promise((resolve) => {
      const child = spawn(program, args, {
        stdio: "inherit",
        env: { ...process.env, ...variables },
        detached: this.#hasOwnGroup,
      });
      if (child.pid !== undefined) orphanKiller.begin(this.#targetOf(child.pid));
      this.#child = child;
      child.once("error", (error: NodeJS.ErrnoException) => {
        orphanKiller.end();
        const isMissing = error.code === "ENOENT";
        process.stderr.write(`quorate exec: ${name}: ${isMissing ? "not found" : reasonOf(error)}\n`);
        resolve(isMissing ? NOT_FOUND : NOT_EXECUTABLE);
      });
      child.once("exit", (code, signal) => {
        orphanKiller.end();
        resolve(code ?? codeOfSignal(signal!));
      });
    });
  }

  /** Tells the program to end, and kills it if it does not. */
  terminate(): void {
    this.#send("SIGTERM");
    setTimeout(() => this.#send("SIGKILL"), this.#killAfterMs);
  }

  #forward(signal: NodeJS.Signals): void {
    if (this.#child === null) {
      if (TERMINATING_SIGNALS.includes(signal)) this.#stopped.abort(signal);
    } else if (!this.#hasTerminal || !FROM_KEYBOARD.includes(signal)) this.#send(signal);
  }

  /** The program alone, or all of its group. */
  #targetOf(pid: number): number {
    return this.#hasOwnGroup ? -pid : pid;
  }

  #send(signal: NodeJS.Signals): void {
    const child = this.#child;
    if (child?.pid === undefined || child.exitCode !== null || child.signalCode !== null) return;
    try {
      process.kill(this.#targetOf(child.pid), signal);
    } catch (error) {
      // It has ended a moment ago.
      if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
    }
  }
}

/** The exit code that stands for an end by a signal. */
export function codeOfSignal(signal: NodeJS.Signals): number {
  return 128 + constants.signals[signal];
}

/** The first line names what to end, the second says that it has ended by itself. */
const SCRIPT = 'read target; read line && exit; kill -s TERM -- "$target"; sleep "$1"; kill -s KILL -- "$target"';

/**
 * Ends a program if this process is killed, as the system does when memory is short: nobody would end it when its lock is lost. A shell
 * holds the reading end of a pipe, which the system closes with this process. Without /bin/sh nobody watches.
 */
class OrphanKiller {
  readonly #input: Writable;

  /** Made before the program is started, so that there is no time without it. `killAfterMs`: how long the program may take to end. */
  constructor(killAfterMs: number) {
    const args = ["-c", SCRIPT, "sh", String(Math.ceil(killAfterMs / 1000))];
    // In a session of its own, where no Ctrl-C reaches it.
    const shell = spawn("/bin/sh", args, { stdio: ["pipe", "ignore", "ignore"], detached: true, cwd: "/" });
    shell.on("error", () => {});
    shell.stdin.on("error", () => {});
    shell.unref();
    this.#input = shell.stdin;
  }

  /** `target`: the program's process, or the negative number of its process group. */
  begin(target: number): void {
    this.#input.write(`${target}\n`);
  }

  /** The program has ended, or was never started. */
  end(): void {
    this.#input.end("\n\n");
  }
}
