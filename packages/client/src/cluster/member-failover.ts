/**
 * Knows which member serves this client. All calls go to one member, until its connection is lost, it loses its leader, or it no
 * longer accepts the client's token. Calls wait meanwhile, each until its own deadline. A client that prefers near members also moves
 * while it is served (latency-routing.ts). Reads that need no leader do not wait: they try the member that was left, if that still answers.
 *
 *              somebody needs a member             ready                   token refused
 *     idle ────────────────────────────▶ searching ─────▶ serving ─────────────────────────▶ renewing
 *      ▲                                    ▲  ▲             │ ▲          another token         │  │
 *      │                                    │  └─────────────┤ └──────────────────────────────┘  │
 *      │                                    │   left, needed │                                   │
 *      └────────────────────────────────────┼────────────────┘ left, not needed                  │
 *                                           └────────────────────────────────────────────────────┘ left
 */

import { Backoff, type Timer } from "@quorate/platform";
import type { Metadata, RpcError } from "@quorate/rpc";
import { ClosedError, type StoreError, UnavailableError } from "../errors.ts";
import { jitteredBackoffMs } from "./abortable-wait.ts";
import type { ClientPlatform } from "./client-platform.ts";
import { type Credentials, isLoginRefused } from "./credentials.ts";
import { EndpointDirectory, MarkerLease } from "./endpoint-directory.ts";
import { type Endpoint, readEndpoints } from "./endpoints.ts";
import { isBehind, isNoLeaderOrLearner, toStoreError } from "./error-mapping.ts";
import { LatencyRouter, type LatencyRouterCallbacks } from "./latency-routing.ts";
import type { Member } from "./member-connection.ts";
import { MemberSearch, type MemberSearchCallbacks } from "./member-search.ts";
import { memberList } from "./rpc-methods.ts";
import type { Seen } from "./staleness-bounds.ts";

/** How old the list of members may become while one serves. `quorate cluster resize` keeps the last old member for longer than this. */
const LIST_AGE_MS = 5_000;
/** The pause after the list could not be had. It doubles with each failure, up to the maximum. */
const LIST_BACKOFF = new Backoff({ minMs: 1_000, maxMs: 60_000 });
/** A member that is left sooner counts as one that could not serve, so that no client runs from member to member without a pause. */
const FLAPPING_MS = 1_000;
/** How often the connection of a member that was left is looked at, to be closed after its last call. */
const RETIRED_CHECK_MS = 1_000;

/** Somebody who needs a member. Told once, unless it is withdrawn. */
export interface Waiter {
  /** From then on it is refused if no address takes connections and no member was ever found; Infinity: it waits all the same. */
  readonly failFastAtMs: number;
  memberFound(member: Member): void;
  /** No member will serve this client: its user was refused, nobody is there, or it was closed. */
  memberRefused(error: StoreError): void;
}

export interface MembersOptions {
  readonly endpoints: readonly Endpoint[];
  /** Whether members beyond `endpoints` are learned from the cluster. */
  readonly discovers: boolean;
  /** Use the nearest member that can serve, and never read from before a revision that was seen. Default: false. */
  readonly prefersNear?: boolean | undefined;
  /** How long a call may wait for a member that can serve. Default: as long as it may take. */
  readonly waitMs?: number | undefined;
  /**
   * After how long a call that does not say how long it may take gives up, if no address takes connections and no member was ever found.
   * Noticed with the next attempt, up to a second later. Default: never.
   */
  readonly refusedMs?: number | undefined;
  /**
   * A member without a leader, or a learner, is used as well, for what it can answer alone; other calls go on to the next member.
   * A call that learners alone have refused ends with their answer. Default: false.
   */
  readonly takesAny?: boolean | undefined;
  /** A longer request is not sent. Default: no limit but that of the members. */
  readonly requestBytesMax?: number | undefined;
  /** The longest answer, or message of a stream, that is accepted. Default: 1 GiB. */
  readonly answerBytesMax?: number | undefined;
}

