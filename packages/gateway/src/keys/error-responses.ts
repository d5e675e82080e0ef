/**
 * Error responses under /kv/. Each has a message that says what is wrong and, optionally, a hint that says what to do.
 * Clients that accept JSON get an object, and all others get one line of text.
 */
import { BEHIND, ERROR_KINDS, type ErrorKind, UNFIT_EXPLANATION, UNFIT_REFUSAL } from "@quorate/api";
import { Rejection, type Timer, type Timers } from "@quorate/platform";
import type { HeaderFields, HttpExchange, HttpRequest } from "@quorate/rpc";
import { type CallFailure, httpStatusOf } from "../context.ts";
import { type KeyRequest, watchedSpan } from "./key-request.ts";

export interface Problem {
  readonly status: number;
  /** The error message, without a trailing period. */
  readonly error: string;
  readonly hint?: string;
  readonly headers?: HeaderFields;
}

/**
 * Thrown while a request is parsed, before any service is called. {@link KeyUrls} catches it and responds with
 * `problem`.
 */
export class BadRequest extends Rejection {
  readonly problem: Problem;

  constructor(error: string, hint?: string, status: number = 400) {
    super(error);
    this.problem = hint === undefined ? { status, error } : { status, error, hint };
  }
}

export function respondWithProblem(exchange: HttpExchange, problem: Problem): void {
  const { status, error, hint, headers } = problem;
  const { request } = exchange;
  if (status === 503 && isEventSource(request)) return respondToEventSource(exchange, problem);
  const wantsJson = prefersJson(exchange);
  const body = wantsJson ? JSON.stringify({ error, hint }) : hint === undefined ? error : `${error}; ${hint}`;
  const always = {
    "content-type": wantsJson ? "application/json" : "text/plain; charset=utf-8",
    "x-content-type-options": "nosniff",
    "cache-control": "no-store",
  };
  const challenge = status === 401 && !isFromBrowser(request) ? { "www-authenticate": 'Basic realm="quorate"' } : {};
  exchange.respond(status, { ...always, ...challenge, ...headers }, `${body}\n`);
}

/**
 * Sends a transient error as an event stream that ends immediately. A browser's EventSource stops permanently on any
 * HTTP status but 200, but reconnects when a stream ends.
 */
function respondToEventSource(exchange: HttpExchange, { error, headers }: Problem): void {
  exchange.respond(200, { ...headers, ...EVENT_STREAM }, `: ${error}\nretry: ${RETRY_MS}\n\n`);
}

function isEventSource(request: HttpRequest): boolean {
  return request.method === "GET" && request.header("accept")?.includes("text/event-stream") === true;
}

/** Sends the error response for a failed service call. */
export function respondWithFailure(request: KeyRequest, failure: CallFailure): void {
  respondWithProblem(request.exchange, problemOf(failure, request));
}

/**
 * `DRAIN_TIMEOUT_MS` is how long to wait for the client to read the final error line. `DRAIN_POLL_MS` is the polling
 * interval during that wait.
 */
const DRAIN_TIMEOUT_MS = 10_000;
const DRAIN_POLL_MS = 50;

/**
 * Aborts a newline-delimited JSON response. A final line has the usual `error` and `hint` fields. The response is then
 * cut off, so that even a client that ignores that line notices the truncation.
 */
export function abortWithError(timers: Timers, request: KeyRequest, failure: CallFailure): void {
  const { exchange } = request;
  const { error, hint } = problemOf(failure, request);
  exchange.send(`${JSON.stringify({ error, hint })}\n`);
  let timer: Timer;
  const pollLater = (leftMs: number): void => {
    timer = timers.after(DRAIN_POLL_MS, () => {
      if (exchange.queuedBytes === 0 || leftMs <= 0) exchange.cutOff();
      else pollLater(leftMs - DRAIN_POLL_MS);
    });
  };
  pollLater(DRAIN_TIMEOUT_MS);
  exchange.owner = { cancelled: () => timer.cancel() };
}

/**
 * Converts a failed service call to an HTTP error. If `request` is given, the message can name the user and the key.
 */
export function problemOf({ code, message }: CallFailure, request?: KeyRequest): Problem {
  if (message === UNFIT_REFUSAL) return { ...unavailable(UNFIT_EXPLANATION), hint: "nothing was changed" };

  const kind = ERROR_KINDS.get(message);
  if (kind === "PermissionDenied" && request !== undefined) return deniedTo(request);
  const name = request?.user ?? null;
  // A basic auth client never saw the token that was issued for it, so the error must not mention a token.
  if (kind === "InvalidAuthToken" && name !== null) {
    return {
      status: 401,
      error: `the user ${JSON.stringify(name)} was deleted, or has another password`,
      hint: LOG_IN,
    };
  }
  if (kind === "FutureRevision" && request?.parameters.has("min-revision") === true) {
    return { ...KNOWN[kind]!, hint: "after a restore from a backup, read the keys again without ?min-revision" };
  }
  const known = kind === undefined ? undefined : KNOWN[kind];
  if (known !== undefined) return known;
  const status = httpStatusOf(code);
  const error = message.replace(/^etcdserver: /, "");
  if (!isOutOfTime(status)) return { status, error };
  if (message.startsWith(BEHIND)) return { ...unavailable(error), hint: "try another member, or retry in a moment" };
  const problem = unavailable(kind === "ContextDeadlineExceeded" ? "request timed out" : error);
  const isChange = request !== undefined && !["GET", "HEAD"].includes(request.exchange.request.method);
  return isChange ? { ...problem, hint: `${AGAIN}; ${MAY_BE_DONE}` } : problem;
}

