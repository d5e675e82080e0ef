/**
 * Keeps a client at the nearest member that can serve. It measures the round trip to its member and to all other addresses, and moves
 * if one of them is clearly nearer and answers a greeting promptly. A greeting goes through the log, so that member is not behind.
 *
 *   a member was found ─▶ measure ─▶ clearly nearer? ─▶ greeted in time? ─▶ the client moves
 *                            ▲──────────── a pause, which doubles up to a minute ───┘
 *
 * A member that had to be left is measured again like all others, so the client comes back. If that happens again and again, the
 * first pause grows.
 */

import { Backoff, NO_BYTES, type Timer } from "@quorate/platform";
import { StatusCode } from "@quorate/rpc";
import type { ClientPlatform } from "./client-platform.ts";
import type { Endpoint } from "./endpoints.ts";
import { HEALTH, Member } from "./member-connection.ts";

const PAUSE_MS_MAX = 60_000;
const BACKOFF = new Backoff({ minMs: 1_000, maxMs: PAUSE_MS_MAX });
/** The shortest of so many round trips counts. The first one includes connecting. */
const TRIPS = 4;
/** Another member is clearly nearer if its round trip is shorter by this time and by this part. Less is noise. */
const MARGIN_MS = 2;
const MARGIN = 0.25;
/** The least time for a measurement, and the most for a greeting: members refuse what they cannot confirm within a second. */
const PROMPT_MS = 1_000;
/** The round trip to a member that has not answered. It is finite so that two of them can be compared by their difference. */
const UNREACHED = Number.MAX_VALUE;

export interface LatencyRouterCallbacks {
  readonly platform: ClientPlatform;
  readonly current: Member | null;
  readonly endpoints: readonly Endpoint[];
  /** Makes a connected member ready for calls. Rejects if it cannot be used. */
  prepare(member: Member, isLastCandidate: boolean): Promise<void>;
  memberLost(member: Member): void;
  /** Calls go to `member` from now on, which is ready. */
  moveTo(member: Member): void;
}

export class LatencyRouter {
  readonly #callbacks: LatencyRouterCallbacks;
  /** The last round trips in milliseconds, by URL. */
  #tripsMs: ReadonlyMap<string, number> = new Map();
  /** The connections of the measurement under way. */
  readonly #probes: Set<Member> = new Set();
  #timer: Timer | null = null;
  /** Rises when a measurement under way has become useless. */
  #round = 0;
  /** When the client last had to look for a member; null before the first. */
  #foundMs: number | null = null;
  #firstAttempt = 0;

  constructor(callbacks: LatencyRouterCallbacks) {
    this.#callbacks = callbacks;
  }

  /** The nearest first, and last those that were not measured. */
  ordered(endpoints: readonly Endpoint[]): Endpoint[] {
    const tripMs = ({ url }: Endpoint): number => this.#tripsMs.get(url) ?? UNREACHED;
    return [...endpoints].sort((one, other) => tripMs(one) - tripMs(other));
  }

  /** Call when a search has found a member. */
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
    // Clients that have lost the same member should not all come back at the same moment.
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
    const others = callbacks.endpoints.filter(({ url }) => url !== current.endpoint.url);
    const measured = await Promise.all(
      others.map(async (endpoint) => {
        const probe = new Member(platform, endpoint, (lost) => callbacks.memberLost(lost));
        this.#probes.add(probe);
        return { probe, ms: await this.#tripMs(probe, PROMPT_MS + 2 * TRIPS * ownMs) };
      }),
    );
    this.#tripsMs = new Map(
      [{ probe: current, ms: ownMs }, ...measured].map(({ probe, ms }) => [probe.endpoint.url, ms]),
    );
    for (const { probe, ms } of measured.sort((one, other) => one.ms - other.ms)) {
      if (ms >= nearerMs || !isStillWanted()) return;
      if (!(await this.#isReady(probe)) || !isStillWanted()) continue;
      this.#probes.delete(probe);
      return callbacks.moveTo(probe);
    }
  }

  /** The member answers by itself whether it is healthy, and any answer will do. UNREACHED if there is none within `limitMs`. */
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
