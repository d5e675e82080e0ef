/**
 * Lets a service call other services of its own member on behalf of a client's call. Locks and elections are made of
 * transactions, ranges, watches and leases. Their calls go through the same checks as a client's own calls
 * (interceptors/admission.ts).
 *
 *   client's call ─▶ lock.ts ─▶ LocalMethods ─▶ checks ─▶ the method
 *                       ▲                                    │ respond, send, fail
 *                       └──────── next turn ◀── LocalCall ◀──┘
 */
import { ERRORS, type ErrorKind } from "@quorate/api";
import type { Init, MessageType } from "@quorate/api/messages";
import { corruptionIn } from "@quorate/health";
import { assert, type Clock, type Timers } from "@quorate/platform";
import {
  type BodySource,
  type CallOwner,
  DEFAULT_LIMITS,
  Inbox,
  type Method,
  type ObservedCall,
  type RpcHooks,
  type ServerCall,
  type ServerPeer,
  StatusCode,
} from "@quorate/rpc";
import { REQUIRE_PERMISSIONS } from "../../interceptors/authenticator.ts";

/** A unary method, by its path, with the types of its messages. */
export interface LocalMethod<Request extends object, Response extends object> {
  readonly path: string;
  readonly request: MessageType<Request>;
  readonly response: MessageType<Response>;
}

export class LocalMethods {
  readonly #methods: ReadonlyMap<string, Method>;
  readonly #timers: Timers;
  readonly #observation: CallTracing | null;

  /** `methods` have the checks around them already. `observation`: for calls that count like those of clients. */
  constructor(methods: readonly (readonly [string, Method])[], timers: Timers, observation: CallTracing | null = null) {
    this.#methods = new Map(methods);
    this.#timers = timers;
    this.#observation = observation;
  }

