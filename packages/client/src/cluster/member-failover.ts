/**
 * Selects the member that serves this client, and fails over. All calls go to one member until its connection is lost,
 * it loses its leader, or it rejects the client's token. During the failover or token renewal that follows, calls wait,
 * each until its own deadline. Serializable reads do not wait: they use the previous member if it still responds. With
 * latency-aware routing, the client also moves between healthy members (latency-routing.ts). It leaves a sick member
 * when that refuses a call as unfit, or when another one serves clearly better (service-monitor.ts).
 *
 *               a call needs a member              ready                   token rejected
 *     idle ────────────────────────────▶ searching ─────▶ serving ─────────────────────────▶ renewing
 *      ▲                                    ▲  ▲             │ ▲            new token           │  │
 *      │                                    │  └─────────────┤ └──────────────────────────────┘  │
 *      │                                    │ failed, needed │                                   │
 *      └────────────────────────────────────┼────────────────┘ failed, not needed                │
 *                                           └────────────────────────────────────────────────────┘ failed
 */

import { UNFIT_REFUSALS_MAX } from "@quorate/api";
import { Backoff, nullOnError, type Timer } from "@quorate/platform";
import type { Metadata, RpcError } from "@quorate/rpc";
import { ClosedError, type StoreError, UnavailableError } from "../errors.ts";
import { jitteredBackoffMs } from "./abortable-wait.ts";
import type { ClientPlatform } from "./client-platform.ts";
import { type Credentials, isLoginRefused } from "./credentials.ts";
import { EndpointDirectory, MarkerLease } from "./endpoint-directory.ts";
import { type Endpoint, readEndpoints } from "./endpoints.ts";
import { isBehind, isUnableToServe, isUnfit, messageOf, socketProblem, toStoreError } from "./error-mapping.ts";
import { HostAddresses } from "./host-addresses.ts";
import { LatencyRouter } from "./latency-routing.ts";
import type { Member } from "./member-connection.ts";
import { MemberSearch, type MemberSearchCallbacks } from "./member-search.ts";
import { memberList } from "./rpc-methods.ts";
import { ServiceMonitor, type ServiceMonitorCallbacks } from "./service-monitor.ts";
import type { Seen } from "./staleness-bounds.ts";

/**
 * The interval at which the client refreshes the member list. When `quorate cluster resize` replaces members, it keeps
 * the last old member running for longer than this interval, so that clients discover the new members.
 */
const LIST_AGE_MS = 5_000;
/** The backoff after a failed refresh of the member list. */
const LIST_BACKOFF = new Backoff({ minMs: 1_000, maxMs: 60_000 });
/**
 * A member that fails within this time of being selected counts as flapping, which adds a backoff before the next
 * search.
 */
const FLAPPING_MS = 1_000;
/** How often to check whether a previous member's connection is idle and can be closed. */
const RETIRED_CHECK_MS = 1_000;

/**
 * A call or stream that is waiting for an available member. It gets exactly one callback, unless it stops waiting
 * first.
 */
export interface Waiter {
  /**
   * If no member was ever found and no endpoint accepts connections, the waiting call fails at this time. Infinity
   * means that it keeps waiting.
   */
  readonly failFastAtMs: number;
  /** True if an unfit member serves the waiter too. Default: false. */
  readonly acceptsUnfit?: boolean;
  memberFound(member: Member): void;
  /** Called when no member will serve the waiter: the login failed, nothing listens, or the client was closed. */
  memberRefused(error: StoreError): void;
}

