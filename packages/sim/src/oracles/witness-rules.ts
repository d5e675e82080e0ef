/**
 * Holds a witness to the rules of any voter: whatever Raft receives in the witness's name must follow from what the
 * storage holds. This oracle reads only the stored records and the members' durable logs, and uses none of the rules in
 * raft/src/witness.
 *
 *   a record is stored ──────▶ do its terms grow? one vote per term? does it cover what was committed with it?
 *   Raft receives a response ─▶ is the vote or the engagement stored? are the entries on the leader's disk?
 *   an entry is applied ─────▶ raft-invariants.ts counts the witness towards the quorum only if its record covers the entry
 */

import { type Entry, type Message, MessageType, type NodeId, type WitnessRecord } from "@quorate/raft";
import { type Actor, beforeEachCall, Checker, type PendingCondition } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import { votersOf } from "./member-history.ts";
import type { Oracle } from "./verdict.ts";

/** What one witness has stored and acknowledged in one term. */
interface TermHistory {
  vote: NodeId | null;
  /** The leader of the term, from its stored engagement until its stored release. */
  engagedBy: NodeId | null;
  acknowledgedIndex: number;
}

export class WitnessRules extends Checker<Cluster> implements Actor {
  protected readonly oracle = "liveness";
  readonly #terms = new Map<string, TermHistory>();
  /** For each term, the index of its last applied entry. */
  readonly #appliedIndexes = new Map<number, number>();

  constructor(cluster: Cluster) {
    super(cluster);
    cluster.witnesses.onWrite = (node, before, after) => this.#checkWrite(node, before, after);
    cluster.witnesses.onDelete = () => this.#checkRecordExists();
    cluster.operator.history.onChange.push(() => this.#checkRecordExists());
  }

  started(node: SimNode): void {
    const { raft } = node;
    beforeEachCall(raft, "step", (message) => {
      const witness = this.cluster.witnesses.get(message.from);
      if (witness !== undefined && !message.reject) this.#checkResponse(node, message, witness.record);
    });
  }

  /** Checks that no intact disk counts as an old copy. That mistake seldom causes an outage, because a new leader ends it. */
  sent(node: SimNode): void {
    if (node.wasReverted || node.state !== "up" || node.member.consensus.witnessStatus?.problem !== "old data") return;
    this.fail("an intact disk is not taken for an old copy", node.name);
  }

  /** Checks that a removal is on the disk of a remaining voter, because the removed member's disk may go away. */
  applying(node: SimNode, entry: Entry, isFirst: boolean): void {
    const { operator, durability } = this.cluster;
    const list = operator.history.latest;
    if (isFirst) this.#appliedIndexes.set(entry.term, entry.index);
    if (!isFirst || list.index !== entry.index || list.change?.kind !== "remove") return;
    if (votersOf(list).some((id) => durability.logOf(id)?.holds(entry.index, entry.term))) return;
    const detail = `${node.name} applies the removal of ${this.cluster.nameOf(list.change.id)} at ${entry.index}`;
    this.fail("a remaining voter has the entries up to a removal", detail, "nothing-lost");
  }

  pendingForQuiescence(): PendingCondition | null {
    const cluster = this.cluster;
    const list = cluster.operator.history.latest;
    if (list.witness === null) return null;
    const { record } = cluster.witnesses.get(list.witness.id)!;
    const detail = `${cluster.witnesses.describe(record)}; ${cluster.describe()}`;
    const { length } = votersOf(list);
    if (length > list.witness.voterCount) {
      return this.pending("a witness that the cluster has outgrown is removed", detail);
    }
    // A single voting member is no quorum without the witness.
    if (length === 1 || isReleased(cluster, record)) return null;
    return this.pending("the witness is released after the faults heal", detail);
  }

  #checkRecordExists(): void {
    const { operator, witnesses } = this.cluster;
    const { witness } = operator.history.latest;
    if (witness === null || witnesses.get(witness.id)?.isDeleted === false) return;
    this.fail("the cluster's witness has a record", this.cluster.nameOf(witness.id), "membership");
  }

