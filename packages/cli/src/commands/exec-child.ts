/**
 * Runs the child process of `quorate exec` transparently: the child inherits stdin, stdout and stderr, receives this
 * process's signals, and determines its exit code.
 *
 * Without a terminal, the child leads its own process group, so that signals also reach its descendants. With a
 * terminal, the child must stay in the foreground process group to read input, and the terminal sends Ctrl-C to that
 * whole group.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { constants } from "node:os";
import type { Writable } from "node:stream";
import { isatty } from "node:tty";
import { realTimers } from "@quorate/client/machine";
import { reasonOf } from "../command/go-formatting.ts";
import { withInheritedNohup } from "../command/launcher-environment.ts";
import { printWarning } from "../command/lines.ts";
import { onSignals } from "../command/signals.ts";

const FORWARDED_SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT", "SIGUSR1", "SIGUSR2"] as const;
/** The signals that the terminal sends to the whole foreground process group. */
const FROM_KEYBOARD: readonly string[] = ["SIGINT", "SIGQUIT"];
/** The signals that abort the wait for the lock, before the child has started. */
const TERMINATING_SIGNALS: readonly string[] = ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT"];

/** The exit codes that shells use for a command that is missing or not executable. */
const NOT_FOUND = 127;
const NOT_EXECUTABLE = 126;

export class ChildProgram {
  readonly #command: readonly string[];
  readonly #killAfterMs: number;
  readonly #stopped: AbortController = new AbortController();
  readonly #hasTerminal: boolean = [0, 1, 2].some((descriptor) => isatty(descriptor));
  /**
   * True if the child leads its own process group. Never on Windows, which has no process groups that can receive
   * signals.
   */
  readonly #hasOwnGroup: boolean = !this.#hasTerminal && process.platform !== "win32";
  #child: ChildProcess | null = null;

  /** `killAfterMs` is the grace period between SIGTERM and SIGKILL. */
  constructor(command: readonly string[], killAfterMs: number) {
    this.#command = command;
    this.#killAfterMs = killAfterMs;
    onSignals(FORWARDED_SIGNALS, (signal) => this.#forward(signal));
  }

  /** Aborts if a terminating signal arrives before the child has started. The reason is the signal's name. */
  get stopped(): AbortSignal {
    return this.#stopped.signal;
  }

  /** Starts the child, and resolves with its exit code. */
  run(variables: NodeJS.ProcessEnv): Promise<number> {
    const [name, ...rest] = this.#command;
    const [program, args] = withInheritedNohup(name!, rest);
    const orphanKiller = startOrphanKiller(this.#killAfterMs);
    return new Promise((resolve) => {
      const child = spawn(program, args, {
        stdio: "inherit",
        env: { ...process.env, ...variables },
        detached: this.#hasOwnGroup,
      });
      if (child.pid !== undefined) orphanKiller.write(`${this.#targetOf(child.pid)}\n`);
      this.#child = child;
      child.once("error", (error: NodeJS.ErrnoException) => {
        orphanKiller.end(STAND_DOWN);
        const isMissing = error.code === "ENOENT";
        printWarning(`quorate exec: ${name}: ${isMissing ? "not found" : reasonOf(error)}`);
        resolve(isMissing ? NOT_FOUND : NOT_EXECUTABLE);
      });
      child.once("exit", (code, signal) => {
        orphanKiller.end(STAND_DOWN);
        resolve(code ?? codeOfSignal(signal!));
      });
    });
  }

  /** Sends SIGTERM to the child, and SIGKILL after the grace period. */
  terminate(): void {
    this.#send("SIGTERM");
    realTimers(true).after(this.#killAfterMs, () => this.#send("SIGKILL"));
  }

  #forward(signal: NodeJS.Signals): void {
    if (this.#child === null) {
      if (TERMINATING_SIGNALS.includes(signal)) this.#stopped.abort(signal);
    } else if (!this.#hasTerminal || !FROM_KEYBOARD.includes(signal)) this.#send(signal);
  }

  /** Returns the target for `kill`: the child's PID, or its negation to signal the whole process group. */
  #targetOf(pid: number): number {
    return this.#hasOwnGroup ? -pid : pid;
  }

  #send(signal: NodeJS.Signals): void {
    const child = this.#child;
    if (child?.pid === undefined || child.exitCode !== null || child.signalCode !== null) return;
    try {
      process.kill(this.#targetOf(child.pid), signal);
    } catch (error) {
      // The child has just exited. macOS says EPERM for a process group whose last process is not reaped yet.
      const { code } = error as NodeJS.ErrnoException;
      if (code !== "ESRCH" && !(code === "EPERM" && process.platform === "darwin" && this.#hasOwnGroup)) throw error;
    }
  }
}

/** Returns the conventional exit code of a process that a signal killed. */
export function codeOfSignal(signal: NodeJS.Signals): number {
  return 128 + constants.signals[signal];
}

/**
 * The shell script that kills the child process if `quorate exec` dies. The script's first input line is the PID or
 * process group to kill. A second line means that the child has exited by itself. EOF instead of the second line means
 * that `quorate exec` has died, and triggers the kill.
 */
const SCRIPT = 'read target; read line && exit; kill -s TERM -- "$target"; sleep "$1"; kill -s KILL -- "$target"';

/**
 * Starts a helper shell that terminates the child if this process is killed, for example by the OOM killer. Otherwise
 * the child would keep running after the lock is lost. The shell holds the read end of a pipe, which the OS closes when
 * this process dies. Without /bin/sh there is no such protection.
 *
 * Call this before the child starts, so that the child can never be orphaned unnoticed. `killAfterMs` is the grace
 * period between SIGTERM and SIGKILL. Returns the input of {@link SCRIPT}.
 */
function startOrphanKiller(killAfterMs: number): Writable {
  const args = ["-c", SCRIPT, "sh", String(Math.ceil(killAfterMs / 1000))];
  // Run the shell in its own session, so that Ctrl-C does not reach it.
  const shell = spawn("/bin/sh", args, { stdio: ["pipe", "ignore", "ignore"], detached: true, cwd: "/" });
  shell.on("error", () => {});
  shell.unref();
  return shell.stdin.on("error", () => {});
}

/** The input that makes {@link SCRIPT} exit without killing anything, whether or not it has read a target. */
const STAND_DOWN = "\n\n";
