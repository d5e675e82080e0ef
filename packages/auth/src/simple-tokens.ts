/**
 * Simple tokens: random texts that every member remembers, because it has applied the log-in.
 *
 *   token      <16 random letters> . <index before the entry of the log-in>      "pKkUBnAhcyoGDQGS.42"
 *
 *   loggedIn ──▶ valid ── known(): its TTL begins anew ──▶ valid
 *                  │                     (noted once a second, so it may live a second longer)
 *                  └── unused for the TTL · user dropped · all dropped · replaced by newer ones ──▶ invalid
 *
 * A user who logs in again and again loses the tokens that were unused the longest, and other users lose none.
 *
 * The member that proposes the log-in chooses the letters, and the index is the same everywhere, so all members know the same
 * token. Only the member where it was used knows of that. Another member may therefore forget the token while the first still
 * accepts it, and a client that is refused logs in again. Nothing is kept over a restart.
 *
 * A token may be used here before its log-in was applied. Its index shows that, and the call waits ({@link WaitingTokens}).
 */
import { type Clock, type Random, UsageTally } from "@quorate/platform";
import type { Identity, Login, Resolved, Tokens } from "./tokens.ts";

const LETTERS = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
const NONCE_LENGTH = 16;

/** The most tokens that are kept; each takes about 300 bytes. */
const TOKENS_MAX = 65_536;
const TOKENS_PER_USER_MAX = 4096;
/** When there is no room left, one in so many tokens is dropped at once, since finding the oldest takes a pass over all. */
const EVICTED_ONE_IN = 16;

export interface SimpleTokensOptions {
  readonly clock: Pick<Clock, "monotonicMs">;
  /** Must not be guessable. */
  readonly random: Random;
  /** How long a token lives without being used; etcd's default is 300,000. */
  readonly ttlMs: number;
  /** The index of the last applied entry; default 0. {@link SimpleTokens.applied} must be called for later ones. */
  readonly appliedIndex?: number;
  /** For tests. */
  readonly tokensMax?: number;
  readonly tokensPerUserMax?: number;
}

interface StoredToken {
  readonly identity: Identity;
  /** Whether the token was used since {@link SimpleTokens.expire} was last called. */
  isInUse: boolean;
  /** The clock's time of its last use before that, or of its first use since. */
  usedAtMs: number;
}

export class SimpleTokens implements Tokens {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #random: Random;
  readonly #ttlMs: number;
  readonly #tokensMax: number;
  readonly #tokensPerUserMax: number;
  readonly #tokens = new Map<string, StoredToken>();
  /** How many are held of a user, if any. */
  readonly #countOf = new Map<string, number>();
  readonly #waiting: WaitingTokens;
  /** The last token that {@link known} has looked up, because a client's calls often come in a row. */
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

  /** How many tokens are remembered, expired ones included until {@link expire}. */
  get count(): number {
    return this.#tokens.size;
  }

  nonce(): string {
    let nonce = "";
    for (let i = 0; i < NONCE_LENGTH; i++) nonce += LETTERS[this.#random.below(LETTERS.length)];
    return nonce;
  }

  loggedIn(login: Login): void {
    // A member that is configured to sign tokens sends no letters, and anybody could guess the rest of the token.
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
   * Hot: called for every call. One look-up and no allocation. Reading the clock would double the time, so it is read once a
   * second.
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
      // The log-in is the entry after the one the token names.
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

  /** Drops the tokens that were not used for the longest time: those of `user`, or of all users if that is null. */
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

/** The index in a token's text; NaN if the text is not that of a token. */
function indexOf(token: string): number {
  const match = /^[a-zA-Z]{16}\.(\d{1,16})$/.exec(token);
  return match === null ? Number.NaN : Number(match[1]);
}

/** A follower that is further behind cannot serve its clients anyway. */
const WAIT_MS = 5000;
/** An entry that is further ahead could not be applied in that time. */
const AHEAD_MAX = 2_000_000;
const WAITING_MAX = 1024;

interface Waiting {
  readonly index: number;
  readonly untilMs: number;
  /** The connection that the call came by. */
  readonly source: unknown;
  readonly ready: () => void;
  readonly rejected: () => void;
}

/**
 * Calls whose token belongs to a log-in that this member has not applied yet: a client may reach a follower sooner than the
 * log does. They wait until the entry is applied. Anybody can make up a token that seems to be of a future entry, so only so
 * many calls wait, not for long, and not for an entry that is far away. When too many wait, the connection with the most gives up
 * the call that has waited longest. A real log-in arrives within moments, so that is hardly ever one with a real token.
 */
class WaitingTokens {
  readonly #clock: Pick<Clock, "monotonicMs">;
  #appliedIndex: number;
  /** In the order they came, which is also the order in which their time ends. */
  #waiting: Waiting[] = [];
  readonly #sources = new UsageTally();
  /** The lowest index that a call waits for, so that other entries cost one comparison. */
  #leastIndex: number = Number.POSITIVE_INFINITY;

  constructor(clock: Pick<Clock, "monotonicMs">, appliedIndex: number) {
    this.#clock = clock;
    this.#appliedIndex = appliedIndex;
  }

  /**
   * Calls `ready` once: when the entry of this index has been applied, when the time is over, or at once if the entry is
   * applied or too far ahead. Calls `rejected` instead if the call has to make room for others.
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

  /** Hot: called for every entry. */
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

  /** Calls `ready` for all that `isOver` selects. These may call `add` again at once. */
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
