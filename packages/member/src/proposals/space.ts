/**
 * Decides, before a write is proposed, whether this member's database has room for it, and raises and ends the NOSPACE alarm. The
 * alarm goes through the log, so that from the same entry on every member refuses writes that need space.
 *
 *   room ── a write does not fit ──▶ alarm, through the log ──┬── disarmed by an operator ──▶ room?
 *    ▲                                                        └── freed: at most 9/10 of either limit in use, and the
 *    └───────────────────────────────────────────────────────────  write that did not fit would fit now
 *
 * There are two limits. The quota is for what is live: the newest record of each key, leases and users, and what still waits to be
 * committed. The history, which is all other records, has a limit of its own. Compacted records don't count: storage gives their space
 * back by itself. (etcd has one limit for the whole file, which only a defragmentation makes smaller.)
 *
 * A delete turns live bytes into history and is never refused, so the history may exceed its limit. But no other write is admitted
 * that would bring both together beyond the sum of the limits.
 *
 * Invariants:
 *  - a member ends only its own alarm by itself, and only if it has seen its database full or has started with the alarm. An alarm
 *    that an operator raised on a member with room stays until the operator ends it;
 *  - the limits for raising and for ending the alarm lie a tenth apart, so that it does not flap.
 */

import { AlarmAction, AlarmType, RaftOp, RaftRequestView } from "@quorate/api";
import { AlarmRequest } from "@quorate/api/messages";
import type { SpaceUsage } from "@quorate/health";
import { type Entry, EntryType } from "@quorate/raft";
import type { ServerCall } from "@quorate/rpc";
import { failWith } from "../answers/answer.ts";
import type { MemberOptions } from "../member-options.ts";
import { needsSpace } from "../state/applier.ts";
import type { StateMachine } from "../state/state-machine.ts";
import type { Pending, ProposalHandler } from "./pending.ts";
import type { Proposals } from "./proposals.ts";

export interface SpaceParts {
  readonly memberId: bigint;
  readonly state: Pick<StateMachine, "alarms" | "backend" | "store">;
  readonly proposals: Pick<Proposals, "propose" | "proposeOwn" | "pendingBytes">;
}

export type SpaceOptions = Pick<
  MemberOptions,
  "autoCompaction" | "autoDisarmNoSpace" | "historyLimitBytes" | "log" | "quotaBytes"
>;

/** The alarm may end when at most this share of each limit is in use. */
const DISARM_SHARE = 0.9;

