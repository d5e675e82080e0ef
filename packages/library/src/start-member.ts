/** Starts a member of a cluster in this process. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { NOT_ON_WINDOWS } from "@quorate/platform";
import { type Failure, MemberThread, settingsOfFields, withFieldNames } from "@quorate/server/embedding";
import type { MemberFlags } from "./member-flags.ts";

export interface MemberOptions extends MemberFlags {
  /**
   * The data lies in a directory of its own among the system's temporary files, and is removed when the member is closed. Nothing
   * is forced to the disk then. It is removed at the end of the process, too, unless that
   * is killed. Default: true without `dataDir`, `address` and `join`.
   */
  readonly temporary?: boolean | undefined;
  /**
   * Called with each line of the member's log from `logLevel` on. Without it and without `logOutputs` the member is silent:
   * `log: ({ level, message, fields }) => console[level](message, fields)`.
   */
  readonly log?: ((entry: LogEntry) => void) | undefined;
  /** Gives the start up when it aborts, for instance while the member waits for others. Afterwards it has no effect. */
  readonly signal?: AbortSignal | undefined;
}

export interface LogEntry {
  readonly level: "debug" | "info" | "warn" | "error";
  /** RFC 3339, in the local time zone. */
  readonly time: string;
  readonly message: string;
  readonly fields: Readonly<Record<string, unknown>>;
}

/** A member that runs. */
export interface Member extends AsyncDisposable {
  /** Where clients reach it, such as `["http://127.0.0.1:40123"]`: its `advertiseClientUrls` with the real port in place of 0. */
  readonly clientUrls: readonly string[];
  /**
   * Where this program reaches it: the URL on this machine that needs no certificate, or else the first of `clientUrls`. With `address`
   * those ask for one.
   */
  readonly localUrl: string;
  /** Where other members reach it: its `initialAdvertisePeerUrls`, likewise. */
  readonly peerUrls: readonly string[];
  /** The directory with its data, as an absolute path. */
  readonly dataDir: string;
  /**
   * Resolves when the member has been closed. Rejects if it ends by itself, with an Error that says why: its disk failed, it was
   * removed from its cluster, or it has found an error in its own state. It answers nobody from then on. Unless the program handles
   * that rejection, Node ends the process with it, as with any other.
   */
  readonly closed: Promise<void>;
  /**
   * Stops the member in order: calls under way may end, a leader hands over, and everything is where the next start finds it. The
   * ports and the directory are free when it resolves. Further calls wait for the same end, and after the end, whatever its reason,
   * there is nothing left to do. Rejects if the member could not stop in order.
   */
  close(): Promise<void>;
  /** Calls {@link close}, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}

/**
 * Starts a member in this process, in a thread of its own. Resolves when it serves clients. For a member of a cluster of several that
 * is when a majority runs, so start those together. With `join` it is when the member has its vote.
 *
 * Rejects with an Error of one sentence if the start is refused: an option is wrong, a port is taken, the data directory cannot be
 * used, the system is Windows. Its `cause` is the system's error, if there is one. Nothing is left open then.
 *
 * ```js
 * const member = await startMember({ dataDir: "data" });
 * console.log(member.clientUrls);
 * await member.close();
 * ```
 */
export async function startMember(options: MemberOptions = {}): Promise<Member> {
  const callSite = new Error();
  // Whatever goes wrong, the program's line says more than one of this package.
  Error.captureStackTrace(callSite, startMember);
  if (process.platform === "win32") throw errorAt(callSite, NOT_ON_WINDOWS);
  const { settings, isTemporary, log, signal } = checked(options, callSite);
  signal?.throwIfAborted();
  const dataDir = isTemporary ? await temporaryDirectory(callSite) : settings.get("data-dir");
  if (dataDir !== undefined) settings.set("data-dir", resolve(dataDir));
  return new Promise((started, refused) => {
    let member: ThreadMember | null = null;
    const thread = new MemberThread(
      { settings, isTemporary, forwardsLog: log !== undefined },
      {
        logged: (line) => log?.(entryOf(line)),
        serving: (addresses) => {
          signal?.removeEventListener("abort", giveUp);
          member = new ThreadMember(thread, addresses);
          started(member);
        },
        ended: async (failure) => {
          signal?.removeEventListener("abort", giveUp);
          // A folder that cannot be removed stays, and the caller hears of the end all the same.
          if (isTemporary) await rm(dataDir!, { recursive: true, force: true }).catch(() => {});
          const error = failure === null ? null : errorAt(callSite, withFieldNames(failure.reason), causeOf(failure));
          if (member === null) refused(error ?? signal?.reason);
          else member.ended(error);
        },
      },
    );
    const giveUp = (): void => thread.stop();
    signal?.addEventListener("abort", giveUp);
    // It may have aborted while the directory was made.
    if (signal?.aborted) giveUp();
  });
}

async function temporaryDirectory(callSite: Error): Promise<string> {
  try {
    return await mkdtemp(join(tmpdir(), "quorate-member-"));
  } catch (error) {
    const advice = "without dataDir, a member needs a temporary directory; set TMPDIR to a writable one";
    throw errorAt(callSite, `${advice} (${(error as Error).message})`, error as Error);
  }
}

class ThreadMember implements Member {
  readonly clientUrls: readonly string[];
  readonly localUrl: string;
  readonly peerUrls: readonly string[];
  readonly dataDir: string;
  readonly closed: Promise<void>;
  readonly #thread: MemberThread;
  #settle: (error: Error | null) => void = () => {};
  #isGone = false;

