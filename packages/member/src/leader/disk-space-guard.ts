/**
 * Lets a leader insert the NOSPACE alarm into the Raft log right before the first entry that would not fit on some
 * voter's volume. Puts after the alarm are rejected when applied, so no database overshoots, however fast clients
 * write, through whichever member, and however far a follower lags.
 *
 *     log    ──────────┬──────────────────────────────┬───────┬────────▶
 *                      │◀─── the voter's headroom ───▶│ alarm │ rejected
 *          its applied index when it measured
 *
 * A follower with little headroom reports it in its heartbeat responses, in two fields that Raft does not use there:
 * `rejectHint` is the headroom in KiB plus one, and `index` is the entry from which it counts. etcd and earlier
 * releases ignore both and send zeroes. Under such a leader, a member raises the alarm itself when it measures that it
 * is full (proposals/space-quota.ts).
 *
 * While every voter has plenty of headroom, the guard is inactive and inspects no entries.
 */
import { AlarmType } from "@quorate/api";
import { idText } from "@quorate/membership";
import { type Message, index as toIndex } from "@quorate/raft";
import type { MemberOptions } from "../member-options.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";
import { LOW_HEADROOM_BYTES, type VolumeMonitor } from "../volumes/volume-monitor.ts";

export interface DiskSpaceGuardDeps {
  readonly memberId: bigint;
  readonly state: Pick<StateMachine, "alarms" | "backend" | "membership">;
  readonly volumes: Pick<VolumeMonitor, "measuredIndex" | "headroomBytes">;
  /** Returns the data of the Raft entry that raises the NOSPACE alarm for the member `memberId`. */
  readonly alarmOf: (memberId: bigint) => Uint8Array;
}

export type DiskSpaceGuardOptions = Pick<MemberOptions, "clock" | "electionTicks" | "heartbeatMs" | "log">;

interface Headroom {
  /** The member's disk has space for `bytes` bytes of entries after this Raft index. */
  readonly index: number;
  readonly bytes: number;
  /** The time at which the member last reported that it was up to date or had made progress. */
  readonly movedMs: number;
  readonly heardMs: number;
}

/** One sample of a running total: the combined size in bytes of all entries seen before this Raft index. */
interface Sum {
  readonly index: number;
  readonly bytes: number;
}

const KIB = 1024;
/**
 * The leader stops considering a follower's free disk space if the follower makes no progress for this long, or is
 * silent for an election timeout. Such a follower would never clear its NOSPACE alarm, and must not block the cluster.
 */
const STUCK_MS = 5000;
/**
 * The running total of appended entry sizes is sampled once per `SUM_EVERY_BYTES`. At most `SUMS_MAX` samples are
 * retained, which cover 1 GiB of entries.
 */
const SUM_EVERY_BYTES = 16 * 1024;
const SUMS_MAX = 65_536;

export class DiskSpaceGuard {
  /** True if some voter is low on disk space, so that {@link entryBefore} must be called for each appended entry. */
  isActive = false;
  readonly #deps: DiskSpaceGuardDeps;
  readonly #options: DiskSpaceGuardOptions;
  readonly #headrooms = new Map<bigint, Headroom>();
  /** Running totals of the sizes of appended entries, by ascending Raft index. */
  #sums: Sum[] = [];
  #seenBytes = 0;
  /** The total size of appended entries (`#seenBytes`) at which the first voter runs out of disk space. */
  #limitBytes: number = Number.POSITIVE_INFINITY;
  #fullestId = 0n;
  /** The index of the last alarm that this guard inserted. */
  #alarmIndex = 0;

