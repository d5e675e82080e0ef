/**
 * Tracks an upper bound on the staleness ("age") of this member's data, and lets calls wait until it is within their
 * bounds (bounded-staleness.ts).
 *
 * When a ReadIndex round completes, the member has every write that was acknowledged before the round began. So the age
 * is the time since that start, and no other machine's clock is trusted. The wall clock is checked too, because the
 * monotonic clock stops while a machine is suspended. A step of the wall clock only costs one extra round.
 *
 *   within the bound ─────────────────────────────────────────────────────────────▶ proceed
 *   otherwise wait for one shared ReadIndex round ─┬─ within the bound ───────────▶ proceed
 *                                                  ├─ revision still not reached ─▶ error: future revision
 *                                                  └─ an election timeout passes ─▶ error: the member is lagging
 *
 * The same rounds keep streams within their maximum age; a stream fails when the rounds stop completing. How fast its
 * client reads does not matter. Waits are counted in ticks, so a member whose process was paused has time for a round
 * before it rejects calls.
 */

import { ageText, BEHIND, type Bound, MAX_AGE, MIN_REVISION, StatusCode } from "@quorate/api";
import { formatDuration } from "@quorate/platform";
import type { ServerCall } from "@quorate/rpc";
import type { Consensus } from "../consensus/consensus.ts";
import { ReadNotifier, type ReadWaiter, type RoundStart } from "../consensus/read-index-batcher.ts";
import type { MemberCounters } from "../counters/member-counters.ts";
import type { MemberOptions } from "../member-options.ts";
import { abortWith } from "../responses/respond.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";

export interface StalenessTrackerDeps {
  readonly consensus: Pick<Consensus, "mayReadNow" | "read" | "readRounds">;
  readonly state: Pick<StateMachine, "store">;
  readonly counters: Pick<MemberCounters, "boundRefusals" | "boundWaits" | "boundWatchesEnded">;
  /**
   * Sends buffered client responses. The Raft processing loop sends the responses that are written while it runs. Code
   * that writes a response outside that loop must call this function.
   */
  readonly flush: () => void;
}

export type StalenessTrackerOptions = Pick<MemberOptions, "clock" | "electionTicks" | "heartbeatMs" | "timers">;

/**
 * When the age of the member's data reaches this fraction of the maximum age that a read allows, the read starts a
 * ReadIndex round in the background. The round resets the age, so a steady flow of reads never waits.
 */
const READ_RENEWAL = 0.75;
/**
 * When the age of the member's data reaches this fraction of the maximum age that a stream allows, a ReadIndex round is
 * started to reset the age. The fraction is low, to leave time for an election.
 */
const STREAM_RENEWAL = 0.25;
/** A stream fails only after a ReadIndex request has gone unanswered for this many ticks. */
const STREAM_GRACE_TICKS = 3;

interface Wait {
  readonly call: ServerCall;
  readonly bound: Bound;
  readonly sinceMs: number;
  readonly sinceTick: number;
  /** The number of the last ReadIndex round that started before the call arrived. */
  readonly lastRound: number;
  readonly resume: (ageMs: number) => void;
}

