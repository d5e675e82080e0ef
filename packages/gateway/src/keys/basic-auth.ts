/**
 * Supports HTTP basic auth (curl -u name:password). The services accept only tokens, so this wrapper logs in on the
 * client's behalf:
 *
 *   call ─▶ basic auth? ─── no ──────────────▶ service
 *                 │ yes
 *                 ▼
 *           token is cached ─────────────────▶ service ─▶ token expired, or users changed: log in again, once
 *                 │ no                           ▲
 *                 └─▶ Authenticate (shared by all calls with the same credentials) ─▶ token, cached
 *
 * Tokens are cached by an HMAC of the name and password, so that process memory does not reveal the credentials. The
 * HMAC key is random and never leaves this process. Failed logins are never cached. The number of concurrent password
 * checks is limited, fairly across users and connections, in server/src/auth/passwords.ts.
 */

import { createHmac } from "node:crypto";
import { ERRORS } from "@quorate/api";
import { type Init, type MessageType, type RpcMethod, rpcOf } from "@quorate/api/messages";
import type { Random } from "@quorate/platform";
import type { CallFailure, CallOrigin, RunningCall, Services, StreamReader } from "../context.ts";
import { type Credentials, credentialsOf } from "./key-request.ts";

const TOKENS_MAX = 1024;
const AUTHENTICATE = rpcOf("etcdserverpb.Auth", "Authenticate");
/** Validates a token with an empty transaction, which touches no key and fails if the token is invalid. */
const TRY_TOKEN = rpcOf("etcdserverpb.KV", "Txn");

/** Receives the result of a login. The token is null if authentication is disabled, since services then need none. */
type TokenReader = (failure: CallFailure | null, token: string | null) => void;

interface Login {
  readonly waiting: Set<TokenReader>;
  call: RunningCall | null;
}

export class BasicAuthServices implements Services {
  readonly #services: Services;
  readonly #key: Uint8Array;
  /** The token cache, keyed by the digest of the credentials, in LRU order: the most recently used entry is last. */
  readonly #tokens = new Map<string, string>();
  readonly #running = new Map<string, Login>();

  constructor(services: Services, random: Random) {
    this.#services = services;
    this.#key = Uint8Array.from({ length: 32 }, () => random.below(256));
  }

