/**
 * Finds out which user makes a call, as etcd does: by the token in the metadata `token` or else `authorization`, and without a
 * token, if so configured, by the CommonName of the connection's certificate. Calls from a JSON gateway come with the certificate
 * of the gateway itself, which must not count as the user's.
 *
 *   token? ── yes ─▶ known to Tokens? ── yes ─▶ identity
 *     │ no                └ no: resolved later ─▶ identity, "stranger", or too many tokens are being resolved
 *     └─▶ does the certificate count? ── yes ─▶ identity of its CommonName
 *           └ no ─▶ the user of --anonymous-reader for a read below /kv/, else "nobody"
 *
 * A stream's caller has to be known for longer than its token lasts: {@link StreamCaller}.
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
  readonly #member: Pick<MemberView, "flush" | "options" | "state">;

  constructor(member: Pick<MemberView, "flush" | "options" | "state">) {
    this.#member = member;
  }

  /**
   * Finds out the caller and keeps it with the call. Returns false if that takes a while: then call {@link resolve}. While auth
   * is off there is nothing to find out. Hot.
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
   * Finds out the caller, which may take a while, keeps it with the call, and calls `done` once. `isIdentified` is false if the
   * call has ended or too many tokens are being resolved. Sends the answers that `done` gives.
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

  /** Finds out whose token this is. Calls back with null for an invalid one. */
  ofToken(token: string, done: (identity: Resolved) => void): void {
    this.#member.options.tokens.resolve(withoutBearer(token), done);
  }

  #withoutToken(call: ServerCall): Caller {
    const isNamed = this.#member.options.trustsCertificateNames && call.metadata(FROM_GATEWAY) === undefined;
    const user = (isNamed ? call.peerCommonName : null) ?? call.assumedUser;
    return user === undefined ? "nobody" : { user, revision: null };
  }
}

/** The token as the client sent it, to be passed on to another member; null if there is none. */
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

/** Metadata by which a call asks to be ended when its caller may no longer see what it has asked for. */
export const REQUIRE_PERMISSIONS = "hasrights";

export function requiresPermissions(call: ServerCall): boolean {
  return call.metadata(REQUIRE_PERMISSIONS) === "true";
}

/**
 * The caller of a stream, for as long as the stream lasts. A token proves who calls when a call begins, and may expire while the
 * stream goes on. What ends it is what would have ended the token: the user is deleted, or has another password.
 *
 * A stream that was opened while authentication was off has shown nobody's password. Once it is on, only a certificate can say
 * who the caller is.
 */
export class StreamCaller {
  readonly #member: Pick<MemberView, "flush" | "options" | "state">;
  readonly #call: ServerCall;
  /** Without the auth revision of a signed token, which would let every change end the stream. Null until it is known. */
  #identity: Identity | null = null;
  /** The hash of the password with which the user had logged in; null if the user has shown none. */
  #passwordHash: Uint8Array | null = null;

  /** Call while the gate's word on the caller is fresh, and the caller was found to have the rights. */
  constructor(member: Pick<MemberView, "flush" | "options" | "state">, call: ServerCall) {
    this.#member = member;
    this.#call = call;
    this.#remember();
  }

  /** Why the caller does not count any more; null if it does. */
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
    return hash !== null && Buffer.compare(hash, this.#passwordHash) === 0 ? null : "InvalidAuthToken";
  }

  /** Why the caller may not read these keys; null if it may. Ask {@link refusal} before. */
  refusalOf(key: Uint8Array, rangeEnd: Uint8Array): ErrorKind | null {
    return checkRange(this.#member.state.auth, this.#identity, Access.Read, key, rangeEnd);
  }

  #remember(): void {
    const { auth } = this.#member.state;
    const caller = auth.isEnabled ? callerOf(this.#call) : null;
    if (caller === null) return;
    this.#identity = { user: caller.user, revision: null };
    if (presentedToken(this.#call) !== null) this.#passwordHash = auth.passwordHashOf(caller.user);
  }
}
