/**
 * The member that has served this page. Calls go over its JSON API: field names, int64 as text and bytes in base64 are those of the
 * API. Every call is made in the name of whoever is logged in.
 *
 * Paths that begin with "/" start at the member's root, and the page is at /ui/ there. A proxy may show that root below a path of its
 * own, such as /store/, so the page asks relative to its own address.
 */
import { PageState } from "./page-state.ts";

/** The token lives in this page alone, not in a cookie or a store: other pages cannot use it, and it is gone when the page is closed. */
export interface Session {
  readonly user: string;
  readonly token: string;
}

export interface LoginState {
  /** null: nobody is logged in. */
  readonly session: Session | null;
  /** The user is being asked to log in. */
  readonly isAsked: boolean;
  /** Who was logged in last and did not log out. What this user sees and has typed stays when a log-in ends. */
  readonly lastUser: string | null;
  /** Whether the cluster asks for users; null until that is known. */
  readonly isAuthenticationOn: boolean | null;
}

/** A request as the API has it. */
type Request = object;
/** `isSerializable`: only this member is asked, as the API calls it. */
type Ask<Answer> = (isSerializable: boolean, signal: AbortSignal | undefined) => Promise<Answer>;

/** From here on the page says that it waits, instead of just "Loading…". All answers take long while there is no leader. */
const LONG_WAIT_MS = 2500;
/** Without a sign of the cluster for so long, the member alone is asked. */
const PROBE_TIMEOUT_MS = 2000;
const POLL_EVERY_MS = 1000;
/** Takes a leader and an answer of the cluster, but no user. Without a leader it fails at once. */
const HEALTH_PATH = "/health?exclude=NOSPACE&exclude=CORRUPT";

export class Member {
  readonly logIns: PageState<LoginState> = new PageState<LoginState>({
    session: null,
    isAsked: false,
    lastUser: null,
    isAuthenticationOn: null,
  });
  /** How many answers have taken long and have not come yet. */
  readonly longWaits: PageState<number> = new PageState(0);
  /** Whether the last answer of {@link readWithFallback} was this member's alone. */
  readonly areReadsStale: PageState<boolean> = new PageState(false);
  /** {@link readWithFallback} asks this member alone. */
  #isLocalOnly = false;
  #isPolling = false;

  logIn(session: Session): void {
    this.#change({ session, lastUser: session.user, isAsked: false, isAuthenticationOn: true });
  }

  logOut(): void {
    this.#change({ session: null, lastUser: null, isAsked: false });
  }

  /** Opens and closes the window to log in. */
  askToLogIn(isAsked: boolean): void {
    this.#change({ isAsked });
  }

  noteAuthentication(isOn: boolean): void {
    if (isOn !== this.logIns.value.isAuthenticationOn) this.#change({ isAuthenticationOn: isOn });
  }

