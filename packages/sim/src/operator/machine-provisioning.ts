/**
 * Provisions and decommissions machines as the membership changes. A new member gets a machine, sometimes late, which
 * joins as in production. A removed member's machine is either decommissioned early or left to exit on its own. In the
 * second case it may restart, and must detect its removal again. Also checks that removed members exit.
 */

import type { Bootstrap } from "@quorate/member/testing";
import type { Member } from "@quorate/membership";
import { type Actor, ClusterActor, type PendingCondition } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import { type MemberHistory, votersOf } from "../oracles/member-history.ts";
import { discover, isRejectedStart } from "./cluster-discovery.ts";

/** The interval at which a removed member dials its peers and the operator checks its machine. */
const POLL_EVERY_MS = 200;

export class MachineProvisioning extends ClusterActor<Cluster> implements Actor {
  readonly #history: MemberHistory;
  readonly #rng: Prng;

  constructor(cluster: Cluster) {
    super(cluster);
    const { sim } = cluster;
    this.#history = cluster.operator.history;
    this.#rng = sim.prngs.get("machines");
    this.#history.onChange.push((change, node) => {
      sim.count(`changes ${change.kind}`);
      const voterCount = votersOf(this.#history.latest).length;
      sim.coverage.reach(`${change.kind} leaves ${voterCount} voters`);
      cluster.trigger(node, `${change.kind} is committed`);
      if (change.kind === "add") this.#add(change.member, node.member.state.membership.clusterId);
      if (change.kind !== "remove") return;
      const removed = cluster.nodes.find(({ id }) => id === change.id);
      // A witness has no machine.
      if (removed === undefined) return;
      if (removed === node) sim.coverage.reach(`the leader removes itself, and leaves ${voterCount} voters`);
      sim.time.after(0, () => this.#pollRemoved(removed));
    });
  }

  opening(node: SimNode): void {
    if (node.discover !== null) this.cluster.serviceManager.allowFailure(node, isRejectedStart);
  }

  pendingForService(): PendingCondition | null {
    const isLeft = this.cluster.live().some((node) => this.#history.member(node.id) === undefined);
    return isLeft ? { oracle: "membership", rule: "removed members exit", detail: this.cluster.describe() } : null;
  }

  pendingForQuiescence(): PendingCondition | null {
    return this.pendingForService();
  }

  #add({ id, peerUrls }: Member, clusterId: bigint): void {
    const cluster = this.cluster;
    const identity: Bootstrap = { kind: "join", memberId: id, clusterId, members: [], token: "" };
    const node = cluster.addNode(new URL(peerUrls[0]!).hostname, identity);
    node.discover = (stored) => {
      // The operator derives --initial-cluster from the member list of a random member.
      const lists = cluster.runningMembers().map(({ member }) => member.state.membership.members());
      const list = this.#rng.pickIfAny(lists.filter((members) => members.some((each) => each.id === id)));
      return discover(cluster, node, { state: "existing", members: list ?? this.#history.latest.members }, stored);
    };
    cluster.sim.count("joined");
    const timeouts = this.#rng.between(0, this.#rng.pick([0.1, 0.1, 2, 8]));
    cluster.serviceManager.startLater(node, timeouts * cluster.sim.config.electionMs);
  }

  #pollRemoved(node: SimNode): void {
    const { sim, network, serviceManager } = this.cluster;
    if (node.state === "retired") return;
    const hasEnded = node.machine.isRemoved && node.state === "down";
    const isNeeded = this.#isNeeded(node);
    if (hasEnded && !isNeeded && sim.phase === "faults" && this.#rng.oneIn(2)) {
      sim.trace.line(node.name, () => "RESTARTS, although it was removed");
      sim.count("removedCameBack");
      node.machine.isRemoved = false;
      serviceManager.startLater(node, 0);
    } else if (hasEnded || (!isNeeded && (sim.phase === "faults" ? this.#rng.oneIn(20) : !this.#canLearn(node)))) {
      sim.trace.line(node.name, () => "IS DECOMMISSIONED");
      sim.count("retired");
      node.retire();
      return;
    }
    network.redial(node);
    sim.time.after(POLL_EVERY_MS, () => this.#pollRemoved(node));
  }

  /**
   * True if the removed member must keep running: the operator must not stop one of two voters before the other has
   * persisted the removal (docs/guides/troubleshooting.md).
   */
  #isNeeded({ id }: SimNode): boolean {
    const list = this.#history.lists.find(({ removed }) => removed.includes(id))!;
    const voters = votersOf(list);
    const last = this.cluster.live().find((node) => node.id === voters[0]);
    if (voters.length > 1 || last === undefined) return false;
    return last.state !== "up" || last.member.state.backend.flushedIndex < list.index;
  }

  /**
   * True if the removed member can learn of its removal: a majority of the other voters in its own member list are
   * still members, and so can notify it.
   */
  #canLearn(node: SimNode): boolean {
    if (node.state !== "up") return false;
    const others = votersOf({ members: node.member.state.membership.members() }).filter((id) => id !== node.id);
    return others.filter((id) => this.#history.member(id) !== undefined).length > others.length / 2;
  }
}
