/**
 * The test's end of the channel to a cluster's keeper (test-cluster-supervisor.ts): starts the keeper, asks it and waits for its answers. Both talk JSON
 * over the channel that Node opens to a child: first the test asks for a cluster, then for one thing after another, and each question
 * has one answer.
 *
 * The channel keeps the test's process alive only while an answer is awaited, so that a test which forgets its cluster ends all
 * the same. Should the keeper end before its time, its members and their folder are removed from here.
 */
import { type ChildProcess, fork } from "node:child_process";
import { rmSync } from "node:fs";
import { dirname, join } from "node:path";

/** The keeper's program: a compiled file beside this one, or the repository's source. */
const SUPERVISOR_PROGRAM = join(
  dirname(import.meta.filename),
  import.meta.filename.endsWith(".ts") ? "test-cluster-supervisor.ts" : "test-cluster-keeper.js",
);

export interface TestClusterSpec {
  readonly memberCount: number;
  readonly observerCount: number;
  /** Flags of `quorate serve` for every member, after the usual ones. */
  readonly flags: readonly string[];
  readonly startLimitMs: number;
}

export type Request =
  | { readonly kind: "start"; readonly plan: TestClusterSpec }
  | { readonly kind: "pause" | "resume" | "kill" | "stop" | "restart" | "log"; readonly member: string }
  /** Members reach each other if a group has both. */
  | { readonly kind: "partition"; readonly groups: readonly (readonly string[])[] }
  | { readonly kind: "heal" | "leader" | "close" };

export interface RequestMessage {
  readonly id: number;
  readonly request: Request;
}

export interface MemberAddress {
  readonly name: string;
  readonly clientUrl: string;
}

/** To "start" the members and then the observers, to "leader" a name, to "log" the text, to anything else null. */
export type Result = readonly MemberAddress[] | string | null;

export type SupervisorMessage =
  | { readonly id: number; readonly result: Result }
  /** `error` is for people. */
  | { readonly id: number; readonly error: string }
  /** What the test's process has to remove if the keeper ends now; sent whenever it changes. null: nothing. */
  | { readonly leftovers: Leftovers | null };

export interface Leftovers {
  readonly directory: string;
  readonly pids: readonly number[];
}

type Outcome = { readonly result: Result } | { readonly error: string };

export class SupervisorClient {
  readonly #child: ChildProcess;
  readonly #waiting = new Map<number, (outcome: Outcome) => void>();
  readonly #ended: Promise<void>;
  #lastId = 0;
  #leftovers: Leftovers | null = null;
  /** Why nothing can be asked any more; null while the keeper runs. */
  #end: string | null = null;
  #closing: Promise<void> | null = null;

  constructor() {
    // Flags of this process, such as a loader for TypeScript or a debugger's port, are not meant for the keeper. A group of its
    // own keeps it from the signals of Ctrl-C and of test runners that kill all they have started: it is what cleans up then.
    const child = fork(SUPERVISOR_PROGRAM, [], {
      execArgv: [],
      env: environment(),
      detached: true,
      stdio: "ignore" as never,
    });
    this.#child = child;
    child.unref();
    child.channel?.unref();
    child.on("message", (response: SupervisorMessage) => this.#onMessage(response));
    this.#ended = new Promise((resolve) => {
      child.once("error", (error) => {
        this.#onExit(`the test cluster cannot be started: ${error.message}`);
        resolve();
      });
      child.once("exit", (code, signal) => {
        this.#onExit(
          this.#closing === null
            ? `the process that runs the test cluster has exited (${signal ?? `exit code ${code}`}), and the cluster with it`
            : "the test cluster is closed",
        );
        resolve();
      });
    });
  }

  /** Rejects with an Error for people, whose stack is the caller's. */
  async request(request: Request): Promise<Result> {
    const outcome = await this.#outcomeOf(request);
    if ("error" in outcome) throw new Error(outcome.error);
    return outcome.result;
  }

  #outcomeOf(request: Request): Promise<Outcome> {
    if (this.#end !== null) return Promise.resolve({ error: this.#end });
    const id = ++this.#lastId;
    return new Promise((resolve) => {
      if (this.#waiting.size === 0) this.#child.channel?.ref();
      this.#waiting.set(id, resolve);
      // What cannot be sent is told by the keeper's end.
      this.#child.send({ id, request } satisfies RequestMessage, () => {});
    });
  }

  /** Resolves when the keeper, its members and their folder are gone. Never rejects. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    if (this.#end !== null) return;
    const closed = this.request({ kind: "close" }).catch(() => {});
    this.#child.ref();
    await closed;
    await this.#ended;
  }

  #onMessage(response: SupervisorMessage): void {
    if ("leftovers" in response) {
      this.#leftovers = response.leftovers;
      return;
    }
    const resolve = this.#waiting.get(response.id);
    this.#waiting.delete(response.id);
    if (this.#waiting.size === 0) this.#child.channel?.unref();
    resolve?.(response);
  }

  #onExit(reason: string): void {
    this.#end = reason;
    if (this.#leftovers !== null) remove(this.#leftovers);
    for (const resolve of this.#waiting.values()) resolve({ error: reason });
    this.#waiting.clear();
  }
}

function remove({ directory, pids }: Leftovers): void {
  for (const pid of pids) {
    try {
      process.kill(pid, "SIGKILL");
    } catch {
      // It has ended.
    }
  }
  rmSync(directory, { recursive: true, force: true, maxRetries: 10 });
}

/**
 * Without what is meant for the test's process alone (a loader, coverage), and without flags of a member: a test cluster is the
 * same wherever it runs.
 */
function environment(): NodeJS.ProcessEnv {
  const environment = { ...process.env };
  for (const name of Object.keys(environment)) {
    if (name === "NODE_OPTIONS" || name === "NODE_V8_COVERAGE" || name.startsWith("ETCD_")) delete environment[name];
  }
  return environment;
}