  #change(changes: Partial<LoginState>): void {
    this.logIns.set({ ...this.logIns.value, ...changes });
  }

  /** `path`: as in "/v3/kv/range". Rejects with a {@link CallError}. */
  call<Answer>(path: string, request: Request = {}, signal?: AbortSignal): Promise<Answer> {
    return this.#answerOf(this.ask(path, request, signal));
  }

  /** GET of a path that answers with JSON. Rejects with a {@link CallError}. */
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

  /**
   * Calls a method that streams, and passes on each answer until the stream ends or `signal` aborts it. `request`: several, if the
   * method takes a stream.
   */
  async follow<Answer>(
    path: string,
    request: Request | readonly Request[],
    signal: AbortSignal,
    received: (answer: Answer) => void,
  ): Promise<void> {
    await readLines(await this.ask(path, request, signal), (line) => {
      const { result, error } = JSON.parse(line) as { result: Answer; error?: { code: number; message: string } };
      if (error !== undefined) throw new CallError(200, error.code, error.message);
      received(result);
      return true;
    });
  }

  /** `request` null: a GET; several are sent one after the other. */
  async ask(path: string, request: Request | readonly Request[] | null, signal?: AbortSignal): Promise<Response> {
    const { session } = this.logIns.value;
    const response = await fetch(path.startsWith("/") ? `..${path}` : path, {
      method: request === null ? "GET" : "POST",
      headers: { accept: "application/json", ...(session === null ? {} : { authorization: session.token }) },
      body: request === null ? null : [request].flat().map(jsonOf).join("\n"),
      signal: signal ?? null,
      // The browser's certificate is one of these, and what a proxy in front may ask for.
      credentials: "same-origin",
      cache: "no-store",
    }).catch(unreachable);
    if (response.ok) return response;
    const answer = (await response.json().catch(() => ({}))) as { code?: number; message?: string; error?: string };
    const said = answer.message ?? answer.error ?? `the member answered with status ${response.status}`;
    const refusal = new CallError(response.status, answer.code ?? 2, FROM_LEARNER.test(said) ? NOT_HERE : said);
    // The answer to an older call may come after a new log-in.
    const isOurs = session?.token === this.logIns.value.session?.token;
    if (hasLoginExpired(refusal) && isOurs) this.#change({ session: null, isAsked: true });
    if (said === NO_USER) this.noteAuthentication(true);
    throw refusal;
  }

  /**
   * A read that goes on without a leader. What the whole cluster has agreed on is asked for first. If that does not come, this member
   * says what it has, which may be old, until the cluster answers again:
   *
   *     ask the cluster ──2 s without a sign of it──▶ ask this member alone
   *                   a second later, again and again: ask for a sign ──it comes, or a change was made──▶ ask the cluster …
   */
  async readWithFallback<Answer>(ask: Ask<Answer>, signal?: AbortSignal): Promise<Answer> {
    if (!this.#isLocalOnly) {
      const timeout = new AbortController();
      // A search or a slow line may take its time, as long as there is a cluster that can answer.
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

  /** A call that only the cluster can answer, so that {@link readWithFallback} asks the cluster again. */
  async write<Answer>(path: string, request: Request, signal?: AbortSignal): Promise<Answer> {
    const answer = await this.call<Answer>(path, request, signal);
    this.#isLocalOnly = false;
    this.areReadsStale.set(false);
    return answer;
  }

  async #pollCluster(): Promise<void> {
    this.#isPolling = true;
    while (this.#isLocalOnly) {
      await new Promise((resolve) => setTimeout(resolve, POLL_EVERY_MS));
      // Nobody is asked while nobody looks.
      if (!this.#isLocalOnly || document.hidden) continue;
      if (await this.#isClusterHealthy()) this.#isLocalOnly = false;
    }
    this.#isPolling = false;
  }

  /** Whether the cluster answers. */
  #isClusterHealthy(): Promise<boolean> {
    return this.ask(HEALTH_PATH, null, AbortSignal.timeout(PROBE_TIMEOUT_MS)).then(
      () => true,
      () => false,
    );
  }
}

function jsonOf(message: object): string {
  return JSON.stringify(message);
}

/** Ends the answer when `received` returns false. */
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
  throw new CallError(0, UNAVAILABLE, "the member does not answer");
}

/** The member has refused a call, or could not be reached (`status` 0). */
export class CallError extends Error {
  readonly status: number;
  /** The gRPC status; 14 (unavailable) if there was no answer. */
  readonly code: number;

  constructor(status: number, code: number, message: string) {
    super(message);
    this.name = "CallError";
    this.status = status;
    this.code = code;
  }
}

/** What a member says to those who have not logged in, while the cluster asks for users. */
export const NO_USER = "etcdserver: user name is empty";
/** Signed tokens are good until users or roles change. */
const OLD_TOKEN = "etcdserver: revision of auth store is old";
/** Learners say it in one way for the API, and in another for keys. */
const FROM_LEARNER = /rpc not supported for learner|this member is a learner/;
const NOT_HERE = "this member is a learner: ask another one";

const DEADLINE_EXCEEDED = 4;
const PERMISSION_DENIED = 7;
const UNAVAILABLE = 14;

/** This user may not do that. */
export function isDenied(error: Error | null): boolean {
  return error instanceof CallError && (error.code === PERMISSION_DENIED || error.status === 403);
}

/** To try again does not help. */
export function isRefusal(error: Error | null): boolean {
  return isDenied(error) || (error instanceof CallError && error.status === 401);
}

/** The member, or the cluster behind it, did not answer: something is wrong with them, not with the call. */
export function isUnanswered(error: Error | null): boolean {
  return error instanceof CallError && [DEADLINE_EXCEEDED, UNAVAILABLE].includes(error.code);
}

/** The member did not accept the token, so the user is being asked to log in again. */
export function hasLoginExpired(error: Error): boolean {
  return error instanceof CallError && (error.status === 401 || error.message === OLD_TOKEN);
}

/** The member is a learner, and answers only once it has a vote. The page about the cluster knows the others. */
export function isFromLearner(error: Error): boolean {
  return error.message === NOT_HERE;
}

/** Says what a user may not do. `action`: as in "read the key app/config". `user` null: nobody is logged in. Other errors stay. */
export function refusalInWords(error: Error, user: string | null, action: string): Error {
  if (error instanceof CallError && error.status === 401) return new Error(`log in to ${action}`);
  if (!isDenied(error)) return error;
  return new Error(user === null ? `only users may ${action}` : `user ${user} may not ${action}`);
}
