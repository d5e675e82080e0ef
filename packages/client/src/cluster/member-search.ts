/**
 * Finds an available member by racing connection attempts. Attempts are staggered, and the next starts immediately when
 * one fails, so a dead or slow host delays no others. A failed endpoint is retried with backoff while any call waits.
 * The first ready member wins, and the other attempts are canceled.
 *
 * Each IP address of a name gets an attempt of its own, and every retry resolves the name again.
 */
import { UNFIT_REFUSALS_MAX } from "@quorate/api";
import type { Timer } from "@quorate/platform";
import { jitteredBackoffMs } from "./abortable-wait.ts";
import type { ClientPlatform } from "./client-platform.ts";
import type { Endpoint } from "./endpoints.ts";
import { ConnectionProblem, isUnfit, messageOf, unreachedText } from "./error-mapping.ts";
import { Member } from "./member-connection.ts";

const NEXT_ATTEMPT_MS = 250;

export interface MemberSearchCallbacks {
  readonly platform: ClientPlatform;
  /** True if a call or stream is waiting for a member. */
  readonly isNeeded: boolean;
  /** True if learners and members without a leader are acceptable. */
  readonly takesAny: boolean;
  /** True if the client has left an unfit member, so that it needs one that does more than respond. Default: false. */
  readonly wasRefused?: boolean;
  /** Resolves with `endpoint` once for each of its current IP addresses. Rejects with ConnectionProblem. */
  resolve(endpoint: Endpoint): Promise<readonly Endpoint[]>;
  /**
   * Verifies a connected member and authenticates. Rejects if the member cannot be used. `isLastCandidate` is true if
   * every other endpoint has failed during this search.
   */
  prepare(member: Member, isLastCandidate: boolean): Promise<void>;
  /** Called when a member's connection is lost, during or after the search. */
  memberLost(member: Member): void;
  /** Called with the winning member, when the search is over. */
  found(member: Member): void;
  /** Takes over a prepared member that is unfit, when every other endpoint has failed. The search goes on. */
  foundUnfit?(member: Member): void;
  /**
   * Called when a connection attempt has failed; it will be retried. `isHopeless` is true if every endpoint has a
   * permanent configuration problem.
   */
  attemptFailed(endpoint: Endpoint, reason: Error, isHopeless: boolean): void;
}

export class MemberSearch {
  readonly #callbacks: MemberSearchCallbacks;
  readonly #attempts: Attempt[];
  /** The number of attempts that have begun. They are at the start of `#attempts`. */
  #begunCount = 0;
  /** The timer that starts the connection attempt on the next endpoint. */
  #timer: Timer | null = null;
  #isOver = false;

  /** Starts the search after `pauseMs`, beginning with the first of `endpoints`. */
  constructor(callbacks: MemberSearchCallbacks, endpoints: readonly Endpoint[], pauseMs: number) {
    this.#callbacks = callbacks;
    this.#attempts = endpoints.map((endpoint) => new Attempt(endpoint));
    if (pauseMs === 0) this.#beginNext();
    else this.#timer = callbacks.platform.timers.after(pauseMs, () => this.#beginNext());
  }

  /** The last failure of each endpoint, for the error message of a call that times out. */
  get problems(): string {
    return byUrl(this.#attempts.slice(0, this.#begunCount))
      .map((attempts) => `${attempts[0]!.endpoint.url}: ${problemOf(attempts)}`)
      .join("; ");
  }

  /** The refusal of an unfit member, if that was the last failure at any address. */
  get unfitRefusal(): Error | null {
    return this.#attempts.find(({ reason }) => isUnfit(reason))?.reason ?? null;
  }

  /** The addresses that may lead to a member: all except those at which no connection came about. */
  get reachable(): Endpoint[] {
    return this.#attempts.filter((attempt) => !isUnreached(attempt)).map(({ endpoint }) => endpoint);
  }

  /**
   * True if, for every endpoint, the latest connection attempt has failed with a connection error. An endpoint that
   * merely stayed silent does not qualify.
   */
  get isRefused(): boolean {
    return this.#attempts.every(
      ({ isRunning, reason }) => !isRunning && reason instanceof ConnectionProblem && !reason.isSilence,
    );
  }

  /** Resumes the retries that were suspended while no call was waiting. */
  wake(): void {
    for (const attempt of this.#attempts) {
      if (attempt.isAsleep) void this.#try(attempt);
    }
  }

  /** Cancels all attempts, without any callback. */
  stop(): void {
    this.#isOver = true;
    this.#timer?.cancel();
    for (const attempt of this.#attempts) {
      attempt.timer?.cancel();
      attempt.member?.close();
    }
  }

