/**
 * Logs the line of a non-gRPC request on a client or metrics port. It wraps the request's exchange, and logs when the
 * response begins or the client disconnects. A request to the JSON API that becomes a call leaves its line to that call.
 *
 * Nothing of a URL is logged but a key under /kv/ and the paths that the member serves, because a URL can hold a token.
 */
import type { Duplex } from "node:stream";
import { ERRORS, StatusCode } from "@quorate/api";
import { operationOf } from "@quorate/gateway";
import {
  AUDIT_UNAVAILABLE,
  AUDITED_METHODS,
  type AuditedState,
  type AuditKind,
  type AuditTrail,
  type AuthMethod,
  type CallCarrier,
  claimedName,
  type Remote,
  type RequestAudit,
  rangeFields,
  userOf,
  type Verdict,
  type Via,
  verdictOf,
} from "@quorate/member/audit";
import type { TxnResult } from "@quorate/mvcc";
import type {
  BodyReader,
  ExchangeOwner,
  HeaderFields,
  HttpExchange,
  HttpRequest,
  ServerCall,
  ServerPeer,
} from "@quorate/rpc";

/** What a request asks for. */
interface Target {
  readonly via: Via;
  readonly kind: AuditKind;
  readonly method: string;
  readonly keys?: { readonly key: Uint8Array; readonly rangeEnd: Uint8Array } | undefined;
  /** The user name of basic auth. */
  readonly loginName?: string | undefined;
}

const AUTHENTICATE = "/etcdserverpb.Auth/Authenticate";
const LEASE_REVOKE = "/etcdserverpb.Lease/LeaseRevoke";
const DENYING_STATUSES: readonly number[] = [401, 403, 421, 429];
const HTTP_METHODS: readonly string[] = ["GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS", "PATCH"];
const DEBUG_PATH = /^\/debug\/(?:vars$|pprof\/(?:cmdline$|heap$|profile$)?)/;
const MONITORING_PATH = /^\/(?:health$|metrics$|version$|livez|readyz)/;
const CONSOLE_PATH = /^\/ui(?:\/cluster\.json$|\/|$)/;

function targetOf(request: HttpRequest): Target {
  const path = request.target.replace(/\?.*$/s, "");
  if (path === "/ui/log-in" && request.method !== "OPTIONS")
    return { via: "console", kind: "login", method: AUDITED_METHODS.get(AUTHENTICATE)!.name };
  const operation = operationOf(request);
  const via = path.startsWith("/kv/")
    ? "kv"
    : /^\/+v3/.test(path)
      ? "json"
      : CONSOLE_PATH.test(path)
        ? "console"
        : "http";
  if (operation !== null) {
    const { name, kind } = AUDITED_METHODS.get(operation.path)!;
    return { via, kind, method: name, keys: operation.keys, loginName: operation.loginName };
  }
  const verb = HTTP_METHODS.includes(request.method) ? request.method : "(other)";
  const debugPath = DEBUG_PATH.exec(path)?.[0];
  const knownPath = debugPath ?? MONITORING_PATH.exec(path)?.[0] ?? CONSOLE_PATH.exec(path)?.[0] ?? "(other)";
  return { via, kind: debugPath === undefined ? "read" : "admin", method: `${verb} ${knownPath}` };
}

export class AuditedExchange implements HttpExchange, ExchangeOwner, RequestAudit, CallCarrier {
  readonly request: HttpRequest;
  readonly connection: ServerPeer;
  readonly audit: unknown = this;
  readonly needsLine: boolean;
  owner: ExchangeOwner | null = null;
  readonly #exchange: HttpExchange;
  readonly #trail: AuditTrail;
  readonly #state: AuditedState;
  readonly #remote: Remote;
  readonly #target: Target;
  #isWebSocket = false;
  /** "logged" also holds for a request whose line was not selected. */
  #phase: "open" | "logged" | "denied" | "handed over" = "open";
  /** The in-process call that identifies the caller; null if the request has made none. */
  #inner: ServerCall | null = null;
  /** The failure of the latest in-process call; null if that succeeded. */
  #failure: { readonly code: number; readonly message: string } | null = null;
  #hasLoggedIn = false;
  #isDenied = false;
  #revision = 0;
  #deleted: number | undefined = undefined;
  /** True once the write of a PUT or DELETE has taken effect. */
  #isApplied = false;
  #outlivesClient = false;

