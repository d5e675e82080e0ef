/**
 * Authenticates each call while auth is on, and checks that the user may call the method. The required permission comes
 * from the method table (`permission` in packages/api/src/methods.ts); a method without a row cannot be served. Only
 * the method knows which keys a request touches, so key-based methods admit every user here, and the method or the
 * applier checks each key (state-machine/key-permissions.ts).
 *
 *   unary, server stream   call ─▶ caller known? ─┬─ yes ─▶ within the user's limit? ─▶ allowed? ─▶ the method
 *                                                 └─ no: a copy of the request waits until the token is resolved
 *   stream                 each message ─▶ authenticate ─▶ the method ({@link AuthenticatedStream})
 *
 * A call fails with "too many requests" if the {@link RequestBuffer} is full, or if too many tokens are being resolved.
 *
 * The token is checked on every request, so it stops working as soon as it expires or is revoked. While auth is off,
 * all this costs one comparison.
 */

import { AlarmAction, type ErrorKind, METHODS_BY_PATH, type PermissionClass } from "@quorate/api";
import { AlarmRequest } from "@quorate/api/messages";
import { assert } from "@quorate/platform";
import type { Method, ServerCall, StreamHandler } from "@quorate/rpc";
import type { MemberView } from "../member-view.ts";
import { abortWith, failThrown, failWith } from "../responses/respond.ts";
import { Authenticator } from "./authenticator.ts";
import { callerOf, hasInvalidToken } from "./caller-identity.ts";
import { type BufferedCall, RequestBuffer } from "./request-buffer.ts";
import type { Handler } from "./unary-method.ts";

/** The methods that a user who is suspended or does not exist may not call, besides those that need root or to observe. */
const NEEDING_USER: ReadonlySet<PermissionClass> = new Set(["user", "keys", "leaseKeysRead", "leaseKeysWrite"]);

export class AuthInterceptor {
  readonly #member: MemberView;
  readonly #authenticator: Authenticator;
  readonly #buffer = new RequestBuffer();

  constructor(member: MemberView) {
    this.#member = member;
    this.#authenticator = new Authenticator(member);
  }

  /** Wraps the auth check around a method. */
  guard(path: string, method: Method): Method {
    const row = METHODS_BY_PATH.get(path);
    assert(row !== undefined, "every served method has a row with its required permission");
    const { permission } = row;
    if (permission === "none" || permission === "byParts") return method;
    if (method.kind === "stream") {
      return {
        kind: "stream",
        open: (call) => new AuthenticatedStream(this.#authenticator, this.#buffer, method.open(call)),
      };
    }
    const needsUser = NEEDING_USER.has(permission);
    const admit: typeof method.handle = (call, buffer, start, end) => {
      if (!this.#member.userLimits.admitsRequest(call, needsUser)) return;

      let rejection: ErrorKind | null;
      try {
        rejection = this.#refusal(permission, call, buffer, start, end);
      } catch (error) {
        failThrown(call, error);
        return;
      }
      if (rejection === null) method.handle(call, buffer, start, end);
      else failWith(call, rejection);
    };
    return {
      kind: method.kind,
      handle: (call, buffer, start, end) => {
        if (!this.#member.state.auth.isEnabled) method.handle(call, buffer, start, end);
        else if (this.#authenticator.identify(call)) admit(call, buffer, start, end);
        else this.#admitLater(admit, call, buffer.subarray(start, end));
      },
    };
  }

  /** Buffers a copy of the request until the caller's token is resolved. */
  #admitLater(admit: Handler["handle"], call: ServerCall, request: Uint8Array): void {
    const buffered = this.#buffer.open(call);
    if (!buffered.add(request, 0, request.length)) {
      buffered.take();
      failWith(call, "TooManyRequests");
      return;
    }
    this.#authenticator.resolve(call, (isIdentified) => {
      const [copy] = buffered.take();
      if (isIdentified) admit(call, copy!, 0, copy!.length);
      else failWith(call, "TooManyRequests");
    });
  }

  /** Returns the auth error for the call, or null if the caller may call the method. */
  #refusal(
    permission: PermissionClass,
    call: ServerCall,
    buffer: Uint8Array,
    start: number,
    end: number,
  ): ErrorKind | null {
    if (hasInvalidToken(call)) return "InvalidAuthToken";
    const caller = callerOf(call);
    switch (permission) {
      case "none":
      case "byParts":
      case "validIfAny":
      // Admit the call here. The permission is checked when the entry is applied, because it depends on the user or
      // role named in the request.
      case "rootOrSelf":
        return null;
      case "keys":
        // Reject an anonymous caller unless the transaction is empty (zero bytes), because an empty transaction touches
        // no key.
        return caller === null && end > start ? "UserEmpty" : null;
      case "identity":
      case "user":
      case "leaseKeysRead":
      case "leaseKeysWrite":
        return caller === null ? "UserEmpty" : null;
      case "rootUnlessGet": {
        const isGet = AlarmRequest.decodeRequest(buffer, start, end).action === AlarmAction.GET;
        if (isGet) return caller === null ? "UserEmpty" : null;
        return this.#member.state.auth.authorizeAdmin(caller);
      }
      case "observe":
        return this.#member.state.auth.authorizeObserving(caller);
      case "root":
        return this.#member.state.auth.authorizeAdmin(caller);
      default:
        return permission satisfies never;
    }
  }
}

/** A stream handler that ignores any further messages on a rejected stream. */
export const REJECTED_STREAM: StreamHandler = { message: () => {}, halfClosed: () => {} };

/**
 * Authenticates every message of a stream before the method sees it, so that token expiry takes effect mid-stream.
 * While a token is being resolved, a copy of the message is buffered and the stream is paused.
 *
 * Messages with an invalid token are passed on too: the method checks `hasInvalidToken` and rejects them in its own
 * way.
 */
class AuthenticatedStream implements StreamHandler {
  readonly #authenticator: Authenticator;
  readonly #buffer: RequestBuffer;
  readonly #inner: StreamHandler;
  /**
   * The message that waits while the stream's auth token is being looked up, followed by any messages that an earlier
   * interceptor had already received. Null if no message is waiting.
   */
  #waiting: BufferedCall | null = null;
  /**
   * True while delivering the messages that had to wait for the auth token's lookup. Those messages reuse the lookup's
   * result, because all messages of a stream have the same token.
   */
  #isResuming = false;

  constructor(authenticator: Authenticator, requestBuffer: RequestBuffer, inner: StreamHandler) {
    this.#authenticator = authenticator;
    this.#buffer = requestBuffer;
    this.#inner = inner;
  }

  message(call: ServerCall, buffer: Uint8Array, start: number, end: number): void {
    if (this.#waiting === null && (this.#isResuming || this.#authenticator.identify(call))) {
      return this.#inner.message(call, buffer, start, end);
    }
    const isFirst = this.#waiting === null;
    this.#waiting ??= this.#buffer.open(call);
    if (!this.#waiting.add(buffer, start, end)) return abortWith(call, "TooManyRequests");
    if (!isFirst) return;
    call.pauseMessages();
    this.#authenticator.resolve(call, (isIdentified) => this.#resume(call, isIdentified));
  }

  halfClosed(call: ServerCall): void {
    this.#inner.halfClosed(call);
  }

  #resume(call: ServerCall, isIdentified: boolean): void {
    const messages = this.#waiting!.take();
    this.#waiting = null;
    if (!isIdentified) return abortWith(call, "TooManyRequests");
    for (const message of messages) if (call.isOpen) this.#inner.message(call, message, 0, message.length);
    this.#isResuming = true;
    call.resumeMessages();
    this.#isResuming = false;
  }
}
