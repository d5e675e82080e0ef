/**
 * Lets a leader put the alarm NOSPACE into its log right before the first entry that some voter's volume has no room for. The puts
 * behind the alarm are refused when they are applied, so no database overshoots, however fast clients write, at whichever member, and
 * however far a follower lags.
 *
 *     log    ──────────┬──────────────────────────────┬───────┬────────▶
 *                      │◀──── the voter's room ──────▶│ alarm │ refused
 *              applied there when it measured
 *
 * A follower with little room states it in its answers to heartbeats, in two fields that raft does not use there: `rejectHint` is the
 * room in KiB plus one, and `index` the entry after which it counts. Members of etcd's and of earlier releases ignore both and send
 * zeroes. Under such a leader a member raises the alarm when it measures that it has no room (proposals/space-quota.ts).
 *
 * While every voter has much room, the gate is not active and sees no entry.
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
  /** Makes the entry that raises this member's alarm. */
  readonly alarmOf: (memberId: bigint) => Uint8Array;
}

export type DiskSpaceGuardOptions = Pick<MemberOptions, "clock" | "electionTicks" | "heartbeatMs" | "log">;

interface Headroom {
  /** The entries after this one may have so many bytes. */
  readonly index: number;
  readonly bytes: number;
  /** When the member was last heard to be up to date or to have applied more. */
  readonly movedMs: number;
  readonly heardMs: number;
}

/** The bytes of all entries seen before the one with this index. */
interface Sum {
  readonly index: number;
  readonly bytes: number;
}

const KIB = 1024;
/** A follower that is stuck for this long, or silent for an election timeout, must not stop the cluster: it would not end its alarm. */
const STUCK_MS = 5000;
/** A sum is kept for about every so many bytes, for up to 1 GiB. */
const SUM_EVERY_BYTES = 16 * 1024;
const SUMS_MAX = 65_536;

export class DiskSpaceGuard {
  /** Some voter has little room, so {@link entryBefore} has to see each entry. */
  isActive = false;
  readonly #deps: DiskSpaceGuardDeps;
  readonly #options: DiskSpaceGuardOptions;
  readonly #headrooms = new Map<bigint, Headroom>();
  /** Ascending. */
  #sums: Sum[] = [];
  #seenBytes = 0;
  /** The `#seenBytes` beyond which the member with the least room has none. */
  #limitBytes: number = Number.POSITIVE_INFINITY;
  #fullestId = 0n;
  /** The index of the last alarm that was put into the log here. */
  #alarmIndex = 0;

  constructor(deps: DiskSpaceGuardDeps, options: DiskSpaceGuardOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** The least room that a voter has left after the entries in the log; infinite while all have much. */
  get leastHeadroomBytes(): number {
    return this.#limitBytes - this.#seenBytes;
  }

  /** On a follower: adds its room to an answer to a heartbeat, if that is little. */
  annotateHeartbeatResponse(response: Message): void {
    const { headroomBytes, measuredIndex } = this.#deps.volumes;
    if (headroomBytes >= LOW_HEADROOM_BYTES) return;
    response.index = toIndex(measuredIndex);
    response.rejectHint = toIndex(1 + Math.floor(Math.max(0, headroomBytes) / KIB));
  }

  /** On the leader: call with each answer to a heartbeat. */
  onHeartbeatResponse({ from, index, rejectHint }: Message): void {
    if (rejectHint > 0) this.#note(from, index, (rejectHint - 1) * KIB);
    else if (this.#headrooms.delete(from)) this.#update();
  }

  /** Call when this member has measured its own volumes. */
  measured(): void {
    const { memberId, volumes } = this.#deps;
    if (volumes.headroomBytes < LOW_HEADROOM_BYTES)
      return this.#note(memberId, volumes.measuredIndex, volumes.headroomBytes);
    this.#headrooms.delete(memberId);
    if (this.isActive) this.#update();
  }

  /** Call when another member leads, or this one. Indexes may stand for other entries from now on. */
  leaderChanged(): void {
    this.#headrooms.clear();
    this.#sums = [];
    this.#alarmIndex = 0;
    this.measured();
  }

  /** Call for each entry that the leader is about to append at `index`. Returns the data of an entry to append before it, or null. */
  entryBefore(index: number, sizeBytes: number): Uint8Array | null {
    const sums = this.#sums;
    // Raft has dropped the entries that were to have these indexes.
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