  constructor(deps: DiskSpaceGuardDeps, options: DiskSpaceGuardOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /**
   * The bytes that the voter with the least disk space can still accept once it has stored all entries now in the Raft
   * log. Infinite while all voters have plenty of space.
   */
  get leastHeadroomBytes(): number {
    return this.#limitBytes - this.#seenBytes;
  }

  /**
   * On a follower that is low on disk space: adds the number of bytes that it can still accept to an outgoing heartbeat
   * response.
   */
  annotateHeartbeatResponse(response: Message): void {
    const { headroomBytes, measuredIndex } = this.#deps.volumes;
    if (headroomBytes >= LOW_HEADROOM_BYTES) return;
    response.index = toIndex(measuredIndex);
    response.rejectHint = toIndex(1 + Math.floor(Math.max(0, headroomBytes) / KIB));
  }

  /** On the leader: call with each heartbeat response. */
  onHeartbeatResponse({ from, index, rejectHint }: Message): void {
    if (rejectHint > 0) this.#note(from, index, (rejectHint - 1) * KIB);
    else if (this.#headrooms.delete(from)) this.#update();
  }

  /** Call when this member has measured the free space of its own volumes. */
  measured(): void {
    const { memberId, volumes } = this.#deps;
    if (volumes.headroomBytes < LOW_HEADROOM_BYTES)
      return this.#note(memberId, volumes.measuredIndex, volumes.headroomBytes);
    this.#headrooms.delete(memberId);
    if (this.isActive) this.#update();
  }

  /**
   * Call on every leader change, because the Raft indexes that this guard has recorded may then refer to different
   * entries.
   */
  leaderChanged(): void {
    this.#headrooms.clear();
    this.#sums = [];
    this.#alarmIndex = 0;
    this.measured();
  }

  /**
   * Call for each entry that the leader is about to append at `index`. Returns the data of a NOSPACE alarm entry to
   * append first, or null if no alarm is due.
   */
  entryBefore(index: number, sizeBytes: number): Uint8Array | null {
    const sums = this.#sums;
    // Forget the sizes recorded for this index and later indexes: Raft dropped the entries that they were recorded for.
    while (sums.length > 0 && sums[sums.length - 1]!.index >= index) this.#seenBytes = sums.pop()!.bytes;
    const last = sums[sums.length - 1];
    if (last === undefined || this.#seenBytes - last.bytes >= SUM_EVERY_BYTES)
      sums.push({ index, bytes: this.#seenBytes });
    this.#seenBytes += sizeBytes;
    if (this.#seenBytes <= this.#limitBytes) return null;
    const { state, alarmOf } = this.#deps;
    if (state.backend.appliedIndex < this.#alarmIndex || state.alarms.isRaised(AlarmType.NOSPACE)) return null;
    this.#alarmIndex = index;
    this.#options.log.warn("a member's volume has no space for more writes; raising alarm", {
      "member-id": idText(this.#fullestId),
    });
    return alarmOf(this.#fullestId);
  }

  #note(id: bigint, index: number, bytes: number): void {
    const before = this.#headrooms.get(id);
    const hasMoved = before?.index !== index || index >= this.#deps.state.backend.appliedIndex;
    const heardMs = this.#options.clock.monotonicMs();
    this.#headrooms.set(id, { index, bytes, heardMs, movedMs: hasMoved ? heardMs : before.movedMs });
    this.#update();
  }

  #update(): void {
    const { memberId, state } = this.#deps;
    const { membership } = state;
    const { clock, electionTicks, heartbeatMs } = this.#options;
    const nowMs = clock.monotonicMs();
    let oldest = this.#sums.length - 1;
    this.#limitBytes = Number.POSITIVE_INFINITY;
    for (const [id, { index, bytes, movedMs, heardMs }] of this.#headrooms) {
      const member = membership.member(id);
      if (member === undefined) this.#headrooms.delete(id);
      const isAway = id !== memberId && (nowMs - movedMs > STUCK_MS || nowMs - heardMs > electionTicks * heartbeatMs);
      if (member?.isLearner !== false || isAway) continue;
      const at = Math.max(
        0,
        this.#sums.findLastIndex((sum) => sum.index <= index + 1),
      );
      oldest = Math.min(oldest, at);
      const limitBytes = (this.#sums[at]?.bytes ?? this.#seenBytes) + bytes;
      if (limitBytes >= this.#limitBytes) continue;
      this.#limitBytes = limitBytes;
      this.#fullestId = id;
    }
    this.#sums.splice(0, Math.max(oldest, this.#sums.length - SUMS_MAX));
    this.isActive = Number.isFinite(this.#limitBytes);
  }
}
