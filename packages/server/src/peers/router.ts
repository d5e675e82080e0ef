/**
 * Dispatches peer port requests according to the table in routes.ts. The status codes and texts match etcd.
 *
 *   fencing ─▶ not from a browser ─▶ path ─▶ credential ─▶ method ─▶ cluster ID and version ─▶ witness
 *           ─▶ root's password ─▶ handler
 *
 * Invariant: a handler sees only requests that have the credential, method and headers which its route requires.
 */
import type { IncomingMessage, RequestListener, ServerResponse } from "node:http";
import { mayBeRebound } from "@quorate/host/http/browser-access";
import { type HttpResponse, json, text } from "@quorate/host/http/responses";
import { readSmallBody } from "@quorate/host/peers/dialer";
import { allows, type Credential, type Match, ROUTES, type RouteName, routeNameOf } from "@quorate/host/peers/routes";
import { couldNotLook } from "@quorate/host/system/file-lookup";
import { headerOf, incompatibilityOf, type LocalIdentity } from "@quorate/lifecycle/identity/compatibility";
import { PEER_TEXTS } from "@quorate/member";
import type { AuditFields, Outcome } from "@quorate/member/audit";
import { idText } from "@quorate/membership";
import { assert, type Log, type Timers } from "@quorate/platform";
import type { WitnessGate } from "./witness-gate.ts";

export interface PeerCall {
  readonly request: IncomingMessage;
  /** The raw response, for streaming. Use `respond` otherwise. */
  readonly response: ServerResponse;
  /** The URL path, without the query string. */
  readonly path: string;
  /** Sends a complete response. Does nothing if the response has already started or the connection is closed. */
  readonly respond: (answer: HttpResponse) => void;
  /** Adds to the request's audit line, which is logged when the response begins. Undefined without an audit log. */
  readonly audit?: ((note: AuditNote) => void) | undefined;
}

/** What a handler adds to its request's audit line. */
export interface AuditNote {
  /** Further fields, such as the name of what was changed. They must hold no secret. */
  readonly fields?: AuditFields;
  /** Default: the outcome follows from the HTTP status. */
  readonly outcome?: Outcome;
  /** True for a status poll, which gets no line unless it is denied. Default: as the route's other requests. */
  readonly isRoutine?: boolean;
}

/** Starts the audit line of a request, and returns the function that adds to it (audit/peer-request-audit.ts). */
export type PeerAudit = (request: IncomingMessage, response: ServerResponse) => (note: AuditNote) => void;

/** The handlers by route name. A route without a handler is treated like an unknown path. */
export type RouteHandlers = { readonly [Name in RouteName]?: (call: PeerCall) => void };

/** The peer port of a running member, for callers that have passed its TLS checks. */
export interface PeerPort {
  readonly handlers: RouteHandlers;
  readonly local: LocalIdentity;
  readonly timers: Timers;
  readonly log: Log;
  readonly audit?: PeerAudit | undefined;
  /** Default: no caller is rejected for lack of witness support. */
  readonly witnessGate?: WitnessGate;
  /** Default: no route needs root's password. */
  readonly passwordGate?: { admit(name: RouteName, call: PeerCall, serve: () => void): void } | undefined;
  /** Called first for each request. If it returns false, the connection is closed without a response. */
  readonly accepts: (request: IncomingMessage, response: ServerResponse) => boolean;
  /** Called when a request to this route is rejected because of its credential, method or headers. */
  readonly rejected: (name: RouteName) => void;
  /**
   * Returns the response that rejects a caller from an old cluster, which a disaster recovery (`cluster rescue` or
   * `cluster restore`) has replaced with this one. It applies to every route. Returns null for any other caller.
   * Default: no caller is rejected.
   */
  readonly fence?: (call: PeerCall) => HttpResponse | null;
  /**
   * Returns the role that the caller's certificate proves. Default: "member", because only certificates from the
   * built-in CA carry roles.
   */
  readonly roleOf?: (request: IncomingMessage) => "observer" | "member" | "voter";
  /** True if the caller holds this member's private key. Throws if that cannot be read. Default: no caller does. */
  readonly hasOwnKey?: (request: IncomingMessage) => boolean;
}