  #beginNext(): void {
    this.#timer?.cancel();
    this.#timer = null;
    const attempt = this.#attempts[this.#begunCount];
    if (attempt === undefined) return;
    this.#begunCount++;
    this.#scheduleNext();
    void this.#try(attempt);
  }

  #scheduleNext(): void {
    if (this.#begunCount === this.#attempts.length) return;
    this.#timer ??= this.#callbacks.platform.timers.after(NEXT_ATTEMPT_MS, () => this.#beginNext());
  }

  async #try(attempt: Attempt): Promise<void> {
    const callbacks = this.#callbacks;
    attempt.isAsleep = false;
    attempt.isRunning = true;
    attempt.timer = null;
    let member: Member;
    try {
      if (attempt.endpoint.ip === undefined || attempt.failures > 0) {
        const resolved = await callbacks.resolve(attempt.endpoint);
        if (this.#isOver || !this.#assign(attempt, resolved)) return;
      }
      member = new Member(callbacks.platform, attempt.endpoint, (lost) => callbacks.memberLost(lost));
      attempt.member = member;
      await this.#makeReady(attempt, member);
    } catch (error) {
      return this.#failed(attempt, error as Error);
    }
    this.#succeeded(attempt, member);
  }

  /**
   * Gives `attempt` one of its name's addresses, and adds an attempt for each further one that has none. If the other
   * attempts have all of them already, drops `attempt` and returns false.
   */
  #assign(attempt: Attempt, resolved: readonly Endpoint[]): boolean {
    const { url, ip } = attempt.endpoint;
    const others = this.#attempts.filter((other) => other !== attempt && other.endpoint.url === url);
    const free = resolved.filter((each) => others.every(({ endpoint }) => endpoint.ip !== each.ip));
    const own = free.find((each) => each.ip === ip) ?? free[0];
    if (own === undefined) {
      this.#attempts.splice(this.#attempts.indexOf(attempt), 1);
      this.#begunCount--;
      return false;
    }
    attempt.endpoint = own;
    this.#attempts.splice(this.#begunCount, 0, ...free.filter((each) => each !== own).map((each) => new Attempt(each)));
    this.#scheduleNext();
    return true;
  }

  async #makeReady(attempt: Attempt, member: Member): Promise<void> {
    const { takesAny, wasRefused = false } = this.#callbacks;
    for (let refusalCount = 0; ; refusalCount++) {
      try {
        await member.waitUntilReady(takesAny && !wasRefused);
        break;
      } catch (error) {
        if (!isUnfit(error) || !this.#isLastCandidate(attempt)) throw error;

        // An unfit member serves a client that insists, unless it is stalled.
        if (refusalCount < UNFIT_REFUSALS_MAX) continue;
        await this.#offerUnfit(attempt, member);
        throw error;
      }
    }
    await this.#callbacks.prepare(member, this.#isLastCandidate(attempt));
  }

  async #offerUnfit(attempt: Attempt, member: Member): Promise<void> {
    if (this.#callbacks.foundUnfit === undefined) return;

    // The refusal did not say which cluster the member belongs to.
    await member.waitUntilReady(true);
    await this.#callbacks.prepare(member, true);
    if (this.#isOver || member.isLost) return;

    attempt.member = null;
    this.#callbacks.foundUnfit(member);
  }

  #isLastCandidate(attempt: Attempt): boolean {
    return this.#attempts.every((other) => other === attempt || other.reason !== null);
  }

  #succeeded(attempt: Attempt, member: Member): void {
    if (this.#isOver) return;
    attempt.member = null;
    this.stop();
    this.#callbacks.found(member);
  }

  #failed(attempt: Attempt, reason: Error): void {
    attempt.member?.close();
    if (this.#isOver) return;
    attempt.isRunning = false;
    attempt.member = null;
    attempt.reason = reason;
    const { random, timers } = this.#callbacks.platform;
    attempt.timer = timers.after(jitteredBackoffMs(random, attempt.failures++), () => {
      if (this.#callbacks.isNeeded) void this.#try(attempt);
      else attempt.isAsleep = true;
    });
    this.#callbacks.attemptFailed(attempt.endpoint, reason, byUrl(this.#attempts).every(isHopeless));
    if (!this.#isOver) this.#beginNext();
  }
}

/** Groups the attempts by endpoint. */
function byUrl(attempts: readonly Attempt[]): Attempt[][] {
  const urls = new Set(attempts.map(({ endpoint }) => endpoint.url));
  return [...urls].map((url) => attempts.filter(({ endpoint }) => endpoint.url === url));
}

function isUnreached({ reason }: Attempt): boolean {
  return reason instanceof ConnectionProblem && reason.isUnreached;
}

// The next two functions judge an endpoint by the addresses that were reached, if any. For example, `localhost` also
// resolves to ::1, on which few members listen, and that refusal would hide the real cause.

function isHopeless(attempts: readonly Attempt[]): boolean {
  const reached = attempts.filter((attempt) => !isUnreached(attempt));
  return reached.length > 0 && reached.every(({ reason }) => reason instanceof ConnectionProblem && reason.isPermanent);
}

function problemOf(attempts: readonly Attempt[]): string {
  const reached = attempts.filter((attempt) => attempt.member?.notReadyReason != null || !isUnreached(attempt));
  const { endpoint, reason } = attempts[0]!;
  if (reached.length === 0) return attempts.length === 1 ? reason!.message : unreachedText(endpoint, reason!);
  const reasons = reached.map(({ member, reason }) => member?.notReadyReason ?? reason);
  const texts = reasons.map((each) => (each === null ? "no answer yet" : messageOf(each)));
  return [...new Set(texts)].join(", or ");
}

/** The search's state for one address, or for an endpoint whose name is not resolved yet. */
class Attempt {
  endpoint: Endpoint;
  /** True from the lookup of the name until the attempt fails. */
  isRunning = false;
  /** The connection that is being tried; null between attempts. */
  member: Member | null = null;
  /** The error of the last attempt. */
  reason: Error | null = null;
  failures = 0;
  /** The timer that starts the next connection attempt on this endpoint. */
  timer: Timer | null = null;
  /** True if a retry is due, but suspended because no call is waiting. */
  isAsleep = false;

  constructor(endpoint: Endpoint) {
    this.endpoint = endpoint;
  }
}
