/**
 * The user that a client acts as. A token is asked for before the first call, and again when a member no longer accepts it: simple
 * tokens expire, a token is void when users or roles have changed, and authentication may be turned on at any time.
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

/** A token that was issued elsewhere, such as a signed one, in a user's place. No member can give another for it. */
export interface IssuedToken {
  readonly token: string;
}

export class Credentials {
  /** What every call sends: the token, if there is one, and that the member must have a leader. */
  withLeader: Metadata = HAS_LEADER;
  /** What calls send that a member without a leader may answer. */
  withoutLeader: Metadata = [];
  readonly #platform: ClientPlatform;
  readonly #user: User | IssuedToken | null;
  #isStale = true;

  constructor(platform: ClientPlatform, user: User | IssuedToken | null) {
    this.#platform = platform;
    this.#user = user;
  }

  /** Gets a token from `member`, unless there is one that no member has refused. Rejects with RpcError. */
  async prepare(member: Member): Promise<void> {
    if (!this.#isStale) return;
    const user = this.#user;
    const token = user === null ? "" : "token" in user ? user.token : await this.#logIn(member, user);
    // Another member may have been faster.
    if (this.#isStale) this.#setToken(token);
  }

  /** Asks `member` what the client itself wants to know, with another token if this one is refused. Rejects with RpcError. */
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
        // Members forget tokens when they restart, and those that are not used with them.
        const rejection = error as RpcError;
        if (!isFirst || !retryDecisionFor(rejection).needsToken || !this.canRetryWithNewToken(rejection, withLeader))
          throw rejection;
        this.refused(withLeader);
      }
    }
  }

  /** Whether a call that ended with `error` may be accepted with another token than that of `metadata`. */
  canRetryWithNewToken(error: RpcError, metadata: Metadata): boolean {
    if (this.#user !== null && "token" in this.#user) return false;
    const kind = kindOf(error);
    // A user known by its certificate has no token. The call was overtaken by a change of users, and has to be made again.
    if (this.#user === null) return kind === "AuthOldRevision";
    // Authentication was turned on after this client had connected.
    return kind !== "UserEmpty" || !metadata.some(([name]) => name === "token");
  }

  /** The token of `metadata` was refused. False if another has taken its place. */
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
      // A cluster without authentication accepts everybody.
      if (kindOf(error as RpcError) === "AuthNotEnabled") return "";
      throw error;
    }
  }

  #setToken(token: string): void {
    this.#isStale = false;
    // New objects each time: `refused` tells by them which token a call had.
    this.withoutLeader = token === "" ? [] : [["token", token]];
    this.withLeader = [...HAS_LEADER, ...this.withoutLeader];
  }
}

/** Whether the cluster has refused the user, so that no other member and no later time will help. */
export function isLoginRefused(error: Error): boolean {
  const kind = kindOf(error as RpcError);
  return kind === "AuthFailed" || kind === "NoPasswordUser" || (error as RpcError).code === StatusCode.Unauthenticated;
}
