/**
 * The interface of the three token providers: simple tokens (simple-tokens.ts), signed JWTs (in the server), and none
 * ({@link NoTokens}). The server creates the configured provider, and consults it for every call with a token.
 *
 *   Authenticate ─▶ nonce() ─▶ Raft log ─▶ every member: loggedIn() ─▶ the member the client called: issue() ─▶ client
 *   call with a token ─▶ known() ─▶ Identity, or unknown ─▶ resolve() ─▶ Identity, null or "busy"
 */

/** The authenticated user of a call. */
export interface Identity {
  readonly user: string;
  /**
   * The auth revision at which the user authenticated. Key access is rejected if users or roles have changed since.
   * Null for simple tokens, which always count as current.
   */
  readonly revision: number | null;
}

/** A login whose Raft log entry was applied. */
export interface Login {
  readonly user: string;
  /** The value that {@link Tokens.nonce} returned on the member that proposed the login. */
  readonly nonce: string;
  /** The auth revision at the time of the login. */
  readonly revision: number;
  /**
   * The Raft index just before the login's entry. This index is the same on every member, and etcd includes it in
   * simple tokens.
   */
  readonly index: number;
}

/**
 * The result of a token lookup: null for an invalid token, or "busy" if too many tokens are waiting for their login to
 * be applied.
 */
export type Resolved = Identity | null | "busy";

export interface Tokens {
  /** Returns the value for the `simple_token` field of a login's Raft log entry; "" for providers that need none. */
  nonce(): string;
  /** Called on every member when it applies a login, in log order. */
  loggedIn(login: Login): void;
  /**
   * Issues the token for a login, after {@link loggedIn}. Calls `done` with null on failure, for example without a
   * private key for signing.
   */
  issue(login: Login, done: (token: string | null) => void): void;
  /**
   * Returns the user of a token if it is known without waiting, and extends the token's lifetime. Hot path: called for
   * every call.
   */
  known(token: string): Identity | undefined;
  /**
   * Looks up the user of a token, and calls `done` once. The lookup may have to wait until this member has applied the
   * login. `source` identifies the origin of the lookup, such as a connection. When too many lookups are waiting, the
   * source with the most waiting lookups loses one.
   */
  resolve(token: string, done: (identity: Resolved) => void, source?: unknown): void;
  /** Called for every applied Raft entry, because token lookups may be waiting for that entry. */
  applied(index: number): void;
  /** Revokes all tokens of a user who was deleted or has a new password. */
  dropUser(user: string): void;
  /** Revokes all tokens, because auth was disabled or a snapshot replaced the state. */
  dropAll(): void;
  /** Removes expired tokens. Must be called once a second. */
  expire(): void;
}

/** The token provider for an empty `--auth-token=`: every login fails, and every token is invalid. */
export class NoTokens implements Tokens {
  nonce(): string {
    return "";
  }

  loggedIn(): void {}

  issue(_login: Login, done: (token: string | null) => void): void {
    done(null);
  }

  known(): Identity | undefined {
    return undefined;
  }

  resolve(_token: string, done: (identity: Resolved) => void): void {
    done(null);
  }

  applied(): void {}

  dropUser(): void {}

  dropAll(): void {}

  expire(): void {}
}
