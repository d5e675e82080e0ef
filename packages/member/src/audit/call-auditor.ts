/**
 * Gives every gRPC and JSON call a {@link CallRecord}, or a slot for its key if it is a plain put or read. It observes
 * calls through the RPC hooks, which run for every method and before every interceptor, so that no method and no
 * rejection can be missed.
 */
import { StatusCode, txnPartsMax } from "@quorate/api";
import type { Method, ObservedCall, RpcHooks, ServerCall, ServerPeer, StreamHandler } from "@quorate/rpc";
import { Authenticator } from "../interceptors/authenticator.ts";
import { userOf } from "../interceptors/caller-identity.ts";
import type { MemberView } from "../member-view.ts";
import { LocalCall } from "../services/locks/in-process-calls.ts";
import type { AuditTrail, Via } from "./audit-trail.ts";
import { AUDITED_METHODS } from "./audited-methods.ts";
import { type AuditedConnection, type AuditedState, authMethodOf, CallRecord } from "./call-record.ts";
import { KEY_OFFSET, type KeySlots, NO_SLOT } from "./key-slots.ts";
import { AUDIT_UNAVAILABLE } from "./outcomes.ts";
import { auditOf } from "./request-audit.ts";

/** The audit state of an HTTP request that the JSON API turns into a call. */
export interface CallCarrier {
  /** Leaves the request's line to the call, and returns the front end. */
  handOver(): Via;
}

/** The method table's own strings, which V8 compares with a call's path by identity. */
const PUT = AUDITED_METHODS.get("/etcdserverpb.KV/Put")!.row.path;
const RANGE = AUDITED_METHODS.get("/etcdserverpb.KV/Range")!.row.path;

export class CallAuditor implements RpcHooks {
  readonly state: AuditedState;
  readonly #trail: AuditTrail;
  readonly #member: MemberView;
  readonly #next: RpcHooks;
  readonly #authenticator: Authenticator;
  readonly #connectionOf: (peer: ServerPeer) => AuditedConnection;
  readonly #slots: KeySlots;
  /** A one-entry cache: consecutive calls usually have the same connection. */
  #lastPeer: ServerPeer | null = null;
  #lastConnection: AuditedConnection | null = null;
  /** A one-entry cache: the subject of the last plain call, null if that was not logged, and what the subject depends on. */
  #plainSubject: Uint8Array | null = null;
  #plainPeer: ServerPeer | null = null;
  #plainCaller: unknown = undefined;
  #plainPath = "";