  /** Calls a unary method for `outer`. Calls back once with the outcome, in a later turn, unless the call is abandoned. */
  unary<Request extends object, Response extends object>(
    outer: CallOrigin,
    { path, request: requestType, response: responseType }: LocalMethod<Request, Response>,
    request: Init<Request>,
    done: (failure: LocalFailure | null, response: Response | null) => void,
  ): LocalCall {
    const method = this.#methods.get(path);
    assert(method !== undefined && method.kind === "unary", "services call unary methods that exist");
    let answer: Response | null = null;
    const caller: LocalCaller = {
      received: (message) => {
        answer = responseType.decode(message, 0, message.length);
      },
      ended: (failure) => done(failure, answer),
    };
    const call = new LocalCall(path, outer, this.#timers, caller, this.#observation);
    const bytes = requestType.encode(request);
    call.sending(bytes);
    method.handle(call, bytes, 0, bytes.length);
    return call;
  }

  /** Opens a stream for `outer` and sends its first messages. A method that streams only its answer takes a single one. */
  open<Request extends object>(
    outer: CallOrigin,
    path: string,
    requestType: MessageType<Request>,
    requests: readonly Init<Request>[],
    caller: LocalCaller,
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
 * Ends a client's call with the failure of an inner one. etcd's lock and election services pass on the text and lose the code,
 * except where the client itself cancelled the call or its deadline passed. A damaged database, for which etcd has no error,
 * keeps its code too.
 */
export function failOuter(outer: ServerCall, { code, message }: LocalFailure): void {
  if (code === StatusCode.DataLoss && corruptionIn(message) !== undefined) return outer.fail(code, message);
  for (const kind of KEPT) if (message === ERRORS[kind].message) return outer.fail(ERRORS[kind].code, message);
  outer.fail(ERRORS.ElectionNoLeader.code, message);
}

/** Errors that keep their code. */
const KEPT: readonly ErrorKind[] = ["ContextCanceled", "ContextDeadlineExceeded"];

/** The status an inner call ended with. */
export interface LocalFailure {
  readonly code: number;
  readonly message: string;
}

/** What a call takes over from the client's request that it is made for. */
type CallOrigin = Pick<
  ServerCall,
  "assumedUser" | "connection" | "deadlineMs" | "metadata" | "metadataBytes" | "peerCommonName"
> &
  Partial<Pick<ServerCall, "sendHeader">>;

/** Gets the answers of a call that a service has made. */
interface LocalCaller {
  /** `send` returns false while this many bytes wait. Default: as many as on a connection. */
  readonly highWaterBytes?: number;
  /** The call fails when the member has lost the leader for a while. Default: it goes on, and may go silent. */
  readonly requiresLeader?: boolean;
  /**
   * The call fails when its client may no longer see what it asks for. Its failure, for whatever reason, then comes at once, also
   * while the call is paused: messages that have not been received are dropped. Default: what the service does by itself.
   */
  readonly requiresPermissions?: boolean;
  /** Called with each message, whole. The caller may keep it. */
  received(message: Buffer): void;
  /** Called last, with null if the call ended without an error. */
  ended(failure: LocalFailure | null): void;
}

/** Reports inner calls to the hooks that count and trace clients' calls. */
interface CallTracing {
  readonly hooks: RpcHooks;
  readonly clock: Clock;
}

const HIGH_WATER_BYTES = DEFAULT_LIMITS.streamHighWaterBytes;
const PIECE_BYTES = 64 * 1024;
/**
 * Not passed on: the client's own call was checked for a leader. As in etcd, a watch made for it goes on without one, unless its
 * caller asks for more.
 */
const REQUIRE_LEADER = "hasleader";

/**
 * A call that one service of a member makes to another, as the service that answers it sees it. It carries the metadata, the
 * connection and the deadline of the client's call that it is made for, so that whatever is decided by these (which user calls,
 * what a learner serves) is decided alike for both.
 *
 *   respond, send, fail ─▶ messages wait here ── next turn ─▶ LocalCaller.received, ended
 *
 * Messages arrive in a turn of their own, never inside the call that sends them: services answer in the middle of applying an
 * entry, where nothing new may be begun.
 *
 * The caller may abandon the call, as it does when the client's call is cancelled. A call that must be completed nevertheless,
 * such as one that gives up a place in a queue, is simply not abandoned.
 */
export class LocalCall implements ServerCall, ObservedCall {
  readonly path: string;
  readonly connection: ServerPeer;
  /** The deadline of the client's call. When it passes, that call ends, and its service abandons this one. */
  readonly deadlineMs: number;
  owner: CallOwner | null = null;
  state: unknown = undefined;
  usage: unknown = undefined;
  isRead = false;
  isCarriedOut = false;
  /** 0 if nobody is told of the call. */
  readonly openedMs: number;
  receivedBytes = 0;
  sentBytes = 0;
  trace: unknown = undefined;
  /** Takes the caller's messages once {@link open} was called. */
  inbox: Inbox | null = null;
  readonly #hooks: RpcHooks | null;
  readonly #outer: CallOrigin;
  readonly #timers: Timers;
  readonly #caller: LocalCaller;
  #messages: Buffer[] = [];
  #queuedBytes = 0;
  #failure: LocalFailure | null = null;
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
    caller: LocalCaller,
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
    this.#hooks?.callStarted?.(this);
  }

  /** Opens the call at a method that takes a stream of messages. */
  open(method: Extract<Method, { readonly kind: "stream" }>): void {
    this.inbox = new Inbox(this, null);
    this.inbox.open(method);
  }

  /** The next message for the service, which the caller hands to it. */
  sending(message: Uint8Array): void {
    this.receivedBytes += message.length;
    this.#hooks?.messageReceived?.(this.path, message.length, this, message, 0);
  }

  /** Gives the call up. The service is told that its client has gone; the caller is told nothing any more. */
  abandon(): void {
    if (this.#isAbandoned) return;
    const wasOpen = this.isOpen;
    this.#isAbandoned = true;
    this.inbox?.close();
    this.#messages = [];
    this.#releaseBody();
    if (!wasOpen) return;
    this.#hooks?.callEnded?.(this, ERRORS.ContextCanceled.code, ERRORS.ContextCanceled.message);
    this.owner?.cancelled(this, "cancelled");
  }

  /** Keeps messages back, so that the service slows down as for a client that does not read. */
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
    if (name === REQUIRE_PERMISSIONS) return this.#caller.requiresPermissions === true ? "true" : undefined;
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

  /** Reads the whole body at once, as far as its source has it: there is no slow client to wait for. */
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

  /** On a connection this resets the call in a way that makes clients ask again. The error here has the same meaning. */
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
    if (!this.isOpen) return false;
    return this.#send(Buffer.concat([head.subarray(headStart, headEnd), tail]));
  }

  sendPieces(head: Uint8Array, headStart: number, headEnd: number, tail: readonly Uint8Array[]): boolean {
    return this.sendShared(head, headStart, headEnd, Buffer.concat(tail));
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
    if (this.#caller.requiresPermissions === true) {
      this.#messages = [];
      this.#queuedBytes = 0;
      this.#isPaused = false;
    }
    this.end();
  }

  /** Nothing to do: the service that made this call holds the slot of the client's call until everything it began has ended. */
  holdSlot(): void {}
  releaseSlot(): void {}

  #answered(): void {
    this.#isAnswered = true;
    this.inbox?.close();
    this.#hooks?.callEnded?.(this, this.#failure?.code ?? StatusCode.Ok, this.#failure?.message ?? "");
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
    this.#deliverLater();
    if (this.#queuedBytes < (this.#caller.highWaterBytes ?? HIGH_WATER_BYTES)) return true;
    this.#isOwnerWaiting = true;
    return false;
  }

  #deliverLater(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#timers.nextTurn(() => this.#deliver());
  }

  #deliver(): void {
    this.#isScheduled = false;
    while (this.#messages.length > 0) {
      if (this.#isPaused || this.#isAbandoned) return;
      const message = this.#messages.shift()!;
      this.#queuedBytes -= message.length;
      this.#caller.received(message);
    }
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
