/**
 * The client for the JSON API of the member that serves this page. Messages use the API's format: its field names,
 * int64 as strings, and bytes in base64. Every call carries the logged-in user's token.
 *
 * Callers pass paths relative to the member's root, such as "/v3/kv/range". The page itself is at /ui/ under that root.
 * A proxy may mount the root under a prefix such as /store/, so this client converts the paths to URLs relative to the
 * page.
 */
import { isBehindLocalProxy } from "./local-proxy.ts";
import { PageState } from "./page-state.ts";

/**
 * A login session. The token is kept only in memory, not in a cookie or web storage, so other pages cannot use it and
 * it is gone when the page closes.
 */
export interface Session {
  readonly user: string;
  readonly token: string;
}

export interface LoginState {
  /** The current login session; null if nobody is logged in. */
  readonly session: Session | null;
  /** True while the login dialog is open. */
  readonly isAsked: boolean;
  /** The last user who logged in and did not log out. That user's view and unsaved input survive an expired login. */
  readonly lastUser: string | null;
  /** Whether authentication is enabled; null until known. */
  readonly isAuthenticationOn: boolean | null;
}

/** A request body in the API's JSON form. */
type Request = object;
/** Performs a read. `isSerializable` requests a serializable read from this member's local data. */
type Ask<Answer> = (isSerializable: boolean, signal: AbortSignal | undefined) => Promise<Answer>;

/**
 * After a request has been pending this long, the page shows a warning instead of just "Loading…". All requests are
 * slow while there is no leader.
 */
const LONG_WAIT_MS = 2500;
/**
 * How long a read may be pending before the page checks the cluster's health. It is also the timeout of that health
 * check. If the check fails, the page falls back to serializable reads from the member that serves it.
 */
const PROBE_TIMEOUT_MS = 2000;
const POLL_EVERY_MS = 1000;
/** The health probe. It needs a leader and a quorum, but no login. Without a leader it fails immediately. */
const HEALTH_PATH = "/health?exclude=NOSPACE&exclude=CORRUPT";

export class Member {
  readonly logIns: PageState<LoginState> = new PageState<LoginState>({
    session: null,
    isAsked: false,
    lastUser: null,
    isAuthenticationOn: null,
  });
  /** The number of pending requests that have exceeded LONG_WAIT_MS. */
  readonly longWaits: PageState<number> = new PageState(0);
  /** True if the last {@link readWithFallback} result came from a serializable read, and may be stale. */
  readonly areReadsStale: PageState<boolean> = new PageState(false);
  /** True while {@link readWithFallback} uses serializable reads. */
  #isLocalOnly = false;
  #isPolling = false;

  logIn(session: Session): void {
    this.#change({ session, lastUser: session.user, isAsked: false, isAuthenticationOn: true });
  }

  logOut(): void {
    this.#change({ session: null, lastUser: null, isAsked: false });
  }

  /** Opens or closes the login dialog. */
  askToLogIn(isAsked: boolean): void {
    this.#change({ isAsked });
  }

  noteAuthentication(isOn: boolean): void {
    if (isOn !== this.logIns.value.isAuthenticationOn) this.#change({ isAuthenticationOn: isOn });
  }

