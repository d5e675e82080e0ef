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
 * A voter whose volume has no room (volumes/volume-monitor.ts) raises the same alarm, unless the leader has done that for it already.
 *
 * Invariants:
 *  - a member ends only its own alarm by itself, and only if a member has raised it. One that an operator has raised stays until the
 *    operator ends it (state-machine/alarms.ts);
 *  - the limits for raising and for ending the alarm lie a tenth apart, so that it does not flap.
 */

import { AlarmAction, AlarmType, RaftOp, RaftRequestView } from "@quorate/api";
import { AlarmRequest } from "@quorate/api/messages";
import type { SpaceUsage } from "@quorate/health";
import { type Entry, EntryType } from "@quorate/raft";
import type { ServerCall } from "@quorate/rpc";
import type { DiskSpaceGuard } from "../leader/disk-space-guard.ts";
import type { MemberOptions } from "../member-options.ts";
import { failWith } from "../responses/respond.ts";
import { type AlarmOrigin, noSpaceRequest } from "../state-machine/alarms.ts";
import { needsSpace } from "../state-machine/applier.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";
import type { VolumeMonitor } from "../volumes/volume-monitor.ts";
import type { PendingProposal, ProposalHandler } from "./pending-proposals.ts";
import type { Proposals } from "./proposals.ts";

export interface SpaceQuotaDeps {
  readonly memberId: bigint;
  readonly state: Pick<StateMachine, "alarms" | "backend" | "labelAlarm" | "membership" | "store">;
  readonly volumes: Pick<VolumeMonitor, "hasEnoughSpace" | "reports" | "headroomBytes">;
  readonly guard: Pick<DiskSpaceGuard, "leastHeadroomBytes">;
  readonly proposals: Pick<Proposals, "propose" | "proposeOwn" | "pendingBytes">;
}

export type SpaceQuotaOptions = Pick<
  MemberOptions,
  "autoCompaction" | "autoDisarmNoSpace" | "historyLimitBytes" | "log" | "quotaBytes"
>;

/** The alarm may end when at most this share of each limit is in use. */
const DISARM_SHARE = 0.9;
/**
 * Under an alarm, writes still go into the log and are refused when they are applied: only the log shows whether the alarm has just
 * ended. But clients that keep trying must not fill the WAL of a full member, so beyond this budget they are refused at once.
 */
const REJECTED_BYTES_MAX = 256 * 1024;
const REJECTED_BYTES_PER_CHECK = 8 * 1024;
/** A volume's lack of room does not make an automatic compaction take a history smaller than this. */
const KEPT_HISTORY_BYTES = 8 * 1024 * 1024;

