/** The oracle that a cluster serves once all is well: every voter takes a write, and then all members apply everything. */

import type { Actor, Awaited } from "../actor.ts";
import { probe } from "../clients/probe.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";

export class Liveness implements Actor {
  readonly #cluster: Cluster;
  readonly #probing = new Set<SimNode>();
  readonly #served = new Set<SimNode>();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  awaitedToServe(): Awaited | null {
    const cluster = this.#cluster;
    if (cluster.leader() === null) return this.#awaited("a leader is elected once all is well");
    const silent = cluster
      .live()
      .filter((node) => node.state !== "up" || !(node.member.isLearner || this.#served.has(node)));
    for (const node of silent) if (node.state === "up" && !this.#probing.has(node)) this.#probe(node);
    return silent.length === 0 ? null : this.#awaited("every voter takes writes once all is well");
  }

  awaitedToRest(): Awaited | null {
    const nodes = this.#cluster.live();
    const isAtOne = nodes.every((node) => {
      if (node.state !== "up") return false;
      const { consensus, state } = node.member;
      const index = nodes[0]!.member.consensus.appliedIndex;
      // As in etcd, the hash of a store without keys covers what a compaction has not removed yet.
      return (
        consensus.appliedIndex === index && consensus.commitIndex === index && state.store.pendingCompactions === 0
      );
    });
    return isAtOne ? null : this.#awaited("members catch up once all is well");
  }

  #probe(node: SimNode): void {
    this.#probing.add(node);
    probe(this.#cluster, node, (isTaken) => {
      this.#probing.delete(node);
      if (isTaken) this.#served.add(node);
    });
  }

  #awaited(rule: string): Awaited {
    return { oracle: "liveness", rule, detail: this.#cluster.describe() };
  }
}
