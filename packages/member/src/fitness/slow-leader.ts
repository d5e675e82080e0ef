/**
 * Lets the followers depose a leader that is slow for all of them, while they are well among themselves.
 *
 *   long waits for the leader ─▶ suspects it ─▶ a quorum with good links wants the same ─▶ ignores it, and elects another
 *
 * The followers act, because a leadership transfer needs the very link or process that is sick: the transferee must first
 * receive the leader's whole backlog. They only drop messages and campaign with a pre-vote, as after the leader's crash,
 * so Raft's safety does not depend on this module. The leader may be etcd.
 *
 * Leadership does not flap: who has taken part does not do so again for {@link HOLD_OFF_TIMEOUTS}, and any two quorums
 * share a member.
 */
import { NO_NODE, type NodeId } from "@quorate/raft";
import type { Vitals } from "./vitals.ts";
import { LongWaits } from "./wait-meters.ts";

/** What a follower sees of its leader at one tick. */
export interface LeaderEvidence {
  /** The longest current wait for the leader's heartbeats, entries or responses. */
  readonly waitMs: number;
  /** True if the waits have a cause that another leader would not remove, such as this member's own disk. */
  readonly isExcused: boolean;
  /** The number of bytes that this member has written to its WAL so far. */
  readonly writtenBytes: number;
}

/** Another voter whose vitals are current and of this term. */
export interface Follower {
  readonly vitals: Pick<Vitals, "isWaiting" | "wantsNewLeader">;
  /** The time within the window that was spent in long waits for its responses. */
  readonly longWaitsMs: number;
}

/** The leader is suspected when long waits for it fill this many election timeouts of the window. */
const SUSPECT_TIMEOUTS = 3;
/** The leader is ignored for at most this many election timeouts, which is enough for a second election. */
const IGNORE_TIMEOUTS = 3;
const HOLD_OFF_TIMEOUTS = 600;
/** The backoff after an attempt that elected nobody. It doubles up to {@link HOLD_OFF_TIMEOUTS}. */
const RETRY_TIMEOUTS = 5;
/** A leader that replicates this much is overloaded, not sick, and its successor would get the same load. */
const OVERLOAD_BYTES_PER_MS = 1000;

export class SlowLeader {
  isSuspected = false;
  /** The leader whose messages are being dropped, or NO_NODE. */
  ignored: NodeId = NO_NODE;
  /** The leader that this member has helped to depose, until the hold-off is over. */
  deposed: { readonly id: NodeId; readonly atMs: number } | null = null;
  readonly #timeoutMs: number;
  readonly #longWaits: LongWaits;
  #leader: NodeId = NO_NODE;
  #leaderSinceMs = 0;
  #ignoresUntilMs = 0;
  #holdsOffUntilMs = Number.NEGATIVE_INFINITY;
  #failureCount = 0;
  /** The start of the period over which the WAL's growth is being measured. */
  #written = { bytes: 0, atMs: Number.NEGATIVE_INFINITY };

  /** `timeoutMs` is the election timeout. */
  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
    this.#longWaits = new LongWaits({ longMs: timeoutMs / 2, timeoutMs });
  }

  wantsNewLeader(nowMs: number): boolean {
    return this.ignored !== NO_NODE || (this.isSuspected && nowMs >= this.#holdsOffUntilMs);
  }

  /** Call when a leader has become known. Returns true if it replaces one that this member has been ignoring. */
  leaderElected(leader: NodeId, nowMs: number): boolean {
    if (leader === this.#leader) return false;

    this.#leader = leader;
    this.#leaderSinceMs = nowMs;
    this.#longWaits.clear();
    this.isSuspected = false;
    this.#failureCount = 0;
    if (this.ignored === NO_NODE) return false;

    this.deposed = { id: this.ignored, atMs: nowMs };
    this.ignored = NO_NODE;
    this.#holdsOffUntilMs = nowMs + HOLD_OFF_TIMEOUTS * this.#timeoutMs;
    return true;
  }

  /** Call at each tick. `evidence` is null unless this member is a voter that follows a leader. */
  update(evidence: LeaderEvidence | null, nowMs: number): void {
    if (nowMs >= this.#holdsOffUntilMs) this.deposed = null;
    if (this.ignored !== NO_NODE && nowMs >= this.#ignoresUntilMs) this.#giveUp(nowMs);

    // A wait that began under an earlier leader is not this one's fault.
    const isCounted = evidence !== null && !evidence.isExcused;
    const waitMs = isCounted ? Math.min(evidence.waitMs, nowMs - this.#leaderSinceMs) : 0;
    this.#longWaits.update(waitMs, nowMs);
    if (evidence !== null) this.#excuseOverload(evidence.writtenBytes, nowMs);

    this.isSuspected = isCounted && this.#longWaits.totalMs >= SUSPECT_TIMEOUTS * this.#timeoutMs;
  }

  /** True if this member and enough `others` should now ignore the leader. `voteCount` includes a witness's vote. */
  isAgreed(own: Follower["vitals"], others: readonly Follower[], voteCount: number): boolean {
    if (!own.wantsNewLeader || this.ignored !== NO_NODE) return false;

    const allies = others.filter(({ vitals, longWaitsMs }) => vitals.wantsNewLeader && longWaitsMs < this.#timeoutMs);
    const isServiceAffected = own.isWaiting || allies.some(({ vitals }) => vitals.isWaiting);
    return isServiceAffected && 1 + allies.length > voteCount / 2;
  }

  beginIgnoring(nowMs: number): void {
    this.ignored = this.#leader;
    this.#ignoresUntilMs = nowMs + IGNORE_TIMEOUTS * this.#timeoutMs;
  }

  #giveUp(nowMs: number): void {
    const timeouts = Math.min(RETRY_TIMEOUTS * 2 ** this.#failureCount, HOLD_OFF_TIMEOUTS);
    this.ignored = NO_NODE;
    this.#failureCount++;
    this.#holdsOffUntilMs = nowMs + timeouts * this.#timeoutMs;
  }

  #excuseOverload(writtenBytes: number, nowMs: number): void {
    const periodMs = nowMs - this.#written.atMs;
    if (periodMs < this.#timeoutMs) return;

    if (writtenBytes - this.#written.bytes >= OVERLOAD_BYTES_PER_MS * periodMs) this.#longWaits.clear();
    this.#written = { bytes: writtenBytes, atMs: nowMs };
  }
}
