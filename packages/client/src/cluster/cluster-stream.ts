/** A bidirectional stream to one member. It closes with its connection; the caller opens a new one to continue. */
import { AGE } from "@quorate/api";
import type { Init } from "@quorate/api/messages";
import type { ClientCall, ClientStreamHandler, Metadata, RpcError } from "@quorate/rpc";
import { AccessError, ClosedError, type StoreError } from "../errors.ts";
import type { Credentials } from "./credentials.ts";
import { requestSizeError, responseSizeError, retryDecisionFor, toStoreError, unreadable } from "./error-mapping.ts";
import type { Member } from "./member-connection.ts";
import type { Members, Waiter } from "./member-failover.ts";
import type { Method } from "./rpc-methods.ts";
import { StalenessChecks, type StreamAge, withMaxAge } from "./staleness-bounds.ts";

export interface StreamHandler {
  /** Called with each message that the member sends. The handler must not keep `buffer` after this callback returns. */
  message(buffer: Uint8Array, start: number, end: number): void;
  /** Called when the stream has closed; `error` is null for a graceful close. Not called after `cancel`. */
  ended(error: StoreError | null): void;
}

export interface StreamOptions {
  /**
   * The staleness bound of a watch stream. If the member's data may be older than the bound, the stream closes and the
   * client fails over. Default: unbounded.
   */
  readonly age?: StreamAge | undefined;
  /**
   * If true, the stream closes without an error when the client switches to another member. Without `age`, the client
   * also checks that the member stays current. Default: false.
   */
  readonly follows?: boolean | undefined;
  /** If true, the stream uses an unfit member for as long as the client has found no other. Default: false. */
  readonly acceptsUnfit?: boolean | undefined;
}

/** HTTP/2 keepalive pings detect a paused member within this time. */
const PINGED_MS = 10_000;

export class ClusterStream<Request extends object> implements Waiter, ClientStreamHandler {
  /**
   * The time at which to give up if no endpoint accepts connections. For a stream it is Infinity: a stream waits for a
   * member until the stream is canceled.
   */
  readonly failFastAtMs: number = Number.POSITIVE_INFINITY;
  /** The monotonic time at which the stream got its member; 0 until then. */
  openedMs = 0;
  readonly #members: Members;
  readonly #credentials: Credentials;
  readonly #method: Method<Request, object>;
  readonly #handler: StreamHandler;
  readonly #options: StreamOptions;
  #stalenessChecks: StalenessChecks | null = null;
  #call: ClientCall | null = null;
  #member: Member | null = null;
  #metadata: Metadata = [];
  /** Messages that were sent before a member was found. */
  #early: Uint8Array[] = [];
  #isHalfClosed = false;
  #isPaused = false;
  #isEnded = false;

  constructor(
    members: Members,
    credentials: Credentials,
    method: Method<Request, object>,
    handler: StreamHandler,
    options: StreamOptions,
  ) {
    this.#options = options;
    this.#members = members;
    this.#credentials = credentials;
    this.#method = method;
    this.#handler = handler;

    const fallback = options.acceptsUnfit === true ? members.unfitFallback() : null;
    if (fallback === null) members.need(this);
    else this.memberFound(fallback);
  }

  /** The member's URL; "" until a member is found. */
  get endpoint(): string {
    return this.#member?.endpoint.url ?? "";
  }

  /** The name of the member's history; "" until a member is found, and if it has given none. */
  get history(): string {
    return this.#member?.history ?? "";
  }

