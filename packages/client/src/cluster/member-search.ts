/**
 * Looks for a member that can serve. The first attempts begin a little after each other, or at once when the one before has failed,
 * so neither a dead host nor a slow one holds up the others. An address that fails is tried again, after pauses that grow, for as
 * long as somebody needs a member. The first member that is ready wins, and the other attempts are dropped.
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
  /** Somebody waits for a member. */
  readonly isNeeded: boolean;
  /** Members without a leader are found, too, and learners. */
  readonly takesAny: boolean;
  /**
   * Makes a connected member ready for calls. Rejects if it cannot be used. `isLastCandidate`: every other address has failed since the
   * search began.
   */
  prepare(member: Member, isLastCandidate: boolean): Promise<void>;
  /** The connection of a member was lost, at whatever time. */
  memberLost(member: Member): void;
  /** The search is over. */
  found(member: Member): void;
  /** An attempt has failed, and will be made again. `isHopeless`: none can succeed until somebody changes a setting. */
  attemptFailed(endpoint: Endpoint, reason: Error, isHopeless: boolean): void;
}

export class MemberSearch {
  readonly #callbacks: MemberSearchCallbacks;
  readonly #attempts: readonly Attempt[];
  /** How many attempts have been begun at least once. */
  #begunCount = 0;
  /** Begins the next attempt. */
  #timer: Timer | null = null;
  #isOver = false;

  /** Begins with the first of `endpoints`, after `pauseMs`. */
  constructor(callbacks: MemberSearchCallbacks, endpoints: readonly Endpoint[], pauseMs: number) {
    this.#callbacks = callbacks;
    this.#attempts = endpoints.map((endpoint) => new Attempt(endpoint));
    if (pauseMs === 0) this.#beginNext();
    else this.#timer = callbacks.platform.timers.after(pauseMs, () => this.#beginNext());
  }

  /** Why each address has not served, for the error of a call whose time is up. */
  get problems(): string {
    const begun = this.#attempts.slice(0, this.#begunCount);
    return begun
      .map(
        ({ endpoint, member, reason }) =>
          `${endpoint.url}: ${(member?.notReadyReason ?? reason)?.message ?? "no answer yet"}`,
      )
      .join("; ");
  }

  /** No address has taken a connection when it was last tried. */
  get isRefused(): boolean {
    return this.#attempts.every(
      ({ member, reason }) => member === null && reason instanceof ConnectionProblem && !reason.isSilence,
    );
  }

  /** Goes on with the attempts that were not made again because nobody needed a member. */
  wake(): void {
    for (const attempt of this.#attempts) {
      if (attempt.isAsleep) this.#try(attempt);
    }
  }

  /** Drops all attempts; nobody is told. */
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

/** What a search knows of one address. */
class Attempt {
  readonly endpoint: Endpoint;
  /** The connection that is being tried; null between attempts. */
  member: Member | null = null;
  /** Why it failed the last time. */
  reason: Error | null = null;
  failures = 0;
  /** Begins the next attempt. */
  timer: Timer | null = null;
  /** It would have been tried again, but nobody needed a member. */
  isAsleep = false;

  constructor(endpoint: Endpoint) {
    this.endpoint = endpoint;
  }
}
