/**
 * Lets a gRPC service call other services of the same member in-process, on behalf of a client's call. Locks and
 * elections are built from transactions, ranges, watches and leases this way. The inner calls pass the same
 * interceptors as a client's own calls (interceptors/admission.ts).
 *
 *   client's call ─▶ lock.ts ─▶ LocalMethods ─▶ checks ─▶ the method
 *                       ▲                                    │ respond, send, fail
 *                       └──────── next turn ◀── LocalCall ◀──┘
 */
import { ERRORS, type ErrorKind, limitNamedIn } from "@quorate/api";
import type { Init, MessageType } from "@quorate/api/messages";
import { corruptionIn } from "@quorate/health";
import { assert, type Clock, type Timers } from "@quorate/platform";
import {
  type BodySource,
  type CallFailure,
  type CallOwner,
  DEFAULT_LIMITS,
  Inbox,
  LARGE_MESSAGE_BYTES,
  type Method,
  type ObservedCall,
  type RpcHooks,
  type ServerCall,
  type ServerPeer,
  StatusCode,
  type StreamReader,
} from "@quorate/rpc";
import { auditOf } from "../../audit/request-audit.ts";
import { REQUIRE_PERMISSIONS } from "../../interceptors/authenticator.ts";

/** Describes a unary method: its gRPC path and its message types. */
export interface LocalMethod<Request extends object, Response extends object> {
  readonly path: string;
  readonly request: MessageType<Request>;
  readonly response: MessageType<Response>;
  /** See `ServerCall.isCleanup`. Default: false. */
  readonly isCleanup?: boolean;
}

export class LocalMethods {
  readonly #methods: ReadonlyMap<string, Method>;
  readonly #timers: Timers;
  readonly #observation: CallTracing | null;

  /**
   * `methods` must already be wrapped in the interceptors. Pass `observation` to count and trace the calls like client
   * calls.
   */
  constructor(methods: readonly (readonly [string, Method])[], timers: Timers, observation: CallTracing | null = null) {
    this.#methods = new Map(methods);
    this.#timers = timers;
    this.#observation = observation;
  }

