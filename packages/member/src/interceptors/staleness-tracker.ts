/**
 * Knows how old this member's data may be, and lets calls wait until it is new enough for their bounds (bounded-staleness.ts).
 *
 * When a round of linearizable reads has ended, the member has every write that was confirmed before the round began. So its age is
 * the time since then, and no other machine's clock is trusted. The time is taken from the wall clock too, which goes on while a
 * suspended machine's monotonic clock stands still. A wall clock that is set costs a round, and nothing else.
 *
 *   within the bound ───────────────────────────────────────────────────────────▶ goes on
 *   otherwise it waits, and one round is asked for all ─┬─ within the bound ─────▶ goes on
 *                                                       ├─ confirmed without it ─▶ the revision is in the future
 *                                                       └─ an election timeout ──▶ the member is behind
 *
 * Streams with a greatest age are kept within it by the same rounds, and are ended when these fail to come. What their clients
 * read, and when, plays no part. Waiting is counted in ticks, so a member that stood still gets the time to ask before it refuses.
 */
import { ageText, BEHIND, type Bound, StatusCode } from "@quorate/api";
import { formatDuration } from "@quorate/platform";
import type { ServerCall } from "@quorate/rpc";
import type { Consensus } from "../consensus/consensus.ts";
import { ReadNotifier, type ReadWaiter, type RoundStart } from "../consensus/read-index-batcher.ts";
import type { MemberCounters } from "../counters/member-counters.ts";
import type { MemberOptions } from "../member-options.ts";
import { failWith } from "../responses/respond.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";

export interface StalenessTrackerDeps {
  readonly consensus: Pick<Consensus, "mayReadNow" | "read" | "readRounds">;
  readonly state: Pick<StateMachine, "store">;
  readonly counters: Pick<MemberCounters, "boundRefusals" | "boundWaits" | "boundWatchesEnded">;
  /** Sends answers that were given outside a turn. */
  readonly flush: () => void;
}

export type StalenessTrackerOptions = Pick<MemberOptions, "clock" | "electionTicks" | "heartbeatMs" | "timers">;

/** A read that has used this much of its bound begins a round without waiting for it, so that a steady flow of reads never waits. */
const READ_RENEWAL = 0.75;
/** Streams begin a round at this part of their bound, which leaves the rest of it for an election. */
const STREAM_RENEWAL = 0.25;
/** No stream is ended before a round has been asked for in vain for this many ticks. */
const STREAM_GRACE_TICKS = 3;

interface Wait {
  readonly call: ServerCall;
  readonly bound: Bound;
  readonly sinceMs: number;
  readonly sinceTick: number;
  /** Rounds with a higher number began after the call had come. */
  readonly lastRound: number;
  readonly resume: (ageMs: number) => void;
}

