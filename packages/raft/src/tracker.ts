/**
 * Tracks the group from one node's perspective: the active configuration, the leader's progress for each member, and
 * the votes of the current election. Members are sorted by ID, so that a node always sends to them in the same order.
 *
 * Invariants: a progress exists for every configured id and for no other; learners are disjoint from both halves of
 * the voters; an outgoing half, learnersNext and autoLeave exist only in a joint configuration.
 */

import { assert } from "@quorate/platform";
import { Inflights, type Progress } from "./progress.ts";
import { type ConfState, EMPTY_CONF_STATE, type Index, type NodeId } from "./types.ts";

/**
 * Quorum calculations: whether an election is won, and which index is committed. A configuration has two sorted lists
 * of voters, called its halves. The second half is empty except in a joint configuration, where a majority of each half
 * must agree.
 *
 * An empty half counts as agreeing to every vote and every index. So outside a joint configuration, the first half
 * alone decides.
 */
export type VoteResult = "pending" | "lost" | "won";

/** The index that each voter has acknowledged. */
export interface AckedIndexes {
  /** The highest index `id` has acknowledged; undefined counts as 0. */
  ackedIndex(id: NodeId): number | undefined;
}

/**
 * Returns the highest index that a majority of each half of a joint configuration has acknowledged. Returns Infinity if
 * both halves are empty.
 */
export function jointCommittedIndex(
  incoming: readonly NodeId[],
  outgoing: readonly NodeId[],
  acked: AckedIndexes,
): Index {
  const first = majorityCommittedIndex(incoming, acked);
  if (outgoing.length === 0) return first;
  return Math.min(first, majorityCommittedIndex(outgoing, acked)) as Index;
}

/** The highest index a majority has acknowledged; Infinity if there are no voters. */
export function majorityCommittedIndex(voters: readonly NodeId[], acked: AckedIndexes): Index {
  const count = voters.length;
  if (count === 0) return Number.POSITIVE_INFINITY as Index;
  if (count === 1) return (acked.ackedIndex(voters[0]!) ?? 0) as Index;

  // Insertion sort, ascending: groups are small and this runs for every acknowledgement.
  const sorted: number[] = [];
  for (let i = 0; i < count; i++) {
    const value = acked.ackedIndex(voters[i]!) ?? 0;
    let at = sorted.length;
    sorted.push(value);
    while (at > 0 && sorted[at - 1]! > value) {
      sorted[at] = sorted[at - 1]!;
      at--;
    }
    sorted[at] = value;
  }
  // In the sorted list, this voter and all voters after it form a majority (floor(count / 2) + 1), and each has
  // acknowledged at least this index.
  return sorted[count - (Math.floor(count / 2) + 1)]! as Index;
}

/**
 * Returns the outcome of an election in a joint configuration, which needs a majority of both the old and the new
 * voters. Voters that have not responded are absent from `votes`.
 */
export function jointVoteResult(
  incoming: readonly NodeId[],
  outgoing: readonly NodeId[],
  votes: ReadonlyMap<NodeId, boolean>,
): VoteResult {
  const first = majorityVoteResult(incoming, votes);
  const second = majorityVoteResult(outgoing, votes);
  if (first === second) return first;
  if (first === "lost" || second === "lost") return "lost";
  return "pending";
}

function majorityVoteResult(voters: readonly NodeId[], votes: ReadonlyMap<NodeId, boolean>): VoteResult {
  if (voters.length === 0) return "won";
  let granted = 0;
  let missing = 0;
  for (const id of voters) {
    const vote = votes.get(id);
    if (vote === undefined) missing++;
    else if (vote) granted++;
  }
  const needed = Math.floor(voters.length / 2) + 1;
  if (granted >= needed) return "won";
  return granted + missing >= needed ? "pending" : "lost";
}

export class Tracker implements AckedIndexes {
  readonly maxInflightMessages: number;
  readonly maxInflightBytes: number;
  #config: ConfState = EMPTY_CONF_STATE;
  #byId: ReadonlyMap<NodeId, Progress> = new Map();
  #members: readonly Progress[] = [];
  readonly #votes: Map<NodeId, boolean> = new Map();

  constructor(maxInflightMessages: number, maxInflightBytes: number) {
    this.maxInflightMessages = maxInflightMessages;
    this.maxInflightBytes = maxInflightBytes;
  }

  get config(): ConfState {
    return this.#config;
  }

  /** All members of the configuration, including learners, sorted by ID. */
  get members(): readonly Progress[] {
    return this.#members;
  }

  progress(id: NodeId): Progress | undefined {
    return this.#byId.get(id);
  }