  /** Every event is also passed to the hooks `next`. `connectionOf` returns one object for each connection. */
  constructor(
    trail: AuditTrail,
    member: MemberView,
    connectionOf: (peer: ServerPeer) => AuditedConnection,
    next: RpcHooks,
  ) {
    this.#trail = trail;
    this.#slots = trail.slots;
    this.#member = member;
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
    // The certificate is read now, because a closed connection has none.
    if (call.connection !== this.#lastPeer) this.#connection(call);
    const { path } = call;
    const mayBePlain = path === PUT || (path === RANGE && (this.#trail.reads.isNone || this.#trail.reads.isAll));
    call.audit = mayBePlain && carrier === undefined ? NO_SLOT : this.#recordOf(call, carrier?.handOver() ?? "grpc");
  }

  messageReceived(path: string, bytes: number, call: ObservedCall, buffer: Uint8Array, start: number): void {
    this.#next.messageReceived?.(path, bytes, call, buffer, start);
    if (call.audit === NO_SLOT) {
      const slot = this.#slots.take(path === PUT, buffer, start, start + bytes);
      call.audit = slot === NO_SLOT ? this.#recordOf(call, "grpc") : slot;
      if (slot !== NO_SLOT) return;
    }
    if (call.audit instanceof CallRecord) call.audit.received(buffer, start, start + bytes);
  }

  messageSent(path: string, bytes: number, call: ObservedCall, buffer?: Uint8Array, start?: number): void {
    this.#next.messageSent?.(path, bytes, call, buffer, start);
    const { audit } = call;
    if (typeof audit !== "number" && audit instanceof CallRecord) audit.sent(buffer, start ?? 0, bytes);
  }

  callEnded(call: ObservedCall, code: number, message: string): void {
    this.#next.callEnded?.(call, code, message);
    const { audit } = call;
    if (typeof audit === "number") this.#plainCallEnded(call, audit, code, message);
    else if (audit instanceof CallRecord) this.#ended(call, audit, code, message);
  }

  #plainCallEnded(call: ObservedCall, slot: number, code: number, message: string): void {
    call.audit = undefined;
    if (slot !== NO_SLOT && code === StatusCode.Ok && this.#logPlain(call, slot)) return;
    this.#ended(call, this.#recordOfSlot(call, slot), code, message);
  }

  /** Returns the record of a plain call, and releases its slot, if it has one. */
  #recordOfSlot(call: ObservedCall, slot: number): CallRecord {
    const record = this.#recordOf(call, "grpc");
    if (slot === NO_SLOT) return record;
    const slots = this.#slots;
    record.received(slots.bytes, slot, slot + KEY_OFFSET + slots.keyLength(slot));
    slots.release(slot);
    return record;
  }

  /**
   * Logs a successful plain call if it is selected, and gives up its slot. Returns false, and keeps the slot, if the line
   * needs a {@link CallRecord} after all.
   */
  #logPlain(call: ObservedCall, slot: number): boolean {
    if (call.connection !== this.#plainPeer || call.state !== this.#plainCaller || call.path !== this.#plainPath) {
      this.#cacheSubject(call);
    }
    const subject = this.#plainSubject;
    // A put's response is sent before the next entry is applied, so the store is at the put's revision.
    if (subject !== null) return this.#trail.recordPlain(subject, slot, this.#member.state.store.revision);
    this.#slots.release(slot);
    return true;
  }

  #cacheSubject(call: ObservedCall): void {
    this.#plainPeer = call.connection;
    this.#plainCaller = call.state;
    this.#plainPath = call.path;
    this.#plainSubject = null;
    if (call.path !== PUT && this.#trail.reads.isNone) return;
    const user = userOf(call);
    const auth = authMethodOf(asServerCall(call), user);
    this.#plainSubject = this.#connection(call).subjectOf(AUDITED_METHODS.get(call.path)!, user, auth);
  }

  #ended(call: ObservedCall, record: CallRecord, code: number, message: string): void {
    call.audit = undefined;
    // A call that was rejected before the auth interceptor, as by a learner, has no identity yet.
    if (code !== StatusCode.Ok && call.state === undefined && record.method.row.permission !== "none") {
      this.#authenticator.identify(asServerCall(call));
    }
    record.ended(code, message);
  }

  #recordOf(call: ObservedCall, via: Via): CallRecord {
    const { remote } = this.#connection(call);
    return new CallRecord(this.#trail, this.state, asServerCall(call), AUDITED_METHODS.get(call.path)!, remote, via);
  }

  #connection({ connection }: ObservedCall): AuditedConnection {
    if (connection !== this.#lastPeer) {
      this.#lastPeer = connection;
      this.#lastConnection = this.#connectionOf(connection);
    }
    return this.#lastConnection!;
  }

  connectionClosed(reason: string, protocol: "http1" | "http2"): void {
    this.#next.connectionClosed?.(reason, protocol);
    this.#lastPeer = this.#lastConnection = this.#plainPeer = null;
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
        if (this.#trail.isRefusing && this.#needsLine(call)) this.#refuse(call);
        else method.handle(call, buffer, start, end);
      };
      return [path, { kind: method.kind, handle }];
    });
  }

  #needsLine(call: ServerCall): boolean {
    if (typeof call.audit === "number") return call.path === PUT || this.#trail.reads.isAll;
    return auditOf(call)?.needsLine === true;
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

/** Every front end passes the hooks the same object that the service gets. */
function asServerCall(call: ObservedCall): ServerCall {
  return call as unknown as ServerCall;
}
