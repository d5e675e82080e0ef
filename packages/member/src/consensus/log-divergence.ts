/**
 * Handles a conflict in which the leader lacks entries that this member has committed, and decides whose log has
 * diverged from the cluster's. This member never accepts that leader's entries.
 *
 * If a quorum follows the leader, this member has diverged. Otherwise the leader may have diverged: it may have
 * returned with a later term and won an election, although all other members reject its entries. Those members continue
 * their own history once that leader has stepped down.
 *
 *   a log conflict ─┬─ the leader has committed an entry of its term ────────────────────▶ this member has diverged
 *                   └─ Raft is paused ─┬─ the leader lasts three election timeouts ──────▶ this member has diverged
 *                                      └─ the leader steps down ─▶ this member resumes, and never votes for that peer
 */

import { type Clock, compareBytes } from "@quorate/platform";
import {
  type Entry,
  EntryType,
  HistoryDiverged,
  type Message,
  MessageType,
  type NodeId,
  type RawNode,
} from "@quorate/raft";

/**
 * A leader that still leads after this many election timeouts must have a quorum, because a leader without a quorum
 * steps down within two.
 */
const LEADER_PROVEN_AFTER = 3;
const PAUSE_ENDS_AFTER = 5;
/** The first byte of a request to etcd's v2 store. */
const LEGACY_REQUEST_TAG = 0x08;

export class DivergenceCheck {
  readonly #raft: Pick<RawNode, "committed" | "showsDivergence">;
  readonly #clock: Clock;
  readonly #electionMs: number;
  /** Peers whose logs conflict with this member's committed entries. */
  readonly #conflictingMembers = new Set<NodeId>();
  #pause: { readonly from: NodeId; readonly term: number; readonly sinceMs: number } | null = null;

  constructor(raft: Pick<RawNode, "committed" | "showsDivergence">, clock: Clock, electionMs: number) {
    this.#raft = raft;
    this.#clock = clock;
    this.#electionMs = electionMs;
  }

  /**
   * True while this member waits to learn whether its own log or the leader's has diverged. Raft must not be ticked or
   * given messages meanwhile.
   */
  get isPaused(): boolean {
    if (this.#pause !== null && this.#hasLasted(PAUSE_ENDS_AFTER)) this.#pause = null;
    return this.#pause !== null;
  }

  /**
   * Call for each message before it is passed to Raft. Returns an error if the message proves that this member has
   * diverged.
   */
  check(message: Message): HistoryDiverged | null {
    const { type, from, term } = message;
    if (this.#raft.showsDivergence(message, isSameData)) {
      this.#conflictingMembers.add(from);
      if (hasCommittedInTerm(message)) return new HistoryDiverged(from, term, this.#raft.committed);
      if (!this.isPaused) this.#pause = { from, term, sinceMs: this.#clock.monotonicMs() };
    }
    const pause = this.#pause;
    if (pause === null || type !== MessageType.Heartbeat || from !== pause.from || term !== pause.term) return null;
    return this.#hasLasted(LEADER_PROVEN_AFTER) ? new HistoryDiverged(from, term, this.#raft.committed) : null;
  }

  /** True if this message must not be passed to Raft. */
  rejects({ type, from }: Message): boolean {
    if (this.#conflictingMembers.size === 0) return false;
    return (
      this.isPaused ||
      ((type === MessageType.Vote || type === MessageType.PreVote) && this.#conflictingMembers.has(from))
    );
  }

  #hasLasted(timeoutCount: number): boolean {
    return this.#clock.monotonicMs() - this.#pause!.sinceMs >= timeoutCount * this.#electionMs;
  }
}

function hasCommittedInTerm({ term, commit, logTerm, index, entries }: Message): boolean {
  return (logTerm === term && index <= commit) || entries.some((each) => each.term === term && each.index <= commit);
}

/**
 * Compares the data of two entries, except where it may differ legitimately: each member encodes the initial
 * configuration changes itself, and an import from etcd converts v2 store requests.
 */
function isSameData(own: Entry, { type, data }: Entry): boolean {
  if (type !== own.type) return false;
  if (type !== EntryType.Normal || data[0] === LEGACY_REQUEST_TAG || own.data[0] === LEGACY_REQUEST_TAG) return true;
  return compareBytes(own.data, 0, own.data.length, data, 0, data.length) === 0;
}
