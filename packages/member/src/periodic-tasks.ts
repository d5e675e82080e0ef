/** What a member does by the clock: the tick of Raft's heartbeat, the sweep for timeouts and limits, and slower checks. */
import { Intervals, type Timers } from "@quorate/platform";
import type { MemberParts } from "./member-parts.ts";

const SWEEP_MS = 500;
/** A watcher that starts at a compacted revision is notified within two of these intervals. */
const REPLAY_MS = 100;
/** The interval at which the leader checks whether the cluster version should change, as in etcd. */
const VERSION_CHECK_MS = 4000;
export const TOKEN_EXPIRY_MS = 1000;

export class PeriodicTasks {
  readonly #member: MemberParts;
  readonly #intervals: Intervals;
  /** True if a long-running entry was still being applied at the last periodic check for timeouts. */
  #wasApplyBlocked = false;

  /** `member` may still be under construction. */
  constructor(member: MemberParts, timers: Timers) {
    this.#member = member;
    this.#intervals = new Intervals(timers);
  }

  start(): void {
    const member = this.#member;
    const { heartbeatMs, downgradeCheckMs, tokens } = member.options;
    this.#intervals.every(heartbeatMs, () => this.#tick(), 0);
    this.#intervals.every(SWEEP_MS, () => this.#sweep());
    this.#intervals.every(REPLAY_MS, () => member.watchReplay.begin(), REPLAY_MS);
    this.#intervals.every(VERSION_CHECK_MS, () => {
      member.leaderTasks.versions.check();
      member.leaderTasks.disarmRemoved();
      member.state.followClusterVersion();
    });
    if (downgradeCheckMs > 0)
      this.#intervals.every(downgradeCheckMs, () => member.leaderTasks.versions.checkDowngrade());
    this.#intervals.every(TOKEN_EXPIRY_MS, () => tokens.expire());
  }

  stop(): void {
    this.#intervals.stop();
  }

  #tick(): void {
    const member = this.#member;
    const { consensus } = member;
    member.leaderLease.tick();
    const { lastTickMs } = consensus;
    consensus.tick();
    // A leader sends heartbeats on each tick. If this tick is late, the followers have had no heartbeat since the
    // previous tick.
    const isLate = consensus.lastTickMs - lastTickMs > 2 * member.options.heartbeatMs;
    if (isLate && consensus.isLeader) member.counters.heartbeatsLate += member.state.membership.members().length - 1;
    member.leadership.tick();
    if (member.upstream === null) member.fitness.tick(member.readiness.isReady);
    member.redirection.tick();
    if (member.readiness.isReady) member.preferred.tick();
    member.replicationSender.tick();
    member.upstream?.tick();
    member.appliedIndexWaiters.expire();
    member.staleness.tick();
    member.leaderWaits.tick();
    member.witness.tick();
    member.witnessBarrier.tick();
    if (!member.peers.isRemoved) return;
    // A removed member receives no more entries. Fail client requests now instead of at exit, so that clients move to
    // other members.
    member.proposals.stop();
    member.callbacks.flush();
  }

  #sweep(): void {
    const member = this.#member;
    const nowMs = member.options.clock.monotonicMs();
    // Do not time out proposals while one very slow entry blocks the applying of later entries; they get their
    // responses afterwards. Also skip the timeouts if such an entry was still being applied at the previous check.
    const { isApplyBlocked } = member.consensus;
    if (!isApplyBlocked && !this.#wasApplyBlocked) member.proposals.expire(nowMs);
    this.#wasApplyBlocked = isApplyBlocked;
    member.leaderTasks.expireLeases();
    member.memory.check();
    // Run the quota check, which may clear a NOSPACE alarm, before measuring the free disk space again. The check then
    // uses the previous measurement, which has already been reported to the leader.
    member.spaceQuota.check();
    member.volumes.measure();
    member.largestPrefixes.check();
    member.compactor?.checkSpace?.();
    member.options.traffic?.sweep(nowMs);
    if (member.state.releaseIdleMemory(nowMs, member.options.traffic?.lastUsedMs)) member.callbacks.idle();
    member.callbacks.flush();
  }
}