export class StalenessTracker {
  readonly #deps: StalenessTrackerDeps;
  readonly #options: StalenessTrackerOptions;
  /**
   * Resumes the waiting calls for which the data has become fresh enough. Very many calls are spread over several
   * event-loop turns.
   */
  readonly #readyWaiters: ReadNotifier;
  /**
   * The calls that wait for fresher data. The RequestBuffer in bounded-staleness.ts limits their number. Calls that
   * have ended are dropped at the next tick.
   */
  #waits: Wait[] = [];
  /** The lowest revision that a call waits for. */
  #awaitedRevision: number = Number.POSITIVE_INFINITY;
  /** The number of the confirmed ReadIndex round against which the waiting calls were last evaluated. */
  #evaluatedRound = 0;
  /** The maximum age of each stream that has one, in milliseconds. */
  readonly #streams = new Map<ServerCall, number>();
  #leastStreamAgeMs: number = Number.POSITIVE_INFINITY;
  /**
   * The last time at which this member was the sole voter and had applied all committed entries, so that its data was
   * current. While a sole voter is busy applying entries, the age of its data is measured from this time, because it
   * runs no ReadIndex rounds.
   */
  #lastCurrentAsSoleVoter: Omit<RoundStart, "number"> = {
    startedMs: Number.NEGATIVE_INFINITY,
    startedWallMs: Number.NEGATIVE_INFINITY,
  };
  #isReadIndexPending = false;
  #ticks = 0;
  /** The number of ticks for which a ReadIndex request has been pending without any round completing. */
  #unansweredTicks = 0;
  #isStopped = false;

  constructor(deps: StalenessTrackerDeps, options: StalenessTrackerOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#readyWaiters = new ReadNotifier(options.timers, deps.flush);
  }

  /**
   * The maximum staleness: the member has every write acknowledged more than this many milliseconds ago. Infinity
   * before the first ReadIndex round.
   */
  get ageMs(): number {
    const { consensus } = this.#deps;
    if (consensus.mayReadNow) return 0;
    const { clock } = this.#options;
    const { confirmed } = consensus.readRounds;
    const { startedMs, startedWallMs } =
      this.#lastCurrentAsSoleVoter.startedMs > confirmed.startedMs ? this.#lastCurrentAsSoleVoter : confirmed;
    return Math.max(clock.monotonicMs() - startedMs, Math.abs(clock.wallMs() - startedWallMs));
  }

  /**
   * Checks whether the member's data is fresh enough for a call with this maximum age and minimum revision. If so,
   * returns the data's age in milliseconds. Otherwise returns null, and the call must {@link wait}.
   */
  ageWithin({ maxAgeMs, minRevision }: Bound): number | null {
    const { ageMs } = this;
    if (this.#deps.state.store.revision < minRevision || !this.#isWithin(ageMs, maxAgeMs)) return null;
    if (ageMs > maxAgeMs * READ_RENEWAL) this.#requestReadIndex();
    return ageMs;
  }

  /**
   * Waits until the member's data is as fresh as `bound` requires, then calls `resume` with the data's age as of the
   * start of the wait. If the data is still too stale after an election timeout, fails the call and notifies the
   * service that handles it. The call fails immediately if ReadIndex requests have already been failing for that long.
   */
  wait(call: ServerCall, bound: Bound, resume: (ageMs: number) => void): void {
    const { consensus, counters } = this.#deps;
    if (this.#isStopped) return abortWith(call, "Stopped");
    if (this.#unansweredTicks > this.#options.electionTicks) return this.#reject(call, bound);
    counters.boundWaits++;
    const sinceMs = this.#options.clock.monotonicMs();
    this.#waits.push({ call, bound, sinceMs, sinceTick: this.#ticks, lastRound: consensus.readRounds.count, resume });
    if (consensus.mayReadNow) return this.#evaluateWaits();
    this.#await(bound);
  }

  /**
   * Registers a stream that must fail if the member's data becomes older than `maxAgeMs` and cannot be refreshed. If
   * `maxAgeMs` is shorter than one election timeout, the election timeout is used instead.
   */
  keep(call: ServerCall, maxAgeMs: number): void {
    if (maxAgeMs === Number.POSITIVE_INFINITY) return;
    const keptMs = Math.max(maxAgeMs, this.#options.electionTicks * this.#options.heartbeatMs);
    this.#streams.set(call, keptMs);
    this.#leastStreamAgeMs = Math.min(this.#leastStreamAgeMs, keptMs);
  }

  /**
   * Resumes the waiting calls for which the data is now fresh enough. Call at the end of each event-loop turn. Hot
   * path: it costs only two comparisons if no ReadIndex round has completed since the last turn and no call is waiting.
   */
  release(): void {
    const { consensus, state } = this.#deps;
    const { number } = consensus.readRounds.confirmed;
    const isNewRound = number !== this.#evaluatedRound;
    if (isNewRound) {
      this.#evaluatedRound = number;
      this.#unansweredTicks = 0;
    }
    if (this.#waits.length === 0) return;
    if (isNewRound || !this.#isReadIndexPending || state.store.revision >= this.#awaitedRevision) this.#evaluateWaits();
  }

  /** Call once per heartbeat interval. */
  tick(): void {
    this.#ticks++;
    this.#unansweredTicks = this.#isReadIndexPending ? this.#unansweredTicks + 1 : 0;
    if (this.#waits.length === 0 && this.#streams.size === 0) return;
    if (this.#deps.consensus.mayReadNow) {
      const { clock } = this.#options;
      this.#lastCurrentAsSoleVoter = { startedMs: clock.monotonicMs(), startedWallMs: clock.wallMs() };
    }
    this.#evaluateWaits();
    this.#enforceStreamBounds();
    this.#deps.flush();
  }

  stop(): void {
    this.#isStopped = true;
    this.#streams.clear();
    for (const { call } of this.#waits.splice(0)) abortWith(call, "Stopped");
    this.#readyWaiters.stop();
  }

  /**
   * True if the data's age is within the bound. The comparison is strict, because a ReadIndex round that started at
   * this very instant may miss a write from the same instant.
   */
  #isWithin(ageMs: number, maxAgeMs: number): boolean {
    return ageMs < maxAgeMs || maxAgeMs === Number.POSITIVE_INFINITY || this.#deps.consensus.mayReadNow;
  }

  #await({ minRevision }: Bound): void {
    if (minRevision > this.#deps.state.store.revision) {
      this.#awaitedRevision = Math.min(this.#awaitedRevision, minRevision);
    }
    this.#requestReadIndex();
  }

  /**
   * Checks for each waiting call whether the data is now fresh enough, and resumes the call, fails it or lets it keep
   * waiting.
   */
  #evaluateWaits(): void {
    const { consensus, state } = this.#deps;
    const { ageMs } = this;
    const nowMs = this.#options.clock.monotonicMs();
    const waits = this.#waits;
    const ready: ReadWaiter[] = [];
    this.#waits = [];
    this.#awaitedRevision = Number.POSITIVE_INFINITY;
    for (const wait of waits) {
      const { call, bound } = wait;
      if (!call.isOpen) continue;
      const isCurrent = consensus.mayReadNow || consensus.readRounds.confirmed.number > wait.lastRound;
      const ageThenMs = isCurrent ? 0 : Math.max(0, ageMs - (nowMs - wait.sinceMs));
      if (state.store.revision >= bound.minRevision && (isCurrent || this.#isWithin(ageThenMs, bound.maxAgeMs))) {
        ready.push({ readReady: () => wait.resume(ageThenMs), readFailed: () => abortWith(call, "Stopped") });
      } else if (isCurrent) abortWith(call, "FutureRevision");
      else if (this.#ticks - wait.sinceTick > this.#options.electionTicks) this.#reject(call, bound);
      else {
        this.#waits.push(wait);
        this.#await(bound);
      }
    }
    this.#readyWaiters.notify(ready, null);
  }

  #enforceStreamBounds(): void {
    const { ageMs } = this;
    const isFailing = this.#unansweredTicks >= STREAM_GRACE_TICKS;
    if ((isFailing && ageMs > this.#leastStreamAgeMs) || this.#ticks % this.#options.electionTicks === 0) {
      this.#leastStreamAgeMs = Number.POSITIVE_INFINITY;
      for (const [call, maxAgeMs] of this.#streams) {
        if (call.isOpen && isFailing && ageMs > maxAgeMs) {
          this.#deps.counters.boundWatchesEnded++;
          failLagging(call, tooStaleText(ageMs, maxAgeMs));
        }
        if (call.isOpen) this.#leastStreamAgeMs = Math.min(this.#leastStreamAgeMs, maxAgeMs);
        else this.#streams.delete(call);
      }
    }
    if (ageMs > this.#leastStreamAgeMs * STREAM_RENEWAL) this.#requestReadIndex();
  }

  #requestReadIndex(): void {
    if (this.#isReadIndexPending || this.#isStopped) return;
    this.#isReadIndexPending = true;
    this.#deps.consensus.read(this.#readIndexWaiter);
  }

  /**
   * A no-op callback for the ReadIndex rounds that this class requests. The outcome can be ignored, because `release`
   * checks the waiting calls at the end of the event-loop turn, and requests another round if necessary.
   */
  readonly #readIndexWaiter: ReadWaiter = {
    readReady: () => {
      this.#isReadIndexPending = false;
    },
    readFailed: () => {
      this.#isReadIndexPending = false;
    },
  };

  #reject(call: ServerCall, { maxAgeMs, minRevision }: Bound): void {
    const { revision } = this.#deps.state.store;
    this.#deps.counters.boundRefusals++;
    if (revision >= minRevision) failLagging(call, tooStaleText(this.ageMs, maxAgeMs));
    else failLagging(call, `it has revision ${revision}, and at least ${minRevision} was asked for`);
  }
}

function tooStaleText(ageMs: number, maxAgeMs: number): string {
  const age = ageMs === Number.POSITIVE_INFINITY ? "of any age" : `${ageText(ageMs)} old`;
  return `its data may be ${age}, and at most ${formatDuration(maxAgeMs)} is allowed`;
}

function failLagging(call: ServerCall, why: string): void {
  call.fail(StatusCode.Unavailable, `${BEHIND}: ${why}`);
  call.owner?.cancelled(call, "cancelled");
}

/** True if the client has limited how stale the data may be. */
export function hasBound(call: ServerCall): boolean {
  return call.metadata(MAX_AGE) !== undefined || call.metadata(MIN_REVISION) !== undefined;
}
