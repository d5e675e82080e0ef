/**
 * Terms, indexes, node IDs, entries and configurations: the types shared by Raft, the WAL and the member.
 *
 * Terms and indexes are JavaScript numbers below 2^53, and decoders reject larger values. That range lasts 285 years at
 * a million entries per second, and a number costs a sixth as much as a bigint. Node IDs are opaque 64-bit hashes, so
 * they are bigints; Raft only compares and sorts them.
 *
 * The log holds configuration changes in both raftpb formats, V1 and V2. The node converts a V1 change to a V2 change
 * with one step. A V2 change enters a joint configuration if it has several steps, or if its `transition` requests one.
 * An empty change with transition Auto leaves the joint configuration. conf-changer.ts decides whether a change is
 * legal.
 */

declare const brand: unique symbol;
export type Term = number & { readonly [brand]: "Term" };
export type Index = number & { readonly [brand]: "Index" };
export type NodeId = bigint;

/** No node: an absent leader, vote or transferee. */
export const NO_NODE: NodeId = 0n;

export function term(value: number): Term {
  return value as Term;
}
export function index(value: number): Index {
  return value as Index;
}
export function nextIndex(of: Index, by = 1): Index {
  return (of + by) as Index;
}

/** The Raft entry types, with the same numbers as etcd's raftpb.EntryType. */
export const EntryType = { Normal: 0, ConfChange: 1, ConfChangeV2: 2 } as const;
export type EntryType = (typeof EntryType)[keyof typeof EntryType];

/** One entry of the log. It owns `data`, which never changes after construction. */
export class Entry {
  readonly type: EntryType;
  /** The entry's term. It is 0 until the leader appends the entry. */
  term: Term;
  index: Index;
  readonly data: Uint8Array;

  constructor(type: EntryType, term: Term, index: Index, data: Uint8Array) {
    this.type = type;
    this.term = term;
    this.index = index;
    this.data = data;
  }
}

/** Identifies an entry: two logs that hold an entry of the same term and index agree in everything up to it. */
export interface EntryId {
  readonly term: Term;
  readonly index: Index;
}

/**
 * The state besides entries that must survive a crash. Without term and vote, a node could vote twice in a term. The
 * commit index is only an optimization.
 */
export interface HardState {
  readonly term: Term;
  readonly vote: NodeId;
  readonly commit: Index;
}

/** raftpb.ConfState. Lists are sorted ascending; an absent half of a joint configuration is an empty list. */
export interface ConfState {
  readonly voters: readonly NodeId[];
  readonly learners: readonly NodeId[];
  readonly votersOutgoing: readonly NodeId[];
  readonly learnersNext: readonly NodeId[];
  readonly autoLeave: boolean;
}

/** The empty configuration of a node that has not joined a group. */
export const EMPTY_CONF_STATE: ConfState = {
  voters: [],
  learners: [],
  votersOutgoing: [],
  learnersNext: [],
  autoLeave: false,
};

/** The types of configuration change, with the same numbers as etcd's raftpb.ConfChangeType. */
export const ConfChangeType = { AddNode: 0, RemoveNode: 1, UpdateNode: 2, AddLearnerNode: 3 } as const;
export type ConfChangeType = (typeof ConfChangeType)[keyof typeof ConfChangeType];

/** The ways to transition to a new configuration, with the same numbers as etcd's raftpb.ConfChangeTransition. */
export const ConfChangeTransition = { Auto: 0, JointImplicit: 1, JointExplicit: 2 } as const;
export type ConfChangeTransition = (typeof ConfChangeTransition)[keyof typeof ConfChangeTransition];

/**
 * raftpb.ConfChange: a configuration change for a single node. `id` and `context` are for the proposer's use; Raft
 * ignores them.
 */
export interface ConfChange {
  readonly id: bigint;
  readonly type: ConfChangeType;
  readonly nodeId: NodeId;
  readonly context: Uint8Array;
}

export interface ConfChangeSingle {
  readonly type: ConfChangeType;
  readonly nodeId: NodeId;
}

/** raftpb.ConfChangeV2: a list of single-node changes that take effect together. */
export interface ConfChangeV2 {
  readonly transition: ConfChangeTransition;
  readonly changes: readonly ConfChangeSingle[];
  readonly context: Uint8Array;
}

export function isConfChangeV2(change: ConfChange | ConfChangeV2): change is ConfChangeV2 {
  return "changes" in change;
}

export function asV2(change: ConfChange | ConfChangeV2): ConfChangeV2 {
  if (isConfChangeV2(change)) return change;
  return {
    transition: ConfChangeTransition.Auto,
    changes: [{ type: change.type, nodeId: change.nodeId }],
    context: change.context,
  };
}

/** How a change is carried out: in one step, or by entering or leaving a joint configuration. */
type Transition = "simple" | "enter joint" | "enter joint, auto-leave" | "leave joint";

export function transitionOf(change: ConfChangeV2): Transition {
  if (change.transition === ConfChangeTransition.Auto) {
    if (change.changes.length === 0) return "leave joint";
    if (change.changes.length === 1) return "simple";
  }
  return change.transition === ConfChangeTransition.JointExplicit ? "enter joint" : "enter joint, auto-leave";
}
