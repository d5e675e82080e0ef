/**
 * Finds an available member by racing connection attempts. Attempts are staggered, and the next starts immediately when
 * one fails, so a dead or slow host delays no others. A failed endpoint is retried with backoff while any call waits.
 * The first ready member wins, and the other attempts are canceled.
 */
import type { Timer } from "@quorate/platform";
import { jitteredBackoffMs } from "./abortable-wait.ts";
import type { ClientPlatform } from "./client-platform.ts";
import type { Endpoint } from "./endpoints.ts";
import { ConnectionProblem } from "./error-mapping.ts";
import { Member } from "./member-connection.ts";

const NEXT_ATTEMPT_MS = 250;

export interface MemberSearchCallbacks {
  readonly platform: ClientPlatform;
  /** True if a call or stream is waiting for a member. */
  readonly isNeeded: boolean;
  /** True if learners and members without a leader are acceptable. */
  readonly takesAny: boolean;
  /**
   * Verifies a connected member and authenticates. Rejects if the member cannot be used. `isLastCandidate` is true if
   * every other endpoint has failed during this search.
   */
  prepare(member: Member, isLastCandidate: boolean): Promise<void>;
  /** Called when a member's connection is lost, during or after the search. */
  memberLost(member: Member): void;
  /** Called with the winning member, when the search is over. */
  found(member: Member): void;
  /**
   * Called when a connection attempt has failed; it will be retried. `isHopeless` is true if every endpoint has a
   * permanent configuration problem.
   */
  attemptFailed(endpoint: Endpoint, reason: Error, isHopeless: boolean): void;
}

export class MemberSearch {
  readonly #callbacks: MemberSearchCallbacks;
  readonly #attempts: readonly Attempt[];
  /** The number of endpoints that have been tried at least once. */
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
    const begun = this.#attempts.slice(0, this.#begunCount);
    return begun
      .map(
        ({ endpoint, member, reason }) =>
          `${endpoint.url}: ${(member?.notReadyReason ?? reason)?.message ?? "no answer yet"}`,
      )
      .join("; ");
  }

  /**
   * True if, for every endpoint, the latest connection attempt has failed with a connection error. An endpoint that
   * merely stayed silent does not qualify.
   */
  get isRefused(): boolean {
    return this.#attempts.every(
      ({ member, reason }) => member === null && reason instanceof ConnectionProblem && !reason.isSilence,
    );
  }

  /** Resumes the retries that were suspended while no call was waiting. */
  wake(): void {
    for (const attempt of this.#attempts) {
      if (attempt.isAsleep) this.#try(attempt);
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
    if (this.#begunCount < this.#attempts.length) {
      this.#timer = this.#callbacks.platform.timers.after(NEXT_ATTEMPT_MS, () => this.#beginNext());
    }
    this.#try(attempt);
  }

  #try(attempt: Attempt): void {
    attempt.isAsleep = false;
    attempt.timer = null;
    const member = new Member(this.#callbacks.platform, attempt.endpoint, (lost) => this.#callbacks.memberLost(lost));
    attempt.member = member;
    this.#makeReady(attempt, member).then(
      () => this.#succeeded(attempt, member),
      (error: Error) => this.#failed(attempt, member, error),
    );
  }

  async #makeReady(attempt: Attempt, member: Member): Promise<void> {
    await member.waitUntilReady(this.#callbacks.takesAny);
    const isLastCandidate = this.#attempts.every((other) => other === attempt || other.reason !== null);
    await this.#callbacks.prepare(member, isLastCandidate);
  }

  #succeeded(attempt: Attempt, member: Member): void {
    if (this.#isOver) return;
    attempt.member = null;
    this.stop();
    this.#callbacks.found(member);
  }

  #failed(attempt: Attempt, member: Member, reason: Error): void {
    member.close();
    if (this.#isOver) return;
    attempt.member = null;
    attempt.reason = reason;
    const { random, timers } = this.#callbacks.platform;
    attempt.timer = timers.after(jitteredBackoffMs(random, attempt.failures++), () => {
      if (this.#callbacks.isNeeded) this.#try(attempt);
      else attempt.isAsleep = true;
    });
    this.#callbacks.attemptFailed(attempt.endpoint, reason, this.#attempts.every(isHopeless));
    if (!this.#isOver) this.#beginNext();
  }
}

function isHopeless({ reason }: Attempt): boolean {
  return reason instanceof ConnectionProblem && reason.isPermanent;
}

/** The search's state for one endpoint. */
class Attempt {
  readonly endpoint: Endpoint;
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