export class Space {
  readonly #parts: SpaceParts;
  readonly #options: SpaceOptions;
  /** Infinity for none, as is the next. */
  readonly #quotaBytes: number;
  readonly historyLimitBytes: number;
  readonly #compactsForSpace: boolean;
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
    this.#quotaBytes = limitOf(options.quotaBytes);
    this.historyLimitBytes = limitOf(options.historyLimitBytes || options.quotaBytes);
    this.#compactsForSpace = options.autoCompaction?.mode === "recent";
  }

  get usage(): SpaceUsage {
    const { quotaBytes, historyLimitBytes } = this.#options;
    return {
      liveBytes: this.#liveBytes(),
      quotaBytes,
      historyBytes: this.#parts.state.store.index.historyBytes,
      historyLimitBytes: historyLimitBytes || quotaBytes,
      compactsForSpace: this.#compactsForSpace,
    };
  }

  /** So much is free that an alarm may end. */
  get hasRoomAgain(): boolean {
    return this.#fits(0, DISARM_SHARE);
  }

  /**
   * True if the database has room for a write of this cost. Otherwise the alarm is raised and the call fails. Hot: every put
   * asks.
   */
  admitsWrite(call: ServerCall, costBytes: number): boolean {
    if (this.#fits(costBytes)) return true;
    this.#missingBytes = Math.max(this.#missingBytes ?? 0, costBytes);
    if (this.#isRaised()) failWith(call, "NoSpace");
    else this.#raise(call);
    return false;
  }

  /**
   * The same for the entries of an observer, which has no limits of its own. They go into the log in any case, and the alarm refuses them
   * when they are applied. False means that it has only just been proposed.
   */
  admitsRelayed(entries: readonly Entry[]): boolean {
    const costBytes = entries.reduce((sum, { data }) => sum + data.length, 0);
    if (this.#fits(costBytes)) return true;
    const writes = entries.filter(takesSpace);
    if (writes.length === 0) return true;
    this.#missingBytes = writes.reduce((most, { data }) => Math.max(most, data.length), this.#missingBytes ?? 0);
    if (this.#isRaised()) return true;
    if (this.#raising === 0) this.#raise(null);
    return false;
  }

  #raise(call: ServerCall | null): void {
    this.#options.log.warn("message exceeded backend quota; raising alarm", this.#figures());
    const bytes = this.#alarm(AlarmAction.ACTIVATE);
    this.#raising++;
    this.#parts.proposals.propose(RaftOp.Alarm, bytes, 0, bytes.length, this.#raised, call, null);
  }

  /** Call once everything from before the start is applied. An alarm that stands then may be this member's own, and may end by itself. */
  started(): void {
    if (this.#isRaised()) this.#missingBytes = 0;
  }

  /** Ends the alarm if enough space has been freed. Call about twice a second. */
  check(): void {
    const { autoDisarmNoSpace, log } = this.#options;
    const hasLimit = Number.isFinite(this.#quotaBytes) || Number.isFinite(this.historyLimitBytes);
    if (!autoDisarmNoSpace || !hasLimit || this.#isDisarming) return;
    if (!this.#isRaised()) {
      // While an alarm is on its way its cause is kept, even if space has been freed meanwhile.
      if (this.#raising === 0 && this.#fits(this.#missingBytes ?? 0)) this.#missingBytes = null;
      return;
    }
    if (!this.hasRoomAgain) {
      this.#missingBytes ??= 0;
      return;
    }
    if (this.#missingBytes === null || !this.#fits(this.#missingBytes)) return;
    log.info("space was freed; disarming the alarm", this.#figures());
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

  /** Whether a write of this cost stays within `share` of the limits. */
  #fits(costBytes: number, share = 1): boolean {
    const { state, proposals } = this.#parts;
    const leftBytes = share * this.#quotaBytes - this.#liveBytes() - proposals.pendingBytes - costBytes;
    // Where a compaction is on its way, the history may borrow what the quota has left: after a large delete it needs time to act.
    const borrowedBytes = this.#compactsForSpace ? leftBytes : 0;
    return leftBytes > 0 && state.store.index.historyBytes < share * this.historyLimitBytes + borrowedBytes;
  }

  #liveBytes(): number {
    const { store, backend } = this.#parts.state;
    return store.index.liveBytes + backend.storage.tableBytes();
  }

  #figures(): Record<string, number> {
    const { backend } = this.#parts.state;
    const { liveBytes, quotaBytes, historyBytes, historyLimitBytes } = this.usage;
    return {
      "quota-size-bytes": quotaBytes,
      "backend-size-bytes": backend.sizeBytes(),
      "backend-size-in-use-bytes": backend.sizeInUseBytes(),
      "live-bytes": liveBytes,
      "history-bytes": historyBytes,
      "history-limit-bytes": historyLimitBytes,
    };
  }

  #isRaised(): boolean {
    const { memberId, state } = this.#parts;
    return state.alarms.list(AlarmType.NOSPACE).some((each) => each.memberId === memberId);
  }

  #alarm(action: number): Uint8Array {
    return AlarmRequest.encode({ action, memberID: this.#parts.memberId, alarm: AlarmType.NOSPACE });
  }
}

function takesSpace({ type, data }: Entry): boolean {
  if (type !== EntryType.Normal || data.length === 0) return false;
  const request = new RaftRequestView();
  request.decode(data, 0, data.length);
  return needsSpace(request);
}

function limitOf(bytes: number): number {
  return bytes < 0 ? Number.POSITIVE_INFINITY : bytes;
}