  #change(changes: Partial<LoginState>): void {
    this.logIns.set({ ...this.logIns.value, ...changes });
  }

  /**
   * Calls a method of the JSON API. `path` is its URL path, such as "/v3/kv/range". Rejects with a {@link CallError}.
   */
  call<Answer>(path: string, request: Request = {}, signal?: AbortSignal): Promise<Answer> {
    return this.#answerOf(this.ask(path, request, signal));
  }

  /** Sends a GET request and parses the JSON response. Rejects with a {@link CallError}. */
  read<Answer>(path: string, signal?: AbortSignal): Promise<Answer> {
    return this.#answerOf(this.ask(path, null, signal));
  }

  async #answerOf<Answer>(asked: Promise<Response>): Promise<Answer> {
    let isLong = false;
    const timer = setTimeout(() => {
      isLong = true;
      this.longWaits.set(this.longWaits.value + 1);
    }, LONG_WAIT_MS);
    try {
      return (await (await asked).json().catch(unreachable)) as Answer;
    } finally {
      clearTimeout(timer);
      if (isLong) this.longWaits.set(this.longWaits.value - 1);
    }
  }

  /** Sends a GET if `request` is null, otherwise a POST. */
  async ask(path: string, request: Request | null, signal?: AbortSignal): Promise<Response> {
    const { session } = this.logIns.value;
    const response = await fetch(path.startsWith("/") ? `..${path}` : path, {
      method: request === null ? "GET" : "POST",
      headers: { accept: "application/json", ...(session === null ? {} : { authorization: session.token }) },
      body: request === null ? null : JSON.stringify(request),
      signal: signal ?? null,
      // This setting makes the browser send its client certificate, and any credentials that a proxy requires.
      credentials: "same-origin",
      cache: "no-store",
    }).catch(unreachable);
    if (response.ok) return response;
    const answer = (await response.json().catch(() => ({}))) as { code?: number; message?: string; error?: string };
    const said = answer.message ?? answer.error ?? `the member answered with status ${response.status}`;
    const refusal = new CallError(response.status, answer.code ?? 2, reworded(said));
    // The response to an older call may arrive after a new login, and must not invalidate that login.
    const isOurs = session?.token === this.logIns.value.session?.token;
    if (hasLoginExpired(refusal) && isOurs) this.#change({ session: null, isAsked: true });
    if (said === NO_USER) this.noteAuthentication(true);
    throw refusal;
  }

  /**
   * A read that works without a leader. Tries a linearizable read first. If the cluster is unavailable, falls back to
   * serializable reads from this member, which may be stale, until the cluster recovers:
   *
   *     linearizable ──no response in 2 s, and the health probe fails──▶ serializable
   *     serializable ──the probe (every second) or a write succeeds────▶ linearizable
   */
  async readWithFallback<Answer>(ask: Ask<Answer>, signal?: AbortSignal): Promise<Answer> {
    if (!this.#isLocalOnly) {
      const timeout = new AbortController();
      // A search or a slow network may take long, so abort only if the cluster is unhealthy.
      const timer = setTimeout(async () => {
        if (!(await this.#isClusterHealthy())) timeout.abort();
      }, PROBE_TIMEOUT_MS);
      try {
        const answer = await ask(false, AbortSignal.any([timeout.signal, ...(signal === undefined ? [] : [signal])]));
        this.areReadsStale.set(false);
        return answer;
      } catch (error) {
        if (signal?.aborted === true || !(timeout.signal.aborted || isUnanswered(error as Error))) throw error;
      } finally {
        clearTimeout(timer);
      }
    }
    const answer = await ask(true, signal);
    this.areReadsStale.set(true);
    this.#isLocalOnly = true;
    if (!this.#isPolling) void this.#pollCluster();
    return answer;
  }

  /**
   * Sends a write. Success proves that the cluster is available, so {@link readWithFallback} returns to linearizable
   * reads. If no answer comes, the error says that the outcome is unknown.
   */
  async write<Answer>(path: string, request: Request = {}): Promise<Answer> {
    const answer = await this.call<Answer>(path, request).catch((error: Error) => {
      throw withUnknownOutcome(error);
    });
    this.#isLocalOnly = false;
    this.areReadsStale.set(false);
    return answer;
  }

  async #pollCluster(): Promise<void> {
    this.#isPolling = true;
    while (this.#isLocalOnly) {
      await new Promise((resolve) => setTimeout(resolve, POLL_EVERY_MS));
      // Do not poll while the page is hidden.
      if (!this.#isLocalOnly || document.hidden) continue;
      if (await this.#isClusterHealthy()) this.#isLocalOnly = false;
    }
    this.#isPolling = false;
  }

  /** True if the health probe succeeds in time. */
  #isClusterHealthy(): Promise<boolean> {
    return this.ask(HEALTH_PATH, null, AbortSignal.timeout(PROBE_TIMEOUT_MS)).then(
      () => true,
      () => false,
    );
  }
}

/** Passes each line of the response to `received`, and cancels the response when that returns false. */
export async function readLines(response: Response, received: (line: string) => boolean): Promise<void> {
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  let unread = "";
  for (;;) {
    const { done, value } = await reader.read().catch(unreachable);
    if (done) return;
    const lines = (unread + value).split("\n");
    unread = lines.pop() ?? "";
    for (const line of lines) if (line !== "" && !received(line)) return reader.cancel();
  }
}

function unreachable(cause: unknown): never {
  if (cause instanceof DOMException && cause.name === "AbortError") throw cause;
  const silent = isBehindLocalProxy() ? 'the member or the command "quorate console"' : "the member";
  throw new CallError(0, UNAVAILABLE, `${silent} does not answer`);
}

function withUnknownOutcome(error: Error): Error {
  // `quorate console` words its own errors, because it knows whether it has sent the request.
  const isFromProxy = error instanceof CallError && error.status !== 0 && isBehindLocalProxy();
  if (!(error instanceof CallError) || !isUnanswered(error) || isFromProxy) return error;

  const reason = error.code === DEADLINE_EXCEEDED ? "the request timed out" : error.message;
  return new CallError(error.status, error.code, `${reason}, so it is unknown whether the change was made`);
}

/** Returns the error that a page shows while the answer that would renew it is overdue. */
export function overdueError(): CallError {
  return new CallError(0, UNAVAILABLE, "the member has not answered for a while, so this may be out of date");
}

/** The error of a call that the member rejected, or that could not reach the member (`status` 0). */
export class CallError extends Error {
  readonly status: number;
  /** The gRPC status code; 14 (unavailable) if there was no response. */
  readonly code: number;

  constructor(status: number, code: number, message: string) {
    super(message);
    this.name = "CallError";
    this.status = status;
    this.code = code;
  }
}

/** The error for unauthenticated requests while authentication is enabled. */
export const NO_USER = "etcdserver: user name is empty";
/** The error for a signed token that was issued before users or roles changed. */
const OLD_TOKEN = "etcdserver: revision of auth store is old";
const COMPACTED = "etcdserver: mvcc: required revision has been compacted";
/**
 * Matches the errors with which a learner rejects a request. The JSON API and the /kv/ HTTP API use different texts.
 */
const FROM_LEARNER = /rpc not supported for learner|this member is a learner/;
const NOT_HERE = "this member is a learner: ask another one";

/** Replaces the errors whose own text does not tell the user to go to another member. */
function reworded(said: string): string {
  return FROM_LEARNER.test(said) ? NOT_HERE : said;
}

const DEADLINE_EXCEEDED = 4;
const PERMISSION_DENIED = 7;
const UNAVAILABLE = 14;

/** True for a permission error. */
export function isDenied(error: Error | null): boolean {
  return error instanceof CallError && (error.code === PERMISSION_DENIED || error.status === 403);
}

/** True for a permission or authentication error, which a retry cannot fix. */
export function isRefusal(error: Error | null): boolean {
  return isDenied(error) || (error instanceof CallError && error.status === 401);
}

/** True if the member or the cluster was unavailable or timed out, rather than the request being invalid. */
export function isUnanswered(error: Error | null): boolean {
  return error instanceof CallError && [DEADLINE_EXCEEDED, UNAVAILABLE].includes(error.code);
}

/** True if a write that failed with this error may have been applied all the same. */
export function mayBeApplied(error: Error): boolean {
  const isRejected = error instanceof CallError && error.status >= 400 && error.status < 500;
  return !isRejected;
}

/** True if a compaction has removed the revision that the call asked for. */
export function isCompacted(error: Error): boolean {
  return error.message === COMPACTED;
}

/** True if the member rejected the token, so the user must log in again. */
export function hasLoginExpired(error: Error): boolean {
  return error instanceof CallError && (error.status === 401 || error.message === OLD_TOKEN);
}

/** True if the member rejected the call because it is a learner. The "Cluster" page links to the other members. */
export function isFromLearner(error: Error): boolean {
  return error.message === NOT_HERE;
}

/**
 * Rewords a permission error for display. `action` is a phrase such as "read the key app/config". `user` is null if
 * nobody is logged in. Returns other errors unchanged.
 */
export function refusalInWords(error: Error, user: string | null, action: string): Error {
  if (error instanceof CallError && error.status === 401) return new Error(`log in to ${action}`);
  if (!isDenied(error)) return error;
  return new Error(user === null ? `only users may ${action}` : `user ${user} may not ${action}`);
}
