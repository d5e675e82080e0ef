/**
 * Watches Raft on all simulated members, for two purposes. It records an abstract state of the Raft group for the
 * coverage-guided search: the members' roles, and whose term and log are ahead or diverge. It also announces notable
 * Raft messages, so that faults can be injected at those moments.
 */

import { EntryType, index, type Message, MessageType, Role } from "@quorate/raft";
import { type Actor, ClusterActor } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import { mix } from "../engine/prng.ts";

const TRIGGERS: ReadonlyMap<number, string> = new Map([
  [MessageType.Vote, "asks for votes"],
  [MessageType.VoteResp, "votes"],
  [MessageType.TimeoutNow, "hands over"],
  [MessageType.Snap, "sends a snapshot"],
  [MessageType.Prop, "forwards a proposal"],
]);

export class RaftCoverage extends ClusterActor<Cluster> implements Actor {
  /** For each member, a hash of its role, its term, and the terms of its last and its last committed entry. */
  readonly #outlines = new Map<SimNode, number>();

  sent(node: SimNode, message: Message): void {
    const name = triggerOf(message);
    if (name !== undefined) this.cluster.trigger(node, name);
    if (node.raft.lastIndex === 0) this.cluster.trigger(node, "answers without a log");
  }

  afterEvent(node: SimNode): void {
    const { raft } = node;
    const outline = mix(mix(raft.role, raft.term), mix(raft.lastEntryId.term, committedTermOf(node)));
    if (this.#outlines.get(node) === outline) return;
    this.#outlines.set(node, outline);
    this.sim.coverage.reachHash(this.#groupOutline());
  }

  /** Returns a hash of the group's state that ignores member names, member order and absolute terms and indexes. */
  #groupOutline(): number {
    const nodes = this.cluster.runningMembers();
    const term = Math.max(...nodes.map(({ raft }) => raft.term));
    const lastTerm = Math.max(...nodes.map(({ raft }) => raft.lastEntryId.term));
    const committed = Math.max(...nodes.map(({ raft }) => raft.committed));
    const committedTerm = Math.max(...nodes.map(committedTermOf));
    const outlines = nodes.map(({ raft }) => {
      const last = raft.lastEntryId;
      const hasLostTail = last.term < committedTerm && last.index > raft.committed;
      const claims = [
        raft.role === Role.Leader,
        raft.role === Role.Candidate,
        last.term < lastTerm,
        hasLostTail,
        last.index > committed,
      ];
      return claims.reduce((bits, claim) => 2 * bits + Number(claim), Math.min(2, term - raft.term));
    });
    // Count members in the same Raft state only once. Otherwise large clusters would account for all the rare coverage
    // points.
    return [...new Set(outlines)].sort((a, b) => a - b).reduce(mix, 0);
  }
}

function committedTermOf({ machine, raft }: SimNode): number {
  return machine.resources.logStorage.term(index(raft.committed)) ?? 0;
}

function triggerOf({ type, term, reject, entries, context }: Message): string | undefined {
  if (reject) return type === MessageType.AppResp ? "refuses entries" : undefined;
  if (type === MessageType.Heartbeat) return context.length > 0 ? "confirms a read" : undefined;
  if (type !== MessageType.App) return TRIGGERS.get(type);
  if (entries.length === 0) return undefined;
  if (entries.some((entry) => entry.type !== EntryType.Normal)) return "replicates a change of members";
  return entries[0]!.term < term ? "replicates an earlier term" : "replicates";
}
