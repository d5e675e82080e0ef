/**
 * Polls four times a second which member leads, and whether that leader is available. A cluster cannot meet deadlines
 * while its leader is paused, partitioned or stuck. The checks with deadlines therefore count only the time during
 * which the leader was available.
 */

import { AlarmType } from "@quorate/api";
import { NO_NODE, Role } from "@quorate/raft";
import { beforeEachCall, ClusterActor } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";

/** One member's period as leader, starting when it has applied the first entry of its term. */
export interface Leadership {
  readonly node: SimNode;
  readonly term: number;
  readonly beganMs: number;
  /**
   * The simulated time since which the leader has been available at every poll. If the leader was unavailable at the
   * last poll, this is the time of that poll.
   */
  availableSinceMs: number;
  /**
   * The leader's last log index at the previous poll. The leader counts as available only if it has applied that index
   * by the next poll.
   */
  lastIndex: number;
}

const POLL_EVERY_MS = 250;
const LEADS = Number.POSITIVE_INFINITY;

export class LeaderAvailability extends ClusterActor<Cluster> {
  /** The highest term in which any member has led. */
  highestTerm = 0;
  /** For each term, the simulated time at which its leader was elected. */
  readonly electedMs: Map<number, number> = new Map();
  /** The listeners that are called at each poll that finds a leader. */
  readonly onPoll: ((leadership: Leadership) => void)[] = [];
  /** The simulated time at which each member last stopped being leader. Infinite while it leads. */
  readonly #ledMs = new Map<SimNode, number>();
  #leadership: Leadership | null = null;

  constructor(cluster: Cluster) {
    super(cluster);
    this.#poll();
  }

  /** True if the member was leader, available or not, at any time since `sinceMs`. */
  hasLed(node: SimNode, sinceMs: number): boolean {
    return (this.#ledMs.get(node) ?? -1) >= sinceMs;
  }

  /**
   * Intercepts a newly started member's dropped proposals, so that a leader counts as unavailable whenever it drops
   * one. A leader drops proposals while too much data is uncommitted.
   */
  started(node: SimNode): void {
    const { proposals } = node.member;
    beforeEachCall(proposals, "dropped", () => {
      if (this.#leadership?.node === node) this.#leadership.availableSinceMs = this.sim.time.nowMs;
    });
  }

  afterEvent(node: SimNode): void {
    const { role, term } = node.raft;
    if (role === Role.Leader && !this.electedMs.has(term)) {
      this.electedMs.set(term, this.sim.time.nowMs);
      this.highestTerm = Math.max(this.highestTerm, term);
    }
    // Use the member's own view of whether it leads, which lags the Raft node's state by one event-loop turn.
    if (node.member.consensus.isLeader) this.#ledMs.set(node, LEADS);
    else if (this.#ledMs.get(node) === LEADS) this.#ledMs.set(node, this.sim.time.nowMs);
  }

  #poll(): void {
    const { sim, ledger } = this.cluster;
    if (ledger.era > 0) return;
    sim.time.after(POLL_EVERY_MS, () => this.#poll());
    const node = this.cluster.leader();
    const term = node?.raft.term ?? 0;
    if (node !== null && term > (this.#leadership?.term ?? 0) && node.member.state.appliedTerm === term) {
      this.#leadership = { node, term, beganMs: sim.time.nowMs, availableSinceMs: sim.time.nowMs, lastIndex: 0 };
    }
    const leadership = this.#leadership;
    if (leadership === null || leadership.node !== node || leadership.term !== term) return;
    if (!isAvailable(leadership)) leadership.availableSinceMs = sim.time.nowMs;
    leadership.lastIndex = node.raft.lastIndex;
    for (const listener of this.onPoll) listener(leadership);
  }
}

function isAvailable({ node, lastIndex }: Leadership): boolean {
  const { consensus, leaderLease: certainty, state } = node.member;
  return (
    !node.process.isSuspended &&
    consensus.appliedIndex >= lastIndex &&
    !consensus.mustWait &&
    certainty.isTrustedLeader &&
    node.raft.leadTransferee === NO_NODE &&
    !state.alarms.isRaised(AlarmType.CORRUPT)
  );
}
