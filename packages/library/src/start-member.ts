/** Embeds a cluster member in the calling process. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { NOT_ON_WINDOWS, outdatedNodeReason } from "@quorate/platform";
import { type Failure, MemberThread, settingsOfFields, withFieldNames } from "@quorate/server/embedding";
import type { MemberFlags } from "./member-flags.ts";

/**
 * The options of {@link startMember}: the flags of `quorate serve` in camelCase, and those of an embedded member.
 * `ETCD_*` environment variables and configuration files are ignored.
 */
export interface MemberOptions extends MemberFlags {
  /**
   * If true, the member stores its data in a temporary directory, without fsync. The directory is removed when the
   * member is closed or the process exits, unless the process is killed. Default: true if none of `dataDir`, `address`
   * and `join` is set.
   */
  readonly temporary?: boolean | undefined;
  /**
   * Called with each log line of `logLevel` or above. Without it and without `logOutputs`, the member logs nothing.
   * Example: `log: ({ level, message, fields }) => console[level](message, fields)`.
   */
  readonly log?: ((entry: LogEntry) => void) | undefined;
  /**
   * Cancels the startup, for example while the member waits for its peers: `startMember` then rejects with the signal's
   * reason. It has no effect afterwards.
   */
  readonly signal?: AbortSignal | undefined;
}

/** A log line of an embedded member, as the option `log` receives it. */
export interface LogEntry {
  readonly level: "debug" | "info" | "warn" | "error";
  /** The time of the log line, in RFC 3339 format and the local time zone. */
  readonly time: string;
  readonly message: string;
  readonly fields: Readonly<Record<string, unknown>>;
}

/**
 * A member that runs in this process. Created by {@link startMember}.
 *
 * It runs in a worker thread, and installs no signal or error handlers. A program that exits without {@link close}
 * loses no acknowledged write. The exit waits for a commit in progress.
 */
