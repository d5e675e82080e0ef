/**
 * Looks four times a second at who leads, and whether that member is able to act. Nothing can be demanded in time of a cluster whose
 * leader is paused, cut off or stuck, so the oracles that set deadlines count only the time for which it was none of these.
 */
import { AlarmType } from "@quorate/api";
import { NO_NODE, Role } from "@quorate/raft";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";

/** One member's time as the leader, from when it has applied the first entry of its term. */
export interface Leadership {
  readonly node: SimNode;
  readonly term: number;
  readonly beganMs: number;
  /** The world's time since which the leader has been able to act at every look; that of the last look if it was not. */
  availableSinceMs: number;
  /** The end of its log at the last look. An able leader has applied that by the next. */
  lastIndex: number;
}

const POLL_EVERY_MS = 250;
const LEADS = Number.POSITIVE_INFINITY;

export class LeaderAvailability {
  /** The highest term in which any member has led. */
  highestTerm = 0;
  /** By term, the world's time at which its leader was elected. */
  readonly electedMs: Map<number, number> = new Map();
  readonly #cluster: Cluster;
  readonly #listeners: ((leadership: Leadership) => void)[] = [];
  /** The world's time at which each member last stopped leading; infinite while it leads. */
  readonly #ledMs = new Map<SimNode, number>();
  #leadership: Leadership | null = null;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    cluster.listen(this);
    this.#poll();
  }

  /** Whether the member has led at any time since then, ably or not. */
  hasLed(node: SimNode, sinceMs: number): boolean {
    return (this.#ledMs.get(node) ?? -1) >= sinceMs;
  }

  /** A leader that drops proposals, as it does while too much is uncommitted, is not able. */
  started(node: SimNode): void {
    const { proposals } = node.member;
    const dropped = proposals.dropped.bind(proposals);
    proposals.dropped = (which) => {
      if (this.#leadership?.node === node) this.#leadership.availableSinceMs = this.#cluster.sim.time.nowMs;
      dropped(which);
    };
  }

  afterEvent(node: SimNode): void {
    const { role, term } = node.raft;
    if (role === Role.Leader && !this.electedMs.has(term)) {
      this.electedMs.set(term, this.#cluster.sim.time.nowMs);
      this.highestTerm = Math.max(this.highestTerm, term);
    }
    // The member learns of raft's role in its next turn.
    if (node.member.consensus.isLeader) this.#ledMs.set(node, LEADS);
    else if (this.#ledMs.get(node) === LEADS) this.#ledMs.set(node, this.#cluster.sim.time.nowMs);
  }

  /** The listener is called at each look that finds a leader. */
  onPoll(listener: (leadership: Leadership) => void): void {
    this.#listeners.push(listener);
  }

  #poll(): void {
    const { sim, ledger } = this.#cluster;
    if (ledger.era > 0) return;
    sim.time.after(POLL_EVERY_MS, () => this.#poll());
    const node = this.#cluster.leader();
    const term = node?.raft.term ?? 0;
    if (node !== null && term > (this.#leadership?.term ?? 0) && node.member.state.appliedTerm === term) {
      this.#leadership = { node, term, beganMs: sim.time.nowMs, availableSinceMs: sim.time.nowMs, lastIndex: 0 };
    }
    const leadership = this.#leadership;
    if (leadership === null || leadership.node !== node || leadership.term !== term) return;
    if (!isAvailable(leadership)) leadership.availableSinceMs = sim.time.nowMs;
    leadership.lastIndex = node.raft.lastIndex;
    for (const listener of this.#listeners) listener(leadership);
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
