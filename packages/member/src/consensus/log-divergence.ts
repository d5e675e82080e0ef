/**
 * Decides who yields when a leader lacks entries that are committed on this member. The member never takes that leader's entries. It has
 * diverged if a quorum follows the leader. Otherwise the leader may be the one that has: it has come back with a later term, and won an
 * election among members that all reject its entries. Their history goes on then, once that leader has stepped down.
 *
 *   a contradiction ─┬─ the leader has committed an entry of its term ─────────────▶ diverged
 *                    └─ paused ─┬─ it still leads after three election timeouts ──▶ diverged
 *                               └─ it does not ─▶ the member goes on, and never votes for that one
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

/** In election timeouts. A leader without a quorum steps down within two. */
const LEADER_PROVEN_AFTER = 3;
const PAUSE_ENDS_AFTER = 5;
/** The first byte of a request to etcd's v2 store. */
const LEGACY_REQUEST_TAG = 0x08;

export class DivergenceCheck {
  readonly #raft: Pick<RawNode, "committed" | "showsDivergence">;
  readonly #clock: Clock;
  readonly #electionMs: number;
  /** Members whose logs contradict committed entries. */
  readonly #conflictingMembers = new Set<NodeId>();
  #pause: { readonly from: NodeId; readonly term: number; readonly sinceMs: number } | null = null;

  constructor(raft: Pick<RawNode, "committed" | "showsDivergence">, clock: Clock, electionMs: number) {
    this.#raft = raft;
    this.#clock = clock;
    this.#electionMs = electionMs;
  }

  /** While true, raft must get no tick and no message. */
  get isPaused(): boolean {
    if (this.#pause !== null && this.#hasLasted(PAUSE_ENDS_AFTER)) this.#pause = null;
    return this.#pause !== null;
  }

  /** Call for each message before raft gets it. Returns the proof if this member has diverged. */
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

  /** Whether raft must not get this message. */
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

/** Each member encodes the first configuration changes itself, and an import from etcd converts requests to the v2 store. */
function isSameData(own: Entry, { type, data }: Entry): boolean {
  if (type !== own.type) return false;
  if (type !== EntryType.Normal || data[0] === LEGACY_REQUEST_TAG || own.data[0] === LEGACY_REQUEST_TAG) return true;
  return compareBytes(own.data, 0, own.data.length, data, 0, data.length) === 0;
}