export class SpaceQuota {
  readonly #deps: SpaceQuotaDeps;
  readonly #options: SpaceQuotaOptions;
  /** Infinity for none, as is the next. */
  readonly #quotaBytes: number;
  readonly #historyLimitBytes: number;
  /** The history that the fullest voter's volume can hold. */
  #historyOnVolumesBytes: number = Number.POSITIVE_INFINITY;
  readonly #compactsForSpace: boolean;
  /** Cost of the largest write that did not fit; 0 if the database was full without one; null while there seems to be room. */
  #missingBytes: number | null = null;
  #isDisarming = false;
  /** The origin of this member's alarm at the last check; null if it had none. */
  #origin: AlarmOrigin | null = null;
  #isStarted = false;
  #rejectBudgetBytes: number = REJECTED_BYTES_MAX;
  /** How many alarms this member has proposed that are not applied yet. */
  #raising = 0;
  /** Refuses the write that did not fit, once the alarm is raised. */
  readonly #raised: ProposalHandler = {
    applied: (pending) => this.#reject(pending),
    failed: (pending) => this.#reject(pending),
  };

  constructor(deps: SpaceQuotaDeps, options: SpaceQuotaOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#quotaBytes = limitOf(options.quotaBytes);
    this.#historyLimitBytes = limitOf(options.historyLimitBytes || options.quotaBytes);
    this.#compactsForSpace = options.autoCompaction?.mode === "recent";
    this.#noteOrigin();
  }

  /** The size that an automatic compaction should keep the history below: its limit, or less if a volume cannot hold that. */
  get historyLimitBytes(): number {
    return Math.min(this.#historyLimitBytes, this.#historyOnVolumesBytes);
  }

  get usage(): SpaceUsage {
    const { quotaBytes, historyLimitBytes } = this.#options;
    return {
      liveBytes: this.#liveBytes(),
      quotaBytes,
      historyBytes: this.#deps.state.store.index.historyBytes,
      historyLimitBytes: historyLimitBytes || quotaBytes,
      compactsForSpace: this.#compactsForSpace,
    };
  }

  /** So much is free that an alarm may end. */
  get hasEnoughSpace(): boolean {
    return this.#fits(0, DISARM_SHARE) && this.#deps.volumes.hasEnoughSpace;
  }

  /**
   * True if the database has room for a write of this cost. Otherwise the alarm is raised and the call fails. Hot: every put
   * asks.
   */
  admitsWrite(call: ServerCall, costBytes: number): boolean {
    if (!this.#fits(costBytes)) this.#missingBytes = Math.max(this.#missingBytes ?? 0, costBytes);
    else if (!this.#isVolumeFull()) return this.#mayBeTried(call, costBytes);
    if (this.#isRaised()) failWith(call, "NoSpace");
    else this.#raise(call);
    return false;
  }

  #mayBeTried(call: ServerCall, costBytes: number): boolean {
    if (!this.#deps.state.alarms.isRaised(AlarmType.NOSPACE)) return true;
    if (this.#rejectBudgetBytes <= 0) {
      failWith(call, "NoSpace");
      return false;
    }
    this.#rejectBudgetBytes -= costBytes;
    return true;
  }

  /** Learners and observers must not stop the cluster. They stop taking entries instead (consensus/wal-writer.ts). */
  #isVolumeFull(): boolean {
    const { volumes, state, memberId } = this.#deps;
    return volumes.headroomBytes < 0 && state.membership.member(memberId)?.isLearner === false;
  }

  /** Call when the volumes have been measured. Raises the alarm if they have no room, whether or not anybody writes. */
  measured(): void {
    if (this.#isVolumeFull() && this.#raising === 0 && !this.#isRaised()) this.#raise(null);
    if (!this.#compactsForSpace) return;
    const { store, backend } = this.#deps.state;
    const { storage } = backend;
    // The history is counted before compression, and compacted records are about to give their space back.
    const roomBytes =
      this.#deps.guard.leastHeadroomBytes * Math.max(1, storage.sizeBytes() / Math.max(1, storage.diskBytes()));
    const droppedBytes = Math.max(0, backend.sizeBytes() - this.#liveBytes() - store.index.historyBytes);
    this.#historyOnVolumesBytes = Math.max(KEPT_HISTORY_BYTES, store.index.historyBytes + droppedBytes + roomBytes);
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
    const { log } = this.#options;
    if (this.#isVolumeFull())
      log.warn("the volume is nearly full; raising alarm", { volumes: this.#deps.volumes.reports });
    else log.warn("message exceeded backend quota; raising alarm", this.#logFields());
    const bytes = noSpaceRequest(this.#deps.memberId);
    this.#raising++;
    this.#deps.proposals.propose(RaftOp.Alarm, bytes, 0, bytes.length, this.#raised, call, null);
  }

  /** Call once everything from before the start is applied. Until then the alarm that stands may be one that has long ended. */
  started(): void {
    this.#noteOrigin();
    this.#isStarted = true;
  }

  /** Ends the alarm if enough space has been freed. Call about twice a second. */
  check(): void {
    const { autoDisarmNoSpace, log } = this.#options;
    const refilledBytes = this.#deps.state.alarms.isRaised(AlarmType.NOSPACE)
      ? this.#rejectBudgetBytes + REJECTED_BYTES_PER_CHECK
      : REJECTED_BYTES_MAX;
    this.#rejectBudgetBytes = Math.min(REJECTED_BYTES_MAX, refilledBytes);
    this.#noteOrigin();
    this.#storeOrigin();
    if (!autoDisarmNoSpace || !this.#isStarted || this.#isDisarming) return;
    if (!this.#isRaised()) {
      // While an alarm is on its way its cause is kept, even if space has been freed meanwhile.
      if (this.#raising === 0 && this.#fits(this.#missingBytes ?? 0)) this.#missingBytes = null;
      return;
    }
    if (this.#origin !== "member" || !this.hasEnoughSpace || !this.#fits(this.#missingBytes ?? 0)) return;
    log.info("space was freed; disarming the alarm", this.#logFields());
    this.#isDisarming = true;
    const ended = (): void => {
      this.#isDisarming = false;
    };
    // The next check proposes it again if it is lost.
    const { memberId: memberID, proposals } = this.#deps;
    const bytes = AlarmRequest.encode({ action: AlarmAction.DEACTIVATE, memberID, alarm: AlarmType.NOSPACE });
    proposals.proposeOwn(RaftOp.Alarm, bytes, { applied: ended, failed: ended });
  }

  /**
   * An entry or a snapshot from etcd or an earlier release brings an alarm without its origin. Those releases end any alarm with which
   * they start, so an alarm from before the start counts as this member's, whether the database or the WAL has it. A later one is an
   * operator's, unless this member has been full.
   */
  #noteOrigin(): void {
    const { memberId, state } = this.#deps;
    const stored = state.alarms.originOf(memberId);
    if (stored !== "unknown") this.#origin = stored;
    else
      this.#origin ??= !this.#isStarted || this.#missingBytes !== null || !this.hasEnoughSpace ? "member" : "operator";
  }

  /** Keeps an inferred origin for the next start. */
  #storeOrigin(): void {
    const { memberId, state } = this.#deps;
    if (this.#origin !== null && state.alarms.originOf(memberId) === "unknown")
      state.labelAlarm(memberId, this.#origin);
  }

  #reject(pending: PendingProposal): void {
    this.#raising--;
    if (pending.call !== null) failWith(pending.call, "NoSpace");
  }

  /** Whether a write of this cost stays within `share` of the limits. */
  #fits(costBytes: number, share = 1): boolean {
    const { state, proposals } = this.#deps;
    const leftBytes = share * this.#quotaBytes - this.#liveBytes() - proposals.pendingBytes - costBytes;
    // Where a compaction is on its way, the history may borrow what the quota has left: after a large delete it needs time to act.
    const borrowedBytes = this.#compactsForSpace ? leftBytes : 0;
    return leftBytes > 0 && state.store.index.historyBytes < share * this.#historyLimitBytes + borrowedBytes;
  }

  #liveBytes(): number {
    const { store, backend } = this.#deps.state;
    return store.index.liveBytes + backend.storage.tableBytes();
  }

  #logFields(): Record<string, number> {
    const { backend } = this.#deps.state;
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
    const { memberId, state } = this.#deps;
    return state.alarms.originOf(memberId) !== null;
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
