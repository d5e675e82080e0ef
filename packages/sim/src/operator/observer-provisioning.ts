/**
 * A simulated operator that keeps one to four observers running. The first observer may start together with the
 * cluster. The others start later, when the members' logs may already be compacted. So do the replacements for wiped
 * observers.
 */

import { BootstrapError } from "@quorate/member";
import type { Bootstrap } from "@quorate/member/testing";
import { type Actor, ClusterActor } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { Prng } from "../engine/prng.ts";

export class ObserverProvisioning extends ClusterActor<Cluster> implements Actor {
  constructor(cluster: Cluster) {
    super(cluster);
    const { sim } = cluster;
    const { prngs, config } = sim;
    const wanted = prngs.parameter("observers", [1, 2, 2, 3, 4]);
    const add = (rng: Prng | null): void => {
      if (rng !== null && sim.phase === "faults" && cluster.liveObservers().length < wanted) this.#add(rng);
    };
    sim.time.after(prngs.parameter("first observer after", [0, 0, 2]) * config.electionMs, () =>
      add(sim.step("firstObserver")),
    );
    sim.every("observers", prngs.parameter("observers come every", [0.5, 1, 3]) * config.electionMs, add);
  }

  /** Retires all observers if a disaster has stopped this cluster. */
  heal(): void {
    if (this.sim.phase === "stopped") for (const node of this.cluster.liveObservers()) node.retire();
  }

  /**
   * Restarts each observer that no longer knows any current member, and gives it updated flags. This happens if all
   * members that it knew were replaced while it was disconnected.
   */
  pendingForService(): null {
    const { streams: lines, serviceManager, sim, observers } = this.cluster;
    for (const node of observers.filter((each) => each.state === "up" && lines.isStranded(each))) {
      sim.count("observersStranded");
      serviceManager.stop(node, 0);
    }
    return null;
  }

  #add(rng: Prng): void {
    const cluster = this.cluster;
    const { sim } = cluster;
    const memberId = (BigInt(rng.below(2 ** 31)) << 32n) | BigInt(rng.below(2 ** 31)) | 1n;
    const identity: Bootstrap = { kind: "observer", memberId, clusterId: 0n, members: [], token: "" };
    const node = cluster.addNode(`o${cluster.observers.length + 1}`, identity);
    node.discover ??= async () => {
      const asked = sim.prngs.get("observers' discovery").pickIfAny(cluster.reachedBy(node));
      const members = asked?.requests?.members() ?? [];
      if (asked === null || members.length === 0) throw new BootstrapError("no member of the cluster answers");
      return { ...identity, clusterId: asked.member.state.membership.clusterId, members };
    };
    sim.count("observersAdded");
    cluster.serviceManager.startLater(node, 0);
  }
}
