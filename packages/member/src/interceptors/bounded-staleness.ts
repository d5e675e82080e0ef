/**
 * Enforces bounded staleness for reads and for the start of watches. The bounds (maximum age, minimum revision) come
 * from the call's metadata (api/src/staleness-bounds.ts), and a response header reports the actual age of the data.
 *
 *   auth ─▶ has a bound? ─ no ────────────────────────────────────────────▶ the method
 *              └─▶ within the bound? ─ yes ───────────────────────────────▶ the method
 *                     └─▶ a copy waits (staleness-tracker.ts) ─▶ auth again ─▶ the method
 *
 * Only callers that may read the keys are allowed to wait, and the memory for their buffered requests is limited.
 * Tokens and permissions can change during the wait, so both are checked again. Writes pass unchanged, because a client
 * may send the same metadata with all its calls.
 */

import {
  AGE,
  ageText,
  type Bound,
  DEPTH_IN_ENTRY,
  decodeTxnRequest,
  type ErrorKind,
  MAX_AGE,
  MIN_REVISION,
  parseMaxAge,
  parseMinRevision,
  RangeView,
  RequestRejection,
  StatusCode,
  txnPartsMax,
  watchedKeyOf,
} from "@quorate/api";
import { WatchRequest } from "@quorate/api/messages";
import { checkTxn, isReadOnlyTxn, isSerializableTxn } from "@quorate/mvcc";
import { MalformedMessage, TooManyValues } from "@quorate/protobuf";
import type { Method, ServerCall, StreamHandler } from "@quorate/rpc";
import type { MemberView } from "../member-view.ts";
import { abortWith, failWith } from "../responses/respond.ts";
import { checkRead, checkReadTxn, checkWatch } from "../state-machine/key-permissions.ts";
import { type AuthInterceptor, REJECTED_STREAM } from "./auth-interceptor.ts";
import { type BufferedCall, RequestBuffer } from "./request-buffer.ts";
import { hasBound } from "./staleness-tracker.ts";
import type { Handler } from "./unary-method.ts";

/** The properties of a read request that matter for checking the client's limit on data staleness. */
interface Read {
  readonly isSerializable: boolean;
  readonly refusal: ErrorKind | null;
}

/** Decodes a request, and returns null if it is not a read. May throw decoding errors. */
type Inspect = (call: ServerCall, buffer: Uint8Array, start: number, end: number) => Read | null;

const ANY_AGE = Number.POSITIVE_INFINITY;

export class BoundedReads {
  readonly #member: MemberView;
  readonly #authInterceptor: AuthInterceptor;
  readonly #buffer = new RequestBuffer();
  readonly #range = new RangeView();
  /** Caches the last parsed maximum age, because clients send the same value repeatedly. */
  #lastAge: { readonly text: string; readonly ms: number | string } = { text: "0", ms: 0 };

  constructor(member: MemberView, authInterceptor: AuthInterceptor) {
    this.#member = member;
    this.#authInterceptor = authInterceptor;
  }

  /**
   * Wraps the staleness check around a method that reads keys, and returns other methods unchanged. The result must run
   * after the auth interceptor.
   */
  guard(path: string, method: Method): Method {
    if (method.kind === "stream") return path === "/etcdserverpb.Watch/Watch" ? this.#watch(path, method) : method;
    if (path === "/etcdserverpb.KV/Txn") return this.#read(path, method, this.#inspectTxn);
    const isRange = path === "/etcdserverpb.KV/Range" || path === "/etcdserverpb.KV/RangeStream";
    return isRange ? this.#read(path, method, this.#inspectRange) : method;
  }

