/**
 * Collects the facts about one gRPC or JSON call, and logs its line:
 *
 *   unary             one line when the call ends
 *   server stream     one line at its first message, so that a download is on record while it runs
 *   Watch             one line for each request to create a watcher
 *   LeaseKeepAlive    one line for each lease, at its first renewal on the stream
 *
 * A stream gets a further line if it is denied later.
 */
import { DEPTH_IN_ENTRY, decodeTxnRequest, ERRORS, StatusCode } from "@quorate/api";
import type { TxnResult } from "@quorate/mvcc";
import { NO_BYTES } from "@quorate/platform";
import { MalformedMessage, Reader, TooManyValues } from "@quorate/protobuf";
import type { ServerCall } from "@quorate/rpc";
import { presentedToken } from "../interceptors/authenticator.ts";
import { userOf } from "../interceptors/caller-identity.ts";
import { type AuditTrail, type AuthMethod, type Remote, subjectText, type Via } from "./audit-trail.ts";
import { type AuditedMethod, type AuditKind, hex, type RequestSummary } from "./audited-methods.ts";
import { type AuditFields, rangeFields } from "./json-fields.ts";
import { OK, type Verdict, verdictOf } from "./outcomes.ts";
import type { RequestAudit } from "./request-audit.ts";
import { TxnSummary } from "./txn-summary.ts";

/** What the audit log needs to know of the member. */
export interface AuditedState {
  revision(): number;
  isAuthEnabled(): boolean;
  hasUser(name: string): boolean;
  /** The limit on the comparisons and operations of a transaction, including nested ones. */
  readonly txnPartsMax: number;
}

/** One connection's remote end, and the formatted subject of its last line, which the next line usually shares. */
export class AuditedConnection {
  readonly remote: Remote;
  #method: AuditedMethod | null = null;
  #user: string | null = null;
  #auth: AuthMethod | undefined = undefined;
  #subject: Uint8Array = NO_BYTES;

  constructor(remote: Remote) {
    this.remote = remote;
  }

  /** Returns the `subject` of a gRPC call for {@link AuditTrail.recordPlain}. */
  subjectOf(method: AuditedMethod, user: string | null, auth: AuthMethod | undefined): Uint8Array {
    if (method === this.#method && user === this.#user && auth === this.#auth) return this.#subject;
    this.#method = method;
    this.#user = user;
    this.#auth = auth;
    const text = subjectText({ remote: this.remote, via: "grpc", user, auth, kind: method.kind, method: method.name });
    this.#subject = Buffer.from(`${text},"key":"`, "latin1");
    return this.#subject;
  }
}

/** The number of leases that a LeaseKeepAlive stream remembers. Beyond it, leases are logged again. */
const LEASES_MAX = 10_000;
const NO_FIELDS: AuditFields = {};
const reader = new Reader();

export class CallRecord implements RequestAudit {
  readonly method: AuditedMethod;
  needsLine: boolean;
  readonly #trail: AuditTrail;
  readonly #state: AuditedState;
  readonly #call: ServerCall;
  readonly #remote: Remote;
  readonly #via: Via;
  #kind: AuditKind;
  /** True if the call is logged even if it is not denied. */
  #isSelected: boolean;
  #hasRequest = false;
  #hasLine = false;
  #fieldsText = "";
  #fields: AuditFields = NO_FIELDS;
  #loginName: string | null = null;
  #txn: TxnSummary | null = null;
  /** The revision at which the request was executed; 0 while that is not known. */
  #revision = 0;
  /** The in-process call that identifies the caller of a lock or election. */
  #inner: ServerCall | null = null;
  /** The status of a call that has ended while `#inner` goes on, and has not identified the caller yet. */
  #earlyEnd: { readonly code: number; readonly message: string } | null = null;
  #leases: Set<bigint> | null = null;

  constructor(
    trail: AuditTrail,
    state: AuditedState,
    call: ServerCall,
    method: AuditedMethod,
    remote: Remote,
    via: Via,
  ) {
    this.#trail = trail;
    this.#state = state;
    this.#call = call;
    this.method = method;
    this.#remote = remote;
    this.#via = via;
    this.#kind = method.kind;
    this.needsLine = method.kind !== "read";
    this.#isSelected = this.needsLine || trail.reads.isAll;
  }

