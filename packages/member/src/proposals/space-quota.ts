/**
 * Enforces the storage quota before a write is proposed, and raises and clears the NOSPACE alarm. The alarm goes
 * through Raft, so all members start rejecting writes that need space at the same entry.
 *
 *   ok ── a write does not fit ──▶ alarm, through Raft ──┬── disarmed by an operator ──▶ checked again
 *    ▲                                                   └── space freed: at most 9/10 of each limit in use, and the
 *    └──────────────────────────────────────────────────────  write that did not fit would fit now
 *
 * There are two limits. The quota covers live data: the newest record of each key, leases, users, and pending
 * proposals. The history, which is all other records, has its own limit. Compacted records do not count, because
 * storage reclaims their space automatically. (etcd has one limit for the whole file, which only a defragmentation
 * shrinks.)
 *
 * A delete turns live bytes into history and is not held to either limit, so the history may exceed its own. But no other
 * write is admitted that would push the total beyond the sum of both limits.
 *
 * A voter whose volume is full (volumes/volume-monitor.ts) raises the same alarm, unless the leader has already raised
 * it on its behalf. So does a voter whose account of memory is full (memory/memory-account.ts).
 *
 * Invariants:
 * - a member automatically clears only its own alarm, and only if a member raised it. An operator's alarm stays until
 *   the operator disarms it (state-machine/alarms.ts);
 * - the thresholds for raising and clearing the alarm are a tenth apart, so that it does not flap.
 */

import { AlarmAction, AlarmType, RaftOp, RaftRequestView } from "@quorate/api";
import { AlarmRequest } from "@quorate/api/messages";
import { DISARM_SHARE, NEARLY_FULL, type SpaceUsage } from "@quorate/health";
import { assert } from "@quorate/platform";
import { type Entry, EntryType } from "@quorate/raft";
import type { ServerCall } from "@quorate/rpc";
import type { DiskSpaceGuard } from "../leader/disk-space-guard.ts";
import type { MemberOptions } from "../member-options.ts";
import type { MemoryAccount } from "../memory/memory-account.ts";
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
  readonly memory: Pick<MemoryAccount, "hasFewUsers" | "isFull" | "logFields" | "share">;
  readonly volumes: Pick<VolumeMonitor, "hasEnoughSpace" | "reports" | "headroomBytes">;
  readonly guard: Pick<DiskSpaceGuard, "leastHeadroomBytes">;
  readonly proposals: Pick<Proposals, "propose" | "proposeOwn" | "pendingBytes">;
}

export type SpaceQuotaOptions = Pick<
  MemberOptions,
  "autoCompaction" | "autoDisarmNoSpace" | "historyLimitBytes" | "log" | "quotaBytes"
>;

/**
 * During a NOSPACE alarm, at most this many bytes of client writes may enter the Raft log; the allowance refills
 * slowly. Such writes are normally rejected only when they are applied, because an earlier entry may clear the alarm.
 * Once the allowance is used up, they are rejected before they are proposed, so that retrying clients do not fill the
 * WAL of a full member.
 */
const REJECTED_BYTES_MAX = 256 * 1024;
const REJECTED_BYTES_PER_CHECK = 8 * 1024;
/** Automatic compaction keeps at least this much history, however low the disk space or memory is. */
const KEPT_HISTORY_BYTES = 8 * 1024 * 1024;

export class SpaceQuota {
  readonly #deps: SpaceQuotaDeps;
  readonly #options: SpaceQuotaOptions;
  /**
   * The quota for live data. Infinity if the quota is disabled. `#historyLimitBytes` is likewise Infinity if the
   * history limit is disabled.
   */
  readonly #quotaBytes: number;
  readonly #historyLimitBytes: number;
  /** The size of live data and history that fits on the disk of the voter with the least free space, in bytes. */
  #dataOnVolumesBytes: number = Number.POSITIVE_INFINITY;
  readonly #compactsForSpace: boolean;
  /**
   * The size of the largest write that exceeded the storage limits. 0 if the database was found to be full while no
   * write was being checked. Null while there appears to be space.
   */
  #missingBytes: number | null = null;
  #isDisarming = false;
  /** Who had raised this member's NOSPACE alarm at the last check; null if there was no alarm. */
  #origin: AlarmOrigin | null = null;
  #isStarted = false;
  #rejectBudgetBytes: number = REJECTED_BYTES_MAX;
  /** The number of alarms that this member has proposed and that are not applied yet. */
  #raising = 0;
  /**
   * The handler for the proposal that raises the NOSPACE alarm. It rejects the write that exceeded the quota once the
   * alarm is applied.
   */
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

