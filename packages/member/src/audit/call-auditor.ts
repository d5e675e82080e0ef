/**
 * Gives every gRPC and JSON call a {@link CallRecord}. It observes calls through the RPC hooks, which run for every
 * method and before every interceptor, so that no method and no rejection can be missed.
 */
import { StatusCode, txnPartsMax } from "@quorate/api";
import type { Method, ObservedCall, RpcHooks, ServerCall, ServerPeer, StreamHandler } from "@quorate/rpc";
import { Authenticator } from "../interceptors/authenticator.ts";
import type { MemberView } from "../member-view.ts";
import { LocalCall } from "../services/locks/in-process-calls.ts";
import type { AuditTrail, Via } from "./audit-trail.ts";
import { AUDITED_METHODS, type AuditedMethod } from "./audited-methods.ts";
import { type AuditedConnection, type AuditedState, CallRecord } from "./call-record.ts";
import { AUDIT_UNAVAILABLE } from "./outcomes.ts";
import { auditOf } from "./request-audit.ts";

/** The audit state of an HTTP request that the JSON API turns into a call. */
export interface CallCarrier {
  /** Leaves the request's line to the call, and returns the front end. */
  handOver(): Via;
}

/** Enough records for the calls that are usually in progress at once. */
const SPARE_RECORDS_MAX = 8192;

type AuditedMember = Pick<MemberView, "flush" | "options" | "state">;

export class CallAuditor implements RpcHooks {
  readonly state: AuditedState;
  readonly #trail: AuditTrail;
  readonly #next: RpcHooks;
  readonly #authenticator: Authenticator;
  readonly #connectionOf: (peer: ServerPeer) => AuditedConnection;
  readonly #spares: CallRecord[] = [];
  /** One-entry caches: consecutive calls usually have the same method and connection. */
  #lastPath = "";
  #lastMethod: AuditedMethod | undefined = undefined;
  #lastPeer: ServerPeer | null = null;
  #lastConnection: AuditedConnection | null = null;

  /** Every event is also passed to the hooks `next`. `connectionOf` returns one object for each connection. */
  constructor(
    trail: AuditTrail,
    member: AuditedMember,
    connectionOf: (peer: ServerPeer) => AuditedConnection,
    next: RpcHooks,
  ) {
    this.#trail = trail;
    this.#next = next;
    this.#connectionOf = connectionOf;
    this.#authenticator = new Authenticator(member);
    this.state = {
      revision: () => member.state.store.revision,
      isAuthEnabled: () => member.state.auth.isEnabled,
      hasUser: (name) => member.state.auth.rolesOf(name) !== null,
      txnPartsMax: txnPartsMax(member.options.maxTxnOps),
    };
  }

  callStarted(call: ObservedCall): void {
    this.#next.callStarted?.(call);
    const carrier = call.audit as CallCarrier | undefined;
    if (carrier !== undefined && call instanceof LocalCall) return;
    const { path, connection } = call;
    if (path !== this.#lastPath) this.#lastMethod = AUDITED_METHODS.get(path);
    this.#lastPath = path;
    if (connection !== this.#lastPeer) {
      this.#lastPeer = connection;
      this.#lastConnection = this.#connectionOf(connection);
    }
    const method = this.#lastMethod!;
    const record = (isReusable(method) ? this.#spares.pop() : undefined) ?? new CallRecord(this.#trail, this.state);
    record.begin(asServerCall(call), method, this.#lastConnection!, carrier?.handOver() ?? "grpc");
    call.audit = record;
  }

  messageReceived(path: string, bytes: number, call: ObservedCall, buffer: Uint8Array, start: number): void {
    this.#next.messageReceived?.(path, bytes, call, buffer, start);
    if (call.audit instanceof CallRecord) call.audit.received(buffer, start, start + bytes);
  }

  messageSent(path: string, bytes: number, call: ObservedCall, buffer?: Uint8Array, start?: number): void {
    this.#next.messageSent?.(path, bytes, call, buffer, start);
    if (call.audit instanceof CallRecord) call.audit.sent(buffer, start ?? 0, bytes);
  }

  callEnded(call: ObservedCall, code: number, message: string): void {
    this.#next.callEnded?.(call, code, message);
    const record = call.audit;
    if (!(record instanceof CallRecord)) return;
    call.audit = undefined;
    // A call that was rejected before the auth interceptor, as by a learner, has no identity yet.
    if (code !== StatusCode.Ok && call.state === undefined && record.method.row.permission !== "none") {
      this.#authenticator.identify(asServerCall(call));
    }
    record.ended(code, message);
    if (isReusable(record.method) && this.#spares.length < SPARE_RECORDS_MAX) this.#spares.push(record);
  }

  connectionClosed(reason: string, protocol: "http1" | "http2"): void {
    this.#next.connectionClosed?.(reason, protocol);
    this.#lastPeer = this.#lastConnection = null;
  }

  /**
   * Wraps the methods so that they refuse requests that need a line while a required log is failing. Returns them
   * unchanged if the log is not required.
   */
  guard(methods: [string, Method][]): [string, Method][] {
    if (!this.#trail.isRequired) return methods;
    return methods.map(([path, method]): [string, Method] => {
      if (method.kind === "stream")
        return [path, { kind: "stream", open: (call) => this.#guardStream(method.open(call)) }];
      const handle = (call: ServerCall, buffer: Uint8Array, start: number, end: number): void => {
        if (auditOf(call)?.needsLine === true && this.#trail.isRefusing) this.#refuse(call);
        else method.handle(call, buffer, start, end);
      };
      return [path, { kind: method.kind, handle }];
    });
  }

  #guardStream(handler: StreamHandler): StreamHandler {
    return {
      message: (call, buffer, start, end) => {
        const { audit } = call;
        if (!(audit instanceof CallRecord && this.#trail.isRefusing && audit.selects(buffer, start, end))) {
          return handler.message(call, buffer, start, end);
        }
        this.#refuse(call);
        call.owner?.cancelled(call, "cancelled");
      },
      halfClosed: (call) => handler.halfClosed(call),
    };
  }

  #refuse(call: ServerCall): void {
    this.#trail.refusedCount++;
    call.fail(StatusCode.Unavailable, AUDIT_UNAVAILABLE);
  }
}

/** True for the methods whose records nothing refers to once the call has ended. */
function isReusable({ request }: AuditedMethod): boolean {
  return request === "put" || request === "range";
}

/** Every front end passes the hooks the same object that the service gets. */
function asServerCall(call: ObservedCall): ServerCall {
  return call as unknown as ServerCall;
}
