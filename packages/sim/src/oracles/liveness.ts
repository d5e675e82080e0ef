/**
 * Checks liveness: after all faults heal, every voter must accept a write, and then all members must apply every entry.
 * This file also detects, at any time, a leader and a follower that loop on rejected appends.
 * faults/majority-liveness.ts checks liveness while faults are active.
 */

import { type Message, MessageType } from "@quorate/raft";
import { type Actor, Checker, type PendingCondition } from "../actor.ts";
import { probe } from "../clients/liveness-probe.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";

/**
 * The maximum number of times in a row that a follower may send the same append rejection. Lost and duplicated messages
 * can cause a few repetitions, but never this many.
 */
const SAME_REJECTIONS_MAX = 40;
/**
 * A compaction reads a fixed fraction of a database file per storage operation. With the tiny files of a simulation that
 * is one record, so compacting a bulk write on slow storage takes minutes. Only waiting for these reads extends the limit.
 */
const COMPACTION_READS_MS = 600_000;

export class Liveness extends Checker<Cluster> implements Actor {
  protected readonly oracle = "liveness";
  readonly #probing = new Set<SimNode>();
  readonly #served = new Set<SimNode>();
  /** Each member's last append rejection, and how many times in a row it was sent. */
  readonly #rejections = new Map<
    SimNode,
    { readonly term: number; readonly index: number; readonly sinceMs: number; count: number; atMs: number }
  >();

  sent(node: SimNode, { type, reject, term, index }: Message): void {
    if (type !== MessageType.AppResp || !reject) return;
    const { nowMs } = this.sim.time;
    const last = this.#rejections.get(node);
    if (last?.term !== term || last.index !== index) {
      this.#rejections.set(node, { term, index, sinceMs: nowMs, count: 1, atMs: nowMs });
      return;
    }
    // Treat all rejections that are sent at the same instant as one, because they respond to messages that had queued
    // up.
    if (nowMs > last.atMs) last.count++;
    last.atMs = nowMs;
    // Require the rejections to last longer than an election timeout. A member that was restored from an old disk copy
    // also rejects appends, but only until the next heartbeat reveals the rollback.
    const isLasting = nowMs > last.sinceMs + this.sim.config.electionMs;
    if (last.count > SAME_REJECTIONS_MAX && isLasting) {
      const detail = `${node.name} has rejected the entries after ${index} ${last.count} times in term ${term}`;
      this.fail("a leader finds the point where a follower's log matches", detail);
    }
  }

  pendingForService(): PendingCondition | null {
    const { cluster } = this;
    if (cluster.leader() === null) return this.#waits("a leader is elected after the faults heal");
    const silent = [...cluster.live(), ...cluster.liveObservers()].filter(
      (node) => node.state !== "up" || !(node.member.isLearner || this.#served.has(node)),
    );
    for (const node of silent) if (node.state === "up" && !this.#probing.has(node)) this.#probe(node);
    return silent.length === 0 ? null : this.#waits("every voter and observer accepts writes after the faults heal");
  }

  pendingForQuiescence(): PendingCondition | null {
    const nodes = [...this.cluster.live(), ...this.cluster.liveObservers()];
    const isConverged = nodes.every((node) => {
      if (node.state !== "up") return false;
      const { consensus } = node.member;
      const index = nodes[0]!.member.consensus.appliedIndex;
      return consensus.appliedIndex === index && consensus.commitIndex === index;
    });
    if (!isConverged) return this.#waits("members catch up after the faults heal");
    // Compactions change the state that is compared once the cluster is quiescent.
    if (nodes.every(({ member }) => member.state.store.pendingCompactions === 0)) return null;
    const isReading = nodes.some(({ member }) => member.state.store.isCompactionWaiting);
    return {
      ...this.#waits("compactions finish after the faults heal"),
      extensionMs: isReading ? COMPACTION_READS_MS : 0,
    };
  }

  #probe(node: SimNode): void {
    this.#probing.add(node);
    probe(this.cluster, node, (isAccepted) => {
      this.#probing.delete(node);
      if (isAccepted) this.#served.add(node);
    });
  }

  #waits(rule: string): PendingCondition {
    return this.pending(rule, this.cluster.describe());
  }
}