  newInflights(): Inflights {
    return new Inflights(this.maxInflightMessages, this.maxInflightBytes);
  }

  /** Activates a configuration. Both arguments come from the Changer, which keeps them consistent. */
  install(config: ConfState, progress: ReadonlyMap<NodeId, Progress>): void {
    this.#config = config;
    this.#byId = progress;
    this.#members = [...progress.values()].sort(byId);
  }

  isJoint(): boolean {
    return this.#config.votersOutgoing.length > 0;
  }

  /** True if `id` is the only voter, and so forms a quorum alone. */
  isOnlyVoter(id: NodeId): boolean {
    return this.#config.voters.length === 1 && !this.isJoint() && this.#config.voters[0] === id;
  }

  isVoter(id: NodeId): boolean {
    return this.#config.voters.includes(id) || this.#config.votersOutgoing.includes(id);
  }

  /** Returns the IDs of all voters, including both halves of a joint configuration, sorted and without duplicates. */
  voterIds(): NodeId[] {
    const ids = new Set(this.#config.voters);
    for (const id of this.#config.votersOutgoing) ids.add(id);
    return [...ids].sort(ascending);
  }

  ackedIndex(id: NodeId): Index | undefined {
    return this.#byId.get(id)?.match;
  }

  /** The highest index the voters have acknowledged by (joint) majority. */
  committedIndex(): Index {
    return jointCommittedIndex(this.#config.voters, this.#config.votersOutgoing, this);
  }

  /** True if a quorum of voters has been active since the last check. */
  isQuorumActive(): boolean {
    const active = new Map<NodeId, boolean>();
    for (const member of this.#members) {
      if (!member.isLearner) active.set(member.id, member.recentActive);
    }
    return jointVoteResult(this.#config.voters, this.#config.votersOutgoing, active) === "won";
  }

  /** Starts an election: forgets all votes. */
  clearVotes(): void {
    this.#votes.clear();
  }

  /** Records a node's vote. Only its first vote counts. */
  recordVote(id: NodeId, granted: boolean): void {
    if (!this.#votes.has(id)) this.#votes.set(id, granted);
  }

  tally(): { granted: number; rejected: number; result: VoteResult } {
    let granted = 0;
    let rejected = 0;
    for (const member of this.#members) {
      if (member.isLearner) continue;
      const vote = this.#votes.get(member.id);
      if (vote === true) granted++;
      else if (vote === false) rejected++;
    }
    return {
      granted,
      rejected,
      result: jointVoteResult(this.#config.voters, this.#config.votersOutgoing, this.#votes),
    };
  }

  /** Formats the configuration as etcd logs it: `voters=(1 2)&&(3) learners=(4)`. */
  describeConfig(): string {
    return describeConfig(this.#config);
  }
}

/** Compares node IDs numerically. Without a comparator, `sort` would compare them as text. */
export function ascending(a: NodeId, b: NodeId): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

function byId(a: Progress, b: Progress): number {
  return ascending(a.id, b.id);
}

export function describeConfig(config: ConfState): string {
  let text = `voters=(${config.voters.join(" ")})`;
  if (config.votersOutgoing.length > 0) text += `&&(${config.votersOutgoing.join(" ")})`;
  if (config.learners.length > 0) text += ` learners=(${config.learners.join(" ")})`;
  if (config.learnersNext.length > 0) text += ` learners_next=(${config.learnersNext.join(" ")})`;
  if (config.autoLeave) text += " autoleave";
  return text;
}

/**
 * Throws if the configuration and the members' Progress objects contradict each other, or violate the invariants at the
 * top of this file.
 */
export function checkConfig(config: ConfState, progress: ReadonlyMap<NodeId, Progress>): void {
  const voters = new Set([...config.voters, ...config.votersOutgoing]);
  const configured = new Set([...voters, ...config.learners, ...config.learnersNext]);
  for (const id of configured) assert(progress.has(id), "every configured id has a progress");
  assert(configured.size === progress.size, "every progress belongs to a configured id");
  for (const id of config.learners) {
    assert(!voters.has(id), "no learner is a voter");
    assert(progress.get(id)?.isLearner === true, "a learner's progress says so");
  }
  for (const id of config.learnersNext) {
    assert(config.votersOutgoing.includes(id), "a future learner is an outgoing voter");
    assert(progress.get(id)?.isLearner === false, "a future learner is not one yet");
  }
  if (config.votersOutgoing.length === 0) {
    assert(config.learnersNext.length === 0, "only a joint configuration has future learners");
    assert(!config.autoLeave, "only a joint configuration can be left");
  }
}