/** The peer port for callers without a certificate. */
export interface AnonymousPort {
  readonly handlers: Pick<RouteHandlers, "join" | "greet" | "summary">;
  readonly timers: Timers;
  readonly provesJoinSecret: (request: IncomingMessage) => boolean;
  readonly audit?: PeerAudit | undefined;
}

/**
 * If we respond before the request body is complete, the rest of the body is read and discarded for this long, and then
 * the connection is closed.
 */
const LINGER_MS = 500;
const BODY_IDLE_TIMEOUT_MS = 5000;
export const NOT_FOUND: HttpResponse = text(404, "404 page not found\n");
const FROM_PAGE: HttpResponse = text(403, "web pages may not ask members' ports\n");
const METHOD_NOT_ALLOWED: HttpResponse = text(405, "Method Not Allowed\n");

export function peerRouter(port: PeerPort): RequestListener {
  return (request, response) => {
    if (!port.accepts(request, response)) return void response.destroy();
    const call = callOf(request, response, port);
    const fenced = port.fence?.(call) ?? null;
    if (fenced !== null) return call.respond(fenced);
    if (isFromPage(request)) return call.respond(FROM_PAGE);
    const name = routeNameOf(request.method ?? "", call.path);
    const handler = name === null ? undefined : port.handlers[name];
    if (name === null || handler === undefined) return call.respond(NOT_FOUND);
    port.witnessGate?.announce(response);
    const rejection = rejectionOf(name, call, port) ?? port.witnessGate?.rejectionOf(name, request) ?? null;
    if (rejection !== null) {
      port.rejected(name);
      return call.respond(rejection);
    }

    if (port.passwordGate === undefined) handler(call);
    else port.passwordGate.admit(name, call, () => handler(call));
  };
}

/**
 * Creates the router for callers without a certificate. Every rejection is an empty 403, so that it reveals nothing.
 * Each connection serves one request.
 */
export function anonymousRouter(port: AnonymousPort): RequestListener {
  const { handlers, provesJoinSecret } = port;
  return (request, response) => {
    const call = callOf(request, response, port);
    const { method = "", headers } = request;
    response.setHeader("connection", "close");
    const name = routeNameOf(method, call.path);
    const handler = name === null ? undefined : (handlers as RouteHandlers)[name];
    if (name !== null && handler !== undefined && headers.origin === undefined && allows(ROUTES[name], method)) {
      const { credential } = ROUTES[name];
      if (
        credential === "none" ||
        credential === "join token" ||
        (credential === "join secret" && provesJoinSecret(request))
      )
        return handler(call);
    }
    call.respond(text(403, ""));
  };
}

/**
 * Creates the router for members whose certificates are revoked or expired. They may learn that their history has lost.
 * Any other request gets no response, because a 403 would tell a member that it was removed. Each connection serves one
 * request.
 */
export function formerPeerRouter(
  port: Required<Pick<PeerPort, "timers" | "fence"> & Pick<RouteHandlers, "identity">>,
): RequestListener {
  const served = new WeakSet<object>();
  return (request, response) => {
    // Node emits pipelined requests despite "connection: close", and each could cost a synchronous fsync.
    if (served.has(request.socket)) return;
    served.add(request.socket);
    const call = callOf(request, response, port);
    response.setHeader("connection", "close");
    const fenced = port.fence(call);
    if (fenced !== null) call.respond(fenced);
    else if (request.method === "POST" && call.path === ROUTES.identity.path) port.identity(call);
    else response.destroy();
  };
}

/**
 * Creates the handler of a route that takes JSON of at most `sizeBytes`, and responds with JSON. The status is 400 if
 * `parse` returns null, and 503 if `answer` does.
 */
export function jsonHandler<Asked>(
  parse: (text: string) => Asked | null,
  sizeBytes: number,
  answer: (asked: Asked, call: PeerCall) => Promise<object | null> | object | null,
): (call: PeerCall) => void {
  return (call) =>
    readSmallBody(call.request, { idleTimeoutMs: BODY_IDLE_TIMEOUT_MS, sizeBytes }, async (body) => {
      const asked = body && parse(body.toString("utf8"));
      if (asked === null) return call.respond(text(400, "malformed question\n"));
      const answered = await answer(asked, call);
      call.respond(answered === null ? text(503, "no answer\n") : json(200, JSON.stringify(answered)));
    });
}

