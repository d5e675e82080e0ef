/**
 * The client's user and auth token. The client authenticates before the first call, and again when a member rejects the
 * token: simple tokens expire, changes to users or roles invalidate tokens, and authentication may be enabled at any
 * time.
 */
import type { Init } from "@quorate/api/messages";
import { type Metadata, type RpcError, StatusCode } from "@quorate/rpc";
import type { ClientPlatform } from "./client-platform.ts";
import { kindOf, retryDecisionFor } from "./error-mapping.ts";
import { HAS_LEADER, type Member, READINESS_TIMEOUT_MS } from "./member-connection.ts";
import { authenticate, type Method } from "./rpc-methods.ts";

export interface User {
  readonly name: string;
  readonly password: string;
}

/** An externally issued token, such as a JWT, used instead of a password. It cannot be renewed. */
export interface IssuedToken {
  readonly token: string;
}

export class Credentials {
  /**
   * The gRPC metadata for most calls: the auth token, if any, and the header that requires the member to have a leader.
   */
  withLeader: Metadata = HAS_LEADER;
  /** The gRPC metadata for calls that a member is allowed to serve even while it has no leader. */
  withoutLeader: Metadata = [];
  readonly #platform: ClientPlatform;
  readonly #user: User | IssuedToken | null;
  #isStale = true;

  constructor(platform: ClientPlatform, user: User | IssuedToken | null) {
    this.#platform = platform;
    this.#user = user;
  }

  /** Authenticates with `member`, unless the current token is still valid. Rejects with RpcError. */
  async prepare(member: Member): Promise<void> {
    if (!this.#isStale) return;
    const user = this.#user;
    const token = user === null ? "" : "token" in user ? user.token : await this.#logIn(member, user);
    // Store the new token only if it is still needed: a concurrent login on another member may have finished first.
    if (this.#isStale) this.#setToken(token);
  }

  /**
   * Makes one of the client's internal calls on `member`, retrying once with a new token if necessary. Rejects with
   * RpcError.
   */
  async ask<Request extends object, Response extends object>(
    member: Member,
    method: Method<Request, Response>,
    request: Init<Request>,
  ): Promise<Response> {
    for (let isFirst = true; ; isFirst = false) {
      await this.prepare(member);
      const { withLeader } = this;
      try {
        const deadlineMs = this.#platform.clock.monotonicMs() + READINESS_TIMEOUT_MS;
        return await member.ask(method, request, { metadata: withLeader, deadlineMs });
      } catch (error) {
        // If the member rejected the auth token, a new token may fix the call. Members forget simple tokens when they
        // restart, and expire tokens that they have not seen in use.
        const rejection = error as RpcError;
        if (!isFirst || !retryDecisionFor(rejection).needsToken || !this.canRetryWithNewToken(rejection, withLeader))
          throw rejection;
        this.refused(withLeader);
      }
    }
  }

  /** True if a call that failed with `error` may succeed with a token other than the one in `metadata`. */
  canRetryWithNewToken(error: RpcError, metadata: Metadata): boolean {
    if (this.#user !== null && "token" in this.#user) return false;
    const kind = kindOf(error);
    // A user authenticated by certificate has no token. AuthOldRevision means that the call raced with an auth change,
    // and must be retried.
    if (this.#user === null) return kind === "AuthOldRevision";
    // UserEmpty for a call without a token means that authentication was enabled after this client connected.
    return kind !== "UserEmpty" || !metadata.some(([name]) => name === "token");
  }

  /** Marks the token in `metadata` as rejected. Returns false if it has already been replaced. */
  refused(metadata: Metadata): boolean {
    if (metadata !== this.withLeader && metadata !== this.withoutLeader) return false;
    this.#isStale = true;
    return true;
  }

  async #logIn(member: Member, { name, password }: User): Promise<string> {
    const deadlineMs = this.#platform.clock.monotonicMs() + READINESS_TIMEOUT_MS;
    try {
      return (await member.ask(authenticate, { name, password }, { metadata: HAS_LEADER, deadlineMs })).token;
    } catch (error) {
      // Authentication is disabled, so no token is needed.
      if (kindOf(error as RpcError) === "AuthNotEnabled") return "";
      throw error;
    }
  }

  #setToken(token: string): void {
    this.#isStale = false;
    // Always create new metadata arrays. The method `refused` compares the arrays by identity to tell which token a
    // call used.
    this.withoutLeader = token === "" ? [] : [["token", token]];
    this.withLeader = [...HAS_LEADER, ...this.withoutLeader];
  }
}

/** True if the cluster rejected the credentials, so that neither failover nor retrying will help. */
export function isLoginRefused(error: Error): boolean {
  const kind = kindOf(error as RpcError);
  return kind === "AuthFailed" || kind === "NoPasswordUser" || (error as RpcError).code === StatusCode.Unauthenticated;
}
