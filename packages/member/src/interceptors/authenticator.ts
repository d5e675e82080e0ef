/**
 * Authenticates calls as etcd does: by the token in the metadata `token` or else `authorization`, and without a token,
 * if so configured, by the CommonName of the client certificate. Calls from a JSON gateway carry the gateway's own
 * certificate, which must not be taken as the user's.
 *
 *   token? ── yes ─▶ known to Tokens? ── yes ─▶ identity
 *     │ no                └ no: resolved asynchronously ─▶ identity, "stranger" (invalid), or too many pending tokens
 *     └─▶ certificate auth applies? ── yes ─▶ identity of the CommonName
 *           └ no ─▶ the user of --anonymous-reader for a read below /kv/, else "nobody" (anonymous)
 *
 * A stream can outlive its token: see {@link StreamCaller}.
 */

import type { ErrorKind } from "@quorate/api";
import { Access, type Identity, type Resolved } from "@quorate/auth";
import type { ServerCall } from "@quorate/rpc";
import type { MemberView } from "../member-view.ts";
import { checkRange } from "../state-machine/key-permissions.ts";
import { type Caller, callerOf, hasInvalidToken, rememberCaller } from "./caller-identity.ts";

const TOKEN = "token";
const AUTHORIZATION = "authorization";
const BEARER = "Bearer ";
const FROM_GATEWAY = "grpcgateway-accept";

export class Authenticator {
  readonly #member: MemberView;

  constructor(member: MemberView) {
    this.#member = member;
  }

  /**
   * Identifies the caller synchronously and stores the identity on the call. Returns false if the token needs an
   * asynchronous lookup with {@link resolve}. Does nothing while auth is off. Hot path.
   */
  identify(call: ServerCall): boolean {
    if (!this.#member.state.auth.isEnabled) return true;
    const token = tokenOf(call);
    if (token === null) {
      rememberCaller(call, this.#withoutToken(call));
      return true;
    }
    const identity = this.#member.options.tokens.known(token);
    if (identity === undefined) return false;
    rememberCaller(call, identity);
    return true;
  }

  /**
   * Identifies the caller, possibly asynchronously, stores the identity on the call, and calls `done` once.
   * `isIdentified` is false if the call has ended or too many tokens are pending. Flushes the responses that `done`
   * writes.
   */
  resolve(call: ServerCall, done: (isIdentified: boolean) => void): void {
    const finish = (caller: Caller | "busy"): void => {
      const isIdentified = call.isOpen && caller !== "busy";
      if (isIdentified) rememberCaller(call, caller);
      done(isIdentified);
      this.#member.flush();
    };
    const token = tokenOf(call);
    if (token === null) finish(this.#withoutToken(call));
    else this.#member.options.tokens.resolve(token, (identity) => finish(identity ?? "stranger"), call.connection);
  }

  /** Looks up the user of a token. Calls `done` with null if the token is invalid. */
  ofToken(token: string, done: (identity: Resolved) => void): void {
    this.#member.options.tokens.resolve(withoutBearer(token), done);
  }

  #withoutToken(call: ServerCall): Caller {
    const isNamed = this.#member.options.trustsCertificateNames && call.metadata(FROM_GATEWAY) === undefined;
    const user = (isNamed ? call.peerCommonName : null) ?? call.assumedUser;
    return user === undefined ? "nobody" : { user, revision: null };
  }
}

/** Returns the token as the client sent it, for forwarding to another member; null if there is none. */
export function presentedToken(call: ServerCall): string | null {
  return call.metadata(TOKEN) ?? call.metadata(AUTHORIZATION) ?? null;
}

function tokenOf(call: ServerCall): string | null {
  const presented = presentedToken(call);
  return presented === null ? null : withoutBearer(presented);
}

function withoutBearer(token: string): string {
  return token.startsWith(BEARER) ? token.slice(BEARER.length) : token;
}

/**
 * The gRPC metadata key with which a client asks the server to fail its stream when the user loses permission to read
 * the requested keys.
 */
export const REQUIRE_PERMISSIONS = "hasrights";

export function requiresPermissions(call: ServerCall): boolean {
  return call.metadata(REQUIRE_PERMISSIONS) === "true";
}

/**
 * The caller of a long-lived stream. A token proves the caller's identity when the stream starts, and may expire while
 * the stream continues. The identity stays valid until an event that would have revoked the token: the user is deleted,
 * or the password changes.
 *
 * A stream opened while auth was off has never authenticated. Once auth is on, only a client certificate can identify
 * its caller.
 */
export class StreamCaller {
  readonly #member: MemberView;
  readonly #call: ServerCall;
  /**
   * The caller's identity; null until the caller is identified. It omits the auth revision that a signed token carries,
   * because otherwise any change to users or roles would fail the stream.
   */
  #identity: Identity | null = null;
  /** The user's password hash at the time of login; null if the caller did not authenticate with a password. */
  #passwordHash: Uint8Array | null = null;
  /** The auth revision at which a signed token was issued, which a lagging member has yet to reach; otherwise 0. */
  #loginRevision = 0;

  /** Must be called right after the caller was authenticated and authorized. */
  constructor(member: MemberView, call: ServerCall) {
    this.#member = member;
    this.#call = call;
    this.#remember();
  }

  /** Returns an error if the caller's identity is no longer valid, and null otherwise. */
  refusal(): ErrorKind | null {
    const { auth } = this.#member.state;
    if (!auth.isEnabled) return null;
    if (this.#identity === null) {
      if (!new Authenticator(this.#member).identify(this.#call) || hasInvalidToken(this.#call))
        return "InvalidAuthToken";
      this.#remember();
      return this.#identity === null ? "UserEmpty" : null;
    }
    if (this.#passwordHash === null) return null;

    const hash = auth.passwordHashOf(this.#identity.user);
    const precedesLogin = auth.revision <= this.#loginRevision;
    if (precedesLogin && hash !== null) this.#passwordHash = hash;
    return hash !== null && Buffer.compare(hash, this.#passwordHash) === 0 ? null : "InvalidAuthToken";
  }

  /**
   * Returns an error if the caller lacks permission to read these keys, and null otherwise. Call {@link refusal} first.
   */
  refusalOf(key: Uint8Array, rangeEnd: Uint8Array): ErrorKind | null {
    if (this.#member.userLimits.isBarred({ state: this.#identity })) return "PermissionDenied";
    return checkRange(this.#member.state.auth, this.#identity, Access.Read, key, rangeEnd);
  }

  #remember(): void {
    const { auth } = this.#member.state;
    const caller = auth.isEnabled ? callerOf(this.#call) : null;
    if (caller === null) return;
    this.#identity = { user: caller.user, revision: null };
    this.#loginRevision = caller.revision ?? 0;
    if (presentedToken(this.#call) !== null) this.#passwordHash = auth.passwordHashOf(caller.user);
  }
}