export class StalenessTracker {
  readonly #deps: StalenessTrackerDeps;
  readonly #options: StalenessTrackerOptions;
  /** Tells very many calls over several turns. */
  readonly #readyWaiters: ReadNotifier;
  /** The waiting room of bounded-staleness.ts limits their number. Calls that have ended are dropped at the next tick. */
  #waits: Wait[] = [];
  /** The lowest revision that a call waits for. */
  #awaitedRevision: number = Number.POSITIVE_INFINITY;
  /** The number of the confirmed round by which the waits were judged last. */
  #evaluatedRound = 0;
  /** The greatest age of each stream that has one, in milliseconds. */
  readonly #streams = new Map<ServerCall, number>();
  #leastStreamAgeMs: number = Number.POSITIVE_INFINITY;
  /** A lone voter needs no rounds. This is when it last had everything, for the times at which it is busy applying. */
  #lastCurrentAsSoleVoter: Omit<RoundStart, "number"> = {
    startedMs: Number.NEGATIVE_INFINITY,
    startedWallMs: Number.NEGATIVE_INFINITY,
  };
  #isReadIndexPending = false;
  #ticks = 0;
  /** For how many ticks a round has been asked for, and none was confirmed. */
  #unansweredTicks = 0;
  #isStopped = false;

  constructor(deps: StalenessTrackerDeps, options: StalenessTrackerOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#readyWaiters = new ReadNotifier(options.timers, deps.flush);
  }

  /** The member has every write that was confirmed more than this many milliseconds ago. Infinity before its first round. */
  get ageMs(): number {
    const { consensus } = this.#deps;
    if (consensus.mayReadNow) return 0;
    const { clock } = this.#options;
    const { confirmed } = consensus.readRounds;
    const { startedMs, startedWallMs } =
      this.#lastCurrentAsSoleVoter.startedMs > confirmed.startedMs ? this.#lastCurrentAsSoleVoter : confirmed;
    return Math.max(clock.monotonicMs() - startedMs, Math.abs(clock.wallMs() - startedWallMs));
  }

  /** The member's age in milliseconds if a call with this bound may be answered at once. Otherwise null: then {@link wait}. */
  ageWithin({ maxAgeMs, minRevision }: Bound): number | null {
    const { ageMs } = this;
    if (this.#deps.state.store.revision < minRevision || !this.#isWithin(ageMs, maxAgeMs)) return null;
    if (ageMs > maxAgeMs * READ_RENEWAL) this.#requestReadIndex();
    return ageMs;
  }

  /**
   * Calls `resume` when the member is within the bound, with its age as of now. Otherwise it ends the call and tells its owner: after
   * an election timeout, or at once if the member has been asking in vain for so long.
   */
  wait(call: ServerCall, bound: Bound, resume: (ageMs: number) => void): void {
    const { consensus, counters } = this.#deps;
    if (this.#isStopped) return end(call, "Stopped");
    if (this.#unansweredTicks > this.#options.electionTicks) return this.#reject(call, bound);
    counters.boundWaits++;
    const sinceMs = this.#options.clock.monotonicMs();
    this.#waits.push({ call, bound, sinceMs, sinceTick: this.#ticks, lastRound: consensus.readRounds.count, resume });
    if (consensus.mayReadNow) return this.#evaluateWaits();
    this.#await(bound);
  }

  /** Ends the stream when the member is older than `maxAgeMs` and cannot mend that. Less than an election timeout counts as one. */
  keep(call: ServerCall, maxAgeMs: number): void {
    if (maxAgeMs === Number.POSITIVE_INFINITY) return;
    const keptMs = Math.max(maxAgeMs, this.#options.electionTicks * this.#options.heartbeatMs);
    this.#streams.set(call, keptMs);
    this.#leastStreamAgeMs = Math.min(this.#leastStreamAgeMs, keptMs);
  }

  /** Call at the end of each turn. Hot: without a new round or waiting calls it costs two comparisons. */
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

  /** Call once a heartbeat. */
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
    for (const { call } of this.#waits.splice(0)) end(call, "Stopped");
    this.#readyWaiters.stop();
  }

  /** A round that began at this very time may lack a write of the same instant, so an age that equals the bound is too much. */
  #isWithin(ageMs: number, maxAgeMs: number): boolean {
    return ageMs < maxAgeMs || maxAgeMs === Number.POSITIVE_INFINITY || this.#deps.consensus.mayReadNow;
  }

  #await({ minRevision }: Bound): void {
    if (minRevision > this.#deps.state.store.revision) {
      this.#awaitedRevision = Math.min(this.#awaitedRevision, minRevision);
    }
    this.#requestReadIndex();
  }

  /** Lets each waiting call go on, ends it, or keeps it. */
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
        ready.push({ readReady: () => wait.resume(ageThenMs), readFailed: () => end(call, "Stopped") });
      } else if (isCurrent) end(call, "FutureRevision");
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

  /** Whatever became of the round, the end of the turn judges the waits, and asks again for those that are left. */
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

/** Ends a call. Its service is told as if the client had gone. */
function end(call: ServerCall, error: "FutureRevision" | "Stopped"): void {
  if (!call.isOpen) return;
  failWith(call, error);
  call.owner?.cancelled(call, "cancelled");
}

function failLagging(call: ServerCall, why: string): void {
  call.fail(StatusCode.Unavailable, `${BEHIND}: ${why}`);
  call.owner?.cancelled(call, "cancelled");
}