  unary<Request extends object, Response extends object>(
    origin: CallOrigin,
    method: RpcMethod<Request, Response>,
    request: Init<Request>,
    done: (failure: CallFailure | null, response: Response | null) => void,
  ): RunningCall {
    const credentials = credentialsOf(origin.metadata("authorization") ?? "");
    if (credentials === null) return this.#services.unary(origin, method, request, done);
    const call = new SteppedCall();
    this.#withToken(origin, credentials, call, done, (named, retriesLogin) => {
      call.continueWith(
        this.#services.unary(named, method, request, (failure, response) => {
          if (failure === null || !retriesLogin(failure)) done(failure, response);
        }),
      );
    });
    return call;
  }

  open<Request extends object>(
    origin: CallOrigin,
    path: string,
    type: MessageType<Request>,
    requests: readonly Init<Request>[],
    reader: StreamReader,
  ): RunningCall {
    const credentials = credentialsOf(origin.metadata("authorization") ?? "");
    if (credentials === null) return this.#services.open(origin, path, type, requests, reader);
    const call = new SteppedCall();
    const fail = (failure: CallFailure | null): void => reader.ended(failure);
    // A stream may report an invalid token only after the response has started, so validate the token first.
    this.#withToken(origin, credentials, call, fail, (named, retriesLogin) => {
      call.continueWith(
        this.#services.unary(named, TRY_TOKEN, {}, (failure) => {
          // A learner rejects the empty transaction that validates the token, so do not treat that rejection as a
          // failure. The token is already known to be valid: the only streams that a learner serves here are key
          // listings, and each follows a successful Range call.
          const isTried = failure === null || failure.message === ERRORS.NotSupportedForLearner.message;
          if (isTried) call.continueWith(this.#services.open(named, path, type, requests, reader));
          else if (!retriesLogin(failure)) fail(failure);
        }),
      );
    });
    return call;
  }

  /**
   * Calls `run` with a call origin (the client's identity) that carries an auth token. `run` passes any failure to
   * `retriesLogin`, which returns true if the token was stale; `run` is then called again with a new token. `fail` is
   * called if the login fails.
   */
  #withToken(
    origin: CallOrigin,
    credentials: Credentials,
    call: SteppedCall,
    fail: (failure: CallFailure, nothing: null) => void,
    run: (named: CallOrigin, retriesLogin: (failure: CallFailure) => boolean) => void,
  ): void {
    const digest = this.#digestOf(credentials);
    const logIn = (): void => {
      const running = this.#logIn(digest, credentials, origin, (failure, token) => {
        if (failure !== null) fail(failure, null);
        else run(withToken(origin, token), () => false);
      });
      call.continueWith(running);
    };
    const token = this.#tokens.get(digest);
    if (token === undefined) return logIn();
    this.#remember(digest, token);
    run(withToken(origin, token), (failure) => {
      if (!isStale(failure)) return false;
      if (this.#tokens.get(digest) === token) this.#tokens.delete(digest);
      logIn();
      return true;
    });
  }

  #logIn(digest: string, credentials: Credentials, origin: CallOrigin, done: TokenReader): RunningCall {
    let login = this.#running.get(digest);
    if (login === undefined) {
      login = { waiting: new Set(), call: null };
      this.#running.set(digest, login);
      const { waiting } = login;
      login.call = this.#services.unary(withToken(origin, null), AUTHENTICATE, credentials, (failure, response) => {
        this.#running.delete(digest);
        const isOff = failure?.message === ERRORS.AuthNotEnabled.message;
        if (failure === null) this.#remember(digest, response!.token);
        for (const reader of waiting) reader(isOff ? null : failure, response?.token ?? null);
      });
    }
    const { waiting, call } = login;
    waiting.add(done);
    return {
      abandon: () => {
        waiting.delete(done);
        if (waiting.size > 0 || this.#running.get(digest)?.waiting !== waiting) return;
        this.#running.delete(digest);
        call!.abandon();
      },
      pause: () => {},
      unpause: () => {},
    };
  }

  #remember(digest: string, token: string): void {
    this.#tokens.delete(digest);
    this.#tokens.set(digest, token);
    if (this.#tokens.size <= TOKENS_MAX) return;
    const [oldest] = this.#tokens.keys();
    this.#tokens.delete(oldest!);
  }

  #digestOf({ name, password }: Credentials): string {
    return createHmac("sha256", this.#key)
      .update(JSON.stringify([name, password]))
      .digest("base64");
  }
}

/** One handle for a sequence of calls, such as a login followed by the actual request. */
class SteppedCall implements RunningCall {
  #current: RunningCall | null = null;
  #isAbandoned = false;
  #isPaused = false;

  continueWith(next: RunningCall): void {
    this.#current = next;
    if (this.#isAbandoned) next.abandon();
    else if (this.#isPaused) next.pause();
  }

  abandon(): void {
    this.#isAbandoned = true;
    this.#current?.abandon();
  }

  pause(): void {
    this.#isPaused = true;
    this.#current?.pause();
  }

  unpause(): void {
    this.#isPaused = false;
    this.#current?.unpause();
  }
}

/** Returns a call origin that carries `token` instead of the client's password. */
function withToken(origin: CallOrigin, token: string | null): CallOrigin {
  const { audit, connection, deadlineMs, peerCommonName } = origin;
  const metadata = (name: string): string | undefined => {
    if (name === "authorization") return undefined;
    return name === "token" ? (token ?? undefined) : origin.metadata(name);
  };
  const metadataBytes = (name: string): Uint8Array | undefined => {
    const value = metadata(name);
    return value === undefined ? undefined : Buffer.from(value, "latin1");
  };
  const sendHeader = (name: string, value: string): void => origin.sendHeader?.(name, value);
  return { audit, connection, deadlineMs, peerCommonName, metadata, metadataBytes, sendHeader };
}

/** True if logging in again may fix the failure. etcd's client retries on the same errors. */
function isStale({ message }: CallFailure): boolean {
  return message === ERRORS.InvalidAuthToken.message || message === ERRORS.AuthOldRevision.message;
}
