/** Runs the child processes of `quorate ctl lock` and `watch`, and reports their failures with etcdctl's messages. */
import type { ChildProcess } from "node:child_process";
import { CommandError } from "../../command/errors.ts";
import { quoted, reasonOf } from "../../command/go-formatting.ts";
import { withInheritedNohup } from "../../command/launcher-environment.ts";

/** etcdctl exits with -1 if a signal killed its child process, and the OS keeps the low 8 bits of an exit code. */
const KILLED_BY_SIGNAL = 255;

/** Go's names for signals. */
const SIGNALS: Readonly<Record<string, string>> = {
  SIGHUP: "hangup",
  SIGINT: "interrupt",
  SIGQUIT: "quit",
  SIGABRT: "aborted",
  SIGKILL: "killed",
  SIGSEGV: "segmentation fault",
  SIGPIPE: "broken pipe",
  SIGALRM: "alarm clock",
  SIGTERM: "terminated",
  SIGUSR1: "user defined signal 1",
  SIGUSR2: "user defined signal 2",
};

/**
 * Runs a program without stdin, as etcdctl does. If the exit code is not 0, rejects with a CommandError that carries
 * it.
 */
export function runToCompletion([name, ...rest]: readonly string[], environment: NodeJS.ProcessEnv): Promise<void> {
  if (name === "") return Promise.reject(new CommandError("exec: no command"));
  const [program, args] = withInheritedNohup(name!, rest);
  const { spawn } = process.getBuiltinModule("node:child_process");
  return new Promise((resolve, reject) => {
    const fail = (error: NodeJS.ErrnoException): void => {
      reject(new CommandError(startError(name!, error), { cause: error }));
    };
    let child: ChildProcess;
    try {
      child = spawn(program, args, { stdio: ["ignore", "inherit", "inherit"], env: environment });
    } catch (error) {
      // Node throws some spawn errors synchronously, such as E2BIG for an environment variable that is too long.
      fail(error as NodeJS.ErrnoException);
      return;
    }
    child.once("error", fail);
    child.once("exit", (code, signal) => {
      if (signal !== null) reject(new CommandError(`signal: ${SIGNALS[signal] ?? signal}`, { code: KILLED_BY_SIGNAL }));
      else if (code === 0) resolve();
      else reject(new CommandError(`exit status ${code}`, { code: code! }));
    });
  });
}

function startError(program: string, error: NodeJS.ErrnoException): string {
  const isNotFound = !program.includes("/") && (error.code === "ENOENT" || error.code === "EACCES");
  if (isNotFound) return `exec: ${quoted(program)}: executable file not found in $PATH`;
  return `fork/exec ${program}: ${reasonOf(error)}`;
}
