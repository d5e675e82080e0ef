/**
 * Moves the client away from a member that is alive but does not serve, as with a stalled disk or a bad link to its
 * peers. Such a member still answers pings and progress requests, so only requests that need the cluster count here.
 *
 *     a call or a probe is slow ─▶ find a ready rival ─▶ race the two ─▶ the rival wins ─▶ the client moves
 *                 ▲                        │ none              │ it does not                      │
 *                 └──────── backoff ───────┴───────────────────┴──────────────────────────────────┘
 *
 * Slowness alone moves nothing, because an election or an overload slows every member. Calls go to the current member
 * until the rival has won. Time is counted in ticks, so a pause of the client's process counts as one tick.
 */
import { afterRunning, Backoff, ioTimeout, type Timer } from "@quorate/platform";
import { type RpcError, StatusCode } from "@quorate/rpc";
import type { ClientPlatform } from "./client-platform.ts";
import type { Credentials } from "./credentials.ts";
import { type Endpoint, idOf } from "./endpoints.ts";
import { retryDecisionFor } from "./error-mapping.ts";
import type { LatencyRouterCallbacks } from "./latency-routing.ts";
import { type Member, READINESS_TIMEOUT_MS } from "./member-connection.ts";
import { MemberSearch, type MemberSearchCallbacks } from "./member-search.ts";
import { memberList } from "./rpc-methods.ts";

const TICK_MS = 250;
/** A request is slow after this time: the default election timeout, since a client cannot learn the actual one. */
const SLOW_MS = 1_000;
/** The interval between probes. A silent watch does not show whether its member is current. */
const PROBE_INTERVAL_MS = 2_000;
/** The interval after a probe that any member would have rejected, as for a password that has changed. */
const REJECTED_PROBE_INTERVAL_MS = 60_000;
/** The pause after a comparison. It limits the load on a slow cluster, and how often the client can move. */
const BACKOFF = new Backoff({ minMs: 500, maxMs: 30_000 });
/** The backoff is reset when nothing has been slow for this long. */
const CALM_MS = 10_000;
/** A rival wins if it commits this many requests in a row, and the margin passes, before the member commits one. */
const RACE_REQUEST_COUNT = 3;
const RACE_MARGIN_MS = 500;

export interface ServiceMonitorCallbacks extends LatencyRouterCallbacks {
  /** True if the client knows an address other than the current member's. */
  readonly hasAlternative: boolean;
  /** Makes `rival`, which is ready, the current member in place of a sick one. */
  failOverTo(rival: Member): void;
}

export class ServiceMonitor {
  readonly #callbacks: ServiceMonitorCallbacks;
  readonly #credentials: Credentials;
  /** The requests that wait for the current member, oldest first, each with the `#runningMs` at which it was sent. */
  readonly #pending: Map<object, number> = new Map();
  #watchCount = 0;
  /** The sum of all ticks. It stands still while the client is idle or paused. */
  #runningMs = 0;
  #timer: Timer | null = null;
  /** True if a request has timed out, or a probe has failed, since the last tick. */
  #hasFailed = false;
  #probeDueMs: number = PROBE_INTERVAL_MS;
  #comparison: Comparison | null = null;
  #comparisonCount = 0;
  /** These two are times of the monotonic clock, so that a backoff also passes while the client is idle. */
  #comparisonDueMs = 0;
  #suspectedMs = 0;

  constructor(callbacks: ServiceMonitorCallbacks, credentials: Credentials) {
    this.#callbacks = callbacks;
    this.#credentials = credentials;
  }