  /** Takes what the line needs from the request in `buffer[start, end)`, which is borrowed until return. */
  received(buffer: Uint8Array, start: number, end: number): void {
    const { request, row } = this.method;
    if (this.#hasRequest || row.kind === "bidi") return;
    this.#hasRequest = true;
    try {
      if (request === "put" || request === "range") this.#readRange(request === "put", buffer, start, end);
      else if (request === "txn") this.#readTxn(buffer, start, end);
      else if (request !== null) this.#summarize(request(buffer, start, end));
    } catch (error) {
      // The method rejects the same request, and the line reports that error.
      if (!isUndecodable(error)) throw error;
    }
  }

  /** True if this message of a bidirectional stream asks for keys whose reads are recorded. */
  selects(buffer: Uint8Array, start: number, end: number): boolean {
    const { request } = this.method;
    if (typeof request !== "function") return false;
    try {
      const { key, rangeEnd = NO_BYTES } = request(buffer, start, end);
      return key !== undefined && this.#trail.reads.includes(key, rangeEnd);
    } catch (error) {
      if (isUndecodable(error)) return false;
      throw error;
    }
  }

  /** Takes what the line needs from a response of `sizeBytes`. `buffer` is undefined for a streamed response. */
  sent(buffer: Uint8Array | undefined, start: number, sizeBytes: number): void {
    if (this.#hasLine || !this.#isSelected) return;
    const { row, response } = this.method;
    if (row.kind === "serverStream") this.#log(OK);
    if (this.#revision > 0 || row.kind !== "unary" || buffer === undefined) return;
    if (row.permission === "byParts") this.#revision = headerRevision(buffer, start, start + sizeBytes);
    if (response !== null) this.#fields = { ...this.#fields, ...response(buffer, start, start + sizeBytes) };
  }

  /** Logs the call's line if one is due. */
  ended(code: number, message: string): void {
    // Only a call with an owner abandons its inner call. An Unlock, for example, is executed without its client.
    const isGoingOn = this.#inner?.isOpen === true && this.#call.owner === null;
    if (isGoingOn && userOf(this.#inner!) === null && this.#state.isAuthEnabled()) this.#earlyEnd = { code, message };
    else if (code !== StatusCode.Ok) this.#failed(code, message);
    else if (this.#isSelected && !this.#hasLine && this.method.row.kind !== "bidi") this.#log(OK);
  }

  executed(revision: number, deleted?: number): void {
    if (this.#inner !== null) return;
    this.#revision = revision;
    if (deleted !== undefined) this.#fieldsText += `,"deleted":${deleted}`;
  }

  txnExecuted(result: TxnResult): void {
    if (this.#txn === null || !this.#isSelected) return;
    this.#revision = result.revision;
    this.#fieldsText = this.#txn.text(result);
    this.#txn = null;
  }

  watchDecided(key: Uint8Array, rangeEnd: Uint8Array, cancelReason: string): void {
    if (this.#inner !== null) return;
    const verdict = cancelReason === "" ? OK : this.#verdictOf(StatusCode.InvalidArgument, cancelReason);
    if (verdict.outcome !== "denied" && !this.#trail.reads.includes(key, rangeEnd)) return;
    this.#fieldsText = rangeFields(key, rangeEnd);
    this.#log(verdict);
    this.#fieldsText = "";
  }

  renewalDecided(lease: bigint, outcome: "renewed" | "not found" | "failed"): void {
    if (this.#inner !== null) return;
    if (outcome !== "failed" && (!this.#isSelected || (outcome === "renewed" && this.#leases?.has(lease)))) return;
    this.#fields = { lease: hex(lease) };
    if (outcome === "failed") return;
    if (this.#leases === null || this.#leases.size >= LEASES_MAX) this.#leases = new Set();
    this.#leases.add(lease);
    this.#log(outcome === "renewed" ? OK : { outcome: "failed", error: ERRORS.LeaseNotFound.message });
    this.#fields = NO_FIELDS;
  }

  innerCallStarted(call: ServerCall): void {
    if (this.#inner === null || userOf(this.#inner) === null) this.#inner = call;
  }

  innerCallEnded(_call: ServerCall, code: number, message: string): void {
    if (this.#earlyEnd === null) return;
    const status = code === StatusCode.Ok ? this.#earlyEnd : { code, message };
    this.#earlyEnd = null;
    this.#failed(status.code, status.message);
  }

  /** Reads a request whose field 1 is its key. As in the method's own decoder, the last of repeated fields counts. */
  #readRange(isPut: boolean, buffer: Uint8Array, start: number, end: number): void {
    let keyStart = start;
    let keyEnd = start;
    let rangeEnd: Uint8Array = NO_BYTES;
    let lease = 0n;
    reader.reset(buffer, start, end);
    while (reader.position < end) {
      const tag = reader.tag();
      if (tag === 0x0a || tag === 0x12) {
        const length = reader.length();
        const from = reader.position;
        reader.position = from + length;
        if (tag === 0x0a) {
          keyStart = from;
          keyEnd = from + length;
        } else if (!isPut) rangeEnd = buffer.subarray(from, from + length);
      } else if (tag === 0x18 && isPut) lease = reader.int64Big();
      else reader.skip(tag);
    }
    const fields = lease === 0n ? NO_FIELDS : { lease: hex(lease) };
    this.#summarize({ key: buffer.subarray(keyStart, keyEnd), rangeEnd, fields });
  }

  #readTxn(buffer: Uint8Array, start: number, end: number): void {
    const { txn } = decodeTxnRequest(buffer, start, end, DEPTH_IN_ENTRY, this.#state.txnPartsMax);
    this.#txn = new TxnSummary(txn, this.#trail.reads);
    if (this.#txn.hasWrite) return;
    this.#kind = "read";
    this.needsLine = this.#txn.hasSelectedRead;
    this.#isSelected = this.needsLine || this.#trail.reads.isAll;
  }

  #summarize({ kind = this.#kind, key, rangeEnd = NO_BYTES, loginName, fields = NO_FIELDS }: RequestSummary): void {
    const { reads } = this.#trail;
    this.#kind = kind;
    this.#fields = fields;
    this.#loginName = loginName ?? null;
    if (key !== undefined) this.#fieldsText = rangeFields(key, rangeEnd);
    this.needsLine = kind !== "read" || (key !== undefined && reads.includes(key, rangeEnd));
    this.#isSelected = this.needsLine || reads.isAll;
  }

  #failed(code: number, message: string): void {
    const verdict = this.#verdictOf(code, message);
    // A write that was applied has succeeded, even if its response could not be sent.
    if (this.#revision > 0 && this.#kind === "write") return this.#log({ ...verdict, outcome: "ok" });
    const isIdleStream = this.method.row.kind === "bidi" && code === StatusCode.Canceled;
    if (verdict.outcome === "denied" || (this.#isSelected && !this.#hasLine && !isIdleStream)) this.#log(verdict);
  }

  #verdictOf(code: number, message: string): Verdict {
    const user = userOf(this.#inner ?? this.#call);
    const isAuthEnabled = this.#state.isAuthEnabled();
    const isStranger = isAuthEnabled && (user === null || !this.#state.hasUser(user));
    // While auth is on, a request whose caller was never identified has not been executed.
    const isAdmitted = this.#hasRequest && !(isAuthEnabled && user === null);
    const mayHaveEffect = isAdmitted && (this.#kind === "write" || this.#kind === "admin");
    return verdictOf(code, message, { mayHaveEffect, isStranger });
  }

  #log({ outcome, error }: Verdict): void {
    this.#hasLine = true;
    const user = userOf(this.#inner ?? this.#call);
    const auth = authMethodOf(this.#call, user);
    // A call without a revision of its own is logged as its response is sent, so the store's revision is the header's.
    const revision = this.#revision > 0 ? this.#revision : this.#state.revision();
    const name = this.#loginName;
    const isLoggedIn = name !== null && outcome === "ok";
    this.#trail.record({
      remote: this.#remote,
      via: this.#via,
      user: isLoggedIn ? name : user,
      auth: isLoggedIn ? "password" : auth,
      kind: this.#kind,
      method: this.method.name,
      fieldsText: this.#txn?.text(null) ?? this.#fieldsText,
      fields: name === null || isLoggedIn ? this.#fields : claimedName(name, this.#state),
      outcome,
      error,
      revision: outcome === "ok" ? revision : undefined,
      needsLine: this.needsLine,
      isStranger: user === null && this.#state.isAuthEnabled(),
    });
  }
}

/**
 * Returns the field `name` of a failed login. It is null unless such a user exists, because people sometimes type their
 * password in place of their name.
 */
export function claimedName(name: string, state: Pick<AuditedState, "hasUser">): AuditFields {
  return { name: state.hasUser(name) ? name : null };
}

/** Returns how `user`, the caller of a gRPC or JSON call, was identified. */
export function authMethodOf(call: ServerCall, user: string | null): AuthMethod | undefined {
  if (user === null) return undefined;
  return presentedToken(call) === null ? "certificate" : "token";
}

function isUndecodable(error: unknown): boolean {
  return error instanceof MalformedMessage || error instanceof TooManyValues;
}

/** Returns the revision in the header of an encoded response, or 0 if it has none. */
function headerRevision(buffer: Uint8Array, start: number, end: number): number {
  if (start === end || buffer[start] !== 0x0a) return 0;
  reader.reset(buffer, start + 1, end);
  reader.enter();
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag === 0x18) return reader.bound();
    reader.skip(tag);
  }
  return 0;
}
