/**
 * Checks leader invariants whose violation clients would see only after further failures: read indexes are not stale,
 * membership changes happen one at a time, and the size of uncommitted entries is limited.
 */

import { type Entry, EntryType, index, Role } from "@quorate/raft";
import { type Actor, beforeEachCall, Checker } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";

/** The state of a leader's log after its previous event. */
interface Seen {
  storedIndex: number;
  applied: number;
  uncommittedBytes: number;
}

export class LeaderRules extends Checker<Cluster> implements Actor {
  protected readonly oracle = "membership";
  readonly #seen = new Map<SimNode, Seen>();
  /** The highest index that any member has been given to apply. */
  #committed = 0;

  started(node: SimNode): void {
    this.#seen.set(node, { storedIndex: 0, applied: 0, uncommittedBytes: 0 });
    const { raft } = node;
    /** For each ReadIndex request context, the commit index at the time of the request. */
    const asked = new Map<string, number>();
    beforeEachCall(raft, "readIndex", (context) => {
      asked.set(Buffer.from(context).toString("hex"), this.#committed);
    });
    const takeReady = raft.ready.bind(raft);
    raft.ready = () => {
      const ready = takeReady();
      for (const { index: confirmed, requestContext } of ready.readStates) {
        const committed = asked.get(Buffer.from(requestContext).toString("hex")) ?? 0;
        if (confirmed >= committed) continue;
        const detail = `${node.name} receives read index ${confirmed}, and requested it when ${committed} was committed`;
        const rule = "a read is confirmed at no earlier index than was committed when it was asked";
        this.fail(rule, detail, "strict-serializability");
      }
      return ready;
    };
  }

  applying(_node: SimNode, entry: Entry): void {
    this.#committed = Math.max(this.#committed, entry.index);
  }

  afterEvent(node: SimNode): void {
    const seen = this.#seen.get(node)!;
    if (node.raft.role !== Role.Leader) {
      seen.uncommittedBytes = 0;
      return;
    }
    this.#checkChanges(node, seen);
    this.#checkUncommitted(node, seen);
  }

  /**
   * Checks that at most one membership change is pending. Two concurrent changes can create two disjoint majorities.
   */
  #checkChanges(node: SimNode, seen: Seen): void {
    const { logStorage } = node.machine.resources;
    const storedIndex = logStorage.lastIndex();
    if (storedIndex === seen.storedIndex) return;
    seen.storedIndex = storedIndex;
    const from = Math.max(node.member.consensus.appliedIndex + 1, logStorage.firstIndex());
    if (from >= storedIndex) return;
    const entries = logStorage.entries(index(from), index(storedIndex + 1), Number.POSITIVE_INFINITY) ?? [];
    const changes = entries.filter(({ type }) => type !== EntryType.Normal);
    if (changes.length < 2 || changes.at(-1)!.term !== node.raft.term) return;
    const detail = `${node.name} has changes at ${changes.map((each) => `${each.term}/${each.index}`).join(" and ")}, and has applied ${from - 1}`;
    this.fail("a leader appends a change of members only when it has applied all earlier ones", detail);
  }

  /**
   * Checks the limit on uncommitted bytes. Only a leader without uncommitted entries may accept a proposal that exceeds
   * the limit.
   */
  #checkUncommitted(node: SimNode, seen: Seen): void {
    const limitBytes = this.sim.config.raftLimits.maxUncommittedSizeBytes;
    if (limitBytes === undefined) return;
    const { applied, uncommittedSizeBytes } = node.raft.basicStatus();
    const hasGrown =
      applied === seen.applied && seen.uncommittedBytes > 0 && uncommittedSizeBytes > seen.uncommittedBytes;
    if (hasGrown && uncommittedSizeBytes > limitBytes) {
      const detail = `${node.name} holds ${uncommittedSizeBytes} bytes, of ${limitBytes}`;
      this.fail("a leader's uncommitted entries stay within their limit", detail, "bounds");
    }
    seen.applied = applied;
    seen.uncommittedBytes = uncommittedSizeBytes;
  }
}