/**
 * True if a web page may have sent the request. By DNS rebinding it could otherwise pose as a member. Its GET requests
 * then have no Origin.
 */
function isFromPage({ headers }: IncomingMessage): boolean {
  const request = { header: (name: string) => headers[name]?.toString(), isLowerCase: () => false };
  return headers.origin !== undefined || mayBeRebound(request);
}

function rejectionOf(name: RouteName, { request, response }: PeerCall, port: PeerPort): HttpResponse | null {
  const route = ROUTES[name];
  const denial = denialOf(route.credential, request, port);
  if (denial !== null) return denial;
  if (!allows(route, request.method ?? "")) {
    // etcd's lease routes send no Allow header.
    if (!route.path.startsWith("/leases"))
      response.setHeader("allow", route.methods.filter((each) => each !== "HEAD").join(", "));
    return METHOD_NOT_ALLOWED;
  }
  if (route.responseHeaders === "cluster ID and version")
    response.setHeader("x-server-version", port.local.serverVersion);
  if (route.responseHeaders !== undefined) response.setHeader("x-etcd-cluster-id", idText(port.local.clusterId));
  const mismatch = mismatchOf(route.match, request, port);
  return mismatch === null ? null : text(412, `${mismatch}\n`);
}

function denialOf(credential: Credential, request: IncomingMessage, port: PeerPort): HttpResponse | null {
  try {
    if (hasCertificate(credential, request, port)) return null;
  } catch (error) {
    if (!couldNotLook(error)) throw error;
    // A 403 would tell the command that it has reached another member.
    return text(
      503,
      `the running member cannot read its authority/member.key (${error.code}): check the file's owner and its disk\n`,
    );
  }

  const article = credential === "own key" ? "this member's" : "a";
  return text(403, `this route needs ${article} ${credential}\n`);
}

function hasCertificate(credential: Credential, request: IncomingMessage, { roleOf, hasOwnKey }: PeerPort): boolean {
  assert(credential !== "join token" && credential !== "join secret", "joins are served without a certificate");
  if (credential === "none" || credential === "peer certificate") return true;
  if (credential === "own key") return hasOwnKey?.(request) === true;
  const role = roleOf?.(request) ?? "member";
  return credential === "member certificate" ? role !== "observer" : role === "voter";
}

function mismatchOf(match: Match, { headers }: IncomingMessage, { local, log }: PeerPort): string | null {
  if (match === "nothing") return null;
  if (match === "cluster ID and version") return incompatibilityOf(local, headers, log);
  const clusterId = headerOf(headers, "x-etcd-cluster-id");
  const isExcused = clusterId === "" && match === "cluster ID, if sent";
  return isExcused || clusterId === idText(local.clusterId) ? null : PEER_TEXTS.clusterMismatch;
}

function callOf(
  request: IncomingMessage,
  response: ServerResponse,
  { timers, audit }: Pick<PeerPort, "timers" | "audit">,
): PeerCall {
  response.on("error", ignoreReset);
  request.on("error", ignoreReset);
  const respond = ({ status, headers, body }: HttpResponse): void => {
    if (response.headersSent || response.destroyed) return;
    const bytes = typeof body === "string" ? Buffer.from(body) : body;
    response.writeHead(status, status === 204 ? headers : { ...headers, "content-length": bytes.length });
    response.end(request.method === "HEAD" ? undefined : bytes);
    if (request.complete) return;
    request.resume();
    timers.after(LINGER_MS, () => {
      if (!request.complete) request.destroy();
    });
  };
  return {
    request,
    response,
    path: (request.url ?? "").replace(/\?.*$/s, ""),
    respond,
    audit: audit?.(request, response),
  };
}

/** Ignores connection errors: a broken connection also emits "close", which the handlers listen for. */
function ignoreReset(): void {}
