/**
 * Simple tokens: random strings that every member keeps in memory, because every member applies the login.
 *
 *   token      <16 random letters> . <index before the login's entry>      "pKkUBnAhcyoGDQGS.42"
 *
 *   loggedIn ──▶ valid ── known(): its TTL restarts ──▶ valid
 *                  │                     (recorded once a second, so it may live a second longer)
 *                  └── unused for the TTL · user dropped · all dropped · evicted by newer tokens ──▶ invalid
 *
 * A user who logs in repeatedly evicts only that user's least recently used tokens.
 *
 * The member that proposes the login chooses the letters, and the index is the same everywhere, so all members derive
 * the same token. Token use is not replicated. So one member may expire a token while another still accepts it, and a
 * rejected client logs in again. Tokens do not survive a restart.
 *
 * A token may arrive before this member has applied its login. The token's index shows that, and the call waits
 * ({@link WaitingTokens}).
 */
import { type Clock, type Random, UsageTally } from "@quorate/platform";
import type { Identity, Login, Resolved, Tokens } from "./tokens.ts";

const LETTERS = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
const NONCE_LENGTH = 16;

/** The maximum number of stored tokens. Each takes about 300 bytes. */
const TOKENS_MAX = 65_536;
const TOKENS_PER_USER_MAX = 4096;
/**
 * When a limit on the number of tokens is reached, the fraction 1/EVICTED_ONE_IN of the tokens is evicted in one batch.
 * Tokens are evicted in batches because finding the oldest ones requires a full scan.
 */
const EVICTED_ONE_IN = 16;

export interface SimpleTokensOptions {
  readonly clock: Pick<Clock, "monotonicMs">;
  /** The source of the tokens' letters. Must be unpredictable. */
  readonly random: Random;
  /** How long an unused token stays valid. etcd's default is 300,000. */
  readonly ttlMs: number;
  /** The index of the last applied entry; default 0. {@link SimpleTokens.applied} must be called for later entries. */
  readonly appliedIndex?: number;
  /** Overrides the token limits, for tests. */
  readonly tokensMax?: number;
  readonly tokensPerUserMax?: number;
}

interface StoredToken {
  readonly identity: Identity;
  /** True if the token was used since the last call of {@link SimpleTokens.expire}. */
  isInUse: boolean;
  /**
   * The monotonic time of the token's last use. It is only as precise as the interval between two calls of `expire`.
   */
  usedAtMs: number;
}

export class SimpleTokens implements Tokens {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #random: Random;
  readonly #ttlMs: number;
  readonly #tokensMax: number;
  readonly #tokensPerUserMax: number;
  readonly #tokens = new Map<string, StoredToken>();
  /** The number of stored tokens of each user who has any. */
  readonly #countOf = new Map<string, number>();
  readonly #waiting: WaitingTokens;
  /** Caches the last token that {@link known} looked up, because consecutive calls often come from the same client. */
  #lastToken = "";
  #lastStored: StoredToken | undefined = undefined;

  constructor({
    clock,
    random,
    ttlMs,
    appliedIndex = 0,
    tokensMax = TOKENS_MAX,
    tokensPerUserMax = TOKENS_PER_USER_MAX,
  }: SimpleTokensOptions) {
    this.#clock = clock;
    this.#random = random;
    this.#ttlMs = ttlMs;
    this.#tokensMax = tokensMax;
    this.#tokensPerUserMax = tokensPerUserMax;
    this.#waiting = new WaitingTokens(clock, appliedIndex);
  }

  /** The number of stored tokens, including expired tokens until the next {@link expire}. */
  get count(): number {
    return this.#tokens.size;
  }

