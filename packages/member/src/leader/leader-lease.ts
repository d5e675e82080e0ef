/**
 * Decides whether a leader may still trust its leadership (a leader lease). A process may be paused, as in a suspended
 * machine or a stopped container, while the peers elect a new leader. Raft deposes a leader that loses its quorum, but
 * measures that in ticks, which are paused too. A resumed leader that relied on its clock would revoke leases that
 * clients have renewed at the new leader.
 *
 * So a leader is trusted only while its ticks are on time. After a pause, a ReadIndex round must confirm it, which
 * fails if a quorum follows a new leader. The round does not wait for entries to be applied, so leases can be renewed
 * even during an entry that takes longer to apply than their TTL.
 *
 *   trusted ── ticks were late ──▶ unconfirmed, a round in progress ── confirmed ──▶ trusted
 *                                        └── failed: the next tick starts another ─┘
 *
 * That suffices for revoking a lease, which goes through Raft anyway. A renewal bypasses Raft, and a partitioned leader
 * keeps ticking for up to two election timeouts, while the peers may have elected a new leader immediately. So a
 * renewal needs a round that began less than half an election timeout ago. No new leader was elected before that round
 * began, and a new leader extends every lease by a whole election timeout, so it honors the renewal without knowing of
 * it. The round's age is also measured by the wall clock, which keeps running while a suspended machine's monotonic
 * clock stops. A wall clock adjustment only costs an extra round.
 *
 * A slow round is too old for that by the time it ends. It still answers every renewal that arrived before it began,
 * because a new leader starts its lease timers after those were sent. So a renewal notes {@link LeaderLease.nextRound}
 * on arrival, and is answered once that round or a later one is confirmed.
 *
 * Keep-alives and LeaderTasks check here before they rely on the remaining TTL of a lease.
 */

import { Role } from "@quorate/raft";
import type { Consensus } from "../consensus/consensus.ts";
import type { RoundStart } from "../consensus/read-index-batcher.ts";
import type { MemberOptions } from "../member-options.ts";

type LeaderConsensus = Pick<Consensus, "role" | "lastTickMs" | "confirmLeadership" | "leadershipRounds">;

export type LeaderLeaseOptions = Pick<MemberOptions, "clock" | "electionTicks" | "heartbeatMs">;

/**
 * A leader assumes that it still leads, without asking a quorum, only if Raft's last tick was at most this many
 * heartbeat intervals ago, as in etcd. A longer gap means that the process may have been paused.
 */
const TRUSTED_TICKS = 3;

export class LeaderLease {
  readonly #consensus: LeaderConsensus;
  readonly #options: LeaderLeaseOptions;
  #isUnconfirmed = false;
  #isRequestPending = false;
  #confirmed: RoundStart = { number: 0, startedMs: Number.NEGATIVE_INFINITY, startedWallMs: Number.NEGATIVE_INFINITY };
  #confirmingCount = 0;

  constructor(consensus: LeaderConsensus, options: LeaderLeaseOptions) {
    this.#consensus = consensus;
    this.#options = options;
  }

  /** The latest round that confirmed this member as leader. No later leader had been elected when it began. */
  get confirmed(): RoundStart {
    return this.#confirmed;
  }

  /** The number of the first round that begins after now. */
  get nextRound(): number {
    return this.#consensus.leadershipRounds.count + 1;
  }

  /**
   * All rounds before this one have ended; Infinity if nobody waits for a round. A round ends within the request
   * timeout.
   */
  get pendingRound(): number {
    return this.#confirmingCount === 0 ? Number.POSITIVE_INFINITY : this.#consensus.leadershipRounds.count;
  }

  /**
   * True if this member is the leader and Raft's ticks have been on time, which shows that the process was not paused
   * while peers elected another leader.
   */
  get isTrustedLeader(): boolean {
    if (!this.#isLeader || this.#isUnconfirmed) return false;
    const { clock, heartbeatMs } = this.#options;
    return clock.monotonicMs() - this.#consensus.lastTickMs <= TRUSTED_TICKS * heartbeatMs;
  }

  /**
   * Calls back with whether this member is the leader: immediately if {@link isTrustedLeader} is true, otherwise after
   * confirming with a quorum.
   */
  confirm(done: (isLeader: boolean) => void): void {
    if (!this.#isLeader || this.isTrustedLeader) done(this.#isLeader);
    else this.confirmWithQuorum(done);
  }

  /**
   * True if this member may renew a client's lease without first confirming its leadership with a quorum. Starts a new
   * ReadIndex round well before the last confirmation expires, so that a steady flow of renewals never waits. Hot path:
   * called for every keep-alive.
   */
  mayRenew(): boolean {
    if (!this.#isLeader || this.#isUnconfirmed) return false;
    const { clock, electionTicks, heartbeatMs } = this.#options;
    const nowMs = clock.monotonicMs();
    if (nowMs - this.#consensus.lastTickMs > TRUSTED_TICKS * heartbeatMs) return false;
    const trustedMs = (electionTicks * heartbeatMs) / 2;
    const { startedMs, startedWallMs } = this.#confirmed;
    const ageMs = Math.max(nowMs - startedMs, Math.abs(clock.wallMs() - startedWallMs));
    if (ageMs > trustedMs) return false;
    if (ageMs > trustedMs / 2 && this.#confirmingCount === 0) this.confirmWithQuorum(() => {});
    return true;
  }

  /** Calls back with whether this member is the leader, after a ReadIndex round that starts after this call. */
  confirmWithQuorum(done: (isLeader: boolean) => void): void {
    if (!this.#isLeader) return done(false);
    const { nextRound } = this;
    const ended = (isLeader: boolean): void => {
      this.#confirmingCount--;
      if (isLeader) this.#confirmed = this.#confirmationOf(nextRound);
      done(isLeader);
    };
    this.#confirmingCount++;
    this.#consensus.confirmLeadership({ readReady: () => ended(this.#isLeader), readFailed: () => ended(false) });
  }

  /**
   * Call once per heartbeat interval, before Raft is ticked. After the process was paused, a new tick does not prove
   * that this member still leads, because Raft treats responses from before the pause as recent for up to an election
   * timeout. So leadership stays unconfirmed until a ReadIndex round succeeds.
   */
  tick(): void {
    if (!this.#isLeader || this.isTrustedLeader) return;
    this.#isUnconfirmed = true;
    if (this.#isRequestPending) return;
    this.#isRequestPending = true;
    this.#consensus.confirmLeadership({
      readReady: () => this.#confirmationEnded(false),
      readFailed: () => this.#confirmationEnded(this.#isUnconfirmed),
    });
  }

  /** Call when this member has lost its leadership. */
  deposed(): void {
    this.#isUnconfirmed = false;
  }

  get #isLeader(): boolean {
    return this.#consensus.role === Role.Leader;
  }

  /** Returns the confirmation that has just answered a request for round number `round`. */
  #confirmationOf(round: number): RoundStart {
    const { confirmed } = this.#consensus.leadershipRounds;
    if (confirmed.number >= round) return confirmed;

    // A sole voter confirms itself synchronously, without a round.
    const { clock } = this.#options;
    return { number: confirmed.number, startedMs: clock.monotonicMs(), startedWallMs: clock.wallMs() };
  }

  #confirmationEnded(isUnconfirmed: boolean): void {
    this.#isUnconfirmed = isUnconfirmed;
    this.#isRequestPending = false;
  }
}
