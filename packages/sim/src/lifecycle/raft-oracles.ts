/**
 * Applies the oracles of Raft and of durability to each cluster of a fleet separately, across membership changes, rescues
 * and restores. An incident that copies, reverts or corrupts a disk breaks their assumptions, and ends the checks of that
 * cluster. The next recovery begins a cluster that is checked again.
 */
import type { MemberResources } from "@quorate/member/testing";
import type { Message, NodeId } from "@quorate/raft";
import { type ClusterHooks, ClusterView } from "../cluster/hooks.ts";
import type { SimNode } from "../cluster/node.ts";
import type { SimProcess } from "../cluster/process.ts";
import { Durability } from "../oracles/durability.ts";
import { RaftInvariants } from "../oracles/raft-invariants.ts";
import type { Deployment } from "./deployment.ts";

/** The members of one cluster. */
class CheckedCluster extends ClusterView {
  readonly ledger: ClusterView["ledger"];
  readonly witnesses: ClusterView["witnesses"];
  readonly nameOf: (id: NodeId) => string;

  constructor(deployment: Deployment, inheritedIndex: number) {
    super(deployment.sim);
    this.ledger = { inheritedIndex };
    this.witnesses = deployment.witnesses;
    this.nameOf = (id) => deployment.nameOf(id);
    new RaftInvariants(this, new Durability(this));
  }
}

export class RaftOracles implements ClusterHooks {
  readonly #deployment: Deployment;
  readonly #clusters = new Map<bigint, CheckedCluster>();
  /** The cluster of each running member that is checked. */
  readonly #running = new Map<SimNode, CheckedCluster>();

  /** No member may be running. Whatever they have stored so far counts as committed. */
  constructor(deployment: Deployment) {
    this.#deployment = deployment;
    const { requests, machine } = deployment.nodes[0]!;
    if (requests !== null) {
      const { state, raft } = machine.resources;
      this.#clusters.set(state.membership.clusterId, new CheckedCluster(deployment, raft.lastIndex));
    }
    deployment.listen(this);
  }

  /** Ends the checks of all clusters so far. */
  endChecks(): void {
    for (const cluster of this.#clusters.values()) cluster.isChecked = false;
    this.#running.clear();
  }

  opened(node: SimNode, parts: MemberResources): void {
    const { clusterId } = parts.state.membership;
    if (!this.#clusters.has(clusterId)) this.#clusters.set(clusterId, new CheckedCluster(this.#deployment, 0));
    const cluster = this.#clusters.get(clusterId)!;
    if (!cluster.isChecked) return;
    this.#running.set(node, cluster);
    for (const listener of cluster.on.opened) listener(node, parts);
  }

  started(node: SimNode): void {
    for (const listener of this.#running.get(node)?.on.started ?? []) listener(node);
  }

  afterEvent(node: SimNode): void {
    for (const listener of this.#running.get(node)?.on.afterEvent ?? []) listener(node);
  }

  sent(node: SimNode, message: Message): void {
    for (const listener of this.#running.get(node)?.on.sent ?? []) listener(node, message);
  }

  ended(node: SimNode, process: SimProcess): void {
    for (const listener of this.#running.get(node)?.on.ended ?? []) listener(node, process);
    this.#running.delete(node);
  }
}
