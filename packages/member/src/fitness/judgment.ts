/**
 * The judgment of a member's fitness, from its own delay and its peers' vitals (decision 0021).
 *
 *          long waits fill half the window             the others would do better
 *   fit ──────────────────────────────────▶ impaired ◀───────────────────────────▶ unfit
 *    ▲                                          │                                    │
 *    └────────────────────── prompt for a whole probation ◀──────────────────────────┘
 *
 * Invariant: a member is never unfit while it knows that, with it, half of the voters are impaired. Under a slow leader,
 * or when all disks are slow, every member therefore goes on serving as well as it can.
 */
import type { FitnessVerdict } from "@quorate/health";
import { assert } from "@quorate/platform";
import type { Vitals } from "./vitals.ts";
import { LongWaits, WINDOW_TIMEOUTS } from "./wait-meters.ts";

/** What a member knows of another voter. Both fields are empty for one that has exited, or that sends no vitals. */
export interface VoterEvidence {
  readonly vitals: Pick<Vitals, "isImpaired" | "isServing"> | null;
  /** True if the voter does not respond, and may be running nevertheless. */
  readonly isSilent: boolean;
}

export interface Evidence {
  /** The member's longest current wait. */
  readonly delayMs: number;
  /** True if the next large write would hang, although nothing waits now. */
  readonly dropsLargePackets: boolean;
  /** True if the member's recent waits were for CPU time. */
  readonly isStarved: boolean;
  readonly isLeader: boolean;
  /** The other members that vote. Empty if this member does not vote. */
  readonly voters: readonly VoterEvidence[];
  /** The number of votes in the cluster, with a witness's. */
  readonly voteCount: number;
}

/** An election, or a stall of three election timeouts, stays below this. A client with one endpoint rather waits for those. */
const IMPAIRED_TIMEOUTS = WINDOW_TIMEOUTS / 2;
const IMPROVED_TIMEOUTS = IMPAIRED_TIMEOUTS / 2;
/** The probation doubles with each relapse, from one election timeout up to this many. */
const PROBATION_TIMEOUTS_MAX = 32;
/** The shortest probations of a member that is unfit for lack of CPU time. */
const STARVED_PROMPT_TIMEOUTS = 3;
const STARVED_IMPROVED_TIMEOUTS = 16;
/** An impairment that begins within this many election timeouts after the last one is a relapse. */
const RELAPSE_TIMEOUTS = 30;
/** A wait is prompt below this share of the election timeout. By default that is shorter than a TCP retransmission. */
const PROMPT_SHARE = 0.15;

export class Judgment {
  verdict: FitnessVerdict = "fit";
  readonly #timeoutMs: number;
  readonly #longWaits: LongWaits;
  #probationMs: number;
  #recoveredMs = Number.NEGATIVE_INFINITY;
  #promptSinceMs = 0;
  #improvedSinceMs = 0;

  /** `timeoutMs` is the election timeout. */
  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
    this.#probationMs = timeoutMs;
    this.#longWaits = new LongWaits({ longMs: timeoutMs, timeoutMs });
  }

  /** Call at each tick. */
  update(evidence: Evidence, nowMs: number): void {
    const { delayMs } = evidence;
    const isWaitingLong = delayMs >= this.#timeoutMs;
    this.#longWaits.update(delayMs, nowMs);
    if (this.#longWaits.totalMs >= IMPROVED_TIMEOUTS * this.#timeoutMs) this.#improvedSinceMs = nowMs;
    if (delayMs >= PROMPT_SHARE * this.#timeoutMs) this.#promptSinceMs = nowMs;

    // When a whole cluster recovers, one member is the last to pass its probation. That does not make it unfit.
    const wasUnfit = this.verdict === "unfit";
    const wouldBeUnfit = (wasUnfit || isWaitingLong) && isOutlier(evidence, wasUnfit);
    assert(!wouldBeUnfit || evidence.voteCount >= 3, "the other voters can do without an unfit member");

    if (this.verdict === "fit") {
      const isImpaired = isWaitingLong && this.#longWaits.totalMs >= IMPAIRED_TIMEOUTS * this.#timeoutMs;
      if (!isImpaired) return;
      this.#beginProbation(nowMs);
    } else if (!evidence.dropsLargePackets && this.#hasPassedProbation(evidence, nowMs)) {
      this.verdict = "fit";
      this.#recoveredMs = nowMs;
      return;
    }

    this.verdict = wouldBeUnfit ? "unfit" : "impaired";
  }

  /** Call when the member has become the leader. The peers that served better did so under another leader, which may be gone. */
  elected(): void {
    if (this.verdict === "unfit") this.verdict = "impaired";
  }

  #beginProbation(nowMs: number): void {
    const timeoutMs = this.#timeoutMs;
    const isRelapse = nowMs - this.#recoveredMs < RELAPSE_TIMEOUTS * timeoutMs;
    this.#probationMs = isRelapse ? Math.min(2 * this.#probationMs, PROBATION_TIMEOUTS_MAX * timeoutMs) : timeoutMs;
  }

  #hasPassedProbation({ isStarved }: Evidence, nowMs: number): boolean {
    // A starved member improves merely because its clients have left.
    const isRelieved = isStarved && this.verdict === "unfit";
    const hasLasted = (sinceMs: number, starvedTimeouts: number): boolean =>
      nowMs - sinceMs >= Math.max(this.#probationMs, isRelieved ? starvedTimeouts * this.#timeoutMs : 0);

    if (hasLasted(this.#promptSinceMs, STARVED_PROMPT_TIMEOUTS)) return true;

    // A distant member, or one with a slow disk, is never prompt.
    return hasLasted(this.#improvedSinceMs, STARVED_IMPROVED_TIMEOUTS);
  }
}

/** True if the clients of an impaired member would do better elsewhere. A peer's brief delay does not change that again. */
function isOutlier({ isLeader, voters, voteCount }: Evidence, wasUnfit: boolean): boolean {
  const reported = voters.flatMap(({ vitals }) => vitals ?? []);
  const servingCount = reported.filter(({ isImpaired, isServing }) => (wasUnfit ? !isImpaired : isServing)).length;
  const troubledCount = 1 + reported.length - servingCount;
  if (troubledCount >= voteCount / 2) return false;
  if (servingCount > 0) return true;

  // A member that is cut off hears nothing. Unless it leads, the silent voters may have a quorum, also with a witness.
  const witnessCount = voteCount - 1 - voters.length;
  const silentCount = voters.filter(({ vitals, isSilent }) => vitals === null && isSilent).length;
  return !isLeader && silentCount > 0 && silentCount + witnessCount > voteCount / 2;
}
