/**
 * Latency-aware routing: moves the client to the member with the lowest latency. It measures the round-trip time (RTT)
 * to the current member and to all other endpoints. The client moves if another member is clearly faster and promptly
 * passes the readiness probe. That probe is a request that goes through the Raft log, so a lagging member cannot pass
 * it.
 *
 *   a member was found ─▶ measure ─▶ clearly faster? ─▶ ready in time? ─▶ the client moves
 *                            ▲────────── backoff, which doubles up to a minute ───┘
 *
 * A member that failed is measured again like the others, so the client can return to that member. After repeated
 * failovers, the client waits longer before the first measurement.
 */

import { Backoff, NO_BYTES, type Timer } from "@quorate/platform";
import { StatusCode } from "@quorate/rpc";
import type { ClientPlatform } from "./client-platform.ts";
import { type Endpoint, idOf } from "./endpoints.ts";
import { HEALTH, Member } from "./member-connection.ts";

const PAUSE_MS_MAX = 60_000;
const BACKOFF = new Backoff({ minMs: 1_000, maxMs: PAUSE_MS_MAX });
/**
 * The number of round trips per measurement. The shortest round trip is the result. The first round trip includes the
 * time to connect.
 */
const TRIPS = 4;
/**
 * The client moves to another member only if that member's round-trip time is lower by at least this time and also by
 * the fraction MARGIN. Smaller differences are noise.
 */
const MARGIN_MS = 2;
const MARGIN = 0.25;
/**
 * The timeout of the readiness probe (a test request through the Raft log), and the minimum timeout of a latency
 * measurement. One second is enough, because members reject requests that they cannot confirm within a second.
 */
const PROMPT_MS = 1_000;
/**
 * The RTT of an unreachable member. The value is finite so that the sort comparator gets 0, not NaN, when it subtracts
 * the RTTs of two unreachable members.
 */
const UNREACHED = Number.MAX_VALUE;

export interface LatencyRouterCallbacks {
  readonly platform: ClientPlatform;
  readonly current: Member | null;
  readonly endpoints: readonly Endpoint[];
  /** Resolves with `endpoint` once for each of its current IP addresses, or rejects. */
  resolve(endpoint: Endpoint): Promise<readonly Endpoint[]>;
  /** Verifies a connected member and authenticates. Rejects if the member cannot be used. */
  prepare(member: Member, isLastCandidate: boolean): Promise<void>;
  memberLost(member: Member): void;
  /** Makes `member`, which is ready, the current member. */
  moveTo(member: Member): void;
}

export class LatencyRouter {
  readonly #callbacks: LatencyRouterCallbacks;
  /** The last measured RTTs in milliseconds, by URL. A name has that of its nearest address. */
  #tripsMs: ReadonlyMap<string, number> = new Map();
  /** The connections of the measurement in progress. */
  readonly #probes: Set<Member> = new Set();
  #timer: Timer | null = null;
  /** Incremented to discard the result of the latency measurement in progress. */
  #round = 0;
  /** The time at which failover last selected a member; null before the first selection. */
  #foundMs: number | null = null;
  #firstAttempt = 0;

  constructor(callbacks: LatencyRouterCallbacks) {
    this.#callbacks = callbacks;
  }

  /** Sorts endpoints by RTT, with unmeasured ones last. */
  ordered(endpoints: readonly Endpoint[]): Endpoint[] {
    const tripMs = ({ url }: Endpoint): number => this.#tripsMs.get(url) ?? UNREACHED;
    return [...endpoints].sort((one, other) => tripMs(one) - tripMs(other));
  }

  /** Schedules the next latency measurement. Call it when failover has selected a member. */
  found(): void {
    this.stop();
    const nowMs = this.#callbacks.platform.clock.monotonicMs();
    if (this.#foundMs !== null) {
      const isAgain = nowMs - this.#foundMs < 2 * PAUSE_MS_MAX;
      this.#firstAttempt = isAgain ? this.#firstAttempt + 1 : 1;
    }
    this.#foundMs = nowMs;
    this.#measureAfter(this.#firstAttempt);
  }

  stop(): void {
    this.#round++;
    this.#timer?.cancel();
    for (const probe of this.#probes) probe.close();
    this.#probes.clear();
  }

  #measureAfter(attempt: number): void {
    const pauseMs = BACKOFF.delayMs(attempt);
    const { random, timers } = this.#callbacks.platform;
    const round = this.#round;
    // Add jitter, so that clients that lost the same member do not all return at once.
    this.#timer = timers.after(pauseMs + random.below(1 + pauseMs / 4), async () => {
      await this.#measure(round);
      if (round !== this.#round) return;
      this.stop();
      this.#measureAfter(attempt + 1);
    });
  }

  async #measure(round: number): Promise<void> {
    const callbacks = this.#callbacks;
    const { current, platform } = callbacks;
    if (current === null) return;
    const isStillWanted = (): boolean => round === this.#round && callbacks.current === current;
    const ownMs = await this.#tripMs(current, PAUSE_MS_MAX);
    const nearerMs = Math.min(ownMs - MARGIN_MS, ownMs * (1 - MARGIN));
    if (!isStillWanted() || nearerMs <= 0 || ownMs === UNREACHED) return;
    const resolved = await Promise.all(callbacks.endpoints.map((each) => callbacks.resolve(each).catch(() => [])));
    if (!isStillWanted()) return;
    const others = resolved.flat().filter((endpoint) => idOf(endpoint) !== idOf(current.endpoint));
    const measured = await Promise.all(
      others.map(async (endpoint) => {
        const probe = new Member(platform, endpoint, (lost) => callbacks.memberLost(lost));
        this.#probes.add(probe);
        return { probe, ms: await this.#tripMs(probe, PROMPT_MS + 2 * TRIPS * ownMs) };
      }),
    );
    const slowestFirst = [{ probe: current, ms: ownMs }, ...measured].sort((one, other) => other.ms - one.ms);
    this.#tripsMs = new Map(slowestFirst.map(({ probe, ms }) => [probe.endpoint.url, ms]));
    for (const { probe, ms } of measured.sort((one, other) => one.ms - other.ms)) {
      if (ms >= nearerMs || !isStillWanted()) return;
      if (!(await this.#isReady(probe)) || !isStillWanted()) continue;
      this.#probes.delete(probe);
      return callbacks.moveTo(probe);
    }
  }

  /**
   * Measures the RTT with health checks, which a member serves locally; any response counts. Returns UNREACHED after
   * `limitMs`.
   */
  async #tripMs(member: Member, limitMs: number): Promise<number> {
    const { clock } = this.#callbacks.platform;
    const options = { deadlineMs: clock.monotonicMs() + limitMs };
    let leastMs = UNREACHED;
    for (let i = 0; i < TRIPS; i++) {
      const beganMs = clock.monotonicMs();
      const code = await new Promise((resolve) =>
        member.rpc.unary(HEALTH, NO_BYTES, options, (error) => resolve(error?.code)),
      );
      if (member.isLost || code === StatusCode.Unavailable || code === StatusCode.DeadlineExceeded) return UNREACHED;
      leastMs = Math.min(leastMs, clock.monotonicMs() - beganMs);
    }
    return leastMs;
  }

  async #isReady(probe: Member): Promise<boolean> {
    const late = this.#callbacks.platform.timers.after(PROMPT_MS, () => probe.close());
    try {
      await probe.waitUntilReady(false).finally(() => late.cancel());
      await this.#callbacks.prepare(probe, false);
      return !probe.isLost;
    } catch {
      return false;
    }
  }
}