export class Members implements MemberSearchCallbacks, LatencyRouterCallbacks, Seen {
  readonly platform: ClientPlatform;
  readonly waitMs: number;
  readonly refusedMs: number;
  readonly takesAny: boolean;
  /** How long messages of calls may be. */
  readonly requestBytesMax: number;
  readonly answerBytesMax: number;
  /** How many addresses the client was given. */
  readonly addressCount: number;
  /** The member that takes calls; null until one is found. */
  current: Member | null = null;
  isClosed = false;
  seenRevision = 0;
  /** Streams that want to be on the member that takes calls. Each is told when that is another one, if the client prefers near ones. */
  readonly followers: Set<{ memberChanged(member: Member): void }> = new Set();
  readonly #latencyRouter: LatencyRouter | null;
  readonly #directory: EndpointDirectory;
  readonly #discovers: boolean;
  readonly #credentials: Credentials;
  /** Proves other members to be of the store to which the last given address has led. */
  #markerLease: MarkerLease;
  readonly #waiters: Set<Waiter> = new Set();
  #search: MemberSearch | null = null;
  /** The member that is asked for another token. */
  #renewing: Member | null = null;
  /** The member that was left last, for being behind or without a leader. It stays connected until another one is found. */
  #fallback: Member | null = null;
  #foundMs = 0;
  #wasFound = false;
  /** How many members in succession were left soon after they had been found. */
  #flapCount = 0;
  #lastLeft: Endpoint | null = null;
  /** Members that were left while they had calls, with the timers that look after them. */
  readonly #retired: Map<Member, Timer | null> = new Map();
  #listing: Timer | null = null;

  constructor(platform: ClientPlatform, credentials: Credentials, options: MembersOptions) {
    const { endpoints, discovers, takesAny = false } = options;
    this.platform = platform;
    this.waitMs = options.waitMs ?? Number.POSITIVE_INFINITY;
    this.refusedMs = options.refusedMs ?? Number.POSITIVE_INFINITY;
    this.takesAny = takesAny;
    this.requestBytesMax = options.requestBytesMax ?? Number.POSITIVE_INFINITY;
    this.answerBytesMax = options.answerBytesMax ?? Number.POSITIVE_INFINITY;
    this.addressCount = endpoints.length;
    this.#credentials = credentials;
    this.#markerLease = new MarkerLease(platform, credentials);
    this.#discovers = discovers;
    this.#directory = new EndpointDirectory(endpoints, platform.random);
    this.#latencyRouter = options.prefersNear === true ? new LatencyRouter(this) : null;
  }