  constructor(exchange: HttpExchange, remote: Remote, trail: AuditTrail, state: AuditedState) {
    this.request = exchange.request;
    this.connection = exchange.connection;
    this.#exchange = exchange;
    this.#remote = remote;
    this.#trail = trail;
    this.#state = state;
    this.#target = targetOf(exchange.request);
    const { kind, keys } = this.#target;
    this.needsLine = kind !== "read" || (keys !== undefined && trail.reads.includes(keys.key, keys.rangeEnd));
    exchange.owner = this;
  }

  /**
   * Refuses a request for the debug endpoints if a required log is failing, and then returns true. Other requests are
   * refused at the methods that they call.
   */
  refuse(): boolean {
    if (this.#target.via !== "http" || !this.needsLine || !this.#trail.isRefusing) return false;
    this.#trail.refusedCount++;
    this.#failure = { code: StatusCode.Unavailable, message: AUDIT_UNAVAILABLE };
    this.respond(503, { "content-type": "text/plain; charset=utf-8" }, `${AUDIT_UNAVAILABLE}\n`);
    return true;
  }

  /** Marks the coming response as a denial, although its status does not say so. */
  deny(): void {
    this.#isDenied = true;
  }

  /** Makes the line wait for the outcome. When the client hangs up, its password may not have been checked yet. */
  outlivesClient(): void {
    this.#outlivesClient = true;
  }

  handOver(): Via {
    this.#phase = "handed over";
    return this.#isWebSocket ? "websocket" : this.#target.via;
  }

  executed(revision: number, deleted?: number): void {
    if (this.#revision > 0) return;
    this.#revision = revision;
    this.#deleted = deleted;
    this.#isApplied = this.#target.kind === "write";
  }

  /** A conditional PUT or DELETE is a transaction with the write in either branch, and a read in the other. */
  txnExecuted({ revision, responses: [response] }: TxnResult): void {
    if (response?.responsePut || response?.responseDeleteRange)
      this.executed(revision, response.responseDeleteRange?.deleted);
  }

  watchDecided(_key: Uint8Array, _rangeEnd: Uint8Array, cancelReason: string): void {
    if (cancelReason !== "") this.#failed(StatusCode.InvalidArgument, cancelReason);
  }

  renewalDecided(): void {}

  innerCallStarted(call: ServerCall): void {
    if (this.#inner === null || userOf(this.#inner) === null) this.#inner = call;
  }

  innerCallEnded({ path }: ServerCall, code: number, message: string): void {
    // A failed PUT revokes the lease of its ?ttl, and basic auth tries to log in even while auth is off.
    if (path === LEASE_REVOKE || message === ERRORS.AuthNotEnabled.message) return;
    if (code !== StatusCode.Ok) return this.#failed(code, message);
    this.#failure = null;
    this.#hasLoggedIn ||= path === AUTHENTICATE;
  }

  #failed(code: number, message: string): void {
    this.#failure = { code, message };
    // A list or watch that loses its permission after its response has begun gets a second line.
    if (this.#phase === "logged" && this.#exchange.isOpen && this.#verdictOf(200).outcome === "denied") {
      this.#phase = "open";
      this.#log(200);
    }
  }

  /** `status` is null if the client has disconnected without a response. */
  #verdictOf(status: number | null): Verdict {
    if (this.#isApplied) return { outcome: "ok" };
    const user = this.#inner === null ? null : userOf(this.#inner);
    const isAuthEnabled = this.#state.isAuthEnabled();
    const circumstances = {
      mayHaveEffect: this.#target.kind === "write" && this.#inner !== null && !(isAuthEnabled && user === null),
      isStranger: isAuthEnabled && (user === null || !this.#state.hasUser(user)),
    };
    if (status === null) return verdictOf(StatusCode.Canceled, "", circumstances);
    const failure = this.#failure && verdictOf(this.#failure.code, this.#failure.message, circumstances);
    if (this.#isDenied || DENYING_STATUSES.includes(status)) return { outcome: "denied", error: failure?.error };
    // A read of a key that does not exist has succeeded.
    return failure ?? { outcome: status < 400 || (status === 404 && this.#revision > 0) ? "ok" : "failed" };
  }

  #log(status: number | null): void {
    if (this.#phase !== "open") return;
    const verdict = this.#verdictOf(status);
    this.#phase = verdict.outcome === "denied" ? "denied" : "logged";
    if (!(this.needsLine || this.#trail.reads.isAll || this.#hasLoggedIn || verdict.outcome === "denied")) return;
    const { via, kind, method, keys, loginName } = this.#target;
    const user = this.#inner === null ? null : userOf(this.#inner);
    const isLoginDenied = user === null && loginName !== undefined && verdict.outcome === "denied";
    this.#trail.record({
      ...verdict,
      remote: this.#remote,
      via: this.#isWebSocket ? "websocket" : via,
      user,
      auth: user === null ? undefined : this.#authMethod(),
      kind,
      method,
      fieldsText: keys && rangeFields(keys.key, keys.rangeEnd),
      fields: {
        ...(isLoginDenied && claimedName(loginName, this.#state)),
        login: this.#hasLoggedIn || undefined,
        deleted: this.#deleted,
        status: this.#isWebSocket ? undefined : (status ?? undefined),
      },
      revision: verdict.outcome === "ok" ? this.#revision || this.#state.revision() : undefined,
      needsLine: this.needsLine,
      isStranger: user === null && this.#state.isAuthEnabled(),
    });
  }

  #authMethod(): AuthMethod {
    if (this.#target.loginName !== undefined) return "password";
    if (this.request.header("authorization") !== undefined) return "token";
    return this.#inner?.assumedUser === undefined ? "certificate" : "anonymous-reader";
  }

  respond(status: number, headers: HeaderFields, body: string | Uint8Array): void {
    this.#revision ||= Number(headers["store-revision"] ?? 0);
    this.#log(status);
    this.#exchange.respond(status, headers, body);
  }

  begin(status: number, headers: HeaderFields): void {
    this.#revision ||= Number(headers["store-revision"] ?? 0);
    this.#log(status);
    this.#exchange.begin(status, headers);
  }

  respondedOnSocket(status: number): void {
    this.#log(status);
  }

  cutOff(): void {
    this.#log(null);
    this.#exchange.cutOff();
  }

  switchTo(headers: HeaderFields): Duplex | null {
    const socket = this.#exchange.switchTo(headers);
    this.#isWebSocket = socket !== null;
    return socket;
  }

  cancelled(): void {
    if (!this.#outlivesClient) this.#log(null);
    this.owner?.cancelled();
  }

  sideClosed(): void {
    this.owner?.sideClosed?.();
  }

  drained(): void {
    this.owner?.drained?.();
  }

  get isOpen(): boolean {
    return this.#exchange.isOpen;
  }

  get queuedBytes(): number {
    return this.#exchange.queuedBytes;
  }

  get commonHeaders(): HeaderFields {
    return this.#exchange.commonHeaders;
  }

  set commonHeaders(headers: HeaderFields) {
    this.#exchange.commonHeaders = headers;
  }

  readBody(reader: BodyReader): void {
    this.#exchange.readBody(reader);
  }

  pauseBody(): void {
    this.#exchange.pauseBody();
  }

  resumeBody(): void {
    this.#exchange.resumeBody();
  }

  send(piece: string | Uint8Array): boolean {
    return this.#exchange.send(piece);
  }

  end(): void {
    this.#exchange.end();
  }
}