export interface MembersOptions {
  readonly endpoints: readonly Endpoint[];
  /** Whether to discover further endpoints from the member list. */
  readonly discovers: boolean;
  /** Use the available member with the lowest latency, with monotonic reads. Default: false. */
  readonly prefersNear?: boolean | undefined;
  /** How long a call may wait for an available member. Default: the call's timeout. */
  readonly waitMs?: number | undefined;
  /**
   * Fails a call early, after this many milliseconds, if the cluster seems to be absent: no member was ever found, and
   * no endpoint accepts connections. Calls with an explicit timeout are exempt. The condition is checked at the next
   * connection attempt, up to a second later. Default: never.
   */
  readonly refusedMs?: number | undefined;
  /**
   * If true, the client also connects to learners and to members without a leader. Such a member serves the calls that
   * it can handle locally; other calls fail over. If every endpoint is a learner, those other calls fail with the
   * learner's error. Default: false.
   */
  readonly takesAny?: boolean | undefined;
  /** Larger requests fail without being sent. Default: no client-side limit. */
  readonly requestBytesMax?: number | undefined;
  /** The maximum size of a response or stream message. Default: 1 GiB. */
  readonly answerBytesMax?: number | undefined;
}

export class Members implements MemberSearchCallbacks, ServiceMonitorCallbacks, Seen {
  readonly platform: ClientPlatform;
  readonly waitMs: number;
  readonly refusedMs: number;
  readonly takesAny: boolean;
  /** The message size limits of calls. */
  readonly requestBytesMax: number;
  readonly answerBytesMax: number;
  /** The number of configured endpoints. */
  readonly endpointCount: number;
  /**
   * How many members the configured endpoints may lead to. A name counts once for each of its addresses, except those
   * that the last search could not reach.
   */
  addressCount: number;
  /** The member that receives calls; null until one is found. */
  current: Member | null = null;
  isClosed = false;
  seenRevision = 0;
  /** The watch streams and pending reads, which move with the client to another member. */
  readonly followers: Set<{ memberChanged(member: Member): void }> = new Set();
  readonly monitor: ServiceMonitor;
  readonly #latencyRouter: LatencyRouter | null;
  readonly #directory: EndpointDirectory;
  /** Null if the platform dials hosts as they are. */
  readonly #addresses: HostAddresses | null;
  readonly #discovers: boolean;
  readonly #credentials: Credentials;
  /**
   * A lease that the client creates in order to recognize its store. A member discovered from the member list must know
   * this lease. That proves that the member belongs to the same store as the configured endpoint that was last used.
   */
  #markerLease: MarkerLease;
  readonly #waiters: Set<Waiter> = new Set();
  #search: MemberSearch | null = null;
  /** The member from which the client is requesting a new auth token; null if it is not requesting one. */
  #renewing: Member | null = null;
  /**
   * The previous member, if the client left it because it was lagging, unfit or leaderless. Its connection stays open
   * for serializable reads until a healthy member is found. It may also be an unfit member that the search has found.
   */
  #fallback: Member | null = null;
  #isFallbackUnfit = false;
  #foundMs = 0;
  #wasFound = false;
  /** The number of consecutive members that failed soon after they were selected. */
  #flapCount = 0;
  /** Previous members that may still have calls in flight, with the timers that close their connections. */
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
    this.endpointCount = endpoints.length;
    this.addressCount = endpoints.length;
    this.#credentials = credentials;
    this.#markerLease = new MarkerLease(platform, credentials);
    this.#discovers = discovers;
    this.#directory = new EndpointDirectory(endpoints, platform.random);
    const lookup = platform.lookup?.bind(platform);
    this.#addresses = lookup === undefined ? null : new HostAddresses(lookup, platform.timers);
    this.monitor = new ServiceMonitor(this, credentials);
    this.#latencyRouter = options.prefersNear === true ? new LatencyRouter(this) : null;
  }

  /** Records a revision that `member` has reported. */
  saw(member: Member, revision: number): void {
    if (revision > member.revision) member.revision = revision;
    if (this.#latencyRouter !== null && revision > this.seenRevision) this.seenRevision = revision;
  }

  /** Passes an available member to `waiter`, immediately or when one is found. */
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

  /**
   * Returns the member that the client used before the failover, if that member can still serve serializable reads;
   * otherwise null. If it returns a member, this method also starts the search for a healthy one.
   */
  fallback(): Member | null {
    if (this.#fallback !== null) this.#startSearch();
    return this.#fallback;
  }

  /** Like {@link fallback}, but only for a member that was left as unfit. Such a member still forwards keep-alives. */
  unfitFallback(): Member | null {
    return this.#isFallbackUnfit ? this.fallback() : null;
  }

  /**
   * Fails over from `member`; `rejection` is its error, if it responded. Calls in flight continue, and new calls go
   * elsewhere.
   */
  leave(member: Member, rejection?: RpcError): void {
    if (member === this.#renewing) this.#renewing = null;
    else if (member === this.current) this.current = null;
    else return;
    const isFlapping = this.platform.clock.monotonicMs() - this.#foundMs < FLAPPING_MS;
    this.#flapCount = isFlapping ? this.#flapCount + 1 : 0;
    this.#directory.left(member.endpoint);
    this.#listing?.cancel();
    this.monitor.stop();
    if (!member.isLost) {
      if (isUnableToServe(rejection)) this.#fallback = member;
      else this.#retire(member);
      this.#isFallbackUnfit = isUnfit(rejection);
    }
    // Reconnect even if no call is waiting. Without a connection, the member list goes stale, and the lease that
    // verifies discovered endpoints (`MarkerLease`) expires. The client could then use only the configured endpoints.
    if (this.isNeeded || this.#directory.hasLearned || (this.#discovers && this.addressCount > 1)) this.#startSearch();
  }

  /** Called when a member has rejected the auth token in `metadata`. Calls wait until the client has a new token. */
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

  /** Returns the error for a call that timed out waiting for a member, with the reason for each endpoint. */
  problem(lastError: Error | null, retryable: boolean = true): UnavailableError {
    const cause = lastError ?? this.#search?.unfitRefusal ?? null;
    const said = cause === null ? undefined : messageOf(cause);
    const problems = this.#search?.problems ?? "";

    // That a member lags or is unfit explains more than the per-endpoint connection errors.
    const explainsMore = (isBehind(cause) || isUnfit(cause)) && !problems.includes(said!);
    const prefix = problems !== "" && explainsMore ? `${said}; ` : "";
    const why = prefix + problems || said;
    const text = `no member can serve${why === undefined ? " just now" : `: ${why}`}`;
    return new UnavailableError(text, { code: "UNAVAILABLE", retryable, cause: cause ?? undefined });
  }

  close(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.#search?.stop();
    this.#addresses?.stop();
    this.#latencyRouter?.stop();
    this.monitor.stop();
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

  // Callbacks for MemberSearch, which connects to the endpoints to find an available member.

  get isNeeded(): boolean {
    return this.#waiters.size > 0 || (this.followers.size > 0 && this.hasAlternative);
  }

  get wasRefused(): boolean {
    return this.#fallback !== null && this.#isFallbackUnfit;
  }

  async resolve(endpoint: Endpoint): Promise<readonly Endpoint[]> {
    if (endpoint.path !== null || this.#addresses === null) return [endpoint];
    try {
      return this.#directory.withIps(endpoint, await this.#addresses.resolve(endpoint.host));
    } catch (error) {
      throw socketProblem(endpoint, error as Error);
    }
  }

  async prepare(member: Member, isLastCandidate: boolean): Promise<void> {
    if (this.#directory.knowsCluster && member.clusterId === 0n) await member.identify();
    this.#directory.check(member, isLastCandidate);

    const isDiscovered = !this.#directory.isGiven(member.endpoint);
    for (let attempt = 1; ; attempt++) {
      try {
        if (isDiscovered) await this.#markerLease.mustBeKnownTo(member);
        return await this.#credentials.prepare(member);
      } catch (error) {
        const insists = isLastCandidate && isUnfit(error) && attempt <= UNFIT_REFUSALS_MAX;
        if (!insists) throw error;
      }
    }
  }

  memberLost(member: Member): void {
    if (member === this.#fallback) this.#fallback = null;
    this.#retired.get(member)?.cancel();
    this.#retired.delete(member);
    this.leave(member);
  }

  found(member: Member): void {
    const reachable = this.#search!.reachable.filter((endpoint) => this.#directory.isGiven(endpoint));
    this.addressCount = this.endpointCount + reachable.length - new Set(reachable.map(({ url }) => url)).size;
    this.#search = null;
    if (member.isLost) {
      if (this.isNeeded) this.#startSearch();
      return;
    }
    this.#latencyRouter?.found();
    this.#take(member);
  }

  foundUnfit(member: Member): void {
    if (this.#fallback?.isSameAs(member)) member.close();
    else {
      if (this.#fallback !== null) this.#retire(this.#fallback);
      this.#fallback = member;
      member.liveness.start();
    }
    this.#isFallbackUnfit = true;

    const waiters = [...this.#waiters].filter(({ acceptsUnfit }) => acceptsUnfit);
    for (const waiter of waiters) this.#waiters.delete(waiter);
    for (const waiter of waiters) waiter.memberFound(this.#fallback);
  }

  #take(member: Member): void {
    if (this.#fallback !== null) this.#retire(this.#fallback);
    this.#fallback = null;
    this.#foundMs = this.platform.clock.monotonicMs();
    this.#wasFound = true;
    this.#directory.found(member);
    this.#addresses?.keepKnown(this.#directory.hosts);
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

  // Callbacks for LatencyRouter and ServiceMonitor, which move the client to a better member.

  get hasAlternative(): boolean {
    return this.addressCount > 1 || this.#directory.hasLearned;
  }

  get endpoints(): readonly Endpoint[] {
    return this.#directory.candidates();
  }

  failOverTo(rival: Member): void {
    this.#directory.left(this.current!.endpoint);
    this.#latencyRouter?.found();
    this.moveTo(rival);
  }

  moveTo(member: Member): void {
    this.monitor.stop();
    this.#listing?.cancel();
    this.#retire(this.current!);
    this.#take(member);
  }

  #serves(member: Member): void {
    this.current = member;
    this.monitor.start();
    for (const follower of [...this.followers]) follower.memberChanged(member);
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
    const candidates = this.#directory.candidates((all) => this.#latencyRouter?.ordered(all) ?? all);
    this.#search = new MemberSearch(this, candidates, pauseMs);
  }

  /**
   * Fails the waiting calls and streams. Each gets its own error object, since the error's stack is later set to the
   * call site.
   */
  #refuse(error: () => StoreError, waiters: readonly Waiter[] = [...this.#waiters]): void {
    for (const waiter of waiters) this.#waiters.delete(waiter);
    for (const waiter of waiters) waiter.memberRefused(error());
  }

  /** Closes the member's connection after its last call has finished. */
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

  /** Refreshes the member list from `member` periodically. `failures` is the number of consecutive failed refreshes. */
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
      this.#addresses?.keepKnown(this.#directory.hosts);
      this.monitor.start();
      if (learned.length > 0) await markerLease.keep(member);
    } catch {
      // Refreshing the member list failed. Retry after a backoff, and keep any endpoints discovered so far. (Connecting
      // to a configured endpoint clears the discovered endpoints, so there may be none.)
      [nextFailures, pauseMs] = [failures + 1, LIST_BACKOFF.delayMs(failures + 1)];
    }
    if (!this.#isServing(member)) return;
    this.#listing = timers.after(pauseMs, () => void this.#learn(member, nextFailures));
  }
}

/** Parses a member's advertised client URLs, skipping unusable ones. */
function advertised(urls: readonly string[], isSecure: boolean): Endpoint[] {
  const endpoints = urls.flatMap((url) => nullOnError(() => readEndpoints(url)) ?? []);
  // Never mix schemes: a password meant for TLS must not be sent in plaintext.
  return endpoints.filter((endpoint) => endpoint.isSecure === isSecure);
}