  nonce(): string {
    let nonce = "";
    for (let i = 0; i < NONCE_LENGTH; i++) nonce += LETTERS[this.#random.below(LETTERS.length)];
    return nonce;
  }

  loggedIn(login: Login): void {
    // A member that is configured for signed tokens (JWT) proposes a login without the random letters (`nonce`). Store
    // no simple token then, because the rest of the token is guessable.
    if (login.nonce === "") return;
    const { user } = login;
    if (this.#tokenCountOf(user) >= this.#tokensPerUserMax) this.#evict(this.#tokensPerUserMax, user);
    if (this.#tokens.size >= this.#tokensMax) this.#evict(this.#tokensMax, null);
    this.#forgetLast();
    this.#tokens.set(textOf(login), {
      identity: { user, revision: null },
      isInUse: false,
      usedAtMs: this.#clock.monotonicMs(),
    });
    this.#countOf.set(user, this.#tokenCountOf(user) + 1);
  }

  issue(login: Login, done: (token: string | null) => void): void {
    const token = textOf(login);
    done(this.#tokens.has(token) ? token : null);
  }

  /**
   * Returns the user of a stored token. Hot path: runs for every RPC, with one lookup and no allocation. Reading the
   * clock would double the cost, so the clock is read only once a second per token.
   */
  known(token: string): Identity | undefined {
    if (token !== this.#lastToken) {
      this.#lastStored = this.#tokens.get(token);
      this.#lastToken = token;
    }
    const stored = this.#lastStored;
    if (stored === undefined) return undefined;
    if (stored.isInUse) return stored.identity;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - stored.usedAtMs > this.#ttlMs) return undefined;
    stored.isInUse = true;
    stored.usedAtMs = nowMs;
    return stored.identity;
  }

  resolve(token: string, done: (identity: Resolved) => void, source?: unknown): void {
    const identity = this.known(token);
    if (identity !== undefined) done(identity);
    else if (this.#tokens.has(token)) done(null);
    else {
      // The index in the token is one less than the Raft index of the login's entry, so wait for that index + 1.
      const ready = (): void => done(this.known(token) ?? null);
      this.#waiting.add(indexOf(token) + 1, source, ready, () => done("busy"));
    }
  }

  applied(index: number): void {
    this.#waiting.applied(index);
  }

  dropUser(user: string): void {
    this.#forgetLast();
    for (const [token, { identity }] of this.#tokens) if (identity.user === user) this.#tokens.delete(token);
    this.#countOf.delete(user);
  }

  dropAll(): void {
    this.#forgetLast();
    this.#tokens.clear();
    this.#countOf.clear();
  }

  expire(): void {
    const nowMs = this.#clock.monotonicMs();
    for (const [token, stored] of this.#tokens) {
      if (stored.isInUse) {
        stored.isInUse = false;
        stored.usedAtMs = nowMs;
      } else if (nowMs - stored.usedAtMs > this.#ttlMs) this.#forget(token, stored);
    }
    this.#waiting.expire();
  }

  /** Evicts the least recently used tokens: those of `user`, or of all users if `user` is null. */
  #evict(capacity: number, user: string | null): void {
    const candidates: [string, StoredToken][] = [];
    for (const each of this.#tokens) if (user === null || each[1].identity.user === user) candidates.push(each);
    const lastUse = (stored: StoredToken): number => (stored.isInUse ? Number.POSITIVE_INFINITY : stored.usedAtMs);
    const usedAtMs = Float64Array.from(candidates, ([, stored]) => lastUse(stored)).sort();
    let left = Math.ceil(capacity / EVICTED_ONE_IN);
    const latestMs = usedAtMs[left - 1]!;
    for (const [token, stored] of candidates) {
      if (lastUse(stored) > latestMs) continue;
      this.#forget(token, stored);
      if (--left === 0) return;
    }
  }

  #tokenCountOf(user: string): number {
    return this.#countOf.get(user) ?? 0;
  }

  #forgetLast(): void {
    this.#lastToken = "";
    this.#lastStored = undefined;
  }

  #forget(token: string, { identity: { user } }: StoredToken): void {
    this.#forgetLast();
    this.#tokens.delete(token);
    const left = this.#tokenCountOf(user) - 1;
    if (left === 0) this.#countOf.delete(user);
    else this.#countOf.set(user, left);
  }
}

function textOf(login: Login): string {
  return `${login.nonce}.${login.index}`;
}

/** Returns the Raft index contained in a token; NaN if the string is not a well-formed token. */
function indexOf(token: string): number {
  const match = /^[a-zA-Z]{16}\.(\d{1,16})$/.exec(token);
  return match === null ? Number.NaN : Number(match[1]);
}

/**
 * How long a call waits for this member to apply the login that issued the call's token. A follower that lags by more
 * than this cannot serve its clients anyway.
 */
const WAIT_MS = 5000;
/**
 * A call does not wait if its token's Raft index is more than this many entries ahead of the applied index, because the
 * login could not be applied in time.
 */
const AHEAD_MAX = 2_000_000;
const WAITING_MAX = 1024;

interface Waiting {
  readonly index: number;
  readonly untilMs: number;
  /** The connection on which the call arrived. */
  readonly source: unknown;
  readonly ready: () => void;
  readonly rejected: () => void;
}

/**
 * Holds back calls whose token comes from a login that this member has not applied yet. Such calls occur because a
 * client can reach a follower before the login's Raft log entry does.
 *
 * Anyone can forge a token with a future Raft index. So there are limits on the number of waiting calls, on the waiting
 * time, and on how far ahead the index may be. When too many calls wait, the oldest call of the connection with the
 * most waiting calls is rejected. That call hardly ever has a real token, because a real login is applied within
 * moments.
 */
class WaitingTokens {
  readonly #clock: Pick<Clock, "monotonicMs">;
  #appliedIndex: number;
  /** The waiting calls in arrival order, which is also the order of their deadlines. */
  #waiting: Waiting[] = [];
  readonly #sources = new UsageTally();
  /** The lowest Raft index that a call waits for, so that applying an earlier entry costs only one comparison. */
  #leastIndex: number = Number.POSITIVE_INFINITY;

  constructor(clock: Pick<Clock, "monotonicMs">, appliedIndex: number) {
    this.#clock = clock;
    this.#appliedIndex = appliedIndex;
  }

  /**
   * Calls `ready` once: when the entry at `index` is applied, when the wait times out, or immediately if the entry is
   * already applied or too far ahead. Calls `rejected` instead if the call is evicted.
   */
  add(index: number, source: unknown, ready: () => void, rejected: () => void): void {
    const isAhead = index > this.#appliedIndex && index <= this.#appliedIndex + AHEAD_MAX;
    if (!isAhead) return ready();
    this.#waiting.push({ index, untilMs: this.#clock.monotonicMs() + WAIT_MS, source, ready, rejected });
    this.#sources.change(source, 1);
    this.#leastIndex = Math.min(this.#leastIndex, index);
    if (this.#waiting.length > WAITING_MAX) this.#evict();
  }

  #evict(): void {
    const heaviest = this.#sources.heaviestHolder();
    const index = this.#waiting.findIndex(({ source }) => source === heaviest);
    const [longest] = this.#waiting.splice(index, 1);
    this.#sources.change(heaviest, -1);
    longest!.rejected();
  }

  /** Releases the calls that wait for this index. Hot path: called for every applied entry. */
  applied(index: number): void {
    this.#appliedIndex = index;
    if (index >= this.#leastIndex) this.#release((each) => each.index <= index);
  }

  expire(): void {
    const [first] = this.#waiting;
    if (first === undefined) return;
    const nowMs = this.#clock.monotonicMs();
    if (first.untilMs <= nowMs) this.#release((each) => each.untilMs <= nowMs);
  }

  /** Calls `ready` for all waiting calls that `isOver` selects. The callbacks may call `add` re-entrantly. */
  #release(isOver: (waiting: Waiting) => boolean): void {
    const over: Waiting[] = [];
    const rest: Waiting[] = [];
    let leastIndex = Number.POSITIVE_INFINITY;
    for (const each of this.#waiting) {
      if (isOver(each)) {
        over.push(each);
        this.#sources.change(each.source, -1);
      } else {
        rest.push(each);
        leastIndex = Math.min(leastIndex, each.index);
      }
    }
    this.#waiting = rest;
    this.#leastIndex = leastIndex;
    for (const { ready } of over) ready();
  }
}