  /** `member` has told of this revision. */
  saw(member: Member, revision: number): void {
    if (revision > member.revision) member.revision = revision;
    if (this.#latencyRouter !== null && revision > this.seenRevision) this.seenRevision = revision;
  }

  /** Tells `waiter` of a member that can serve, now or when one is found. */
  need(waiter: Waiter): void {
    if (this.isClosed) this.platform.timers.nextTurn(() => waiter.memberRefused(new ClosedError()));
    else if (this.current !== null) waiter.memberFound(this.current);
    else {
      this.#waiters.add(waiter);
      this.#startSearch();
    }
  }

  withdraw(waiter: Waiter): void {
    this.#waiters.delete(waiter);
  }

  /** While no member can serve: one that still answers from what it has, or null. The search goes on for as long as it is used. */
  fallback(): Member | null {
    if (this.#fallback !== null) this.#startSearch();
    return this.#fallback;
  }

  /** `member` cannot serve, as `rejection` says if it has answered. Its calls go on; new ones go to another. */
  leave(member: Member, rejection?: RpcError): void {
    if (member === this.#renewing) this.#renewing = null;
    else if (member === this.current) this.current = null;
    else return;
    const isFlapping = this.platform.clock.monotonicMs() - this.#foundMs < FLAPPING_MS;
    this.#flapCount = isFlapping ? this.#flapCount + 1 : 0;
    this.#lastLeft = member.endpoint;
    this.#listing?.cancel();
    if (!member.isLost) {
      if (rejection !== undefined && (isBehind(rejection) || isNoLeaderOrLearner(rejection))) this.#fallback = member;
      else this.#retire(member);
    }
    // Without a member an idle client neither renews its mark nor learns of new members, and would later know the given addresses alone.
    if (this.isNeeded || this.#directory.hasLearned || (this.#discovers && this.addressCount > 1)) this.#startSearch();
  }

  /** A member has refused the token in `metadata`. Calls wait until there is another token. */
  tokenRefused(metadata: Metadata): void {
    const member = this.current;
    if (!this.#credentials.refused(metadata) || member === null) return;
    this.current = null;
    this.#renewing = member;
    this.#credentials.prepare(member).then(
      () => {
        if (this.#renewing !== member) return;
        this.#renewing = null;
        this.#serves(member);
      },
      (error: Error) => {
        if (isLoginRefused(error)) this.#refuse(() => toStoreError(error as RpcError, member.endpoint.url, false));
        this.leave(member);
      },
    );
  }

  get isSearching(): boolean {
    return this.#search !== null;
  }

  /** The error of a call that can wait no longer: it says why each member cannot serve. */
  problem(cause: Error | null, retryable: boolean = true): UnavailableError {
    const problems = this.#search?.problems ?? "";
    // A member that was left for being behind has said more than it says to a search.
    const behind = problems !== "" && isBehind(cause) ? `${cause!.message}; ` : "";
    const why = behind + problems || cause?.message;
    const text = `no member can serve${why === undefined ? " just now" : `: ${why}`}`;
    return new UnavailableError(text, { code: "UNAVAILABLE", retryable, cause: cause ?? undefined });
  }

  close(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.#search?.stop();
    this.#latencyRouter?.stop();
    this.#listing?.cancel();
    for (const timer of this.#retired.values()) timer?.cancel();
    const members = [this.current, this.#renewing, this.#fallback, ...this.#retired.keys()];
    this.#fallback = null;
    this.current = null;
    this.#renewing = null;
    this.#retired.clear();
    for (const member of members) member?.close();
    this.#refuse(() => new ClosedError());
  }

  // Called by the search.

  get isNeeded(): boolean {
    return this.#waiters.size > 0;
  }

  async prepare(member: Member, isLastCandidate: boolean): Promise<void> {
    this.#directory.check(member, isLastCandidate);
    if (!this.#directory.isGiven(member.endpoint)) await this.#markerLease.mustBeKnownTo(member);
    await this.#credentials.prepare(member);
  }

  memberLost(member: Member): void {
    if (member === this.#fallback) this.#fallback = null;
    this.#retired.get(member)?.cancel();
    this.#retired.delete(member);
    this.leave(member);
  }

  found(member: Member): void {
    this.#search = null;
    if (member.isLost) {
      if (this.isNeeded) this.#startSearch();
      return;
    }
    this.#latencyRouter?.found();
    this.#take(member);
  }

  #take(member: Member): void {
    if (this.#fallback !== null) this.#retire(this.#fallback);
    this.#fallback = null;
    this.#foundMs = this.platform.clock.monotonicMs();
    this.#wasFound = true;
    this.#directory.found(member);
    if (this.#directory.isGiven(member.endpoint)) this.#markerLease = new MarkerLease(this.platform, this.#credentials);
    member.liveness.start();
    this.#serves(member);
    if (this.#discovers) void this.#learn(member);
  }

  attemptFailed(endpoint: Endpoint, reason: Error, isHopeless: boolean): void {
    if (isLoginRefused(reason)) this.#refuse(() => toStoreError(reason as RpcError, endpoint.url, false));
    else if (isHopeless) this.#refuse(() => this.problem(reason, false));
    else if (!this.#wasFound && this.#search!.isRefused) {
      const nowMs = this.platform.clock.monotonicMs();
      this.#refuse(
        () => this.problem(reason),
        [...this.#waiters].filter(({ failFastAtMs }) => failFastAtMs <= nowMs),
      );
    }
  }

  // Called by the measuring of nearness.

  get endpoints(): readonly Endpoint[] {
    return this.#directory.candidates(null);
  }

  moveTo(member: Member): void {
    this.#listing?.cancel();
    this.#retire(this.current!);
    this.#take(member);
  }

  #serves(member: Member): void {
    this.current = member;
    if (this.#latencyRouter !== null) for (const follower of [...this.followers]) follower.memberChanged(member);
    const waiters = [...this.#waiters];
    this.#waiters.clear();
    for (const waiter of waiters) waiter.memberFound(member);
  }

  #isServing(member: Member): boolean {
    return member === this.current || member === this.#renewing;
  }

  #startSearch(): void {
    if (this.#renewing !== null || this.isClosed) return;
    if (this.#search !== null) {
      this.#search.wake();
      return;
    }
    const pauseMs = this.#flapCount === 0 ? 0 : jitteredBackoffMs(this.platform.random, this.#flapCount - 1);
    const candidates = this.#directory.candidates(this.#lastLeft, (all) => this.#latencyRouter?.ordered(all) ?? all);
    this.#search = new MemberSearch(this, candidates, pauseMs);
  }

  /** Each call gets an error of its own, which names the line that made the call. */
  #refuse(error: () => StoreError, waiters: readonly Waiter[] = [...this.#waiters]): void {
    for (const waiter of waiters) this.#waiters.delete(waiter);
    for (const waiter of waiters) waiter.memberRefused(error());
  }

  /** Closes the connection when its last call has ended. */
  #retire(member: Member): void {
    this.#retired.set(member, null);
    const look = (): void => {
      if (!this.#retired.has(member)) return;
      if (member.rpc.callCount > 0) this.#retired.set(member, this.platform.timers.after(RETIRED_CHECK_MS, look));
      else {
        this.#retired.delete(member);
        member.close();
      }
    };
    this.platform.timers.nextTurn(look);
  }

  /** Asks `member` who else there is, now and again. `failures`: how often that has just failed in succession. */
  async #learn(member: Member, failures: number = 0): Promise<void> {
    const { random, timers } = this.platform;
    const markerLease = this.#markerLease;
    let [nextFailures, pauseMs] = [0, LIST_AGE_MS];
    try {
      const { members } = await this.#credentials.ask(member, memberList, {});
      const told = new Map<bigint, readonly Endpoint[]>();
      for (const { ID, clientURLs, isLearner } of members) {
        if (!isLearner) told.set(ID, advertised(clientURLs, member.endpoint.isSecure));
      }
      if (!this.#isServing(member)) return;
      const learned = this.#directory.filterAdvertised(told, member);
      this.#directory.learn(learned, random);
      if (learned.length > 0) await markerLease.keep(member);
    } catch {
      // The addresses that are known still hold. After another member was found at a given address, there are none.
      [nextFailures, pauseMs] = [failures + 1, LIST_BACKOFF.delayMs(failures + 1)];
    }
    if (!this.#isServing(member)) return;
    this.#listing = timers.after(pauseMs, () => void this.#learn(member, nextFailures));
  }
}

/** What a member advertises, without the addresses that nobody can use. */
function advertised(urls: readonly string[], isSecure: boolean): Endpoint[] {
  return urls.flatMap((url) => {
    try {
      // A password that was meant for TLS must not be sent without it.
      return readEndpoints(url).filter((endpoint) => endpoint.isSecure === isSecure);
    } catch {
      return [];
    }
  });
}