export interface Member extends AsyncDisposable {
  /**
   * The member's client URLs, such as `["http://127.0.0.1:40123"]`: `advertiseClientUrls`, with port 0 replaced by the
   * real port.
   */
  readonly clientUrls: readonly string[];
  /**
   * The client URL that the embedding program should use. It is a local URL that needs no client certificate, if the
   * member has one; otherwise it is the first of `clientUrls`. With `address` or `join`, it is a `unix://` URL
   * that only this user can open, unless `openLoopbackPort` is set.
   */
  readonly localUrl: string;
  /** The member's peer URLs: `initialAdvertisePeerUrls`, with port 0 replaced by the real port. */
  readonly peerUrls: readonly string[];
  /** The absolute path of the data directory. */
  readonly dataDir: string;
  /**
   * Resolves when the member has been closed. Rejects with the reason if it stops on its own: its disk failed, it was
   * removed from the cluster, or it found an error in its own state. If the program does not handle the rejection, Node
   * exits, as for any unhandled rejection.
   */
  readonly closed: Promise<void>;
  /**
   * Shuts the member down gracefully: in-flight calls may finish, a leader transfers leadership, and all state is
   * persisted. When it resolves, the ports and the data directory are released. Repeated calls wait for the same
   * shutdown, and do nothing once the member has stopped for any reason. Rejects if the shutdown fails.
   */
  close(): Promise<void>;
  /** Calls {@link close}, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}

/**
 * Starts a member in a worker thread of this process. Resolves when the member serves clients. A member of a
 * multi-member cluster serves clients only once there is a quorum, so start the members concurrently. With `join`, the
 * call resolves when the member is a voter.
 *
 * Rejects with a one-sentence Error if an option is invalid, a port is in use, the data directory is unusable, Node is
 * older than 26, or the system is Windows. Its `cause` is the system error, if any. Nothing is left open then.
 *
 * ```js
 * const member = await startMember({ dataDir: "data" });
 * console.log(member.clientUrls);
 * await member.close();
 * ```
 */
export async function startMember(options: MemberOptions = {}): Promise<Member> {
  const callSite = new Error();
  // Capture the caller's stack trace for any startup error. It is more useful than a stack trace inside this package.
  Error.captureStackTrace(callSite, startMember);
  if (process.platform === "win32") throw errorAt(callSite, NOT_ON_WINDOWS);
  const outdated = outdatedNodeReason(process.versions.node);
  if (outdated !== null) throw errorAt(callSite, outdated);

  const { settings, isTemporary, log, signal } = checked(options, callSite);
  signal?.throwIfAborted();
  const dataDir = isTemporary ? await temporaryDirectory(callSite) : settings.get("data-dir");
  if (dataDir !== undefined) settings.set("data-dir", resolve(dataDir));
  return new Promise((started, refused) => {
    /** Settles the member's `closed`; null until the member serves. */
    let settle: ((error: Error | null) => void) | null = null;
    let isGone = false;
    const thread = new MemberThread(
      { settings, isTemporary, forwardsLog: log !== undefined },
      {
        logged: (line) => log?.(entryOf(line)),
        serving: ({ clientUrls, localUrl, peerUrls, dataDir }) => {
          // The thread has been asked to stop already, so `ended` follows.
          if (signal?.aborted) return;
          signal?.removeEventListener("abort", giveUp);
          const closed = new Promise<void>((resolve, reject) => {
            settle = (error) => (error === null ? resolve() : reject(error));
          });
          const close = async (): Promise<void> => {
            if (isGone) return;
            thread.stop();
            return closed;
          };
          started({ clientUrls, localUrl, peerUrls, dataDir, closed, close, [Symbol.asyncDispose]: close });
        },
        ended: async (failure) => {
          signal?.removeEventListener("abort", giveUp);
          // Failing to remove the directory must not keep the caller from being notified.
          if (isTemporary) await rm(dataDir!, { recursive: true, force: true }).catch(() => {});
          const error = failure === null ? null : errorAt(callSite, withFieldNames(failure.reason), causeOf(failure));
          isGone = true;
          if (settle === null) refused(error ?? signal?.reason);
          else settle(error);
        },
      },
    );
    const giveUp = (): void => thread.stop();
    signal?.addEventListener("abort", giveUp);
    // The signal may have aborted while the temporary directory was being created.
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

interface CheckedOptions extends Pick<MemberOptions, "log" | "signal"> {
  readonly settings: Map<string, string>;
  readonly isTemporary: boolean;
}

/** Validates the options. Throws an error with the stack of `callSite` if one is invalid. */
function checked(options: MemberOptions, callSite: Error): CheckedOptions {
  const refuse = (reason: string): never => {
    throw errorAt(callSite, reason);
  };
  if (typeof options !== "object" || options === null) refuse("startMember takes an object with options");
  const { temporary, log, signal, ...flags } = options;
  const { dataDir, logOutputs } = flags;
  // A member of a multi-host cluster must persist its votes and log entries. So by default it gets the data directory
  // that `quorate serve` would use, not a temporary directory.
  const isAmongOthers = flags.address !== undefined || flags.join !== undefined;
  const isTemporary = temporary ?? (dataDir === undefined && !isAmongOthers);
  if (typeof isTemporary !== "boolean") refuse("temporary has to be true or false");
  if (log !== undefined && typeof log !== "function") refuse("log has to be a function");
  // Under jsdom, AbortSignal is another class than that of the signals from Node's modules.
  if (signal !== undefined && typeof signal?.throwIfAborted !== "function") refuse("signal has to be an AbortSignal");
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

/** Turns `callSite`, which has the caller's stack, into the error to throw. */
function errorAt(callSite: Error, message: string, cause?: Error): Error {
  const frames = callSite.stack?.replace(/^.*\n?/, "") ?? "";
  Object.defineProperty(callSite, "message", { value: message, configurable: true, writable: true });
  if (cause !== undefined)
    Object.defineProperty(callSite, "cause", { value: cause, configurable: true, writable: true });
  callSite.stack = `Error: ${message}\n${frames}`;
  return callSite;
}

/** Returns the failure's cause; undefined if it would only repeat the reason. */
function causeOf({ reason, cause: { message, stack, code } }: Failure): Error | undefined {
  if (message === reason && code === null) return undefined;
  return Object.assign(new Error(message), { stack }, code === null ? {} : { code });
}

/** Parses a log line in etcd's JSON format. */
function entryOf(line: string): LogEntry {
  const { level, ts, msg, ...fields } = JSON.parse(line);
  return { level: level === "panic" || level === "fatal" ? "error" : level, time: ts, message: msg, fields };
}