  send(request: Init<Request>): void {
    const message = this.#method.request.encode(request);
    const rejection = requestSizeError(message, this.#members);
    if (rejection !== null) {
      this.#members.platform.timers.nextTurn(() => this.#break(rejection));
      return;
    }
    if (this.#call === null) this.#early.push(message);
    else this.#call.send(message, 0, message.length);
  }

  /** Signals to the member that no more messages will be sent. */
  halfClose(): void {
    this.#isHalfClosed = true;
    this.#call?.halfClose();
  }

  /**
   * Applies backpressure: the member stops once the flow-control window is used up. Messages in flight are still
   * delivered.
   */
  pause(): void {
    this.#isPaused = true;
    this.#call?.pause();
  }

  /** Resumes the stream after `pause`. */
  resume(): void {
    this.#isPaused = false;
    this.#call?.resume();
  }

  /** Cancels the stream. The handler is not called again. */
  cancel(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#members.withdraw(this);
    this.#call?.cancel();
  }

  /**
   * Cancels the stream because its member is unresponsive. The client switches to another member for later calls and
   * streams.
   */
  abandon(): void {
    this.cancel();
    this.leaveMember();
  }

  /** Like `abandon`, but the stream stays open for responses that are merely late. */
  leaveMember(): void {
    if (this.#member !== null) this.#members.leave(this.#member);
  }

  /** True if the client has switched to another member since this stream was opened. */
  get isOnPreviousMember(): boolean {
    const { current } = this.#members;
    return current !== null && this.#member !== null && !current.isSameAs(this.#member);
  }

  /** Records a revision that the member reported in a message. */
  saw(revision: number): void {
    this.#members.saw(this.#member!, revision);
  }

  /**
   * Records that a message on this stream reported a rejected auth token. This stream stays open; the next stream gets
   * a new token.
   */
  tokenRefused(): void {
    this.#members.tokenRefused(this.#metadata);
  }

  // Callbacks for `Members` (member-failover.ts), which selects the member that serves this stream.

  get acceptsUnfit(): boolean {
    return this.#options.acceptsUnfit === true || this.#method.isLocal === true;
  }

  memberFound(member: Member): void {
    if (this.#isEnded) return;
    this.#member = member;
    this.openedMs = this.#members.platform.clock.monotonicMs();
    const { age, follows } = this.#options;
    // A stream with a staleness bound (a maximum age of the member's data) omits the header that requires a leader. The
    // bound already limits how long the member may serve the stream without a leader.
    this.#metadata =
      this.#method.isLocal || age !== undefined ? this.#credentials.withoutLeader : this.#credentials.withLeader;
    member.liveness.streamCount++;
    if (this.#isUrgent) member.liveness.urgentCount++;
    if (follows === true) this.#members.followers.add(this);
    if (this.#isMonitored) this.#members.monitor.watchOpened();
    const metadata = age === undefined ? this.#metadata : withMaxAge(this.#metadata, age.maxAgeMs);
    this.#call = member.rpc.stream(this.#method.path, { metadata }, this);
    if (this.#isPaused) this.#call.pause();
    for (const message of this.#early) this.#call.send(message, 0, message.length);
    this.#early = [];
    if (this.#isHalfClosed) this.#call.halfClose();
  }

  memberRefused(error: StoreError): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#handler.ended(error);
  }

  memberChanged(): void {
    if (this.#isEnded || !this.isOnPreviousMember) return;
    this.cancel();
    this.#handler.ended(null);
  }

  get #isMonitored(): boolean {
    return this.#options.follows === true && this.#options.age === undefined;
  }

  get #isUrgent(): boolean {
    return (this.#options.age?.maxAgeMs ?? PINGED_MS) < PINGED_MS;
  }

  // Callbacks for the RPC client, which reports this stream's headers, messages and end.

  headers(_call: ClientCall, metadata: ReadonlyMap<string, string>): void {
    const { age } = this.#options;
    if (age === undefined || metadata.has(AGE)) return;
    const behind = (): void => {
      this.abandon();
      this.#handler.ended(null);
    };
    this.#stalenessChecks = new StalenessChecks(
      this.#members.platform,
      this.#member!,
      age,
      () => this.#credentials.withoutLeader,
      behind,
    );
  }

  message(_call: ClientCall, buffer: Uint8Array, start: number, end: number): void {
    if (this.#isEnded) return;
    const rejection = responseSizeError(end - start, this.#members);
    if (rejection !== null) {
      this.#break(rejection);
      return;
    }
    try {
      this.#handler.message(buffer, start, end);
    } catch (cause) {
      this.#break(unreadable(this.#method.path, cause));
    }
  }

  /** Cancels the stream because of a client-side error, and reports it to the handler. */
  #break(error: RpcError): void {
    if (this.#isEnded) return;
    this.cancel();
    this.#handler.ended(toStoreError(error, this.endpoint, false));
  }

  ended(_call: ClientCall, error: RpcError | null): void {
    this.#member!.liveness.streamCount--;
    if (this.#isUrgent) this.#member!.liveness.urgentCount--;
    this.#members.followers.delete(this);
    if (this.#isMonitored) this.#members.monitor.watchClosed();
    this.#stalenessChecks?.stop();
    if (this.#isEnded) return;
    this.#isEnded = true;
    if (error === null) {
      this.#handler.ended(null);
      return;
    }
    if (this.#members.isClosed) {
      this.#handler.ended(new ClosedError());
      return;
    }
    const decision = retryDecisionFor(error);
    if (decision.needsToken) this.#members.tokenRefused(this.#metadata);
    if (decision.leaves) this.#members.leave(this.#member!, error);
    if (decision.needsToken && this.#credentials.canRetryWithNewToken(error, this.#metadata)) {
      // The error is retryable, because the next stream will have a new auth token.
      const details = { code: "UNAUTHENTICATED", endpoint: this.endpoint, retryable: true, cause: error } as const;
      this.#handler.ended(new AccessError(error.message, details));
    } else this.#handler.ended(toStoreError(error, this.endpoint, false));
  }
}