  /**
   * Calls a unary method on behalf of `outer`. Calls `done` once, in a later event-loop turn, unless the call is
   * abandoned.
   */
  unary<Request extends object, Response extends object>(
    outer: CallOrigin,
    { path, request: requestType, response: responseType, isCleanup = false }: LocalMethod<Request, Response>,
    request: Init<Request>,
    done: (failure: CallFailure | null, response: Response | null) => void,
  ): LocalCall {
    const method = this.#methods.get(path);
    assert(method !== undefined && method.kind === "unary", "services call unary methods that exist");
    let answer: Response | null = null;
    const caller: StreamReader = {
      requiresPermissions: false,
      received: (message) => {
        answer = responseType.decode(message, 0, message.length);
      },
      ended: (failure) => done(failure, answer),
    };
    const call = new LocalCall(path, outer, this.#timers, caller, this.#observation);
    call.isCleanup = isCleanup;
    const bytes = requestType.encode(request);
    call.sending(bytes);
    method.handle(call, bytes, 0, bytes.length);
    return call;
  }

  /**
   * Opens a stream on behalf of `outer` and sends its first requests. A server-streaming method takes exactly one
   * request.
   */
  open<Request extends object>(
    outer: CallOrigin,
    path: string,
    requestType: MessageType<Request>,
    requests: readonly Init<Request>[],
    caller: StreamReader,
  ): LocalCall {
    const method = this.#methods.get(path);
    assert(method !== undefined && method.kind !== "unary", "services open streams that exist");
    const call = new LocalCall(path, outer, this.#timers, caller, this.#observation);
    if (method.kind === "stream") call.open(method);
    for (const request of requests) {
      const bytes = requestType.encode(request);
      if (!call.isOpen) break;
      call.sending(bytes);
      if (method.kind === "stream") call.inbox!.message(call, bytes, 0, bytes.length);
      else method.handle(call, bytes, 0, bytes.length);
    }
    return call;
  }
}

/**
 * Fails a client's call with the error of an inner call. Like etcd's lock and election services, it keeps the message
 * but drops the status code, unless the client cancelled the call or its deadline passed. Database corruption and a
 * user's limit, for which etcd has no errors, also keep their codes.
 */
export function failOuter(outer: ServerCall, { code, message }: CallFailure): void {
  if (code === StatusCode.DataLoss && corruptionIn(message) !== undefined) return outer.fail(code, message);
  if (limitNamedIn(message) !== undefined) return outer.fail(code, message);
  for (const kind of KEPT) if (message === ERRORS[kind].message) return outer.fail(ERRORS[kind].code, message);
  outer.fail(ERRORS.ElectionNoLeader.code, message);
}

/** The errors of an in-process call whose gRPC status code is passed on to the client. */
const KEPT: readonly ErrorKind[] = ["ContextCanceled", "ContextDeadlineExceeded"];

/** The properties that an inner call inherits from the client's call. */
type CallOrigin = Pick<
  ServerCall,
  "assumedUser" | "audit" | "connection" | "deadlineMs" | "metadata" | "metadataBytes" | "peerCommonName"
> &
  Partial<Pick<ServerCall, "sendHeader">>;

/** The hooks that count and trace client calls, for reporting in-process calls as well. */
interface CallTracing {
  readonly hooks: RpcHooks;
  readonly clock: Clock;
}

const HIGH_WATER_BYTES = DEFAULT_LIMITS.streamHighWaterBytes;
const PIECE_BYTES = 64 * 1024;
/**
 * The gRPC metadata key with which a client requires a leader. It is not passed on to in-process calls, because the
 * client's own call was already checked. As in etcd, an in-process watch continues without a leader unless
 * `requiresLeader` is set.
 */
const REQUIRE_LEADER = "hasleader";

/**
 * The server side of an in-process call from one service to another. It inherits the metadata, connection and deadline
 * of the client's call, so that decisions based on them (the caller's identity, what a learner serves) are the same for
 * both calls.
 *
 *   respond, send, fail ─▶ messages are queued here ── next turn ─▶ StreamReader.received, ended
 *
 * Messages are delivered in a later event-loop turn, never synchronously: services respond while an entry is being
 * applied, when no new request may start.
 *
 * The caller may abandon the call, as it does when the client's call is cancelled. A call that must complete anyway,
 * such as one that deletes a key from a lock queue, is simply not abandoned.
 */
export class LocalCall implements ServerCall, ObservedCall {
  readonly path: string;
  readonly connection: ServerPeer;
  /**
   * The deadline of the client's call. When the deadline passes, the client's call fails, and its service abandons this
   * in-process call.
   */
  readonly deadlineMs: number;
  owner: CallOwner | null = null;
  state: unknown = undefined;
  usage: unknown = undefined;
  isRead = false;
  isCarriedOut = false;
  isCleanup = false;
  /** The monotonic time at which the call started; 0 if the call is not traced. */
  readonly openedMs: number;
  receivedBytes = 0;
  sentBytes = 0;
  trace: unknown = undefined;
  readonly audit: unknown;
  /** Receives the caller's stream messages after {@link open} was called. */
  inbox: Inbox | null = null;
  readonly #hooks: RpcHooks | null;
  readonly #outer: CallOrigin;
  readonly #timers: Timers;
  readonly #caller: StreamReader;
  #messages: Buffer[] = [];
  #queuedBytes = 0;
  /** The size of the latest delivered message, which the caller holds for as long as it pauses the call. */
  #deliveredBytes = 0;
  /** The bytes that count against the connection's memory for unread responses. */
  #countedBytes = 0;
  #failure: CallFailure | null = null;
  #isAnswered = false;
  #isOver = false;
  #isAbandoned = false;
  #isPaused = false;
  #isScheduled = false;
  #isOwnerWaiting = false;
  #body: { readonly source: BodySource; readonly pieces: Buffer[]; leftBytes: number } | null = null;

  constructor(
    path: string,
    outer: CallOrigin,
    timers: Timers,
    caller: StreamReader,
    observation: CallTracing | null = null,
  ) {
    this.path = path;
    this.connection = outer.connection;
    this.deadlineMs = outer.deadlineMs;
    this.#outer = outer;
    this.#timers = timers;
    this.#caller = caller;
    this.#hooks = observation?.hooks ?? null;
    this.openedMs = observation?.clock.monotonicMs() ?? 0;
    this.audit = outer.audit;
    auditOf(this)?.innerCallStarted(this);
    this.#hooks?.callStarted?.(this);
  }

  /** Starts the call on a client-streaming method. */
  open(method: Extract<Method, { readonly kind: "stream" }>): void {
    this.inbox = new Inbox(this, null);
    this.inbox.open(method);
  }

  /** Counts a request message that the caller is about to pass to the service. */
  sending(message: Uint8Array): void {
    this.receivedBytes += message.length;
    this.#hooks?.messageReceived?.(this.path, message.length, this, message, 0);
  }

  /** Cancels the call. The service sees a client cancellation; the caller gets no further callbacks. */
  abandon(): void {
    if (this.#isAbandoned) return;
    const wasOpen = this.isOpen;
    this.#isAbandoned = true;
    this.inbox?.close();
    this.#messages = [];
    this.#count();
    this.#releaseBody();
    if (!wasOpen) return;
    this.#hooks?.callEnded?.(this, ERRORS.ContextCanceled.code, ERRORS.ContextCanceled.message);
    this.owner?.cancelled(this, "cancelled");
  }

  /** Stops delivering messages, so that the service gets backpressure as from a client that does not read. */
  pause(): void {
    this.#isPaused = true;
  }

  unpause(): void {
    this.#isPaused = false;
    this.#deliverLater();
  }

  get peerCommonName(): string | null {
    return this.#outer.peerCommonName;
  }

  get assumedUser(): string | undefined {
    return this.#outer.assumedUser;
  }

  get isOpen(): boolean {
    return !this.#isAnswered && !this.#isAbandoned;
  }

  get queuedBytes(): number {
    return this.#queuedBytes;
  }

  metadata(name: string): string | undefined {
    if (name === REQUIRE_LEADER) return this.#caller.requiresLeader === true ? "true" : undefined;
    if (name === REQUIRE_PERMISSIONS) return this.#caller.requiresPermissions ? "true" : undefined;
    return this.#outer.metadata(name);
  }

  metadataBytes(name: string): Uint8Array | undefined {
    return name === REQUIRE_LEADER || name === REQUIRE_PERMISSIONS ? undefined : this.#outer.metadataBytes(name);
  }

  sendHeader(name: string, value: string): void {
    if (this.isOpen) this.#outer.sendHeader?.(name, value);
  }

  respond(buffer: Uint8Array, start: number, end: number): void {
    if (!this.isOpen) return;
    this.send(buffer, start, end);
    this.end();
  }

  respondFrom(totalBytes: number, source: BodySource): void {
    if (!this.isOpen) {
      source.released?.();
      return;
    }
    this.#body = { source, pieces: [], leftBytes: totalBytes };
    this.#sent(totalBytes);
    this.#answered();
    this.resume();
  }

  /**
   * Reads all of the response body that is currently available. An in-process call has no slow client, so no flow
   * control is needed.
   */
  resume(): void {
    const body = this.#body;
    while (body !== null && this.#body === body && body.leftBytes > 0) {
      const piece = body.source.read(Math.min(PIECE_BYTES, body.leftBytes));
      if (piece === null) return;
      body.pieces.push(Buffer.from(piece));
      body.leftBytes -= piece.length;
    }
    if (body === null || this.#body !== body) return;
    this.#releaseBody();
    this.#queue(Buffer.concat(body.pieces));
  }

  /**
   * Aborts the response with a retryable error. On a network connection, the same method resets the stream so that the
   * client retries.
   */
  cutOff(): void {
    if (this.#body === null) return this.fail(ERRORS.LeaderChanged.code, ERRORS.LeaderChanged.message);
    this.#releaseBody();
    this.#failure = ERRORS.LeaderChanged;
    this.#deliverLater();
  }

  send(buffer: Uint8Array, start: number, end: number): boolean {
    if (!this.isOpen) return false;
    return this.#send(Buffer.from(buffer.subarray(start, end)));
  }

  sendShared(head: Uint8Array, headStart: number, headEnd: number, tail: Uint8Array): boolean {
    return this.sendPieces(head, headStart, headEnd, [tail], tail.length);
  }

  sendPieces(
    head: Uint8Array,
    headStart: number,
    headEnd: number,
    tail: readonly Uint8Array[],
    tailBytes: number,
  ): boolean {
    if (!this.isOpen) return false;
    if (this.connection.unsent?.admits(tailBytes) !== false) {
      return this.#send(Buffer.concat([head.subarray(headStart, headEnd), ...tail]));
    }
    this.fail(ERRORS.TooManyRequests.code, ERRORS.TooManyRequests.message);
    // The service is told in a later turn, because it may be in the middle of delivering an event to many watchers.
    this.#timers.nextTurn(() => this.owner?.cancelled(this, "cancelled"));
    return false;
  }

  awaitDrain(): void {
    this.#isOwnerWaiting = this.#queuedBytes > 0;
  }

  pauseMessages(): void {
    this.inbox!.pause();
  }

  resumeMessages(): void {
    this.inbox!.resume();
  }

  end(): void {
    if (!this.isOpen) return;
    this.#answered();
    this.#deliverLater();
  }

  fail(code: number, message: string): void {
    if (!this.isOpen) return;
    this.#failure = { code, message };
    if (this.#caller.requiresPermissions) {
      this.#messages = [];
      this.#queuedBytes = 0;
      this.#isPaused = false;
    }
    this.end();
  }

  /**
   * No-op. An in-process call needs no slot under the connection's limit on concurrent calls. The client's own call
   * keeps its slot until all in-process calls made for it have finished.
   */
  holdSlot(): void {}
  releaseSlot(): void {}

  #answered(): void {
    this.#isAnswered = true;
    this.inbox?.close();
    const code = this.#failure?.code ?? StatusCode.Ok;
    const message = this.#failure?.message ?? "";
    this.#hooks?.callEnded?.(this, code, message);
    auditOf(this)?.innerCallEnded(this, code, message);
  }

  #sent(bytes: number, message?: Buffer): void {
    this.sentBytes += bytes;
    this.#hooks?.messageSent?.(this.path, bytes, this, message, 0);
  }

  #send(message: Buffer): boolean {
    this.#sent(message.length, message);
    return this.#queue(message);
  }

  #queue(message: Buffer): boolean {
    this.#messages.push(message);
    this.#queuedBytes += message.length;
    this.#count();
    this.#deliverLater();
    if (this.#queuedBytes < (this.#caller.highWaterBytes ?? HIGH_WATER_BYTES)) return true;
    this.#isOwnerWaiting = true;
    return false;
  }

  #count(): void {
    const heldBytes = this.#queuedBytes + (this.#isPaused ? this.#deliveredBytes : 0);
    const bytes = heldBytes < LARGE_MESSAGE_BYTES || this.#isAbandoned ? 0 : heldBytes;
    if (bytes !== this.#countedBytes) this.connection.unsent?.change(bytes - this.#countedBytes);
    this.#countedBytes = bytes;
  }

  #deliverLater(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#timers.nextTurn(() => this.#deliver());
  }

  #deliver(): void {
    this.#isScheduled = false;
    while (this.#messages.length > 0 && !this.#isPaused) {
      const message = this.#messages.shift()!;
      this.#queuedBytes -= message.length;
      this.#deliveredBytes = message.length;
      this.#caller.received(message);
    }
    this.#count();
    if (this.#isAbandoned || this.#isPaused || this.#isOver || this.#body !== null) return;
    if (this.#isAnswered) {
      this.#isOver = true;
      this.#caller.ended(this.#failure);
    } else if (this.#isOwnerWaiting) {
      this.#isOwnerWaiting = false;
      this.owner?.drained?.(this);
    }
  }

  #releaseBody(): void {
    const body = this.#body;
    this.#body = null;
    body?.source.released?.();
  }
}