  /** Records a request to the current member that needs the cluster, and that a healthy member answers promptly. */
  requestSent(request: object): void {
    if (!this.#callbacks.hasAlternative) return;
    this.#pending.set(request, this.#runningMs);
    this.start();
  }

  /** `isUnserved` is true if the request ended without service, as by a timeout too short for it to become slow. */
  requestEnded(request: object, isUnserved: boolean): void {
    const wasPending = this.#pending.delete(request);
    if (wasPending && isUnserved) this.#hasFailed = true;
  }

  /** Records a watch stream that expects its member to be current. */
  watchOpened(): void {
    this.#watchCount++;
    this.start();
  }

  watchClosed(): void {
    this.#watchCount--;
  }

  /** Schedules the next tick, if anything depends on the current member and the client could move. */
  start(): void {
    if (this.#timer !== null) return;

    const { current, hasAlternative, platform } = this.#callbacks;
    const isInUse = this.#pending.size > 0 || this.#watchCount > 0;
    if (current !== null && hasAlternative && isInUse) this.#timer = platform.timers.after(TICK_MS, this.#tick);
  }

  /** Forgets the member that the client is leaving. The backoff stays. */
  stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
    this.#comparison?.stop();
    this.#comparison = null;
    this.#pending.clear();
    this.#hasFailed = false;
  }

  readonly #tick = (): void => {
    this.#timer = null;
    this.#runningMs += TICK_MS;
    const { current } = this.#callbacks;
    if (current === null) return;

    const [oldestMs = this.#runningMs] = this.#pending.values();
    const isSlow = this.#runningMs - oldestMs >= SLOW_MS;
    if (isSlow || this.#hasFailed) this.#suspect(current);
    this.#hasFailed = false;

    if (this.#watchCount > 0 && this.#runningMs >= this.#probeDueMs) void this.#probe(current);
    this.start();
  };

  /**
   * Asks for a linearizable member list, which needs no permission and writes nothing. A member answers it only when it
   * has applied all that the leader had committed.
   */
  async #probe(member: Member): Promise<void> {
    const request = { linearizable: true };
    this.#probeDueMs = this.#runningMs + PROBE_INTERVAL_MS;
    this.requestSent(request);

    try {
      await this.#credentials.ask(member, memberList, request);
      this.requestEnded(request, false);
    } catch (cause) {
      const error = cause as RpcError;
      const { leaves, mayRetrySameMember } = retryDecisionFor(error);
      const isUnserved = leaves || mayRetrySameMember || error.code === StatusCode.DeadlineExceeded;
      if (!isUnserved && !member.isLost) this.#probeDueMs = this.#runningMs + REJECTED_PROBE_INTERVAL_MS;
      this.requestEnded(request, isUnserved);
    }
  }

  #suspect(member: Member): void {
    const { clock } = this.#callbacks.platform;
    const nowMs = clock.monotonicMs();
    const wasCalm = nowMs - this.#suspectedMs >= CALM_MS;
    this.#suspectedMs = nowMs;
    if (wasCalm) {
      this.#comparisonCount = 0;
      this.#comparisonDueMs = nowMs;
    }
    if (this.#comparison !== null || nowMs < this.#comparisonDueMs) return;

    this.#comparison = new Comparison(this.#callbacks, member, (winner) => {
      this.#comparison = null;
      this.#comparisonCount++;
      this.#comparisonDueMs = clock.monotonicMs() + BACKOFF.delayMs(this.#comparisonCount);
      if (winner !== null) this.#callbacks.failOverTo(winner);
    });
  }
}

/**
 * One comparison of the current member with the first other member that is ready. A ready rival shows that the cluster
 * has a leader, so the race that follows does not measure an election.
 */
class Comparison implements MemberSearchCallbacks {
  readonly platform: ClientPlatform;
  readonly isNeeded = true;
  readonly takesAny = false;
  readonly #callbacks: ServiceMonitorCallbacks;
  readonly #suspect: Member;
  readonly #done: (winner: Member | null) => void;
  readonly #search: MemberSearch;
  #rival: Member | null = null;
  /** The limit of the search, and later the margin of the race. */
  #timer: Timer;
  #isOver = false;

  /** Calls `done` once, unless it is stopped: with the rival if that has won, and otherwise with null. */
  constructor(callbacks: ServiceMonitorCallbacks, suspect: Member, done: (winner: Member | null) => void) {
    this.platform = callbacks.platform;
    this.#callbacks = callbacks;
    this.#suspect = suspect;
    this.#done = done;
    this.#timer = afterRunning(this.platform.timers, READINESS_TIMEOUT_MS, () => this.#stay());

    // The suspect's own name comes last. It may have further addresses.
    const { endpoints } = callbacks;
    const others = endpoints.filter(({ url }) => url !== suspect.endpoint.url);
    const own = endpoints.filter(({ url }) => url === suspect.endpoint.url);
    this.#search = new MemberSearch(this, [...others, ...own], 0);
  }

  stop(): void {
    this.#isOver = true;
    this.#timer.cancel();
    this.#search.stop();
    this.#rival?.close();
  }

  async resolve(endpoint: Endpoint): Promise<readonly Endpoint[]> {
    const addresses = await this.#callbacks.resolve(endpoint);
    return addresses.filter((address) => idOf(address) !== idOf(this.#suspect.endpoint));
  }

  prepare(member: Member): Promise<void> {
    return this.#callbacks.prepare(member, false);
  }

  memberLost(member: Member): void {
    this.#callbacks.memberLost(member);
  }

  attemptFailed(): void {}

  found(rival: Member): void {
    this.#timer.cancel();
    this.#rival = rival;
    void this.#runSuspect();
    void this.#runRival(rival);
  }

  async #runSuspect(): Promise<void> {
    if (await this.#suspect.commits()) this.#stay();
  }

  async #runRival(rival: Member): Promise<void> {
    for (let count = 0; count < RACE_REQUEST_COUNT; count++) {
      const hasCommitted = await rival.commits();
      if (!hasCommitted) this.#stay();
      if (this.#isOver) return;
    }
    this.#timer = ioTimeout(this.platform.timers, RACE_MARGIN_MS, () => this.#move(rival));
  }

  #move(rival: Member): void {
    // The client has no current member while it renews its token.
    const isPossible = !rival.isLost && this.#callbacks.current === this.#suspect;
    if (!isPossible) return this.#stay();

    this.#isOver = true;
    this.#done(rival);
  }

  #stay(): void {
    if (this.#isOver) return;
    this.stop();
    this.#done(null);
  }
}
