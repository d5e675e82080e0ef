/**
 * Checks the rules that are specific to observers. An observer's responses, state and disk are checked in the same way
 * as a member's, elsewhere. The simulated service manager treats any exit of an observer, including ObserverDiverged,
 * as a failure.
 */

import { type Entry, MessageType, NO_NODE, Role } from "@quorate/raft";
import { type Actor, beforeEachCall, Checker, type PendingCondition } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";

export class ObserverRules extends Checker<Cluster> implements Actor {
  protected readonly oracle = "observers";
  /** The committed entries that members have received for applying, by index. */
  readonly #committed = new Map<number, Entry>();
  readonly #sources = new Map<SimNode, bigint>();

  applying(node: SimNode, entry: Entry): void {
    if (!node.isObserver) this.#committed.set(entry.index, entry);
  }

  started(node: SimNode): void {
    if (!node.isObserver) return;
    const { consensus, upstream } = node.member;
    beforeEachCall(consensus, "step", (message) => {
      if (message.type === MessageType.App) for (const entry of message.entries) this.#checkEntry(node, entry);
      if (message.type === MessageType.App && (message.entries[0]?.index ?? message.index + 1) !== message.index + 1) {
        this.fail("an observer takes each entry once, and in order", `${node.name} after ${message.index}`);
      }
    });
    beforeEachCall(upstream!, "tick", () => {
      const accuser = upstream!.connections.find(({ status: standing }) => standing?.hasDiverged === true);
      if (accuser === undefined) return;
      const detail = `${this.cluster.nameOf(accuser.status!.id)} rejects ${node.name}`;
      this.fail("no member reports an observer of its own cluster as diverged", detail);
    });
  }

  afterEvent(node: SimNode): void {
    if (!node.isObserver) return;
    const { raft, member } = node;
    if (raft.role !== Role.Follower || this.cluster.durability.logOf(node.id)!.vote !== NO_NODE) {
      this.fail("an observer neither votes nor campaigns", `${node.name} in term ${raft.term}`);
    }
    if (raft.committed < raft.lastIndex) {
      const detail = `${node.name} has ${raft.committed} of ${raft.lastIndex}`;
      this.fail("an observer knows that all its entries are committed", detail);
    }
    const { sourceId } = member.upstream!;
    if (sourceId === NO_NODE || sourceId === this.#sources.get(node)) return;
    this.#sources.set(node, sourceId);
    this.sim.trace.line(node.name, () => `follows ${this.cluster.nameOf(sourceId)} after ${raft.lastIndex}`);
    this.sim.count("sourcesChosen");
    this.cluster.trigger(node, "source changes");
  }

  pendingForService(): PendingCondition | null {
    const unready = this.cluster.liveObservers().find(({ state, machine }) => state !== "up" || !machine.isReady);
    if (unready === undefined) return null;
    return this.pending("every observer accepts clients after the faults heal", this.cluster.describe(), "liveness");
  }

  pendingForQuiescence(): PendingCondition | null {
    const names = this.cluster.liveObservers().map(({ name }) => name);
    const expected = String(names.sort());
    for (const { name, member } of this.cluster.runningMembers()) {
      const listed = String(member.replicationSender.observers.map((each) => each.name).sort());
      if (listed === expected) continue;
      const detail = `${name} lists [${listed}], expected [${expected}]`;
      return this.pending("when quiescent, every member knows the observers that run, and no others", detail);
    }
    return null;
  }

  #checkEntry({ name }: SimNode, { index, term, data }: Entry): void {
    const known = this.#committed.get(index);
    // After --force-new-cluster, the surviving member has applied its early entries in the previous cluster, so this
    // oracle has no record of those entries.
    if (known === undefined && index <= this.cluster.ledger.inheritedIndex) return;
    if (known?.term === term && Buffer.compare(known.data, data) === 0) return;
    this.fail("an observer gets only entries that a member has applied", `${name} gets ${term}/${index}`);
  }
}