  /**
   * Returns the size below which automatic compaction should keep the history: the fraction `share` of its limit, and
   * the quota that the keys have vacated since they took `peakBytes`. It is at most that fraction of what a voter's disk
   * and this member's memory can hold. Hot path.
   */
  historyAllowanceBytes(share: number, peakBytes: number): number {
    const { liveBytes, historyBytes } = this.#deps.state.store.index;
    const inMemoryBytes = Math.max(KEPT_HISTORY_BYTES, historyBytes) / this.#deps.memory.share;
    const onVolumesBytes = Math.max(KEPT_HISTORY_BYTES, this.#dataOnVolumesBytes - liveBytes);
    const vacatedBytes = peakBytes > liveBytes ? Math.min(peakBytes - liveBytes, this.#spareQuotaBytes()) : 0;
    return Math.min(share * this.#historyLimitBytes + vacatedBytes, share * onVolumesBytes, share * inMemoryBytes);
  }

  /** Returns the quota that the history can take without keeping an alarm from clearing. */
  #spareQuotaBytes(): number {
    const share = this.#deps.state.alarms.isRaised(AlarmType.NOSPACE) ? DISARM_SHARE : 1;
    const usableBytes = Math.min(share * this.#quotaBytes, this.#quotaBytes - (this.#missingBytes ?? 0));
    return Math.max(0, usableBytes - this.#liveBytes());
  }

  /** True if this voter lacks room of which its leader cannot know: in its memory, or for a write that it has refused. */
  get hasOwnShortage(): boolean {
    return (this.#deps.memory.share >= NEARLY_FULL || this.#missingBytes !== null) && this.#isVoter();
  }

  get usage(): SpaceUsage {
    const { quotaBytes, historyLimitBytes } = this.#options;
    return {
      liveBytes: this.#liveBytes(),
      quotaBytes,
      historyBytes: this.#deps.state.store.index.historyBytes,
      historyLimitBytes: historyLimitBytes || quotaBytes,
      compactsForSpace: this.#compactsForSpace,
      memoryShare: this.#deps.memory.share,
    };
  }

  /** True if enough space is free to clear an alarm. */
  get hasEnoughSpace(): boolean {
    const { memory, volumes } = this.#deps;
    return this.#fits(0, DISARM_SHARE) && memory.share < DISARM_SHARE && volumes.hasEnoughSpace;
  }

  /**
   * True if a write of this size fits into the database. Otherwise raises the alarm and fails the call. Hot path:
   * called for every put.
   */
  admitsWrite(call: ServerCall, costBytes: number): boolean {
    if (!this.#fits(costBytes)) this.#missingBytes = Math.max(this.#missingBytes ?? 0, costBytes);
    else if (!this.#isVolumeFull()) return this.#mayBeTried(call, costBytes);
    if (this.#isRaised()) failWith(call, "NoSpace");
    else this.#raise(call);
    return false;
  }

  /**
   * True if users or roles may grow. Otherwise fails the call. As in etcd, an alarm does not reject their entries, so it
   * must stop them here.
   */
  admitsUsers(call: ServerCall): boolean {
    const { memory, state } = this.#deps;
    if (memory.hasFewUsers) return true;
    if (!state.alarms.isRaised(AlarmType.NOSPACE)) return this.admitsWrite(call, 0);

    failWith(call, "NoSpace");
    return false;
  }

  /** Raises the alarm as soon as entries that other members admitted have filled the memory. Hot path. */
  turnEnded(): void {
    if (this.#isStarted && this.#isMemoryFull()) this.#raiseOnce();
  }

  #isMemoryFull(): boolean {
    return this.#deps.memory.isFull && this.#isVoter();
  }

  #raiseOnce(): void {
    if (this.#raising === 0 && !this.#isRaised()) this.#raise(null);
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

  /**
   * True if this member is a voter and its disk is full. A learner or observer with a full disk must not block the
   * cluster with an alarm. Such a member stops appending entries instead (consensus/wal-writer.ts).
   */
  #isVolumeFull(): boolean {
    return this.#deps.volumes.headroomBytes < 0 && this.#isVoter();
  }

  #isVoter(): boolean {
    return this.#deps.state.membership.member(this.#deps.memberId)?.isLearner === false;
  }

  /**
   * Call after each measurement of free disk space. Raises the NOSPACE alarm if a volume or the memory is full, even if
   * no write is arriving at this member.
   */
  measured(): void {
    if (this.#isVolumeFull() || this.#isMemoryFull()) this.#raiseOnce();
    if (!this.#compactsForSpace) return;
    const { store, backend } = this.#deps.state;
    const { storage } = backend;
    // Work out how much data fits on disk. It is measured before compression, so scale the free disk space by
    // the compression ratio. Also count the space of compacted records, which is about to be reclaimed.
    const roomBytes =
      this.#deps.guard.leastHeadroomBytes * Math.max(1, storage.sizeBytes() / Math.max(1, storage.diskBytes()));
    const droppedBytes = Math.max(0, backend.sizeBytes() - this.#liveBytes() - store.index.historyBytes);
    this.#dataOnVolumesBytes = store.index.liveBytes + store.index.historyBytes + droppedBytes + roomBytes;
  }

  /**
   * Checks the quota for entries relayed from an observer, which has no storage limits of its own. The entries enter
   * the Raft log even if they exceed the quota, and the NOSPACE alarm then rejects them when they are applied. Returns
   * false if the entries exceed the quota and the alarm has only just been proposed. The caller must then relay the
   * entries in the next event-loop turn, so that the alarm enters the Raft log first.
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
    const { memory } = this.#deps;
    const { log } = this.#options;
    if (this.#isVolumeFull())
      log.warn("the volume is nearly full; raising alarm", { volumes: this.#deps.volumes.reports });
    else if (memory.isFull) log.warn("the memory is nearly full; raising alarm", memory.logFields);
    else log.warn("message exceeded backend quota; raising alarm", this.#logFields());
    const bytes = noSpaceRequest(this.#deps.memberId);
    this.#raising++;
    this.#deps.proposals.propose(RaftOp.Alarm, bytes, 0, bytes.length, this.#raised, call, null);
  }

  /**
   * Call once all entries written before this member started are applied. Until then, an active alarm may be out of
   * date, because a later entry may clear it.
   */
  started(): void {
    this.#noteOrigin();
    this.#isStarted = true;
  }

  /** Clears the alarm if enough space has been freed. Call about twice a second. */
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
      // While a proposal to raise the alarm is pending, keep the size of the write that caused it, even if space has
      // been freed meanwhile.
      if (this.#raising === 0 && this.#fits(this.#missingBytes ?? 0)) this.#missingBytes = null;
      return;
    }
    if (this.#origin !== "member" || !this.hasEnoughSpace || !this.#fits(this.#missingBytes ?? 0)) return;
    assert(this.#deps.state.alarms.originOf(this.#deps.memberId) !== "operator", "an operator's alarm stays");
    log.info("space was freed; disarming the alarm", this.#logFields());
    this.#isDisarming = true;
    const ended = (): void => {
      this.#isDisarming = false;
    };
    // If the proposal to clear the alarm is lost, the next check repeats it.
    const { memberId: memberID, proposals } = this.#deps;
    const bytes = AlarmRequest.encode({ action: AlarmAction.DEACTIVATE, memberID, alarm: AlarmType.NOSPACE });
    proposals.proposeOwn(RaftOp.Alarm, bytes, { applied: ended, failed: ended });
  }

  /**
   * Infers who raised this member's NOSPACE alarm: the member itself or an operator. Needed for alarms written by etcd
   * or an earlier release, which do not record that. An alarm from before startup, whether in the database or the WAL,
   * counts as the member's, because those releases clear any alarm that is active at startup. A later alarm counts as
   * an operator's, unless this member has run out of space.
   */
  #noteOrigin(): void {
    const { memberId, state } = this.#deps;
    const stored = state.alarms.originOf(memberId);
    if (stored !== "unknown") this.#origin = stored;
    else
      this.#origin ??= !this.#isStarted || this.#missingBytes !== null || !this.hasEnoughSpace ? "member" : "operator";
  }

  /** Persists who is inferred to have raised the NOSPACE alarm, so that the next start knows it. */
  #storeOrigin(): void {
    const { memberId, state } = this.#deps;
    if (this.#origin !== null && state.alarms.originOf(memberId) === "unknown")
      state.labelAlarm(memberId, this.#origin);
  }

  #reject(pending: PendingProposal): void {
    this.#raising--;
    if (pending.call !== null) failWith(pending.call, "NoSpace");
  }

  /** True if usage stays within the fraction `share` of the storage limits after a write of this size. */
  #fits(costBytes: number, share = 1): boolean {
    const { state, proposals, memory } = this.#deps;
    if (memory.isFull) return false;
    const leftBytes = share * this.#quotaBytes - this.#liveBytes() - proposals.pendingBytes - costBytes;
    // With automatic compaction, the revision history may also use the unused part of the live-data quota. A large
    // delete turns live data into history at once, and that history is kept.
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
