/**
 * Decides whether a leader needs the witness. It does once the responsive members are no quorum, and until a quorum of
 * members has kept up for an election timeout. A slow member that makes progress is responsive, so load alone never
 * makes the leader commit without it. A wrong decision costs availability or redundancy, never consistency.
 */
import { type Message, MessageType } from "../message.ts";
import { Role } from "../raft.ts";
import type { RawNode } from "../raw-node.ts";
import type { NodeId } from "../types.ts";

interface Peer {
  /** The ticks since the peer's last sign of life. It is counted in every role, so a new leader need not wait again. */
  silentTicks: number;
  /** The ticks for which the peer has lacked entries without acknowledging any. */
  stalledTicks: number;
  match: number;
}

/** The messages that show a working peer. A peer that receives nothing may still send requests of other types. */
const SIGNS_OF_LIFE: readonly MessageType[] = [
  MessageType.App,
  MessageType.AppResp,
  MessageType.Heartbeat,
  MessageType.HeartbeatResp,
  MessageType.VoteResp,
  MessageType.PreVoteResp,
];

export class QuorumMonitor {
  needsWitness = false;
  readonly #raft: RawNode;
  readonly #witnessId: NodeId;
  readonly #electionTicks: number;
  readonly #peers = new Map<NodeId, Peer>();
  /** A quorum of members has kept up if it has `#targetIndex` when `#remainingTicks` have passed. */
  #targetIndex = 0;
  #remainingTicks = 0;

  constructor(raft: RawNode, witnessId: NodeId, electionTicks: number) {
    this.#raft = raft;
    this.#witnessId = witnessId;
    this.#electionTicks = electionTicks;
  }

  received({ type, from, term }: Message): void {
    const peer = this.#peers.get(from);
    if (peer !== undefined && term >= this.#raft.term && SIGNS_OF_LIFE.includes(type)) peer.silentTicks = 0;
  }

  tick(): void {
    const raft = this.#raft;
    this.#agePeers();
    if (raft.role !== Role.Leader) {
      this.needsWitness = false;
      return;
    }
    if (!this.#hasQuorumAt(0)) this.needsWitness = true;
    else if (!this.needsWitness || --this.#remainingTicks > 0) return;
    else this.needsWitness = !this.#hasQuorumAt(this.#targetIndex);
    this.#targetIndex = raft.lastIndex;
    this.#remainingTicks = this.#electionTicks;
  }

  #agePeers(): void {
    const raft = this.#raft;
    for (const id of this.#peers.keys()) if (!raft.voters.includes(id)) this.#peers.delete(id);
    for (const id of raft.voters) {
      if (id === raft.id || id === this.#witnessId) continue;
      const peer = this.#peers.get(id) ?? { silentTicks: 0, stalledTicks: 0, match: 0 };
      const match = raft.matchOf(id);
      const isStalled = raft.role === Role.Leader && match === peer.match && match < raft.matchOf(raft.id);
      peer.silentTicks++;
      peer.stalledTicks = isStalled ? peer.stalledTicks + 1 : 0;
      peer.match = match;
      this.#peers.set(id, peer);
    }
  }

  /** True if the leader and the responsive members that have the entry at `index` are a quorum. */
  #hasQuorumAt(index: number): boolean {
    let count = 1;
    for (const { silentTicks, stalledTicks, match } of this.#peers.values()) {
      // Half an election timeout of silence lets the leader reach the witness before a partitioned follower campaigns.
      if (silentTicks <= this.#electionTicks / 2 && stalledTicks <= this.#electionTicks && match >= index) count++;
    }
    return count > this.#raft.voters.length / 2;
  }
}