  /**
   * Wraps a read method in the staleness check. Hot path: a call that sets no staleness limit costs two metadata
   * lookups (bench/range.ts).
   */
  #read(path: string, method: Handler, inspect: Inspect): Method {
    const authenticated = this.#authInterceptor.guard(path, method) as Handler;
    return {
      kind: method.kind,
      handle: (call, buffer, start, end) => {
        if (!hasBound(call)) return method.handle(call, buffer, start, end);
        const asked = this.#boundOf(call);
        if (asked === null) return;
        const read = inspected(inspect, call, buffer, start, end);
        if (read === null) return method.handle(call, buffer, start, end);
        // Ignore the client's maximum data age for a linearizable read, whose own ReadIndex round already makes it
        // current.
        const bound = read.isSerializable ? asked : { maxAgeMs: ANY_AGE, minRevision: asked.minRevision };
        const ageMs = this.#member.staleness.ageWithin(bound);
        if (ageMs === null && read.refusal !== null) return failWith(call, read.refusal);
        if (ageMs === null) return this.#wait(authenticated, call, bound, read, buffer.subarray(start, end));
        call.sendHeader(AGE, ageText(read.isSerializable ? ageMs : 0));
        method.handle(call, buffer, start, end);
      },
    };
  }

  #wait(authenticated: Handler, call: ServerCall, bound: Bound, read: Read, request: Uint8Array): void {
    const buffered = this.#buffer.open(call);
    if (!buffered.add(request, 0, request.length)) return buffered.refuse();
    this.#member.staleness.wait(call, bound, (ageMs) => {
      const [copy] = buffered.take();
      if (!call.isOpen) return;
      call.sendHeader(AGE, ageText(read.isSerializable ? ageMs : 0));
      authenticated.handle(call, copy!, 0, copy!.length);
    });
  }

  #watch(path: string, method: Extract<Method, { readonly kind: "stream" }>): Method {
    const authenticated = this.#authInterceptor.guard(path, method) as typeof method;
    return {
      kind: "stream",
      open: (call) => {
        if (!hasBound(call)) return method.open(call);
        const bound = this.#boundOf(call);
        if (bound === null) return REJECTED_STREAM;
        return new BoundedWatch(this.#member, this.#buffer, bound, this.#inspectWatch, authenticated.open(call));
      },
    };
  }

  /**
   * Parses the client's staleness limits (maximum age, minimum revision) from the gRPC metadata. Fails the call and
   * returns null if a value is malformed.
   */
  #boundOf(call: ServerCall): Bound | null {
    const age = call.metadata(MAX_AGE);
    const revision = call.metadata(MIN_REVISION);
    if (age !== undefined && age !== this.#lastAge.text) this.#lastAge = { text: age, ms: parseMaxAge(age) };
    const maxAgeMs = age === undefined ? ANY_AGE : this.#lastAge.ms;
    const minRevision = revision === undefined ? 0 : parseMinRevision(revision);
    if (typeof maxAgeMs === "number" && typeof minRevision === "number") return { maxAgeMs, minRevision };
    const problem = typeof maxAgeMs === "string" ? `${MAX_AGE} ${maxAgeMs}` : `${MIN_REVISION} ${minRevision}`;
    call.fail(StatusCode.InvalidArgument, `etcdserver: the metadata ${problem}`);
    return null;
  }

  readonly #inspectRange: Inspect = (call, buffer, start, end) => {
    const view = this.#range;
    view.decode(buffer, start, end);
    return { isSerializable: view.serializable, refusal: checkRead(this.#member.state.auth, call, view) };
  };

  readonly #inspectTxn: Inspect = (call, buffer, start, end) => {
    const { maxTxnOps } = this.#member.options;
    const { txn } = decodeTxnRequest(buffer, start, end, DEPTH_IN_ENTRY, txnPartsMax(maxTxnOps));
    if (!isReadOnlyTxn(txn)) return null;
    checkTxn(txn, maxTxnOps);
    return { isSerializable: isSerializableTxn(txn), refusal: checkReadTxn(this.#member.state, call, txn) };
  };

  readonly #inspectWatch: Inspect = (call, buffer, start, end) => {
    const create = WatchRequest.decodeRequest(buffer, start, end).createRequest;
    if (create === undefined) return null;
    const refusal = checkWatch(this.#member.state.auth, call, watchedKeyOf(create.key), create.rangeEnd);
    return { isSerializable: true, refusal };
  };
}

/**
 * Returns the result of `inspect`, or null if the request is malformed or oversized. The RPC method's own handler
 * rejects such a request later.
 */
function inspected(inspect: Inspect, call: ServerCall, buffer: Uint8Array, start: number, end: number): Read | null {
  try {
    return inspect(call, buffer, start, end);
  } catch (error) {
    if (error instanceof MalformedMessage || error instanceof TooManyValues || error instanceof RequestRejection)
      return null;
    throw error;
  }
}

/** A watch stream is paused once its buffered requests total this many bytes, which is about 200 typical requests. */
const STREAM_WAITING_BYTES_MAX = 64 * 1024;

/**
 * Wraps a watch stream whose client has limited how stale the member's data may be. A request to create a watcher waits
 * until the data is fresh enough, and later messages queue behind that request.
 */
class BoundedWatch implements StreamHandler {
  readonly #member: MemberView;
  readonly #buffer: RequestBuffer;
  readonly #bound: Bound;
  readonly #inspect: Inspect;
  readonly #inner: StreamHandler;
  #waiting: BufferedCall | null = null;
  #isPaused = false;

  constructor(member: MemberView, requestBuffer: RequestBuffer, bound: Bound, inspect: Inspect, inner: StreamHandler) {
    this.#member = member;
    this.#buffer = requestBuffer;
    this.#bound = bound;
    this.#inspect = inspect;
    this.#inner = inner;
  }

  message(call: ServerCall, buffer: Uint8Array, start: number, end: number): void {
    if (this.#waiting !== null) return this.#hold(this.#waiting, call, buffer, start, end);
    const { staleness } = this.#member;
    if (inspected(this.#inspect, call, buffer, start, end)?.refusal !== null) {
      // Send the response header that reports the data's age now, although this request creates no watcher: gRPC allows
      // no header after the stream's first response.
      call.sendHeader(AGE, ageText(staleness.ageMs));
      return this.#inner.message(call, buffer, start, end);
    }
    const ageMs = staleness.ageWithin(this.#bound);
    if (ageMs !== null) {
      this.#begin(call, ageMs);
      return this.#inner.message(call, buffer, start, end);
    }
    this.#wait(call, [buffer.subarray(start, end)]);
  }

  /** A half-close has no effect on a watch, so it need not be queued after the buffered messages. */
  halfClosed(call: ServerCall): void {
    this.#inner.halfClosed(call);
  }

  #hold(waiting: BufferedCall, call: ServerCall, buffer: Uint8Array, start: number, end: number): void {
    if (call.isOpen && !waiting.add(buffer, start, end)) abortWith(call, "TooManyRequests");
    if (this.#isPaused || waiting.sizeBytes < STREAM_WAITING_BYTES_MAX) return;
    this.#isPaused = true;
    call.pauseMessages();
  }

  /**
   * Buffers these watch requests until the member's data is fresh enough for them. Requests that arrive
   * meanwhile need newer data, and wait separately.
   */
  #wait(call: ServerCall, requests: readonly Uint8Array[]): void {
    const waiting = this.#buffer.open(call);
    this.#waiting = waiting;
    for (const request of requests) this.#hold(waiting, call, request, 0, request.length);
    const count = waiting.messageCount;
    if (call.isOpen) this.#member.staleness.wait(call, this.#bound, (ageMs) => this.#resume(call, count, ageMs));
  }

  #begin(call: ServerCall, ageMs: number): void {
    call.sendHeader(AGE, ageText(ageMs));
    this.#member.staleness.keep(call, this.#bound.maxAgeMs);
  }

  #resume(call: ServerCall, count: number, ageMs: number): void {
    const messages = this.#waiting!.take();
    this.#waiting = null;
    if (!call.isOpen) return;
    this.#begin(call, ageMs);
    const later = this.#member.staleness.ageWithin(this.#bound) === null ? messages.splice(count) : [];
    for (const message of messages) if (call.isOpen) this.#inner.message(call, message, 0, message.length);
    const wasPaused = this.#isPaused;
    this.#isPaused = false;
    if (later.length > 0) this.#wait(call, later);
    if (wasPaused) call.resumeMessages();
  }
}
