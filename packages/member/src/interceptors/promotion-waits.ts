/**
 * Keeps a learner from rejecting calls after its promotion. The promotion is acknowledged once the leader has applied
 * it, and the learner applies it later. So before a learner rejects a call, it catches up as for a linearizable read.
 * It then knows of every promotion that was acknowledged before the call arrived.
 *
 * A learner that is cut off or far behind must still send its clients elsewhere. A call therefore waits at most one
 * election timeout, and at most half the time until its deadline. No call waits while no leader is known, or while a
 * read has been outstanding for an election timeout.
 */
import { NO_NODE } from "@quorate/raft";
import type { ServerCall } from "@quorate/rpc";
import type { MemberView } from "../member-view.ts";
import { RequestBuffer } from "./request-buffer.ts";

export class PromotionWaits {
  readonly #member: MemberView;
  readonly #buffer = new RequestBuffer("NotSupportedForLearner");
  /** When each outstanding read becomes overdue, in monotonic time, oldest first. */
  readonly #dueMs: number[] = [];

  constructor(member: MemberView) {
    this.#member = member;
  }

  /**
   * Calls `resume` with a copy of `request` if this learner turns out to be a voter. Otherwise fails the call with "rpc
   * not supported for learner". `request` is not retained.
   */
  hold(call: ServerCall, request: Uint8Array, resume: (request: Buffer) => void): void {
    const member = this.#member;
    const { clock, timers, electionTicks, heartbeatMs } = member.options;
    const nowMs = clock.monotonicMs();
    const electionMs = electionTicks * heartbeatMs;
    const mayWait = member.consensus.leader !== NO_NODE && nowMs < (this.#dueMs[0] ?? Number.POSITIVE_INFINITY);
    const buffered = this.#buffer.open(call);
    if (!mayWait || !buffered.add(request, 0, request.length)) return buffered.refuse();
    let isDecided = false;
    const decide = (): void => {
      if (isDecided) return;
      isDecided = true;
      limit.cancel();
      const [copy] = buffered.take();
      if (!call.isOpen) return;
      if (member.isLearner) buffered.refuse();
      else resume(copy!);
    };
    const limit = timers.after(Math.max(0, Math.min(electionMs, (call.deadlineMs - nowMs) / 2)), () => {
      decide();
      member.flush();
    });
    // Reads complete in the order in which they began.
    const readEnded = (): void => {
      this.#dueMs.shift();
      decide();
    };
    this.#dueMs.push(nowMs + electionMs);
    member.consensus.read({ readReady: readEnded, readFailed: readEnded });
  }
}