  #checkWrite(node: SimNode, before: WitnessRecord, after: WitnessRecord): void {
    const { sim, witnesses } = this.cluster;
    const fail = (oracle: Oracle, rule: string): never =>
      this.fail(rule, `${witnesses.describe(before)} becomes ${witnesses.describe(after)}`, oracle);
    if (after.sequence <= before.sequence || after.term < before.term || after.leaderTerm < before.leaderTerm) {
      fail("election-safety", "the witness's terms and sequence number never go back");
    }
    const keepsBound = after.leaderTerm === before.leaderTerm && after.lastIndex === before.lastIndex;
    const isVote = keepsBound && after.leaderTerm < after.term;
    const history = this.#historyOf(after.witnessId, isVote ? after.term : after.leaderTerm);
    if (isVote) {
      if ((history.vote ?? after.vote) !== after.vote) fail("election-safety", "the witness votes once per term");
      history.vote = after.vote;
    } else {
      // A former leader may have lost uncommitted entries. Those that are applied later are checked at that time.
      const neededIndex = Math.min(history.acknowledgedIndex, this.#appliedIndexes.get(after.leaderTerm) ?? 0);
      if (after.lastIndex !== null && after.lastIndex < neededIndex) {
        fail("nothing-lost", "a release covers all committed entries that the witness has acknowledged");
      }
      history.engagedBy = after.lastIndex === null ? after.leader : null;
    }
    const kind = isVote ? "witnessVotes" : after.lastIndex === null ? "witnessEngagements" : "witnessReleases";
    sim.count(kind);
    sim.coverage.reach(
      `${kind} of a member that is ${node.state}, ${before.lastIndex === null ? "engaged" : "released"}`,
    );
    this.cluster.trigger(node, kind);
  }

  #checkResponse(node: SimNode, { type, from, term, index }: Message, record: WitnessRecord): void {
    const { witnesses, durability } = this.cluster;
    const fail = (rule: string): never => {
      const detail = `${node.name} in term ${term} at index ${index}; ${witnesses.describe(record)}`;
      this.fail(rule, detail, "durable-before-said");
    };
    const history = this.#historyOf(from, term);
    if (type === MessageType.VoteResp && history.vote !== node.id)
      fail("the witness's vote is stored before it counts");
    // A response with a later term acknowledges nothing. It makes the leader step down.
    if ((type !== MessageType.AppResp && type !== MessageType.HeartbeatResp) || term > node.raft.term) return;
    if (history.engagedBy !== node.id) fail("the witness responds to a leader only while its engagement is stored");
    if (index > durability.logOf(node.id)!.lastIndex)
      fail("the witness acknowledges only the leader's durable entries");
    history.acknowledgedIndex = Math.max(history.acknowledgedIndex, index);
  }

  #historyOf(witnessId: NodeId, term: number): TermHistory {
    const key = `${witnessId} ${term}`;
    const history = this.#terms.get(key) ?? { vote: null, engagedBy: null, acknowledgedIndex: 0 };
    this.#terms.set(key, history);
    return history;
  }
}

/**
 * True if the durable log of every voter has reached the record's bound, so that the witness could elect any of them.
 * The engagement of a former leader may stay in the record, and ends with the first entry of a later term.
 */
export function isReleased({ operator, durability }: Cluster, { leaderTerm, lastIndex }: WitnessRecord): boolean {
  return votersOf(operator.history.latest).every((id) => {
    const log = durability.logOf(id);
    if (log === undefined) return false;
    const lastTerm = log.termAt(log.lastIndex)!;
    return lastTerm > leaderTerm || (lastTerm === leaderTerm && lastIndex !== null && log.lastIndex >= lastIndex);
  });
}
