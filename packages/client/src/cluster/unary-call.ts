/**
 * One unary call with its retries. It waits for a member, and fails over if that member cannot serve it. Reads are
 * always retried; writes only if they were certainly not applied.
 */
import type { Bound } from "@quorate/api";
import type { RangeResponse, ResponseHeader } from "@quorate/api/messages";
import type { Timer } from "@quorate/platform";
import { type ClientCall, type Metadata, RpcError, StatusCode } from "@quorate/rpc";
import { ClosedError, type StoreError } from "../errors.ts";
import { type Abortable, listen, stopListening, type WaitLimits } from "./abortable-wait.ts";
import type { Credentials } from "./credentials.ts";
import { withDeniedRequest } from "./denied-keys.ts";
import {
  decodeResponse,
  isBehind,
  isNoLeaderOrLearner,
  kindOf,
  responseSizeError,
  retryDecisionFor,
  toStoreError,
} from "./error-mapping.ts";
import type { Member } from "./member-connection.ts";
import type { Members, Waiter } from "./member-failover.ts";
import { type Method, range } from "./rpc-methods.ts";
import type { BoundedRead } from "./staleness-bounds.ts";

export interface CallLimits extends WaitLimits {
  /** If true, a member without a leader is allowed to serve the call from its local data. */
  readonly isSerializable?: boolean | undefined;
  /** The staleness bound of a Range. Default: none beyond the request's `serializable` flag. */
  readonly bound?: Bound | undefined;
  /**
   * If true, the call is sent even when no member has a leader, because the member's response is more informative than
   * a "no leader" error. This works only if the client accepts leaderless members (the option `takesAny`).
   */
  readonly mayLackLeader?: boolean | undefined;
  /** Called with the member whose response the call is about to return. */
  readonly answeredBy?: ((member: Member) => void) | undefined;
}

/** The parts of a Method that are still needed after the request is encoded. */
type UnaryMethod<Response extends object> = Pick<
  Method<never, Response>,
  "path" | "response" | "decode" | "isWrite" | "isPrompt" | "isLocal"
>;

export class UnaryCall<Response extends object> implements Waiter, Abortable {
  readonly #members: Members;
  readonly #credentials: Credentials;
  readonly #method: UnaryMethod<Response>;
  readonly #message: Uint8Array;
  readonly #limits: CallLimits;
  readonly #resolve: (response: Response) => void;
  readonly #reject: (reason: unknown) => void;
  failFastAtMs = 0;
  /**
   * The state of the staleness check if this call is a Range with a staleness bound; otherwise null. Set it before
   * calling `begin`.
   */
  read: BoundedRead | null = null;
  #deadlineMs = 0;
  #attempt: ClientCall | null = null;
  #member: Member | null = null;
  #metadata: Metadata = [];
  #waitTimer: Timer | null = null;
  #tokensRefused = 0;
  /** The number of members that rejected the call because they have no leader or are learners. */
  #aloneCount = 0;
  /** True if the call has followed the client to another member. It does so once, so that a long read can finish. */
  #hasMoved = false;
  #isOver = false;
  #lastError: RpcError | null = null;

  constructor(
    members: Members,
    credentials: Credentials,
    method: UnaryMethod<Response>,
    message: Uint8Array,
    limits: CallLimits,
    resolve: (response: Response) => void,
    reject: (reason: unknown) => void,
  ) {
    this.#members = members;
    this.#credentials = credentials;
    this.#method = method;
    this.#message = message;
    this.#limits = limits;
    this.#resolve = resolve;
    this.#reject = reject;
  }

  begin(deadlineMs: number): void {
    this.#deadlineMs = deadlineMs;
    const { signal, timeoutMs } = this.#limits;
    const { platform, refusedMs } = this.#members;
    this.failFastAtMs = timeoutMs === undefined ? platform.clock.monotonicMs() + refusedMs : Number.POSITIVE_INFINITY;
    if (signal !== undefined) listen(signal, this);
    this.#next();
  }

