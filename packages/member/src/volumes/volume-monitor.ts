/**
 * Watches the free space of the volumes that hold a member's database and WAL, and keeps the member running when it runs out. disk-headroom.ts
 * has the arithmetic. The alarm is raised by the leader (leader/disk-space-guard.ts) and by proposals/space-quota.ts, which also ends it.
 *
 *   room below 1 GiB     the leader is told of it, and the reserve file is made
 *   room below 512 MiB   the WAL is kept to three segments: entries enter it a window at a time, and are flushed and released early
 *   nearly no room       the space of compacted records is given back, even where that is otherwise not worth it
 *   no room              the alarm NOSPACE
 *   a commit is rejected the reserve file is given up piece by piece, then the WAL's spare segments; the state waits in memory
 *
 * A volume is measured twice a second, and when an eighth of the room was written since, never on the event loop. With more than
 * 1 GiB of room nothing else happens.
 */
import type { VolumeReport } from "@quorate/health";
import type { StorageFullError } from "@quorate/mvcc";
import { type Clock, type Disk, isNoSpace, type Log, throwIfBroken, type VolumeSpace } from "@quorate/platform";
import { index } from "@quorate/raft";
import type { Wal } from "@quorate/wal";
import type { StateMachine } from "../state-machine/state-machine.ts";
import { type DiskUsage, entryBytesIn, reportsOf, rewriteBytesOf, unitBytesOf, WAL_SEGMENTS } from "./disk-headroom.ts";
import { ReserveFile } from "./reserve-file.ts";

/** Where a member's files lie. */
export interface VolumePaths {
  readonly disk: Disk;
  readonly memberDirectory: string;
  readonly walDirectory: string;
}

export interface VolumeMonitorDeps extends VolumePaths {
  readonly wal: Wal;
  readonly state: Pick<StateMachine, "backend" | "isStorageFull" | "store">;
  /** Called after each measurement but the first. */
  readonly measured: () => void;
}

/** What the member's state was when a measurement began. */
interface UsageSample extends DiskUsage {
  readonly appliedIndex: number;
  readonly walWrittenBytes: number;
}

export const LOW_HEADROOM_BYTES: number = 1024 ** 3;
/** More than an unlimited WAL can take: entries that are not committed, those that are not flushed, and its spare segments. */
const SHORT_HEADROOM_BYTES = 512 * 1024 * 1024;
const WINDOWS_PER_SEGMENT = 4;
const MEASUREMENTS_PER_HEADROOM = 8;
/** A defragmentation may rewrite the whole database, which is not worth it for a smaller share of it. */
const RECLAIMED_SHARE_MIN = 0.01;
const RECLAIM_RETRY_MS = 10_000;

export class VolumeMonitor {
  /** Bytes of entries that may enter the WAL at a time. Infinite unless a volume has little room. */
  windowBytes: number = Number.POSITIVE_INFINITY;
  /** What the entries after {@link measuredIndex} may add before the alarm is due; negative if it is. */
  headroomBytes: number = Number.POSITIVE_INFINITY;
  measuredIndex = 0;
  readonly #deps: VolumeMonitorDeps;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #reserve: ReserveFile;
  #reports: readonly VolumeReport[] = [];
  #unitBytes = 0;
  #isWalSeparate = false;
  /** The WAL's `writtenBytes` at which the next measurement is due, and at which its volume would be full. */
  #dueAtBytes: number = Number.POSITIVE_INFINITY;
  #walFullAtBytes: number = Number.POSITIVE_INFINITY;
  /** The part of the WAL's room that was free space at the last measurement, and not prepared in its segments. */
  #walGrowthBytes = 0;
  /** What the member's files took when a disk quota rejected a commit. No measurement shows such a quota. */
  #quotaBytes: number = Number.POSITIVE_INFINITY;
  #isMeasuring = false;
  #isReclaiming = false;
  #reclaimAtMs = 0;
  #hasFailed = false;
  #isStopped = false;

  constructor(deps: VolumeMonitorDeps, { clock, log }: { readonly clock: Clock; readonly log: Log }) {
    this.#deps = deps;
    this.#clock = clock;
    this.#log = log;
    this.#reserve = new ReserveFile(deps.disk, deps.memberDirectory, log);
  }

  /** The volumes that have a size, as last measured. */
  get reports(): readonly VolumeReport[] {
    return this.#reports;
  }

  /** So much is free that an alarm may end. */
  get hasEnoughSpace(): boolean {
    return !this.#deps.state.isStorageFull && this.#reports.every(({ missingBytes }) => missingBytes === 0);
  }

