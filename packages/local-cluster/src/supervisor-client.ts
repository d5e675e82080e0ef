/**
 * The client with which a test controls its cluster's supervisor process (test-cluster-supervisor.ts). It forks the
 * supervisor and exchanges JSON messages over Node's IPC channel. The first request starts the cluster, and each
 * request gets exactly one response.
 *
 * The child keeps the test's process alive only while a response is pending, so a test that forgets to close its
 * cluster still exits. If the supervisor exits unexpectedly, this client kills the members and removes their directory.
 */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { dirname, join } from "node:path";

/** The supervisor's entry point: a bundled file next to this one, or the source file in the repository. */
const SUPERVISOR_PROGRAM = join(
  dirname(import.meta.filename),
  import.meta.filename.endsWith(".ts") ? "test-cluster-supervisor.ts" : "test-cluster-keeper.js",
);

export interface TestClusterSpec {
  readonly memberCount: number;
  readonly observerCount: number;
  /** Extra flags of `quorate serve` for every member, appended to the default ones. */
  readonly flags: readonly string[];
  readonly startLimitMs: number;
}

/** An access file, as exactly one of an absolute path and JSON. */
export interface AccessSpec {
  readonly path: string | null;
  readonly json: string | null;
  /** The password that every user gets. */
  readonly password: string;
}

/** What a test can request. The docstrings of `TestCluster` and `TestMember` (library/src/testing.ts) describe each. */
export interface Operations
  extends Record<"pause" | "resume" | "kill" | "stop" | "restart", (member: string) => Promise<void>> {
  /** Resolves with the addresses of the members, then of the observers. */
  start(spec: TestClusterSpec): Promise<readonly MemberAddress[]>;
  /** Resolves with the names of the users. */
  setUpAccess(spec: AccessSpec): Promise<readonly string[]>;
  /** Resolves with the leader's name. */
  leader(): Promise<string>;
  log(member: string): Promise<string>;
  partition(groups: readonly (readonly string[])[]): Promise<void>;
  heal(): Promise<void>;
  close(): Promise<void>;
}

export interface RequestMessage {
  readonly id: number;
  readonly operation: keyof Operations;
  readonly argument: unknown;
}

export interface MemberAddress {
  readonly name: string;
  readonly clientUrl: string;
}

/** `error` is a user-facing message. */
type Outcome = { readonly result: unknown } | { readonly error: string };

export type SupervisorMessage =
  | ({ readonly id: number } & Outcome)
  /**
   * The processes and the directory that the test's process must clean up if the supervisor exits now, or null for
   * nothing. Sent whenever they change.
   */
  | { readonly leftovers: Leftovers | null };

export interface Leftovers {
  readonly directory: string;
  readonly pids: readonly number[];
}

export class SupervisorClient {
  readonly #child: ChildProcess;
  readonly #waiting = new Map<number, (outcome: Outcome) => void>();
  readonly #ended: Promise<void>;
  #lastId = 0;
  #leftovers: Leftovers | null = null;
  /** The error for further requests after the supervisor has exited; null while it runs. */
  #end: string | null = null;
  #closing: Promise<void> | null = null;

  constructor() {
    // The supervisor must not inherit this process's Node flags, such as a TypeScript loader or a debugger port. It
    // runs in its own process group, because it must outlive the test to clean up. That way it survives Ctrl-C, and
    // test runners that kill all their children.
    const child = fork(SUPERVISOR_PROGRAM, [], {
      execArgv: [],
      env: environment(),
      detached: true,
      stdio: "ignore" as never,
    });
    this.#child = child;
    child.unref();
    // Bun's channel has no unref(): it keeps the process alive only as long as the child does.
    child.channel?.unref?.();
    child.on("message", (response: SupervisorMessage) => this.#onMessage(response));
    const exited = once(child, "exit").then(
      ([code, signal]) =>
        this.#closing === null
          ? `the process that runs the test cluster has exited (${signal ?? `exit code ${code}`}), and the cluster with it`
          : "the test cluster is closed",
      (error: Error) => `the test cluster cannot be started: ${error.message}`,
    );
    this.#ended = exited.then((reason) => this.#onExit(reason));
  }

  /**
   * Sends a request and resolves with its result. Rejects with a user-facing Error that has the caller's stack trace.
   */
  async request<Name extends keyof Operations>(
    operation: Name,
    ...[argument]: Parameters<Operations[Name]>
  ): Promise<Awaited<ReturnType<Operations[Name]>>> {
    const outcome = await this.#outcomeOf(operation, argument);
    if ("error" in outcome) throw new Error(outcome.error);
    return outcome.result as Awaited<ReturnType<Operations[Name]>>;
  }

  #outcomeOf(operation: keyof Operations, argument: unknown): Promise<Outcome> {
    if (this.#end !== null) return Promise.resolve({ error: this.#end });
    const id = ++this.#lastId;
    return new Promise((resolve) => {
      if (this.#waiting.size === 0) this.#child.ref();
      this.#waiting.set(id, resolve);
      // Send errors are ignored, because the supervisor's exit fails all pending requests.
      this.#child.send({ id, operation, argument } satisfies RequestMessage, () => {});
    });
  }

  /** Resolves when the supervisor and its members have exited and their directory is removed. Never rejects. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    if (this.#end !== null) return;

    // The supervisor may exit before it responds.
    await this.request("close").catch(() => {});
    await this.#ended;
  }

  #onMessage(response: SupervisorMessage): void {
    if ("leftovers" in response) {
      this.#leftovers = response.leftovers;
      return;
    }
    const resolve = this.#waiting.get(response.id);
    this.#waiting.delete(response.id);
    const isIdle = this.#waiting.size === 0 && this.#closing === null;
    if (isIdle) this.#child.unref();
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
      // The process has already exited.
    }
  }
  rmSync(directory, { recursive: true, force: true, maxRetries: 10 });
}

/**
 * Returns the environment without the variables meant only for the test's process (loader, coverage) and without ETCD_*
 * settings, so that a test cluster behaves the same everywhere.
 */
function environment(): NodeJS.ProcessEnv {
  const environment = { ...process.env };
  for (const name of Object.keys(environment)) {
    if (name === "NODE_OPTIONS" || name === "NODE_V8_COVERAGE" || name.startsWith("ETCD_")) delete environment[name];
  }
  return environment;
}
