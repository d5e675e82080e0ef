/**
 * Leadership transfer and fast failover: tracks leader changes, and gets a new leader elected without waiting for an
 * election timeout.
 */

import { idText } from "@quorate/membership";
import type { Random } from "@quorate/platform";
import { NO_NODE, type NodeId, Role } from "@quorate/raft";
import type { Consensus } from "../consensus/consensus.ts";
import type { PeerNetwork } from "../consensus/peer-network.ts";
import type { MemberOptions } from "../member-options.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";

/** Called with null once the transferee is the leader. */
type TransferDone = (error: TransferFailed | null) => void;

class TransferFailed extends Error {
  readonly kind = "TransferFailed";
}

type LeadershipOptions = Pick<MemberOptions, "clock" | "electionTicks" | "heartbeatMs">;

/** Describes which peers are connected, to decide whether a lost connection explains a timeout. */
export interface Connectivity {
  readonly memberId: NodeId;
  /** All members, learners included. */
  readonly memberIds: readonly NodeId[];
  /** Returns the monotonic time since which this peer has been connected, or null if it is not. */
  activeSinceMs(id: NodeId): number | null;
}

export type TimeoutReason = "Timeout" | "TimeoutLeaderFailure" | "TimeoutConnectionLost";

interface Transfer {
  readonly to: NodeId;
  readonly untilMs: number;
  readonly done: TransferDone;
}

/**
 * Tracks leader changes as seen by this member, and performs leadership transfers. It also chooses the error for a
 * proposal that timed out.
 *
 *   transfer ──▶ Raft ─▶ … ─▶ the transferee is leader: done(null)
 *                         └─▶ `limitMs` have passed: done(error); Raft itself aborts after an election timeout
 */
export class Leadership {
  readonly #raft: { transferLeadership(to: NodeId): void };
  readonly #options: LeadershipOptions;
  #leader: NodeId = NO_NODE;
  #isLeader = false;
  #lastElectedMs: number | null = null;
  /** Pending transfers: one per call in progress, and one for a shutdown. */
  #transfers: Transfer[] = [];

  constructor(raft: { transferLeadership(to: NodeId): void }, options: LeadershipOptions) {
    this.#raft = raft;
    this.#options = options;
  }

  /** Monotonic time at which this member was last elected; null if it never was. */
  get lastElectedMs(): number | null {
    return this.#lastElectedMs;
  }