  /** Bytes that the WAL can still take at all. */
  get walFreeBytes(): number {
    if (this.#walFullAtBytes === Number.POSITIVE_INFINITY) return this.#walFullAtBytes;
    const { wal } = this.#deps;
    // Spare segments may have been given to the database since the measurement.
    return Math.min(this.#walFullAtBytes - wal.writtenBytes, this.#walGrowthBytes + wal.preparedBytes);
  }

  /** Measures once on the event loop, and makes room for the first entries if there is none. Call before the WAL is written, with its newest mark. */
  start(markerIndex: number): void {
    const { disk, memberDirectory, walDirectory, wal } = this.#deps;
    const measure = (): void => this.#take(this.#sample(), disk.spaceOf(memberDirectory), disk.spaceOf(walDirectory));
    try {
      measure();
      // A crash may have come between a mark and the release of its segments, whose space may be all that the volume has.
      if (Number.isFinite(this.windowBytes) && wal.canRelease(markerIndex)) wal.release(index(markerIndex));
      // A WAL that was opened does not know of its holes, so only free space is sure to take an entry.
      const isFull =
        !this.#isWalSeparate && disk.spaceOf(walDirectory).writableBytes < this.#unitBytes / WINDOWS_PER_SEGMENT;
      if (isFull && this.#releaseSpace()) measure();
    } catch (error) {
      throwIfBroken(error);
      this.#failed(error);
    }
  }

  stop(): void {
    this.#isStopped = true;
    this.#reserve.growTo(0);
  }

  /** Hot: call after each turn. */
  turnEnded(): void {
    if (this.#deps.wal.writtenBytes >= this.#dueAtBytes) this.measure();
  }

  /** Call about twice a second. */
  measure(): void {
    if (this.#isMeasuring || this.#isStopped) return;
    const { disk, memberDirectory, walDirectory } = this.#deps;
    const sample = this.#sample();
    const ended = (error: Error | null, data: VolumeSpace | null, wal: VolumeSpace | null): void => {
      this.#isMeasuring = false;
      if (this.#isStopped) return;
      if (data === null || wal === null) return this.#failed(error);
      this.#take(sample, data, wal);
      this.#reclaim();
      this.#deps.measured();
    };
    this.#isMeasuring = true;
    disk.spaceInBackground(memberDirectory, (error, data) => {
      if (data === null || !this.#isWalSeparate) return ended(error, data, data);
      disk.spaceInBackground(walDirectory, (failure, wal) => ended(failure, data, wal));
    });
  }

  /** Call when the database has rejected a commit. Returns true if space was freed, so that it is worth trying again at once. */
  commitRejected(error: StorageFullError): boolean {
    if (error.code === "EDQUOT" && !Number.isFinite(this.#quotaBytes))
      this.#quotaBytes = this.#ownBytes(this.#sample());
    this.headroomBytes = Math.min(this.headroomBytes, -1);
    const isFreed = this.#releaseSpace();
    this.measure();
    return isFreed;
  }

  /** As Storage.defragment, with the space of the reserve file if that is needed. */
  defragment(done: (error: Error | null) => void): void {
    const { storage } = this.#deps.state.backend;
    storage.defragment((error) => {
      const mayRetry = isNoSpace(error) && !this.#isStopped && storage === this.#deps.state.backend.storage;
      if (mayRetry && this.#reserve.releasePiece(this.#unitBytes / WINDOWS_PER_SEGMENT)) this.defragment(done);
      else done(error);
    });
  }

  #sample(): UsageSample {
    const { wal, state } = this.#deps;
    const { backend } = state;
    return {
      appliedIndex: backend.appliedIndex,
      databaseBytes: backend.storage.diskBytes(),
      unflushedBytes: backend.unflushedBytes,
      walBytes: wal.allocatedBytes,
      walWrittenBytes: wal.writtenBytes,
      segmentBytes: wal.segmentBytes,
      reserveFileBytes: this.#reserve.sizeBytes,
    };
  }

  #ownBytes({ databaseBytes, walBytes, reserveFileBytes }: DiskUsage): number {
    return databaseBytes + reserveFileBytes + (this.#isWalSeparate ? 0 : walBytes);
  }

  /** Takes the result of a measurement, and adapts the WAL and the reserve file to it. */
  #take(sample: UsageSample, measured: VolumeSpace, measuredWal: VolumeSpace): void {
    this.#isWalSeparate = measuredWal.device !== measured.device;
    const data = this.#withinQuota(measured, sample);
    const wal = this.#isWalSeparate ? measuredWal : data;
    const [ofData, ofWal] = reportsOf(data, this.#isWalSeparate ? wal : null, sample) as [VolumeReport, VolumeReport?];
    const { isStorageFull } = this.#deps.state;
    const reports: VolumeReport[] = [
      {
        ...ofData,
        ...(data === measured ? {} : { limitedBy: "quota" }),
        ...(isStorageFull ? { roomBytes: Math.min(ofData.roomBytes, -1), missingBytes: ofData.missingBytes || 1 } : {}),
      },
    ];
    if (ofWal !== undefined) reports.push(ofWal);
    this.#reports = reports.filter(({ totalBytes }) => Number.isFinite(totalBytes));
    const leastBytes = Math.min(...reports.map(({ roomBytes }) => roomBytes));
    // Entries use up the room of the database's volume only: the WAL stays within its segments.
    this.headroomBytes = leastBytes < 0 ? leastBytes : entryBytesIn(ofData.roomBytes);
    this.measuredIndex = sample.appliedIndex;
    this.#unitBytes = unitBytesOf(data, sample);
    this.#dueAtBytes = sample.walWrittenBytes + Math.max(leastBytes / MEASUREMENTS_PER_HEADROOM, this.#unitBytes / 4);
    this.#adaptWal(wal, leastBytes < SHORT_HEADROOM_BYTES);
    this.#adaptReserve(rewriteBytesOf(data, sample), ofData.roomBytes);
  }

  #withinQuota(space: VolumeSpace, usage: DiskUsage): VolumeSpace {
    const freeBytes = Math.max(0, this.#quotaBytes - this.#ownBytes(usage));
    if (freeBytes >= space.freeBytes) return space;
    return { ...space, totalBytes: this.#quotaBytes, freeBytes, writableBytes: freeBytes };
  }

  #adaptWal({ writableBytes }: VolumeSpace, isShort: boolean): void {
    const { wal, state } = this.#deps;
    const wasShort = Number.isFinite(this.windowBytes);
    this.windowBytes = isShort ? wal.segmentBytes / WINDOWS_PER_SEGMENT : Number.POSITIVE_INFINITY;
    if (isShort) {
      const isYielding = state.isStorageFull && !this.#isWalSeparate && this.#reserve.sizeBytes === 0;
      const prepares = !isYielding && writableBytes > wal.segmentBytes + this.#unitBytes;
      wal.keepSpares({ count: isYielding ? 0 : WAL_SEGMENTS - 1, prepares });
    } else if (wasShort) {
      wal.keepSpares(null);
    }
    // The next commit takes its share first, and the WAL grows by whole segments.
    const leftBytes = writableBytes - (this.#isWalSeparate || state.isStorageFull ? 0 : state.backend.unflushedBytes);
    this.#walGrowthBytes = Math.max(0, Math.floor(leftBytes / wal.segmentBytes)) * wal.segmentBytes;
    const headroomBytes = this.#walGrowthBytes + wal.preparedBytes;
    this.#walFullAtBytes = isShort ? wal.writtenBytes + headroomBytes : Number.POSITIVE_INFINITY;
    if (!this.#isWalSeparate && headroomBytes < this.windowBytes && isShort)
      this.#reserve.releasePiece(this.windowBytes);
  }

  #adaptReserve(wantedBytes: number, headroomBytes: number): void {
    const reserve = this.#reserve;
    if (reserve.sizeBytes > 0 && !this.hasEnoughSpace) reserve.refresh();
    if (reserve.sizeBytes > 2 * wantedBytes) reserve.shrinkTo(wantedBytes);
    const mayGrow = headroomBytes < LOW_HEADROOM_BYTES && this.hasEnoughSpace && !this.#isReclaiming;
    // It grows in steps, and not with every commit.
    if (!mayGrow) reserve.growTo(0);
    else if (wantedBytes - reserve.sizeBytes >= this.#unitBytes / 4) reserve.growTo(wantedBytes);
  }

  /** Frees a piece of the reserve file, or else the WAL's spare segments. False if neither has anything. */
  #releaseSpace(): boolean {
    if (this.#reserve.releasePiece(this.#unitBytes / WINDOWS_PER_SEGMENT)) return true;
    if (this.#isWalSeparate) return false;
    const { wal } = this.#deps;
    const beforeBytes = wal.sizeBytes;
    wal.keepSpares({ count: 0, prepares: false });
    return wal.sizeBytes < beforeBytes;
  }

  /** Begins a defragmentation if space is missing and compacted records take some. */
  #reclaim(): void {
    const { backend, store } = this.#deps.state;
    const isNeeded = this.#reports.some(({ holds, missingBytes }) => holds === "data" && missingBytes > 0);
    if (!isNeeded || this.#isReclaiming || store.pendingCompactions > 0) return;
    const { storage } = backend;
    const droppedBytes = storage.sizeBytes() - storage.sizeInUseBytes();
    if (droppedBytes <= RECLAIMED_SHARE_MIN * storage.sizeBytes() || this.#clock.monotonicMs() < this.#reclaimAtMs)
      return;
    this.#isReclaiming = true;
    this.defragment((error) => {
      this.#isReclaiming = false;
      if (error !== null) this.#reclaimAtMs = this.#clock.monotonicMs() + RECLAIM_RETRY_MS;
    });
  }

  #failed(error: unknown): void {
    if (!this.#hasFailed) this.#log.warn("cannot measure the free space of the data directory or the WAL", { error });
    this.#hasFailed = true;
  }
}