/** True if a write that failed with this status may have been applied, or may still be applied. */
export function isOutcomeUnknown({ code, message }: CallFailure): boolean {
  if (message === UNFIT_REFUSAL) return false;

  const kind = ERROR_KINDS.get(message);
  return (kind === undefined || KNOWN[kind] === undefined) && isOutOfTime(httpStatusOf(code));
}

function isOutOfTime(status: number): boolean {
  return status === 503 || status === 504;
}

/**
 * True if the request seems to come from a browser. Browsers are not sent a WWW-Authenticate challenge. They would
 * prompt for a password and then send it with every request to this server, whereas a login should belong to one page.
 * The check uses the user agent as well as the Sec-Fetch headers, because browsers omit those headers without TLS.
 */
function isFromBrowser(request: HttpRequest): boolean {
  return request.header("sec-fetch-mode") !== undefined || /^Mozilla\//.test(request.header("user-agent") ?? "");
}

function deniedTo(keyRequest: KeyRequest): Problem {
  const { user, assumedUser, shownKey, exchange } = keyRequest;
  const { request } = exchange;
  const change = request.method === "PUT" ? "write" : request.method === "DELETE" ? "delete" : null;
  const isConditional = request.header("if-match") !== undefined || request.header("if-none-match") !== undefined;
  const action = change === null ? "read" : isConditional ? `both read and ${change}` : change;
  const name = user === null ? "this user" : `the user ${JSON.stringify(user)}`;
  // For a request on a prefix, the error must name all keys with that prefix: the user may be allowed to read the key
  // itself, but not the other keys.
  const isMany = isForMany(keyRequest);
  const what = isMany ? `all keys that begin with ${shownKey}` : shownKey;
  // Use 401, because logging in may help, and some clients send their password only after this status.
  if (assumedUser !== undefined) {
    const error = `unauthenticated requests run as the user ${JSON.stringify(assumedUser)}, who may not read ${what}`;
    return { status: 401, error, hint: LOG_IN };
  }
  // Suggest readwrite, not write: a grant replaces the role's existing permission for the key.
  const granted = `${change === null ? "read" : "readwrite"} ${isMany ? "--prefix " : ""}KEY`;
  const hint = `unless the user is suspended, root can grant it: quorate ctl role grant-permission ROLE ${granted}`;
  return { status: 403, error: `${name} may not ${action} ${what}`, hint };
}

function isForMany({ key, parameters }: KeyRequest): boolean {
  if (parameters.has("list")) return true;
  return (parameters.has("watch") || parameters.has("wait")) && watchedSpan(key).rangeEnd.length > 0;
}

function unavailable(error: string): Problem {
  return { status: 503, error, hint: AGAIN, headers: { "retry-after": "1" } };
}

const AGAIN = "retry in a moment; a cluster is available while a majority of its members can reach each other";
const MAY_BE_DONE = "the change may have been made nevertheless";
const LOG_IN = "curl -u NAME:PASSWORD, or the header Authorization: Bearer TOKEN";
const WITHOUT_REVISION = "without ?revision you get what is stored now";

/** Common errors, reworded for HTTP clients. All other errors keep etcd's text. */
const KNOWN: Partial<Record<ErrorKind, Problem>> = {
  Compacted: { status: 410, error: "that revision was removed by a compaction", hint: WITHOUT_REVISION },
  FutureRevision: { status: 400, error: "the store has not reached that revision yet", hint: WITHOUT_REVISION },
  NoSpace: {
    status: 507,
    error:
      "the database has reached its quota (--quota-backend-bytes), or the limit of its history, or a member's volume is full",
    hint: "root can see what fills it with quorate space, and free space with quorate space free",
  },
  RequestTooLarge: {
    status: 413,
    error: "the value is larger than this server accepts",
    hint: "its flag --max-request-bytes sets the limit",
  },
  TooManyRequests: unavailable("the server is overloaded"),
  ProposalDropped: unavailable("the cluster is changing its leader, and nothing was changed"),
  NotSupportedForLearner: {
    status: 503,
    error: "this member is a learner, which does not answer for the cluster yet",
    hint: "try another member, or read this member's local value with ?serializable",
  },
  UserEmpty: { status: 401, error: "the request has no credentials", hint: LOG_IN },
  InvalidAuthToken: { status: 401, error: "the token is unknown or has expired", hint: "log in again" },
  AuthOldRevision: { status: 401, error: "users or roles have changed since the login", hint: "log in again" },
  AuthFailed: { status: 401, error: "wrong name or password" },
  NoPasswordUser: { status: 401, error: "wrong name or password" },
  Corrupt: { status: 500, error: "the cluster's data is corrupt", hint: "quorate ctl alarm list says where" },
  // The missing lease must be the one that the gateway granted for this key's ?ttl, because requests under /kv/ cannot
  // name a lease.
  LeaseNotFound: unavailable("the ttl had passed before the key could be stored"),
  LeaseTtlTooLarge: { status: 400, error: "that ttl is too long" },
};

/** True if the client's Accept header mentions JSON. Such a client gets JSON instead of plain text. */
export function prefersJson({ request }: Pick<HttpExchange, "request">): boolean {
  return /\bjson\b/i.test(request.header("accept") ?? "");
}

/** The delay after which a browser's EventSource reconnects. */
export const RETRY_MS = 1000;

/** The headers of every Server-Sent Events response. */
export const EVENT_STREAM: HeaderFields = {
  "content-type": "text/event-stream",
  "cache-control": "no-store",
  "x-content-type-options": "nosniff",
  // Without this header, nginx would hold back events until its buffer is full.
  "x-accel-buffering": "no",
};
