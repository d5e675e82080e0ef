/**
 * Moves leadership to the healthy voter with the highest --leader-priority. Priorities play no part in elections: the
 * elected leader starts an ordinary leadership transfer, so Raft's safety does not depend on this module.
 *
 *   follower   fit to lead? ─▶ its priority in each heartbeat response
 *   leader     a higher priority than its own ─▶ responsive and caught up for the whole wait ─▶ Leadership.transfer
 *
 * The priority travels in `logTerm`, and the number of connected members in `commit`. Raft uses neither field in a
 * heartbeat response, and a member with the default priority sets neither.
 * etcd sends 0 and ignores the fields, so it has the lowest priority, and never yields as the leader.
 *
 * Leadership does not flap, because it moves only to a strictly higher priority, and because the wait doubles with each
 * further failure of a member: a failed transfer to it, or its loss of leadership. Every member counts those losses, so
 * the backoff holds whichever member leads next.
 */
import { AlarmType } from "@quorate/api";
import { idText } from "@quorate/membership";
import { index, type Message, MessageType, NO_NODE, type NodeId, term } from "@quorate/raft";
import type { Consensus } from "../consensus/consensus.ts";
import type { PeerNetwork } from "../consensus/peer-network.ts";
import type { Fitness } from "../fitness/fitness.ts";
import { LagTimer } from "../fitness/wait-meters.ts";
import type { MemberOptions } from "../member-options.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";
import type { VolumeMonitor } from "../volumes/volume-monitor.ts";
import type { Leadership } from "./leadership-transfer.ts";

interface PreferredLeaderDeps {
  readonly memberId: bigint;
  readonly state: Pick<StateMachine, "alarms" | "corruption" | "membership">;
  readonly consensus: Consensus;
  readonly leadership: Pick<Leadership, "transfer">;
  readonly network: Pick<PeerNetwork, "activeSinceMs">;
  readonly fitness: Pick<Fitness, "distrusts" | "isFitToLead">;
  readonly volumes: Pick<VolumeMonitor, "hasEnoughSpace">;
}

/** The leader's record of a voter that advertises a priority. */
interface Contender {
  readonly id: NodeId;
  readonly priority: number;
  readonly replication: LagTimer;
  connectedCount: number;
  heardMs: number;
  healthySinceMs: number;
}

/** A voter must be healthy for this many election timeouts before it gets the leadership. Backoff raises the wait. */
const WAIT_TIMEOUTS = 10;
const WAIT_TIMEOUTS_MAX = 640;
/** A member's failures are forgotten after this many election timeouts without one. It exceeds the longest wait. */
const FAILURE_MEMORY_TIMEOUTS = 1800;
/**
 * A member that was told to give up its leadership advertises no priority for this many election timeouts. That leaves
 * time to stop or remove the member, which is the usual purpose of `move-leader`.
 */
const ABSTAIN_TIMEOUTS = 300;
/** Raft allows the transferee one election timeout to catch up, and its election may take another. */
const TRANSFER_TIMEOUTS = 2;

export class PreferredLeader {
  readonly #deps: PreferredLeaderDeps;
  readonly #options: MemberOptions;
  readonly #priority: number;
  readonly #electionMs: number;
  /** Empty unless this member is the leader. */
  readonly #contenders = new Map<NodeId, Contender>();
  readonly #failures = new Map<NodeId, { readonly count: number; readonly lastMs: number }>();
  #lastLeader: NodeId = NO_NODE;
  #abstainsUntilMs = 0;
  /** The number of other members that this member is connected to, as of the last tick that needed it. */
  #connectedCount = 0;
  #isFit = false;
  #isTransferring = false;
  #isStopped = false;

  constructor(deps: PreferredLeaderDeps, options: MemberOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#priority = options.leaderPriority ?? 0;
    this.#electionMs = options.electionTicks * options.heartbeatMs;
  }

  /** True while a transfer that this module started is in progress. */
  get isTransferring(): boolean {
    return this.#isTransferring;
  }

  /** On the leader: returns the priority of a voter that could take over right now, and 0 for any other member. */
  priorityOf(id: NodeId): number {
    const contender = this.#contenders.get(id);
    return contender !== undefined && this.#canTakeOver(contender) ? contender.priority : 0;
  }

