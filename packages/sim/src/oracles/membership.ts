/**
 * Checks the membership as each member sees it. A member's state and Raft configuration must match the committed
 * changes at its applied index, also after a restart or a snapshot. Only a voter may lead, and leadership may be
 * transferred only to a member that has caught up. Two other files have the remaining membership checks.
 * operator/membership-requests.ts checks the responses to membership requests, and operator/machine-provisioning.ts
 * checks that removed members exit.
 */

import type { Witness } from "@quorate/membership";
import { type ConfState, type Message, MessageType, type NodeId, Role } from "@quorate/raft";
import { type Actor, Checker } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import { type Listed, type MemberHistory, raftVotersOf, votersOf } from "./member-history.ts";

export class MembershipRules extends Checker<Cluster> implements Actor {
  protected readonly oracle = "membership";
  readonly #history: MemberHistory;
  /**
   * For each member, the next membership change that it has yet to apply, as a position in the list of all changes. The
   * member is checked again once it has applied that change.
   */
  readonly #dueIndexes = new Map<SimNode, number>();
  /**
   * For each member that received a membership change request, its last log index at that time. The member is checked
   * once its log grows, because an uncommitted proposal must not change the member list.
   */
  readonly #askedIndexes = new Map<SimNode, number>();

  constructor(cluster: Cluster) {
    super(cluster);
    this.#history = cluster.operator.history;
    this.#history.onChange.push((change) => {
      if (change.kind !== "promote" || cluster.durability.logOf(change.id) !== undefined) return;
      this.fail("a learner that has never run is not promoted", cluster.nameOf(change.id));
    });
  }

  started(node: SimNode): void {
    this.#check(node);
  }

  afterEvent(node: SimNode): void {
    const expected = this.#history.lists[this.#dueIndexes.get(node)!];
    const hasProposed = node.raft.lastIndex > (this.#askedIndexes.get(node) ?? Number.POSITIVE_INFINITY);
    if (hasProposed) this.#askedIndexes.delete(node);
    if (hasProposed || (expected !== undefined && node.member.state.backend.appliedIndex >= expected.index))
      this.#check(node);
  }

  trigger(node: SimNode, name: string): void {
    if (name.startsWith("Cluster/Member")) this.#askedIndexes.set(node, node.raft.lastIndex);
    if (name !== "elected") return;
    this.verify();
    const list = this.#history.at(node.member.state.backend.appliedIndex);
    if (list === undefined || votersOf(list).includes(node.id)) return;
    this.fail("only a voter is elected", `${node.name} leads term ${node.raft.term}`);
  }

  sent({ name, raft }: SimNode, { type, to, term }: Message): void {
    if (type !== MessageType.TimeoutNow || raft.role !== Role.Leader || raft.term !== term) return;
    const reached = this.cluster.durability.logOf(to)?.lastIndex;
    if (reached === undefined || reached >= raft.committed || this.cluster.operator.isWrittenOff(to)) return;
    const detail = `${name} has committed ${raft.committed}, and transfers leadership to ${this.cluster.nameOf(to)} with ${reached}`;
    this.fail("leadership is transferred only to a member that has all committed entries", detail);
  }

  verify(): void {
    for (const node of this.cluster.runningNodes()) this.#check(node);
  }

  #check(node: SimNode): void {
    const { membership, confState, backend } = node.member.state;
    const list = this.#history.at(backend.appliedIndex);
    this.#dueIndexes.set(node, list === undefined ? 0 : this.#history.lists.indexOf(list) + 1);
    if (list === undefined) return;
    const compare = (rule: string, found: string, expected: string): void => {
      if (found === expected) return;
      this.fail(rule, `${node.name} has ${found} at ${backend.appliedIndex}, the log gives ${expected}`);
    };
    compare("members list what the log gives", this.#listText(membership.members()), this.#listText(list.members));
    compare(
      "members have the witness that the log gives",
      this.#witnessText(membership.witness),
      this.#witnessText(list.witness),
    );
    compare("removed ids are remembered", this.#names(membership.removedIds()), this.#names(list.removed));
    const learners = list.members.filter((each) => each.isLearner).map(({ id }) => id);
    const expected = this.#configText({ voters: raftVotersOf(list), learners });
    const rule = "raft's configuration is the list of members";
    compare(rule, this.#configText(confState), expected);
    // Skip the Raft configuration while a snapshot is pending: Raft adopts the snapshot's configuration before the
    // member's state is replaced.
    if (node.raft.pendingSnapshotIndex === 0) compare(rule, this.#configText(node.raft.status().config), expected);
  }

  #listText(members: readonly Listed[]): string {
    const textOf = ({ id, isLearner, peerUrls }: Listed): string =>
      `${isLearner ? "learner" : "voter"} ${this.cluster.nameOf(id)} at ${peerUrls.join(" ")}`;
    return members.map(textOf).sort().join(", ");
  }

  #witnessText(witness: Witness | null): string {
    return witness === null ? "no witness" : `${this.cluster.nameOf(witness.id)} with sequence ${witness.sequence}`;
  }

  #configText({ voters, learners }: Pick<ConfState, "voters" | "learners">): string {
    return `voters ${this.#names(voters)} and learners ${this.#names(learners)}`;
  }

  #names(ids: readonly NodeId[]): string {
    return `[${ids.map((id) => this.cluster.nameOf(id)).sort()}]`;
  }
}