  #next(): void {
    if (this.#isOver) return;
    const mayUseFallback = this.#member === null && (this.read ?? this.#limits).isSerializable === true;
    const member = this.#members.current ?? (mayUseFallback ? this.#members.fallback() : null);
    if (member !== null) {
      this.memberFound(member);
      return;
    }
    const { platform, waitMs } = this.#members;
    const { clock, timers } = platform;
    const leftMs = Math.min(this.#deadlineMs - clock.monotonicMs(), waitMs);
    if (leftMs !== Number.POSITIVE_INFINITY) this.#waitTimer = timers.after(Math.max(leftMs, 0), () => this.#late());
    this.#members.need(this);
  }

  get acceptsUnfit(): boolean {
    return (this.read ?? this.#limits).isSerializable === true || this.#method.isLocal === true;
  }

  memberFound(member: Member): void {
    this.#waitTimer?.cancel();
    this.#member = member;
    const credentials = this.#credentials;
    const isLeaderless = this.#limits.mayLackLeader && this.#aloneCount >= this.#members.addressCount;
    const { read } = this;
    const message = read?.messageFor(member, this.#message) ?? this.#message;
    const isAlone = (read ?? this.#limits).isSerializable || this.#method.isLocal || isLeaderless;
    this.#metadata = isAlone ? credentials.withoutLeader : credentials.withLeader;
    const options = {
      metadata: read?.metadataFor(member, this.#metadata) ?? this.#metadata,
      deadlineMs: this.#deadlineMs,
    };
    if (this.#method.isPrompt) member.liveness.promptCount++;

    const isRange = this.#method.path === range.path;
    if (!isAlone && (isRange || this.#method.isPrompt)) this.#members.monitor.requestSent(this);
    if (!isAlone && isRange && !this.#hasMoved) this.#members.followers.add(this);
    this.#attempt = member.rpc.unary(this.#method.path, message, options, this.#answered);
  }

  /** Sends a pending read to the client's new member, unless its response is already arriving. Writes never move. */
  memberChanged(member: Member): void {
    const attempt = this.#attempt;
    if (attempt === null || attempt.headers !== null || member.isSameAs(this.#member!)) return;

    this.#hasMoved = true;
    this.#attempt = null;
    attempt.cancel();
    this.memberFound(member);
  }

  memberRefused(error: StoreError): void {
    this.#fail(error);
  }

  readonly #answered = (error: RpcError | null, response: Uint8Array | null): void => {
    if (this.#method.isPrompt) this.#member!.liveness.promptEnded();
    else this.#members.followers.delete(this);
    this.#members.monitor.requestEnded(this, error?.code === StatusCode.DeadlineExceeded);
    if (this.#attempt === null) return;
    const { headers } = this.#attempt;
    this.#attempt = null;
    if (error !== null) {
      this.#failed(error);
      return;
    }
    const rejection = responseSizeError(response!.length, this.#members);
    if (rejection !== null) {
      // The response is too large, but the call succeeded on the member. The outcome is therefore known, so do not
      // report an "unknown outcome" error, even for a write.
      this.#fail(toStoreError(rejection, this.#member!.endpoint.url, false));
      return;
    }
    const answer = decodeResponse(this.#method, response!);
    if (answer instanceof RpcError) {
      this.#failed(answer);
      return;
    }
    const isWithin = this.read?.judge(this.#member!, answer as RangeResponse, headers) ?? true;
    if (isWithin !== true) return isWithin === false ? this.#next() : this.#failed(isWithin);
    this.#members.saw(this.#member!, (answer as { readonly header?: ResponseHeader }).header?.revision ?? 0);
    stopListening(this.#limits.signal, this);
    this.#limits.answeredBy?.(this.#member!);
    this.#resolve(answer);
  };

  #failed(error: RpcError): void {
    const member = this.#member!;
    if (this.#members.isClosed) {
      const text = "the client was closed before the answer came; a write may have been carried out";
      this.#fail(new ClosedError(this.#method.isWrite && !error.isUnseen ? text : undefined));
      return;
    }
    if (this.read?.shouldRetryLinearizable(error) === true) return this.#next();
    // The call timed out while it waited for a member to catch up. Report the earlier "member is lagging" error, which
    // is more informative than the timeout.
    if (error.code === StatusCode.DeadlineExceeded && isBehind(this.#lastError)) return this.#late();
    const decision = retryDecisionFor(error);
    if (this.#members.takesAny && isNoLeaderOrLearner(error)) {
      const isLast = ++this.#aloneCount >= this.#members.addressCount;
      if (isLast && kindOf(error) === "NotSupportedForLearner") {
        this.#fail(toStoreError(error, member.endpoint.url, false));
        return;
      }
    }
    if (decision.leaves) this.#members.leave(member, error);
    const mayRepeat = decision.isTransient && (!this.#method.isWrite || decision.isNotApplied);
    const needsUser = decision.needsToken && !this.#credentials.canRetryWithNewToken(error, this.#metadata);
    if (decision.needsToken) this.#tokensRefused++;
    const keepsRefusingTokens = decision.needsToken && this.#tokensRefused > TOKEN_RETRIES_MAX;
    // Any number of changes to users may overtake a call, as during `quorate access apply`. They say nothing about its token.
    const isTokenHopeless = keepsRefusingTokens && kindOf(error) !== "AuthOldRevision";
    if (!mayRepeat || needsUser || isTokenHopeless) {
      const failure = toStoreError(error, member.endpoint.url, this.#method.isWrite);
      this.#fail(withDeniedRequest(failure, this.#method, this.#message));
      return;
    }
    this.#lastError = error;
    if (decision.needsToken) this.#members.tokenRefused(this.#metadata);
    const { clock, timers } = this.#members.platform;
    if (clock.monotonicMs() >= this.#deadlineMs) this.#late();
    else if (decision.leaves || (decision.needsToken && !keepsRefusingTokens)) this.#next();
    else this.#waitTimer = timers.after(RETRY_MS, () => this.#next());
  }

  aborted(reason: unknown): void {
    const isTimeout = reason instanceof Error && reason.name === "TimeoutError";
    this.#members.monitor.requestEnded(this, isTimeout);
    this.#fail(reason);
  }

  /** Fails a call that has timed out and was certainly not applied. */
  #late(): void {
    const { current } = this.#members;
    const error = this.#lastError;
    if (current === null || error === null) this.#fail(this.#members.problem(error));
    else this.#fail(toStoreError(error, current.endpoint.url, this.#method.isWrite));
  }

  #fail(reason: unknown): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#waitTimer?.cancel();
    this.#members.withdraw(this);
    stopListening(this.#limits.signal, this);
    const attempt = this.#attempt;
    this.#attempt = null;
    attempt?.cancel();
    this.#reject(reason);
  }
}

/** Returns `method` marked as idempotent, so that it is retried like a read. */
export function repeatable<Request extends object, Response extends object>(
  method: Method<Request, Response>,
): Method<Request, Response> {
  return { ...method, isWrite: false };
}

/** The maximum number of immediate retries with a new auth token. */
const TOKEN_RETRIES_MAX = 5;
/** The delay before a retry on the same member, after a transient rejection. */
const RETRY_MS = 50;
