/**
 * Both ends of a child process that accesses remote storage for a member. Such a worker is a process instead of a
 * thread, because a call that hangs on a network file system cannot be canceled. It would occupy a thread of libuv's
 * pool, which the WAL's fsyncs also use, and prevent the member from exiting.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { fileURLToPath } from "node:url";
import { nodeProgram } from "./node-executable.ts";

export interface WorkerProcessOptions<Response> {
  /** The worker's name in error messages, such as "backup worker". */
  readonly name: string;
  readonly script: URL;
  /** Command-line flags for Node. Default: none. */
  readonly flags?: readonly string[];
  /** A file descriptor that the worker inherits as {@link SHARED_DESCRIPTOR}. It stays the caller's. */
  readonly shared?: number | undefined;
  readonly onMessage: (message: Response) => void;
  /** Called once, when the worker is killed, exits or fails to start. No message follows. */
  readonly onFailure: (error: Error) => void;
  /** Called when the process is gone. A process that is blocked in the kernel survives even SIGKILL. */
  readonly onExit: () => void;
}

/** The descriptor under which a worker inherits the file that the member shares with it. */
export const SHARED_DESCRIPTOR = 4;

/** The parent's end. Messages are sent as JSON. */
export class WorkerProcess<Request extends object, Response> {
  readonly #child: ChildProcess;
  readonly #onFailure: (error: Error) => void;
  #hasFailed = false;

  /** Starts the process. Throws an Error for the user if there is no Node executable. */
  constructor({ name, script, flags = [], shared, onMessage, onFailure, onExit }: WorkerProcessOptions<Response>) {
    this.#onFailure = onFailure;
    this.#child = start([...flags, fileURLToPath(script)], shared);
    this.#child.on("message", (message) => {
      if (!this.#hasFailed) onMessage(message as Response);
    });
    this.#child.on("error", (error) => {
      if (this.#child.pid === undefined) onExit();
      this.kill(`the ${name} process failed: ${error.message}`);
    });
    this.#child.on("exit", (code, killer) => {
      onExit();
      const how = killer === null ? `with code ${code}` : `by ${killer}`;
      const hint = killer === "SIGKILL" ? ", which Linux sends when memory runs out" : "";
      this.kill(`the ${name} process exited ${how}${hint}`);
    });
  }

  send(request: Request): void {
    // A send fails only if the worker has exited, and the "exit" event reports the cause.
    if (this.#child.connected) this.#child.send(request, () => {});
  }

  /** Kills the worker without waiting for it to exit. `reason` becomes the message of the failure. */
  kill(reason: string): void {
    if (this.#hasFailed) return;
    this.#hasFailed = true;
    if (this.#child.pid !== undefined) this.#child.kill("SIGKILL");
    this.#child.unref();
    this.#child.channel?.unref();
    this.#onFailure(new Error(reason));
  }
}

/** Makes this process, a worker, exit when its parent disconnects or dies. */
export function exitWithParent(): void {
  // Exit with SIGKILL, because a normal exit would wait for any thread that is blocked on a network file system.
  const exit = (): void => void process.kill(process.pid, "SIGKILL");
  process.on("disconnect", exit);
  // The parent may have died while the worker's modules were loading.
  if (process.connected === false) exit();
}

function start(args: readonly string[], shared: number | undefined): ChildProcess {
  const program = nodeProgram();
  if (program === null) {
    throw new Error(`${process.execPath} has been removed, and there is no other Node on the PATH: restart the member`);
  }
  return spawn(program, args, {
    // The worker does not inherit the member's stdout or stderr, because a program that reads those pipes would wait
    // for a hung worker to close them.
    stdio: ["ignore", "ignore", "ignore", "ipc", ...(shared === undefined ? [] : [shared])],
    // If the member is embedded in Electron, the executable would otherwise launch a second instance of the
    // application.
    env: { ...process.env, ELECTRON_RUN_AS_NODE: "1" },
  });
}