  /** Returns the error for a proposal that was passed to Raft at `startedMs` and timed out. The errors are etcd's. */
  timeoutOf(startedMs: number, connectivity: Connectivity): TimeoutReason {
    const { electionTicks, heartbeatMs } = this.#options;
    const electedMs = this.#lastElectedMs;
    // Check whether this member won an election shortly after the proposal began. Only the winner of an election sets
    // `#lastElectedMs`, so followers never return "TimeoutLeaderFailure".
    if (electedMs !== null && startedMs > electedMs - 2 * electionTicks * heartbeatMs && startedMs < electedMs) {
      return "TimeoutLeaderFailure";
    }
    if (this.#leader === NO_NODE) return "Timeout";
    const isReached = (id: NodeId): boolean => {
      const sinceMs = connectivity.activeSinceMs(id);
      return sinceMs !== null && sinceMs < startedMs;
    };
    if (this.#leader !== connectivity.memberId) return isReached(this.#leader) ? "Timeout" : "TimeoutConnectionLost";
    const reached = connectivity.memberIds.filter((id) => id === connectivity.memberId || isReached(id)).length;
    return reached > connectivity.memberIds.length / 2 ? "Timeout" : "TimeoutConnectionLost";
  }

  changed(leader: NodeId, isLeader: boolean): void {
    const nowMs = this.#options.clock.monotonicMs();
    if (isLeader && !this.#isLeader) this.#lastElectedMs = nowMs;
    this.#isLeader = isLeader;
    this.#leader = leader;
    this.#settle();
  }

  /**
   * Asks Raft to transfer leadership to `to`. Calls back when that member is the leader, or with an error after
   * `limitMs`.
   */
  transfer(to: NodeId, limitMs: number, done: TransferDone): void {
    this.#transfers.push({ to, untilMs: this.#options.clock.monotonicMs() + limitMs, done });
    this.#raft.transferLeadership(to);
    this.#settle();
  }

  /** Call once per heartbeat interval. */
  tick(): void {
    if (this.#transfers.length > 0) this.#settle();
  }

  stop(): void {
    for (const { done } of this.#transfers.splice(0)) done(new TransferFailed("the member stops"));
  }

  #settle(): void {
    const nowMs = this.#options.clock.monotonicMs();
    const ended = this.#transfers.filter((each) => each.to === this.#leader || nowMs >= each.untilMs);
    if (ended.length === 0) return;
    this.#transfers = this.#transfers.filter((each) => !ended.includes(each));
    for (const { to, done } of ended) {
      done(to === this.#leader ? null : new TransferFailed(`${to.toString(16)} has not taken over in time`));
    }
  }
}

interface FastFailoverDeps {
  readonly memberId: bigint;
  readonly state: Pick<StateMachine, "membership">;
  readonly consensus: Consensus;
  readonly leadership: Pick<Leadership, "transfer">;
  readonly network: Pick<PeerNetwork, "activeSinceMs">;
  readonly preferred: { priorityOf(id: NodeId): number };
}

type FastFailoverOptions = Pick<MemberOptions, "log" | "preVote" | "random" | "timers">;

/**
 * After the leader's process has exited, the followers campaign one after another within this period. Each follower has
 * its own time slot.
 */
const CAMPAIGN_WINDOW_MS = 200;
/**
 * How long a leader that is shutting down keeps running as a follower after it has transferred leadership. In that time
 * it helps to commit the writes that waited for the new leader, before its peers have to deal with broken connections.
 */
const LINGER_MS = 100;

/**
 * Elects the next leader without waiting for an election timeout. A leader that shuts down transfers its leadership. If
 * a leader's process exits without doing so, the followers that notice campaign promptly, one after the other.
 *
 *   the leader shuts down  ─▶ the voter with the highest priority, then the longest-connected ─▶ Leadership.transfer
 *   the leader is corrupt  ─▶ a voter with all committed entries ─▶ Leadership.transfer
 *   the leader has exited  ─▶ forgotten ─▶ each follower in its slot ─▶ no election since? ─▶ campaign
 */
export class FastFailover {
  readonly #deps: FastFailoverDeps;
  readonly #options: FastFailoverOptions;
  #isStopped = false;
  #isTransferring = false;
  /**
   * The election counter `electionsSeen` at the moment when this member began to wait for its turn to campaign. A later
   * change shows that an election has started meanwhile. Null while the member is not waiting.
   */
  #seen: number | null = null;

  constructor(deps: FastFailoverDeps, options: FastFailoverOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /**
   * Transfers leadership before a shutdown, and waits at most `limitMs` for the transfer. Calls `done` as soon as the
   * member may stop, whether or not the transfer succeeded.
   */
  handOver(limitMs: number, done: () => void): void {
    const target = this.#transferee();
    if (target === null) {
      done();
      return;
    }
    const { memberId, leadership } = this.#deps;
    const { log, timers } = this.#options;
    log.info("leadership transfer starting", {
      "local-member-id": idText(memberId),
      "transferee-member-id": idText(target),
    });
    leadership.transfer(target, limitMs, (error) => {
      if (error === null) {
        log.info("leadership transfer finished");
        timers.after(LINGER_MS, done);
      } else {
        log.warn("leadership transfer failed", { error });
        done();
      }
    });
  }

  /**
   * Transfers leadership to an up-to-date voter, if any, because this leader's corrupt database cannot produce a
   * snapshot. The voter is picked at random, so that two corrupt members do not pass leadership back and forth forever.
   */
  transferAfterCorruption(limitMs: number): void {
    const { memberId, state, consensus, leadership, network } = this.#deps;
    const { log, random } = this.#options;
    if (consensus.role !== Role.Leader || this.#isStopped || this.#isTransferring) return;
    const fit = consensus.progress.filter(
      ({ id, match }) =>
        id !== memberId &&
        match >= consensus.commitIndex &&
        state.membership.member(id)?.isLearner === false &&
        network.activeSinceMs(id) !== null,
    );
    if (fit.length === 0) return;
    const { id } = fit[random.below(fit.length)]!;
    log.warn("transferring leadership, because a follower needs a snapshot that this member cannot write", {
      "transferee-member-id": idText(id),
    });
    this.#isTransferring = true;
    leadership.transfer(id, limitMs, (error) => {
      this.#isTransferring = false;
      if (error !== null) log.warn("leadership transfer failed", { error });
    });
  }

  /**
   * Starts an early election if the peer `id` was the leader. Call when a peer has exited, was removed or is deposed. This member
   * forgets the leader, waits for its own time slot and campaigns. The campaign is skipped if this member has voted or
   * seen a new term by then, because campaigning would depose a new leader that has not sent a heartbeat yet.
   *
   * If only this member has lost contact with the leader, the peers reject the pre-vote, and the leader's next
   * heartbeat makes this member follow again. If pre-vote is disabled, this method does nothing, because the campaign
   * could depose a healthy leader.
   */
  memberGone(id: NodeId, why: "has exited" | "was removed" | "is too slow for a quorum of its followers"): void {
    const { memberId, state, consensus } = this.#deps;
    const { preVote, timers, random, log } = this.#options;
    if (id !== consensus.leader || consensus.role === Role.Leader || !preVote || this.#isStopped) return;
    // Learners and removed members do not campaign.
    if (state.membership.member(memberId)?.isLearner !== false) return;
    // Ignore duplicate reports: the leader's exit is reported once for each stream to the leader.
    if (this.#seen === consensus.electionsSeen) return;
    log.info(`the leader ${why}; standing for election soon`, { "leader-member-id": idText(id) });
    consensus.forgetLeader();
    const seen = consensus.electionsSeen;
    this.#seen = seen;
    timers.after(this.#campaignDelayMs(id, random), () => {
      if (this.#seen === seen) this.#seen = null;
      const isWanted = consensus.leader === NO_NODE && consensus.role === Role.Follower;
      if (isWanted && consensus.electionsSeen === seen && !this.#isStopped) consensus.campaign();
    });
  }

  /**
   * Returns the delay before this member campaigns. Two simultaneous candidates may split the vote, which costs an
   * election timeout, so each voter has its own time slot. The delay falls in the first half of the slot, because
   * voters notice the leader's exit at different moments.
   */
  #campaignDelayMs(gone: NodeId, random: Random): number {
    const { memberId, state } = this.#deps;
    const others = state.membership.voters().filter(({ id }) => id !== gone);
    const slotMs = CAMPAIGN_WINDOW_MS / others.length;
    const turn = others.filter(({ id }) => id < memberId).length;
    return turn * slotMs + random.below(Math.ceil(slotMs / 2));
  }

  stop(): void {
    this.#isStopped = true;
  }

  /**
   * Returns the longest-connected voter among those with the highest priority, or null if no voter is connected or this
   * member is not the leader.
   */
  #transferee(): NodeId | null {
    const { memberId, state, consensus, network, preferred } = this.#deps;
    if (consensus.role !== Role.Leader) return null;
    let transferee: NodeId | null = null;
    let highest = 0;
    let longestMs = Number.POSITIVE_INFINITY;
    for (const { id } of state.membership.voters()) {
      const sinceMs = id === memberId ? null : network.activeSinceMs(id);
      const priority = preferred.priorityOf(id);
      if (sinceMs === null || priority < highest || (priority === highest && sinceMs >= longestMs)) continue;
      highest = priority;
      transferee = id;
      longestMs = sinceMs;
    }
    return transferee;
  }
}