  /** Call with each message for a peer, before it is encoded. */
  sending(message: Message): void {
    if (this.#priority === 0) return;
    if (message.type === MessageType.HeartbeatResp && this.#isFit) {
      message.logTerm = term(this.#priority);
      message.commit = index(this.#connectedCount);
    }
    if (message.type === MessageType.TimeoutNow && !this.#isTransferring) {
      this.#abstainsUntilMs = this.#options.clock.monotonicMs() + ABSTAIN_TIMEOUTS * this.#electionMs;
      this.#isFit = false;
    }
  }

  /** Call with each heartbeat response from a peer. */
  onHeartbeatResponse(response: Message): void {
    const { from: id, logTerm: priority, commit: connectedCount } = response;
    if (priority === 0 && this.#contenders.size === 0) return;
    const { consensus } = this.#deps;
    if (!consensus.isLeader || response.term !== consensus.term) return;
    const nowMs = this.#options.clock.monotonicMs();
    const known = this.#contenders.get(id);
    if (priority === 0 || !this.#isVoter(id)) this.#contenders.delete(id);
    else if (known?.priority === priority) {
      known.heardMs = nowMs;
      known.connectedCount = connectedCount;
    } else
      this.#contenders.set(id, {
        id,
        priority,
        connectedCount,
        replication: new LagTimer(),
        heardMs: nowMs,
        healthySinceMs: nowMs,
      });
  }

  leaderChanged(leader: NodeId): void {
    this.#contenders.clear();
    if (leader === NO_NODE || leader === this.#lastLeader) return;
    if (this.#lastLeader !== NO_NODE) this.#countFailure(this.#lastLeader);
    this.#lastLeader = leader;
    if (leader === this.#deps.memberId) this.#abstainsUntilMs = 0;
  }

  /** Call once per heartbeat interval, from when this member is ready for clients. */
  tick(): void {
    if (this.#isStopped || (this.#priority === 0 && this.#contenders.size === 0)) return;
    const { memberId, state, network } = this.#deps;
    this.#connectedCount = state.membership
      .members()
      .filter(({ id }) => id !== memberId && network.activeSinceMs(id) !== null).length;
    if (this.#priority > 0) this.#isFit = this.#checkFitness();
    if (this.#contenders.size === 0) return;
    const { progress, leadTransferee } = this.#deps.consensus.raftStatus;
    for (const contender of this.#contenders.values())
      this.#checkHealth(contender, progress.find(({ id }) => id === contender.id)?.match ?? 0);
    if (this.#isTransferring || leadTransferee !== NO_NODE) return;
    const transferee = this.#transferee();
    if (transferee !== null) this.#transfer(transferee);
  }

  /** Call when a shutdown begins. This member then advertises no priority, and starts no transfer. */
  stop(): void {
    this.#isStopped = true;
    this.#isFit = false;
  }

  /** Checks the conditions for leading that only this member can see. */
  #checkFitness(): boolean {
    const { memberId, state, fitness, network, volumes } = this.#deps;
    const nowMs = this.#options.clock.monotonicMs();
    // A witness does not count: while the leader needs it, it is engaged, and votes for no transferee.
    const voters = state.membership.voters();
    const connected = voters.filter(({ id }) => id === memberId || network.activeSinceMs(id) !== null);
    return (
      nowMs >= this.#abstainsUntilMs &&
      connected.length > voters.length / 2 &&
      fitness.isFitToLead &&
      volumes.hasEnoughSpace &&
      state.corruption.text === null &&
      state.alarms.list(AlarmType.CORRUPT).every((alarm) => alarm.memberId !== memberId)
    );
  }

  /**
   * Restarts the wait of a voter that has reconnected, or has been silent or lagging for an election timeout. A voter
   * that reaches fewer members than this leader is passed over too, because it would leave one of them without a leader.
   */
  #checkHealth(contender: Contender, matchIndex: number): void {
    const { consensus, network } = this.#deps;
    const { id, heardMs, replication } = contender;
    const nowMs = this.#options.clock.monotonicMs();
    const connectedMs = network.activeSinceMs(id);
    replication.update({ reached: matchIndex, latest: consensus.commitIndex }, nowMs);
    if (connectedMs === null || nowMs - heardMs >= this.#electionMs || !this.#isVoter(id)) this.#contenders.delete(id);
    else if (contender.connectedCount < this.#connectedCount) this.#contenders.delete(id);
    else if (replication.lagMs >= this.#electionMs) contender.healthySinceMs = nowMs;
    else contender.healthySinceMs = Math.max(contender.healthySinceMs, connectedMs);
  }

  /** True if the voter is likely to catch up well within the election timeout that Raft allows for a transfer. */
  #canTakeOver({ id, heardMs, replication }: Contender): boolean {
    if (this.#deps.fitness.distrusts(id)) return false;

    return Math.max(this.#options.clock.monotonicMs() - heardMs, replication.lagMs) < this.#electionMs / 2;
  }

  #transferee(): Contender | null {
    const nowMs = this.#options.clock.monotonicMs();
    const ranked = [...this.#contenders.values()]
      .filter((each) => each.priority > this.#priority && this.#canTakeOver(each))
      .sort((a, b) => b.priority - a.priority);
    for (const contender of ranked) {
      // A lower priority waits longer, so that voters that return at about the same time cause only one transfer.
      const extra = contender.priority < ranked[0]!.priority ? WAIT_TIMEOUTS : 0;
      const doublings = Math.max(0, this.#failureCount(contender.id) - 1);
      const timeouts = extra + Math.min(WAIT_TIMEOUTS * 2 ** doublings, WAIT_TIMEOUTS_MAX);
      if (nowMs - contender.healthySinceMs >= timeouts * this.#electionMs) return contender;
    }
    return null;
  }

  #transfer({ id, priority }: Contender): void {
    const { consensus, leadership } = this.#deps;
    const { log, timers } = this.#options;
    const fields = { "transferee-member-id": idText(id), "transferee-priority": priority };
    log.info("transferring leadership to a member with a higher priority", fields);
    this.#isTransferring = true;
    leadership.transfer(id, TRANSFER_TIMEOUTS * this.#electionMs, (error) => {
      this.#isTransferring = false;
      // Release the forwarded proposals that waited. Raft's output is being processed now, so do it in the next turn.
      timers.nextTurn(() => consensus.resume());
      if (error === null) return log.info("leadership transfer finished", fields);
      log.warn("leadership transfer failed", { ...fields, error });
      this.#countFailure(id);
      this.#contenders.delete(id);
    });
  }

  #countFailure(id: NodeId): void {
    this.#failures.set(id, { count: this.#failureCount(id) + 1, lastMs: this.#options.clock.monotonicMs() });
    for (const each of this.#failures.keys()) if (!this.#isVoter(each)) this.#failures.delete(each);
  }

  #failureCount(id: NodeId): number {
    const failures = this.#failures.get(id);
    const oldestMs = this.#options.clock.monotonicMs() - FAILURE_MEMORY_TIMEOUTS * this.#electionMs;
    return failures !== undefined && failures.lastMs > oldestMs ? failures.count : 0;
  }

  #isVoter(id: NodeId): boolean {
    return this.#deps.state.membership.member(id)?.isLearner === false;
  }
}
