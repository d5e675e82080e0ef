/**
 * Simulates observers that outlive their cluster. A disaster recovery has replaced that cluster with a new one that has
 * the same cluster ID, and the observers connect to the new cluster.
 *
 * An observer's log may contain entries that the new cluster never had, and the observer must not mix the two
 * histories. It must either continue with exactly the new cluster's keys, or fail with ObserverDiverged, discard its
 * data and fetch a new copy. Either way, it must end up serving the new cluster.
 *
 * Because of those entries, these observers run as detached nodes, which no other checker or client sees.
 */
import { ObserverDiverged } from "@quorate/member";
import { MEMBER_DIRECTORY } from "@quorate/member/testing";
import type { Actor, PendingCondition } from "../actor.ts";
import { type Cluster, createDetachedNode } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import { copyDirectory } from "./file-operations.ts";
import { differenceOfKeys, keysOf } from "./snapshot-file.ts";

const COUNT_MAX = 3;
/**
 * The choices for the longest delay, in election timeouts, before an observer of the old cluster restarts. With
 * different delays, the new cluster's Raft log is sometimes shorter and sometimes longer than the observer's log at
 * that restart.
 */
const RETURN_TIMEOUTS = [0, 2, 10];

export class OldObservers implements Actor {
  readonly #next: Cluster;
  /** The observers that do not serve the new cluster yet. */
  readonly #undecided = new Set<SimNode>();
  readonly #nodes: SimNode[] = [];

  constructor(old: Cluster, next: Cluster) {
    const { sim } = next;
    this.#next = next;
    const stored = old.observers.filter(({ id }) => (old.durability.logOf(id)?.lastIndex ?? 0) > 0);
    for (const node of stored.slice(-COUNT_MAX)) {
      const rng = sim.step("oldObservers");
      if (rng === null) continue;
      sim.time.after(rng.between(0, rng.pick(RETURN_TIMEOUTS)) * sim.config.electionMs, () => this.#restart(node));
    }
  }

  /** Retires the observers if another disaster has stopped the new cluster. */
  heal(): void {
    if (this.#next.sim.phase === "stopped") this.#endAll();
  }

  pendingForService(): PendingCondition | null {
    const waiting = [...this.#undecided].find((node) => node.state !== "up" || !this.#next.streams.isStranded(node));
    if (waiting === undefined) return null;
    const detail = `${waiting.name} with ${waiting.raft.lastIndex} entries; ${this.#next.describe()}`;
    return { oracle: "observers", rule: "an observer of an earlier cluster serves the new one", detail };
  }

  pendingForQuiescence(): null {
    this.#endAll();
    return null;
  }

  #endAll(): void {
    for (const node of this.#nodes) node.retire();
  }

  #restart(old: SimNode): void {
    const next = this.#next;
    const { sim } = next;
    const { clusterId } = old.member.state.membership;
    const [first] = next.runningMembers();
    if (sim.phase !== "faults") return;
    if (first === undefined) return void sim.time.after(sim.config.heartbeatMs, () => this.#restart(old));
    // Do not restart the observer if the new cluster has a different ID. A real server would reject the observer's
    // replication stream, because the cluster ID in the stream's headers would not match.
    if (first.member.state.membership.clusterId !== clusterId) return;
    let oldIndex = 0;
    let checkedIndex = 0;
    let hasDiverged = false;
    const identity = { kind: "observer", memberId: old.id, clusterId, members: [], token: "" } as const;
    const node = createDetachedNode(next, `old${old.name}`, identity, {
      failed: (_node, _rule, error) => {
        if (!(error instanceof ObserverDiverged) || hasDiverged) throw error;
        hasDiverged = true;
        node.historyId = null;
        sim.trace.line(node.name, () => `DIVERGES: ${error}`);
        sim.count("oldObserversDiverged");
      },
      exited: (_node, exit) => {
        const detail = `${node.name}: ${"error" in exit ? exit.error : exit.kind}`;
        throw sim.verdict.violate("observers", "an observer of an earlier cluster does not exit", detail);
      },
      started: () => {
        // The checks compare the observer's keys with the simulator's record of the new cluster's history. An observer
        // that has diverged and fetched a new copy of the data may apply entries from before that record begins. So
        // check such an observer only once it is ready.
        oldIndex = hasDiverged ? Number.POSITIVE_INFINITY : node.raft.lastIndex;
        checkedIndex = 0;
        this.#undecided.add(node);
        sim.trace.line(node.name, () => `RESTARTS with ${node.raft.lastIndex} entries, in term ${node.raft.term}`);
      },
      afterEvent: () => {
        const { failure, isReady } = node.machine;
        if (failure !== null) return node.host.poll();
        if (isReady && this.#undecided.delete(node))
          sim.count(hasDiverged ? "oldObserversResynced" : "oldObserversLetIn");
        const { backend, store } = node.member.state;
        if ((!isReady && backend.appliedIndex <= oldIndex) || backend.appliedIndex === checkedIndex || store.isWriting)
          return;
        checkedIndex = backend.appliedIndex;
        this.#validate(node);
      },
    });
    node.historyId = old.historyId;
    this.#nodes.push(node);
    copyDirectory(old.disk, MEMBER_DIRECTORY, node.disk, MEMBER_DIRECTORY);
    node.start();
  }

  #validate(node: SimNode): void {
    const { ledger, sim } = this.#next;
    const { store } = node.member.state;
    const difference =
      store.revision > ledger.revision
        ? `is at revision ${store.revision} of ${ledger.revision}`
        : differenceOfKeys(keysOf(store), ledger.keysAt(store.revision));
    if (difference !== null)
      throw sim.verdict.violate("observers", "no observer mixes two histories", `${node.name} ${difference}`);
  }
}
