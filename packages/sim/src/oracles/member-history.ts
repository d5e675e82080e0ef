/**
 * A reference model of the membership at each log index. It applies the committed changes with its own logic, and
 * membership.ts compares the members' lists with the result. The simulated operator reads this model instead of calling
 * the MemberList RPC.
 */
import { decodeChange, type MembershipChange, subjectOf, type Witness } from "@quorate/membership";
import { decodeConfChange, type Entry, EntryType, type NodeId } from "@quorate/raft";
import type { ClusterView } from "../cluster/hooks.ts";
import { peerUrlOf, type SimNode } from "../cluster/node.ts";

export interface Listed {
  readonly id: NodeId;
  readonly peerUrls: readonly string[];
  readonly isLearner: boolean;
}

export interface MemberList {
  /** The index of the entry from which this list applies. */
  readonly index: number;
  readonly members: readonly Listed[];
  readonly witness: Witness | null;
  readonly removed: readonly NodeId[];
  /**
   * The change that produced this list. Null for the first list. Also null if the entry at `index` is a change that
   * members must reject, in which case this list repeats the previous one.
   */
  readonly change: MembershipChange | null;
}

type Configuration = Pick<MemberList, "members" | "witness">;

/** etcd's default for --max-learners, which simulated members keep. */
const LEARNERS_MAX = 1;

export class MemberHistory {
  /** All member lists, in ascending index order. */
  readonly lists: MemberList[] = [];
  /** Listeners for each change that takes effect. They must not terminate a process. */
  readonly onChange: ((change: MembershipChange, node: SimNode) => void)[] = [];

  constructor(cluster: ClusterView) {
    this.begin(cluster.nodes);
    cluster.listen(this);
  }

  /** Sets the members that bootstrap the cluster. */
  begin(nodes: readonly SimNode[]): void {
    const members = nodes.map(({ id, name }) => ({ id, peerUrls: [peerUrlOf(name)], isLearner: false }));
    this.lists[0] = { index: members.length, members, witness: null, removed: [], change: null };
  }

  get latest(): MemberList {
    return this.lists.at(-1)!;
  }

  /** Returns the member list at an index, or undefined within the bootstrap entries that add the initial members. */
  at(index: number): MemberList | undefined {
    return this.lists.findLast((list) => list.index <= index);
  }

  member(id: NodeId): Listed | undefined {
    return this.latest.members.find((each) => each.id === id);
  }

  applying(node: SimNode, { type, index, data }: Entry, isFirst: boolean): void {
    const { members, witness, removed } = this.latest;
    if (!isFirst || type === EntryType.Normal || index <= this.latest.index) return;
    const change = decodeChange(decodeConfChange(data));
    const after = removed.includes(subjectOf(change)) ? null : changed(this.latest, change);
    if (after === null) {
      this.lists.push({ index, members, witness, removed, change: null });
      return;
    }
    this.lists.push({
      index,
      ...after,
      removed: change.kind === "remove" ? [...removed, change.id] : removed,
      change,
    });
    for (const listener of this.onChange) listener(change, node);
  }
}

export function votersOf({ members }: Pick<MemberList, "members">): NodeId[] {
  return members.filter((each) => !each.isLearner).map(({ id }) => id);
}

/** Returns the voters of Raft's configuration: the voting members and the witness. */
export function raftVotersOf(list: Configuration): NodeId[] {
  return list.witness === null ? votersOf(list) : [...votersOf(list), list.witness.id];
}

/** Returns the configuration after the change, or null if the change must be rejected. */
function changed({ members, witness }: Configuration, change: MembershipChange): Configuration | null {
  if (change.kind === "addWitness") {
    const { length } = votersOf({ members });
    const fits = witness === null && length % 2 === 0 && length === change.witness.voterCount;
    return fits ? { members, witness: change.witness } : null;
  }
  if (change.kind === "updateWitness") {
    if (witness?.id !== change.witness.id) return null;
    return { members, witness: { ...witness, sequence: Math.max(witness.sequence, change.witness.sequence) } };
  }
  if (subjectOf(change) === witness?.id) return change.kind === "remove" ? { members, witness: null } : null;
  const after = changedMembers(members, change);
  return after && { members: after, witness };
}

function changedMembers(
  members: readonly Listed[],
  change: Exclude<MembershipChange, { witness: Witness }>,
): Listed[] | null {
  const id = subjectOf(change);
  const present = members.find((each) => each.id === id);
  const others = members.filter((each) => each !== present);
  const isAccepted = (urls: readonly string[]): boolean =>
    others.some(({ peerUrls }) => peerUrls.some((url) => urls.includes(url)));
  if (change.kind === "add") {
    const { peerUrls, isLearner } = change.member;
    const isFull = isLearner && members.filter((each) => each.isLearner).length >= LEARNERS_MAX;
    return present !== undefined || isAccepted(peerUrls) || isFull ? null : [...members, { id, peerUrls, isLearner }];
  }
  if (present === undefined) return null;
  if (change.kind === "remove") return others.some((each) => !each.isLearner) ? others : null;
  if (change.kind === "promote") return present.isLearner ? [...others, { ...present, isLearner: false }] : null;
  return isAccepted(change.peerUrls) ? null : [...others, { ...present, peerUrls: change.peerUrls }];
}