  constructor(
    thread: MemberThread,
    { clientUrls, localUrl, peerUrls, dataDir }: Pick<Member, "clientUrls" | "localUrl" | "peerUrls" | "dataDir">,
  ) {
    this.clientUrls = clientUrls;
    this.localUrl = localUrl;
    this.peerUrls = peerUrls;
    this.dataDir = dataDir;
    this.#thread = thread;
    this.closed = new Promise((resolve, reject) => {
      this.#settle = (error) => (error === null ? resolve() : reject(error));
    });
  }

  /** The thread is gone. */
  ended(error: Error | null): void {
    this.#isGone = true;
    this.#settle(error);
  }

  async close(): Promise<void> {
    if (this.#isGone) return;
    this.#thread.stop();
    return this.closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

interface CheckedOptions extends Pick<MemberOptions, "log" | "signal"> {
  readonly settings: Map<string, string>;
  readonly isTemporary: boolean;
}

/** Throws an error that points to `callSite` if an option is wrong in itself. */
function checked(options: MemberOptions, callSite: Error): CheckedOptions {
  const refuse = (reason: string): never => {
    throw errorAt(callSite, reason);
  };
  if (typeof options !== "object" || options === null) refuse("startMember takes an object with options");
  const { temporary, log, signal, ...flags } = options;
  const { dataDir, logOutputs } = flags;
  // Other machines count on this member to remember its votes and entries, so it has the command's default.
  const isAmongOthers = flags.address !== undefined || flags.join !== undefined;
  const isTemporary = temporary ?? (dataDir === undefined && !isAmongOthers);
  if (typeof isTemporary !== "boolean") refuse("temporary has to be true or false");
  if (log !== undefined && typeof log !== "function") refuse("log has to be a function");
  if (signal !== undefined && !(signal instanceof AbortSignal)) refuse("signal has to be an AbortSignal");
  if (log !== undefined && logOutputs !== undefined) refuse("log and logOutputs exclude each other");
  if (dataDir === "") refuse("dataDir must not be empty; leave it out for a temporary directory");
  if (isTemporary && dataDir !== undefined) refuse("dataDir and temporary exclude each other");
  if (!isTemporary && dataDir === undefined && !isAmongOthers) refuse("a member that is not temporary needs a dataDir");
  try {
    return { settings: settingsOfFields({ ...flags }), isTemporary, log, signal };
  } catch (error) {
    return refuse((error as Error).message);
  }
}

/** Makes `callSite`, which has the stack of the program's call, the error to throw. */
function errorAt(callSite: Error, message: string, cause?: Error): Error {
  const frames = callSite.stack?.replace(/^.*\n?/, "") ?? "";
  Object.defineProperty(callSite, "message", { value: message, configurable: true, writable: true });
  if (cause !== undefined)
    Object.defineProperty(callSite, "cause", { value: cause, configurable: true, writable: true });
  callSite.stack = `Error: ${message}\n${frames}`;
  return callSite;
}

/** Undefined if it would say the same once more. */
function causeOf({ reason, cause: { message, stack, code } }: Failure): Error | undefined {
  if (message === reason && code === null) return undefined;
  return Object.assign(new Error(message), { stack }, code === null ? {} : { code });
}

/** `line`: in etcd's JSON. */
function entryOf(line: string): LogEntry {
  const { level, ts, msg, ...fields } = JSON.parse(line);
  return { level: level === "panic" || level === "fatal" ? "error" : level, time: ts, message: msg, fields };
}
