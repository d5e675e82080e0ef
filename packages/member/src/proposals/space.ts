/**
 * Decides, before a write is proposed, whether this member's database has room for it, and raises and ends the NOSPACE alarm. The
 * alarm goes through the log, so that from the same entry on every member refuses writes that need space.
 *
 *   room ── a write does not fit ──▶ alarm, through the log ──┬── disarmed by an operator ──▶ room?
 *    ▲                                                        └── freed: at most 9/10 of the quota in use, and the
 *    └───────────────────────────────────────────────────────────  write that did not fit would fit now
 *
 * The space in use counts, together with what is not durable yet and what still waits to be committed. Compacted records don't
 * count: storage gives their space back by itself. (etcd counts the whole file, which only a defragmentation makes smaller.)
 *
 * Invariants:
 *  - a member ends only its own alarm by itself, and only if it has seen its database full or has started with the alarm. An alarm
 *    that an operator raised on a member with room stays until the operator ends it;
 *  - the limits for raising and for ending the alarm lie a tenth of the quota apart, so that it does not flap.
 */

import { AlarmAction, AlarmType, RaftOp } from "@quorate/api";
import { AlarmRequest } from "@quorate/api/messages";
import type { ServerCall } from "@quorate/rpc";
import { failWith } from "../answers/answer.ts";
import type { MemberOptions } from "../member-options.ts";
import type { StateMachine } from "../state/state-machine.ts";
import type { Pending, ProposalHandler } from "./pending.ts";
import type { Proposals } from "./proposals.ts";

export interface SpaceParts {
  readonly memberId: bigint;
  readonly state: Pick<StateMachine, "backend" | "alarms">;
  readonly proposals: Pick<Proposals, "propose" | "proposeOwn" | "pendingBytes">;
}

export type SpaceOptions = Pick<MemberOptions, "autoDisarmNoSpace" | "log" | "quotaBytes">;

export class Space {
  readonly #parts: SpaceParts;
  readonly #options: SpaceOptions;
  /** The alarm may end when at most this many bytes are in use. */
  readonly #disarmBytes: number;
  /** Cost of the largest write that did not fit; 0 if the database was full without one; null while there seems to be room. */
  #missingBytes: number | null = null;
  #isDisarming = false;
  /** How many alarms this member has proposed that are not applied yet. */
  #raising = 0;
  /** Refuses the write that did not fit, once the alarm is raised. */
  readonly #raised: ProposalHandler = {
    applied: (pending) => this.#refuse(pending),
    failed: (pending) => this.#refuse(pending),
  };

  constructor(parts: SpaceParts, options: SpaceOptions) {
    this.#parts = parts;
    this.#options = options;
    this.#disarmBytes = Math.floor(options.quotaBytes * 0.9);
  }

  /**
   * True if the database has room for a write of this cost. Otherwise the alarm is raised and the call fails. Hot: every put
   * asks.
   */
  admitsWrite(call: ServerCall, costBytes: number): boolean {
    const { quotaBytes, log } = this.#options;
    if (quotaBytes < 0 || this.#usedBytes() + costBytes < quotaBytes) return true;
    this.#missingBytes = Math.max(this.#missingBytes ?? 0, costBytes);
    if (this.#isRaised()) {
      failWith(call, "NoSpace");
      return false;
    }
    log.warn("message exceeded backend quota; raising alarm", {
      "quota-size-bytes": quotaBytes,
      "backend-size-bytes": this.#parts.state.backend.sizeBytes(),
      "backend-size-in-use-bytes": this.#usedBytes(),
    });
    const bytes = this.#alarm(AlarmAction.ACTIVATE);
    this.#raising++;
    this.#parts.proposals.propose(RaftOp.Alarm, bytes, 0, bytes.length, this.#raised, call, null);
    return false;
  }

  /** Call once everything from before the start is applied. An alarm that stands then may be this member's own, and may end by itself. */
  started(): void {
    if (this.#isRaised()) this.#missingBytes = 0;
  }

  /** Ends the alarm if enough space has been freed. Call about twice a second. */
  check(): void {
    const { quotaBytes, autoDisarmNoSpace, log } = this.#options;
    if (!autoDisarmNoSpace || quotaBytes < 0 || this.#isDisarming) return;
    const usedBytes = this.#usedBytes();
    if (!this.#isRaised()) {
      // While an alarm is on its way its cause is kept, even if space has been freed meanwhile.
      if (this.#raising === 0 && usedBytes + (this.#missingBytes ?? 0) < quotaBytes) this.#missingBytes = null;
      return;
    }
    if (usedBytes > this.#disarmBytes) {
      this.#missingBytes ??= 0;
      return;
    }
    if (this.#missingBytes === null || usedBytes + this.#missingBytes >= quotaBytes) return;
    log.info("space was freed; disarming the alarm", {
      "quota-size-bytes": quotaBytes,
      "backend-size-in-use-bytes": usedBytes,
    });
    this.#isDisarming = true;
    const ended = (): void => {
      this.#isDisarming = false;
    };
    // The next check proposes it again if it is lost.
    this.#parts.proposals.proposeOwn(RaftOp.Alarm, this.#alarm(AlarmAction.DEACTIVATE), {
      applied: ended,
      failed: ended,
    });
  }

  #refuse(pending: Pending): void {
    this.#raising--;
    if (pending.call !== null) failWith(pending.call, "NoSpace");
  }

  #usedBytes(): number {
    const { state, proposals } = this.#parts;
    return state.backend.sizeInUseBytes() + proposals.pendingBytes;
  }

  #isRaised(): boolean {
    const { memberId, state } = this.#parts;
    return state.alarms.list(AlarmType.NOSPACE).some((each) => each.memberId === memberId);
  }

  #alarm(action: number): Uint8Array {
    return AlarmRequest.encode({ action, memberID: this.#parts.memberId, alarm: AlarmType.NOSPACE });
  }
}
