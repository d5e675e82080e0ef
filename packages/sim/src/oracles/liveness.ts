/**
 * The oracle that a cluster serves once all is well: every voter takes a write, and then all members apply everything. It also
 * notices at any time a leader and a follower that go round in a circle. faults/majority-liveness.ts asks for more than that while faults last.
 */
import { type Message, MessageType } from "@quorate/raft";
import type { Actor, PendingCondition } from "../actor.ts";
import { probe } from "../clients/liveness-probe.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";

/** Lost and doubled messages make a follower repeat a refusal a few times, and never this often. */
const SAME_REJECTIONS_MAX = 40;

export class Liveness implements Actor {
  readonly #cluster: Cluster;
  readonly #probing = new Set<SimNode>();
  readonly #served = new Set<SimNode>();
  /** The last refusal of entries by each member, and how often in a row it was sent. */
  readonly #rejections = new Map<
    SimNode,
    { readonly term: number; readonly index: number; readonly sinceMs: number; count: number; atMs: number }
  >();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    cluster.listen(this);
  }

  sent(node: SimNode, { type, reject, term, index }: Message): void {
    if (type !== MessageType.AppResp || !reject) return;
    const { nowMs } = this.#cluster.sim.time;
    const last = this.#rejections.get(node);
    if (last?.term !== term || last.index !== index) {
      this.#rejections.set(node, { term, index, sinceMs: nowMs, count: 1, atMs: nowMs });
      return;
    }
    // Refusals that leave together answer messages which had piled up.
    if (nowMs > last.atMs) last.count++;
    last.atMs = nowMs;
    // A member that was put back from an old copy refuses too, until the next heartbeat finds it out.
    const isLasting = nowMs > last.sinceMs + this.#cluster.sim.config.electionMs;
    if (last.count > SAME_REJECTIONS_MAX && isLasting) {
      const detail = `${node.name} has refused the entries after ${index} ${last.count} times in term ${term}`;
      throw this.#cluster.sim.verdict.violate("liveness", "a leader finds where a follower's log goes on", detail);
    }
  }

  pendingForService(): PendingCondition | null {
    const cluster = this.#cluster;
    if (cluster.leader() === null) return this.#pending("a leader is elected once all is well");
    const silent = [...cluster.live(), ...cluster.liveObservers()].filter(
      (node) => node.state !== "up" || !(node.member.isLearner || this.#served.has(node)),
    );
    for (const node of silent) if (node.state === "up" && !this.#probing.has(node)) this.#probe(node);
    return silent.length === 0 ? null : this.#pending("every voter and observer takes writes once all is well");
  }

  pendingForQuiescence(): PendingCondition | null {
    const nodes = [...this.#cluster.live(), ...this.#cluster.liveObservers()];
    const isConverged = nodes.every((node) => {
      if (node.state !== "up") return false;
      const { consensus, state } = node.member;
      const index = nodes[0]!.member.consensus.appliedIndex;
      // The members' states are compared at rest, and a compaction that is under way still changes them.
      return (
        consensus.appliedIndex === index && consensus.commitIndex === index && state.store.pendingCompactions === 0
      );
    });
    return isConverged ? null : this.#pending("members catch up once all is well");
  }

  #probe(node: SimNode): void {
    this.#probing.add(node);
    probe(this.#cluster, node, (isAccepted) => {
      this.#probing.delete(node);
      if (isAccepted) this.#served.add(node);
    });
  }

  #pending(rule: string): PendingCondition {
    return { oracle: "liveness", rule, detail: this.#cluster.describe() };
  }
}
