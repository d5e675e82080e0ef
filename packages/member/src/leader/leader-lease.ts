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

export type LeaderCertaintyOptions = Pick<MemberOptions, "clock" | "electionTicks" | "heartbeatMs">;

/** A leader is trusted if its last tick is at most this many ticks ago, as in etcd. */
const TRUSTED_TICKS = 3;

export class LeaderCertainty {
  readonly #consensus: Pick<Consensus, "role" | "lastTickMs" | "proveLeader">;
  readonly #options: LeaderCertaintyOptions;
  #isInDoubt = false;
  #isAsking = false;
  /** When the latest round that confirmed this member began, by both clocks. */
  #provenMs: number = Number.NEGATIVE_INFINITY;
  #provenWallMs: number = Number.NEGATIVE_INFINITY;
  #provingCount = 0;

  constructor(consensus: Pick<Consensus, "role" | "lastTickMs" | "proveLeader">, options: LeaderCertaintyOptions) {
    this.#consensus = consensus;
    this.#options = options;
  }

  /** This member leads, and its ticks have come in time. */
  get leadsBeyondDoubt(): boolean {
    if (!this.#isLeader || this.#isInDoubt) return false;
    const { clock, heartbeatMs } = this.#options;
    return clock.monotonicMs() - this.#consensus.lastTickMs <= TRUSTED_TICKS * heartbeatMs;
  }

  /** Calls back with whether this member leads: at once if there is no doubt, otherwise after a round among the members. */
  confirm(done: (isLeader: boolean) => void): void {
    if (!this.#isLeader || this.leadsBeyondDoubt) done(this.#isLeader);
    else this.prove(done);
  }

  /**
   * Whether this member may renew a lease without a round of its own. Begins a round well before the last one is too old, so that a
   * steady flow of renewals never waits. Hot: every keep-alive asks.
   */
  mayRenew(): boolean {
    if (!this.#isLeader || this.#isInDoubt) return false;
    const { clock, electionTicks, heartbeatMs } = this.#options;
    const nowMs = clock.monotonicMs();
    if (nowMs - this.#consensus.lastTickMs > TRUSTED_TICKS * heartbeatMs) return false;
    const trustedMs = (electionTicks * heartbeatMs) / 2;
    const ageMs = Math.max(nowMs - this.#provenMs, Math.abs(clock.wallMs() - this.#provenWallMs));
    if (ageMs > trustedMs) return false;
    if (ageMs > trustedMs / 2 && this.#provingCount === 0) this.prove(() => {});
    return true;
  }

  /** Calls back with whether this member leads, after a round among the members that began after this call. */
  prove(done: (isLeader: boolean) => void): void {
    if (!this.#isLeader) return done(false);
    const { clock } = this.#options;
    const beganMs = clock.monotonicMs();
    const beganWallMs = clock.wallMs();
    const ended = (isLeader: boolean): void => {
      this.#provingCount--;
      if (isLeader) {
        this.#provenMs = beganMs;
        this.#provenWallMs = beganWallMs;
      }
      done(isLeader);
    };
    this.#provingCount++;
    this.#consensus.proveLeader({ readReady: () => ended(this.#isLeader), readFailed: () => ended(false) });
  }

  /**
   * Call once a heartbeat, before raft gets the tick. After a pause one new tick proves nothing: raft still counts the answers
   * from before the pause as recent, for up to an election timeout. So this member stays in doubt until a round has confirmed it.
   */
  tick(): void {
    if (!this.#isLeader || this.leadsBeyondDoubt) return;
    this.#isInDoubt = true;
    if (this.#isAsking) return;
    this.#isAsking = true;
    this.#consensus.proveLeader({
      readReady: () => this.#heard(false),
      readFailed: () => this.#heard(this.#isInDoubt),
    });
  }

  /** Call when this member has stopped leading. */
  deposed(): void {
    this.#isInDoubt = false;
  }

  get #isLeader(): boolean {
    return this.#consensus.role === Role.Leader;
  }

  #heard(isInDoubt: boolean): void {
    this.#isInDoubt = isInDoubt;
    this.#isAsking = false;
  }
}
