/**
 * Who has led and since when, and who leads next: what this member remembers of its leaders, and how a new one comes without waiting
 * for an election timeout.
 */

import { idText } from "@quorate/membership";
import type { Random } from "@quorate/platform";
import { NO_NODE, type NodeId, Role } from "@quorate/raft";
import type { Consensus } from "../consensus/consensus.ts";
import type { PeerNetwork } from "../consensus/peer-network.ts";
import type { MemberOptions } from "../member-options.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";

/** Called with null when the chosen member leads. */
type TransferDone = (error: TransferFailed | null) => void;

class TransferFailed extends Error {
  readonly kind = "TransferFailed";
}

type LeadershipOptions = Pick<MemberOptions, "clock" | "electionTicks" | "heartbeatMs">;

/** Which members this one is connected with. Tells whether a lost connection explains a timeout. */
export interface Connectivity {
  readonly memberId: NodeId;
  /** All members, learners included. */
  readonly memberIds: readonly NodeId[];
  /** Monotonic time since which the connection has lasted; null if there is none. */
  activeSinceMs(id: NodeId): number | null;
}

export type TimeoutReason = "Timeout" | "TimeoutLeaderFailure" | "TimeoutConnectionLost";

interface Transfer {
  readonly to: NodeId;
  readonly untilMs: number;
  readonly done: TransferDone;
}

/**
 * Remembers who has led and since when, as this member saw it, and hands leadership over. Proposals that ran out of time ask here
 * what to tell their client.
 *
 *   transfer ──▶ raft ─▶ … ─▶ the other member leads: done(null)
 *                         └─▶ `limitMs` have passed: done(error); raft itself gives up after an election timeout
 */
export class Leadership {
  readonly #raft: { transferLeadership(to: NodeId): void };
  readonly #options: LeadershipOptions;
  #leader: NodeId = NO_NODE;
  #isLeader = false;
  #lastElectedMs: number | null = null;
  #leaderlessSinceMs: number | null;
  /** One for each call under way, and one for a stop. */
  #transfers: Transfer[] = [];

  constructor(raft: { transferLeadership(to: NodeId): void }, options: LeadershipOptions) {
    this.#raft = raft;
    this.#options = options;
    this.#leaderlessSinceMs = options.clock.monotonicMs();
  }

  /** Monotonic time at which this member was last elected; null if it never was. */
  get lastElectedMs(): number | null {
    return this.#lastElectedMs;
  }

  /** Monotonic time since which no leader has been known; null while there is one. */
  get leaderlessSinceMs(): number | null {
    return this.#leaderlessSinceMs;
  }

  /** Why a proposal that raft got at `startedMs` has not been applied in time; the reasons are those of etcd. */
  timeoutOf(startedMs: number, connectivity: Connectivity): TimeoutReason {
    const { electionTicks, heartbeatMs } = this.#options;
    const electedMs = this.#lastElectedMs;
    // Only the member that won the election knows when it was, so followers never give this reason.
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
    if (leader !== NO_NODE) this.#leaderlessSinceMs = null;
    else this.#leaderlessSinceMs ??= nowMs;
    this.#settle();
  }

  /** Asks raft to hand leadership to `to`. Calls back when that member leads, or with an error after `limitMs`. */
  transfer(to: NodeId, limitMs: number, done: TransferDone): void {
    this.#transfers.push({ to, untilMs: this.#options.clock.monotonicMs() + limitMs, done });
    this.#raft.transferLeadership(to);
    this.#settle();
  }

  /** Call once a heartbeat. */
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
  readonly consensus: Pick<
    Consensus,
    "role" | "leader" | "commitIndex" | "progress" | "electionsSeen" | "forgetLeader" | "campaign"
  >;
  readonly leadership: Pick<Leadership, "transfer">;
  readonly network: Pick<PeerNetwork, "activeSinceMs">;
}

type FastFailoverOptions = Pick<MemberOptions, "log" | "preVote" | "random" | "timers">;

/** The followers' slots together: within this time each of them has had its turn to stand for election. */
const CAMPAIGN_WINDOW_MS = 200;
/**
 * A leader that has handed over follows for this long before it stops. The writes that waited for the new leader are committed
 * meanwhile, with its help, and before the others have broken connections to deal with.
 */
const LINGER_MS = 100;

/**
 * Finds the next leader without waiting for an election timeout. A leader that stops hands over to a follower; when a leader's
 * process has ended without that, the followers that notice it stand for election at once, one after the other.
 *
 *   the leader stops    ─▶ the voter it has been connected with for longest ─▶ Leadership.transfer
 *   it is damaged       ─▶ a voter that has all that is committed ─▶ Leadership.transfer
 *   the leader is gone  ─▶ forgotten ─▶ each follower in its slot ─▶ no election since? ─▶ campaign
 */
export class FastFailover {
  readonly #deps: FastFailoverDeps;
  readonly #options: FastFailoverOptions;
  #isStopped = false;
  #isTransferring = false;
  /** `electionsSeen` when this member began to wait for its slot; null while it does not wait. */
  #seen: number | null = null;

  constructor(deps: FastFailoverDeps, options: FastFailoverOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Lets a leader hand over, if that takes no longer than `limitMs`. Calls back in any case, when the member may stop. */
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
   * Lets a leader whose damaged database yields no snapshot hand over to a voter that is up to date, if there is one. Chance picks it,
   * so that two damaged members do not pass the leadership back and forth for ever.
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
   * Call when another member's process has ended or was removed. If it was the leader, this member forgets it, waits for its
   * slot and stands for election, unless it has voted or seen a new term by then: it would depose a new leader that has not
   * had time to send a heartbeat.
   *
   * If only this member has lost the leader, the others refuse the pre-vote, and the leader's next heartbeat makes this one
   * follow again. Without pre-vote the attempt would depose a healthy leader, so nothing is done then.
   */
  memberGone(id: NodeId, why: "has exited" | "was removed"): void {
    const { memberId, state, consensus } = this.#deps;
    const { preVote, timers, random, log } = this.#options;
    if (id !== consensus.leader || consensus.role === Role.Leader || !preVote || this.#isStopped) return;
    // Learners and removed members don't stand for election.
    if (state.membership.member(memberId)?.isLearner !== false) return;
    // This is reported once for each of the leader's streams.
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
   * How long to wait before standing for election. Two candidates at once may split the votes, which costs an election timeout,
   * so every voter has a slot of its own. It uses only the first half, because not all notice the end at the same moment.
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

  /** The voter that this leader has been connected with for longest; null if there is none or this member does not lead. */
  #transferee(): NodeId | null {
    const { memberId, state, consensus, network } = this.#deps;
    if (consensus.role !== Role.Leader) return null;
    let transferee: NodeId | null = null;
    let longestMs = Number.POSITIVE_INFINITY;
    for (const { id } of state.membership.voters()) {
      const sinceMs = id === memberId ? null : network.activeSinceMs(id);
      if (sinceMs === null || sinceMs >= longestMs) continue;
      transferee = id;
      longestMs = sinceMs;
    }
    return transferee;
  }
}
