/**
 * Decides whether a member that believes to be the leader still is one. A process may stand still (a suspended machine, a
 * stopped container) while the others elect a new leader. Raft deposes a leader that hears from no quorum, but it counts its own
 * ticks for that, and they stand still as well. A paused leader that went on with its clock would end leases that
 * clients have renewed at the new leader.
 *
 * So a leader is trusted only while its ticks come in time. After a pause a round among the members has to confirm it, which the
 * followers of a new leader don't. The round does not wait for entries to be applied: leases are renewed even beside an entry
 * that takes longer to apply than they last.
 *
 *   beyond doubt ── ticks have stood still ──▶ in doubt, a round under way ── confirmed ──▶ beyond doubt
 *                                                └── failed: the next tick begins another ─┘
 *
 * That is enough to revoke a lease, which the log decides in the end. A renewal is answered without the log, and a leader that is cut
 * off ticks on for up to two election timeouts while the others may have elected its successor at once. So a renewal needs a round that
 * began less than half an election timeout ago. No successor was elected before that round began, and a successor adds a whole election
 * timeout to every lease: it keeps the promise without knowing of it. The round's age is taken from the wall clock too, which goes on
 * while a suspended machine's monotonic clock stands still. A wall clock that is set costs a round, and nothing else.
 *
 * Keep-alives and LeaderDuties ask here before they rely on the time that leases have left.
 */

import { Role } from "@quorate/raft";
import type { Consensus } from "../consensus/consensus.ts";
import type { MemberOptions } from "../member-options.ts";

export type LeaderLeaseOptions = Pick<MemberOptions, "clock" | "electionTicks" | "heartbeatMs">;

/** A leader is trusted if its last tick is at most this many ticks ago, as in etcd. */
const TRUSTED_TICKS = 3;

export class LeaderLease {
  readonly #consensus: Pick<Consensus, "role" | "lastTickMs" | "confirmLeadership">;
  readonly #options: LeaderLeaseOptions;
  #isUnconfirmed = false;
  #isRequestPending = false;
  /** When the latest round that confirmed this member began, by both clocks. */
  #confirmedMs: number = Number.NEGATIVE_INFINITY;
  #confirmedWallMs: number = Number.NEGATIVE_INFINITY;
  #confirmingCount = 0;

  constructor(consensus: Pick<Consensus, "role" | "lastTickMs" | "confirmLeadership">, options: LeaderLeaseOptions) {
    this.#consensus = consensus;
    this.#options = options;
  }

  /** This member leads, and its ticks have come in time. */
  get isTrustedLeader(): boolean {
    if (!this.#isLeader || this.#isUnconfirmed) return false;
    const { clock, heartbeatMs } = this.#options;
    return clock.monotonicMs() - this.#consensus.lastTickMs <= TRUSTED_TICKS * heartbeatMs;
  }

  /** Calls back with whether this member leads: at once if there is no doubt, otherwise after a round among the members. */
  confirm(done: (isLeader: boolean) => void): void {
    if (!this.#isLeader || this.isTrustedLeader) done(this.#isLeader);
    else this.confirmWithQuorum(done);
  }

  /**
   * Whether this member may renew a lease without a round of its own. Begins a round well before the last one is too old, so that a
   * steady flow of renewals never waits. Hot: every keep-alive asks.
   */
  mayRenew(): boolean {
    if (!this.#isLeader || this.#isUnconfirmed) return false;
    const { clock, electionTicks, heartbeatMs } = this.#options;
    const nowMs = clock.monotonicMs();
    if (nowMs - this.#consensus.lastTickMs > TRUSTED_TICKS * heartbeatMs) return false;
    const trustedMs = (electionTicks * heartbeatMs) / 2;
    const ageMs = Math.max(nowMs - this.#confirmedMs, Math.abs(clock.wallMs() - this.#confirmedWallMs));
    if (ageMs > trustedMs) return false;
    if (ageMs > trustedMs / 2 && this.#confirmingCount === 0) this.confirmWithQuorum(() => {});
    return true;
  }

  /** Calls back with whether this member leads, after a round among the members that began after this call. */
  confirmWithQuorum(done: (isLeader: boolean) => void): void {
    if (!this.#isLeader) return done(false);
    const { clock } = this.#options;
    const beganMs = clock.monotonicMs();
    const beganWallMs = clock.wallMs();
    const ended = (isLeader: boolean): void => {
      this.#confirmingCount--;
      if (isLeader) {
        this.#confirmedMs = beganMs;
        this.#confirmedWallMs = beganWallMs;
      }
      done(isLeader);
    };
    this.#confirmingCount++;
    this.#consensus.confirmLeadership({ readReady: () => ended(this.#isLeader), readFailed: () => ended(false) });
  }

  /**
   * Call once a heartbeat, before raft gets the tick. After a pause one new tick proves nothing: raft still counts the answers
   * from before the pause as recent, for up to an election timeout. So this member stays in doubt until a round has confirmed it.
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

  /** Call when this member has stopped leading. */
  deposed(): void {
    this.#isUnconfirmed = false;
  }

  get #isLeader(): boolean {
    return this.#consensus.role === Role.Leader;
  }

  #confirmationEnded(isUnconfirmed: boolean): void {
    this.#isUnconfirmed = isUnconfirmed;
    this.#isRequestPending = false;
  }
}
