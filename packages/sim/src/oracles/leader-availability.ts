/**
 * Looks four times a second at who leads, and whether that member is able to act. Nothing can be demanded in time of a cluster whose
 * leader is paused, cut off or stuck, so the oracles that set deadlines count only the time for which it was none of these.
 */
import { AlarmType } from "@quorate/api";
import { NO_NODE, Role } from "@quorate/raft";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";

/** One member's time as the leader, from when it has applied the first entry of its term. */
export interface Reign {
  readonly node: SimNode;
  readonly term: number;
  readonly beganMs: number;
  /** The world's time since which the leader has been able to act at every look; that of the last look if it was not. */
  ableSinceMs: number;
  /** The end of its log at the last look. An able leader has applied that by the next. */
  lastIndex: number;
}

const LOOK_EVERY_MS = 250;
const LEADS = Number.POSITIVE_INFINITY;

export class AbleLeader {
  /** The highest term in which any member has led. */
  highestTerm = 0;
  /** By term, the world's time at which its leader was elected. */
  readonly electedMs: Map<number, number> = new Map();
  readonly #cluster: Cluster;
  readonly #listeners: ((reign: Reign) => void)[] = [];
  /** The world's time at which each member last stopped leading; infinite while it leads. */
  readonly #ledMs = new Map<SimNode, number>();
  #reign: Reign | null = null;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    cluster.listen(this);
    this.#look();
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
      if (this.#reign?.node === node) this.#reign.ableSinceMs = this.#cluster.sim.time.nowMs;
      dropped(which);
    };
  }

  ran(node: SimNode): void {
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
  onLook(listener: (reign: Reign) => void): void {
    this.#listeners.push(listener);
  }

  #look(): void {
    const { sim, ledger } = this.#cluster;
    if (ledger.era > 0) return;
    sim.time.after(LOOK_EVERY_MS, () => this.#look());
    const node = this.#cluster.leader();
    const term = node?.raft.term ?? 0;
    if (node !== null && term > (this.#reign?.term ?? 0) && node.member.state.appliedTerm === term) {
      this.#reign = { node, term, beganMs: sim.time.nowMs, ableSinceMs: sim.time.nowMs, lastIndex: 0 };
    }
    const reign = this.#reign;
    if (reign === null || reign.node !== node || reign.term !== term) return;
    if (!isAble(reign)) reign.ableSinceMs = sim.time.nowMs;
    reign.lastIndex = node.raft.lastIndex;
    for (const listener of this.#listeners) listener(reign);
  }
}

function isAble({ node, lastIndex }: Reign): boolean {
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
