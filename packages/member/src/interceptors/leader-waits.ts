/**
 * Lets calls and health checks that require a leader wait out an election.
 *
 * A follower forgets its leader as soon as it sees that the leader's process has exited (leader/leadership-transfer.ts), and is then without
 * one until the election is over. If it rejected calls at once, each failover would show as "no leader", for which Kubernetes' API
 * server drops its watch caches and all their watchers.
 *
 *   leader lost ─▶ calls wait ─┬─ a leader is known ─────────────────▶ they go on, in the order they came
 *                              └─ two election timeouts have passed ─▶ they fail with "no leader", and later calls fail at once
 *
 * The time counts from the loss of the leader, not from the call, so a member that is cut off sends its clients elsewhere without
 * delay. A call waits for at most half of the time until its deadline, which leaves its client time to try another member.
 */
import { NO_NODE } from "@quorate/raft";
import type { ServerCall } from "@quorate/rpc";
import type { Consensus } from "../consensus/consensus.ts";
import type { MemberOptions } from "../member-options.ts";
import { RequestBuffer } from "./request-buffer.ts";

/** Raft begins another election within this many election timeouts, if the first has failed. */
const ELECTION_TIMEOUTS = 2;
/** Further calls fail at once. This many go on within some 20 ms of one turn. */
export const LEADER_WAITS_MAX = 10_000;

interface Wait {
  /** Null for a health check. */
  readonly call: ServerCall | null;
  /** Monotonic time at which the wait fails. */
  readonly untilMs: number;
  readonly done: (hasLeader: boolean) => void;
}

export type LeaderWaitsOptions = Pick<MemberOptions, "clock" | "electionTicks" | "heartbeatMs">;

export class LeaderWaits {
  readonly #consensus: Pick<Consensus, "leader">;
  readonly #options: LeaderWaitsOptions;
  readonly #flush: () => void;
  readonly #buffer = new RequestBuffer("NoLeader");
  #waits: Wait[] = [];
  /** Monotonic time until which calls wait. It is Infinity while there is a leader, and in the past before the first one. */
  #untilMs = Number.NEGATIVE_INFINITY;

  /** `flush` sends answers that were given outside a turn. */
  constructor(consensus: Pick<Consensus, "leader">, options: LeaderWaitsOptions, flush: () => void) {
    this.#consensus = consensus;
    this.#options = options;
    this.#flush = flush;
  }

  /** Calls `resume` with a copy of `request` when a leader is known, or fails the call with "no leader". `request` is borrowed. */
  hold(call: ServerCall, request: Uint8Array, resume: (request: Buffer) => void): void {
    const buffered = this.#buffer.open(call);
    if (!this.#mayWait || !buffered.add(request, 0, request.length)) return buffered.refuse();
    const halfwayMs = (this.#options.clock.monotonicMs() + call.deadlineMs) / 2;
    const done = (hasLeader: boolean): void => {
      const [copy] = buffered.take();
      if (!call.isOpen) return;
      if (hasLeader) resume(copy!);
      else buffered.refuse();
    };
    this.#waits.push({ call, untilMs: Math.min(this.#untilMs, halfwayMs), done });
  }

  /** Tells `done` whether a leader is known: at once, unless an election may be under way. */
  whenDecided(done: (hasLeader: boolean) => void): void {
    if (this.#consensus.leader !== NO_NODE) done(true);
    else if (this.#mayWait) this.#waits.push({ call: null, untilMs: this.#untilMs, done });
    else done(false);
  }

  /** Call when the leader or this member's role has changed. */
  leaderChanged(): void {
    const { clock, electionTicks, heartbeatMs } = this.#options;
    if (this.#consensus.leader !== NO_NODE) this.#untilMs = Number.POSITIVE_INFINITY;
    else this.#untilMs = Math.min(this.#untilMs, clock.monotonicMs() + ELECTION_TIMEOUTS * electionTicks * heartbeatMs);
  }

  /** Call at the end of each turn, so that no later call overtakes those that wait. */
  release(): void {
    if (this.#waits.length > 0 && this.#consensus.leader !== NO_NODE) this.#endAll(true);
  }

  /** Call once a heartbeat. */
  tick(): void {
    if (this.#waits.length === 0) return;
    const nowMs = this.#options.clock.monotonicMs();
    const waits = this.#waits;
    this.#waits = [];
    for (const wait of waits) {
      if (nowMs >= wait.untilMs || wait.call?.isOpen === false) wait.done(false);
      else this.#waits.push(wait);
    }
    this.#flush();
  }

  stop(): void {
    this.#untilMs = Number.NEGATIVE_INFINITY;
    this.#endAll(false);
  }

  get #mayWait(): boolean {
    return this.#options.clock.monotonicMs() < this.#untilMs && this.#waits.length < LEADER_WAITS_MAX;
  }

  #endAll(hasLeader: boolean): void {
    for (const { done } of this.#waits.splice(0)) done(hasLeader);
  }
}
