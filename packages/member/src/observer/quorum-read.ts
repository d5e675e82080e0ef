/**
 * Quorum reads: an observer gets a read index in one round trip. With ReadIndex it takes two, because the leader first
 * exchanges heartbeats with its followers. In a quorum read, the observer asks all voters at once:
 *
 *   observer ─┬─▶ leader   ──▶ its term, its commit index and its voters ─┐
 *             ├─▶ follower ──▶ its term                                   ├─▶ a quorum is in the leader's term:
 *             └─▶ follower ──▶ its term                                  ─┘   the commit index is the read index
 *
 * The proof is that of ReadIndex, and uses no clock. Each response was produced after the read began, and terms never
 * decrease. So when the read began, a quorum had not entered a later term, and no later leader had been elected. The
 * leader has committed an entry of its own term, so its commit index covers every write acknowledged before then.
 *
 * ReadIndex remains the fallback. A leader that cannot give its commit index yet responds with ReadIndex, and the
 * observer uses ReadIndex if it reaches no quorum or has to retry.
 */
import type { MemberStanding, QuorumReadResponse } from "@quorate/api/messages";
import { compareBytes } from "@quorate/platform";
import type { NodeId } from "@quorate/raft";

/** Collects the responses to one quorum read. */
export class QuorumRead {
  readonly #context: Uint8Array;
  readonly #terms = new Map<NodeId, number>();
  #ofLeader: QuorumReadResponse | null = null;

  /** `context` is the unique ID of the request. It is retained. */
  constructor(context: Uint8Array) {
    this.#context = context;
  }

  /** True if a response with this context belongs to this read. */
  isFor(context: Uint8Array): boolean {
    return compareBytes(context, 0, context.length, this.#context, 0, this.#context.length) === 0;
  }

  /**
   * Records the response of the member `from`. Returns the read index once a quorum has confirmed it, and null until
   * then. A response to another read is ignored, because it may have been produced before this read began.
   */
  record(from: NodeId, response: QuorumReadResponse): number | null {
    if (!this.isFor(response.context)) return null;
    this.#terms.set(from, response.term);
    if (response.voters.length > 0) this.#ofLeader = response;
    if (this.#ofLeader === null) return null;
    const { term, commitIndex, voters } = this.#ofLeader;
    let count = 0;
    for (const id of voters) if (this.#terms.get(id) === term) count++;
    return count > voters.length / 2 ? commitIndex : null;
  }
}

/**
 * Returns the connections on which to send a quorum read, or none if they do not include the leader and a quorum of
 * `voters`. `led` are the connections to the leader and its followers. The choice affects only latency, since the
 * quorum that counts is that of the leader's response.
 */
export function quorumAmong<Connection extends { readonly status: MemberStanding | null }>(
  led: readonly Connection[],
  leader: NodeId,
  voters: readonly NodeId[],
): readonly Connection[] {
  const able = led.filter(({ status }) => voters.includes(status!.id));
  const ids = new Set(able.map(({ status }) => status!.id));
  return ids.has(leader) && ids.size > voters.length / 2 ? able : [];
}
