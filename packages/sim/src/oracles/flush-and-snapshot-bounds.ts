/**
 * Checks bounds on database flushes and outgoing snapshots. A violation loses no data. It makes a cluster slow, or
 * keeps a follower lagging for as long as the load lasts, which the final checks on an idle cluster would never detect.
 */

import type { OutgoingSnapshot } from "@quorate/member/testing";
import type { Backend } from "@quorate/mvcc";
import { type Message, NO_NODE, type NodeId, Role } from "@quorate/raft";
import { type Actor, beforeEachCall, Checker } from "../actor.ts";
import type { ClusterView } from "../cluster/hooks.ts";
import type { SimNode } from "../cluster/node.ts";

/**
 * The maximum number of garbage collection steps that a database commit may wait for. Normally a commit waits for at
 * most one step. That step may be repeated each time a corrupt manifest (the database's journal of commits) is
 * rewritten.
 */
const GC_STEPS_MAX = 4;
/**
 * The maximum number of snapshots that a leader may start for one member in one term without receiving a message from
 * it.
 */
const UNANSWERED_SNAPSHOTS_MAX = 2;

export class FlushAndSnapshotBounds extends Checker<ClusterView> implements Actor {
  protected readonly oracle = "bounds";

  started(node: SimNode): void {
    const { state } = node.member;
    this.#watchFlushes(node, state.backend);
    beforeEachCall(state, "replace", (next) => this.#watchFlushes(node, next.backend));
    this.#watchSnapshots(node);
  }

  #watchFlushes(node: SimNode, backend: Backend): void {
    const { machine, member, process, name } = node;
    const flush = backend.flush.bind(backend);
    const directory = machine.databases.directoryOf(backend.storage)!;
    const stepsSoFar = (): number => machine.databases.reclaimSteps.get(directory) ?? 0;
    let flushCount = 0;
    backend.flush = (done) => {
      const stepsBefore = stepsSoFar();
      const number = ++flushCount;
      flush((error) => {
        const steps = stepsSoFar() - stepsBefore;
        if (steps > GC_STEPS_MAX) {
          this.fail("commits continue during garbage collection", `one of ${name} waits for ${steps} steps`);
        }
        done(error);
        if (backend.appliedIndex === backend.flushedIndex) return;
        process.after(member.options.flushIntervalMs + 1, () => {
          const isWritten = !member.isStopping && !member.counters.isInstalling && member.state.backend === backend;
          if (!isWritten || flushCount > number) return;
          const detail = `${name} has applied ${backend.appliedIndex} and flushed ${backend.flushedIndex}`;
          this.fail("what is applied during a flush is flushed within the interval", detail);
        });
      });
    };
  }

  /**
   * Returns a wrapper around an outgoing snapshot. When the snapshot is released, the wrapper checks that the leader
   * still has the log entries that follow the snapshot.
   */
  #watched({ raft, machine, name }: SimNode, snapshot: OutgoingSnapshot): OutgoingSnapshot {
    const { logStorage } = machine.resources;
    const { term, snapshot: announced } = snapshot.message;
    const { index } = announced!.metadata;
    const release = (): void => {
      if (raft.role === Role.Leader && raft.term === term && logStorage.firstIndex() > index + 1) {
        const detail = `${name} sends index ${index}, and its log begins at ${logStorage.firstIndex()}`;
        this.fail("a leader retains the entries after a snapshot in transit", detail);
      }
      snapshot.release();
    };
    return { ...snapshot, release };
  }

  #watchSnapshots(node: SimNode): void {
    const { member, name } = node;
    const { consensus, outgoingSnapshots } = member;
    /**
     * For each follower, the snapshots that Raft has asked to send since that follower's last message. A set avoids
     * double counting, because a deferred request is submitted again.
     */
    const unanswered = new Map<NodeId, Set<Message>>();
    beforeEachCall(consensus, "step", (message) => {
      if (unanswered.size > 0) unanswered.delete(message.from);
    });
    const open = outgoingSnapshots.open.bind(outgoingSnapshots);
    outgoingSnapshots.open = (message, done, form) => {
      // Skip database transfers to observers, because an observer requests each transfer itself.
      if (message.to === NO_NODE) return open(message, done, form);
      const requests = (unanswered.get(message.to) ?? new Set<Message>()).add(message);
      unanswered.set(message.to, requests);
      const count = [...requests].filter(({ term }) => term === consensus.term).length;
      if (count <= UNANSWERED_SNAPSHOTS_MAX) {
        return open(message, (error, snapshot) => done(error, snapshot && this.#watched(node, snapshot)), form);
      }
      const detail = `${name} begins ${count} for ${this.cluster.nameOf(message.to)}`;
      this.fail("a silent member is not sent one snapshot after the other", detail);
    };
  }
}
