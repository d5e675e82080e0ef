/**
 * Monitors the free space on the volumes of a member's database and WAL, and keeps the member running when the space
 * runs out. The headroom is the space that is left before the NOSPACE alarm is due; disk-headroom.ts calculates it.
 * Both the leader (leader/disk-space-guard.ts) and proposals/space-quota.ts raise the alarm. space-quota.ts also clears
 * it.
 *
 *   headroom below 1 GiB     the headroom is reported to the leader, and the reserve file is created
 *   headroom below 512 MiB   the WAL is limited to three segments: entries enter one window at a time, and are flushed and released early
 *   almost no headroom       the space of compacted records is reclaimed, even where that is normally not worthwhile
 *   no headroom              the NOSPACE alarm
 *   a commit is rejected     the reserve file is released piece by piece, then the WAL's spare segments; the state stays in memory
 *
 * A volume is measured off the event loop, twice a second and whenever an eighth of the headroom has been written. With
 * more than 1 GiB of headroom, nothing else happens.
 */
import type { VolumeReport } from "@quorate/health";
import type { StorageFullError } from "@quorate/mvcc";
import { type Clock, type Disk, isNoSpace, type Log, throwIfBroken, type VolumeSpace } from "@quorate/platform";
import { index } from "@quorate/raft";
import type { Wal } from "@quorate/wal";
import type { StateMachine } from "../state-machine/state-machine.ts";
import { type DiskUsage, entryBytesIn, reportsOf, rewriteBytesOf, unitBytesOf, WAL_SEGMENTS } from "./disk-headroom.ts";
import { ReserveFile } from "./reserve-file.ts";

/** The locations of a member's files. */
export interface VolumePaths {
  readonly disk: Disk;
  readonly memberDirectory: string;
  readonly walDirectory: string;
}

export interface VolumeMonitorDeps extends VolumePaths {
  readonly wal: Wal;
  readonly state: Pick<StateMachine, "backend" | "isStorageFull" | "store">;
  /** Called after each measurement of free disk space, except the first. */
  readonly measured: () => void;
}

/** The member's disk usage and Raft log position at the start of a measurement of free disk space. */
interface UsageSample extends DiskUsage {
  readonly appliedIndex: number;
  readonly walWrittenBytes: number;
}

export const LOW_HEADROOM_BYTES: number = 1024 ** 3;
/**
 * With less usable disk space than this, the WAL's size is restricted. The threshold is more than an unrestricted WAL
 * can take up with uncommitted entries, unflushed entries and spare segments.
 */
const SHORT_HEADROOM_BYTES = 512 * 1024 * 1024;
const WINDOWS_PER_SEGMENT = 4;
const MEASUREMENTS_PER_HEADROOM = 8;
/**
 * The minimum share of the database's size that must be reclaimable before this monitor starts a defragmentation. There
 * is a minimum because a defragmentation might rewrite the whole database.
 */
const RECLAIMED_SHARE_MIN = 0.01;
const RECLAIM_RETRY_MS = 10_000;

export class VolumeMonitor {
  /** The bytes of entries that may enter the WAL at a time. Infinite unless a volume is low on space. */
  windowBytes: number = Number.POSITIVE_INFINITY;
  /**
   * How many bytes of Raft entries after {@link measuredIndex} fit on disk before the NOSPACE alarm must be raised.
   * Negative once the alarm is due.
   */
  headroomBytes: number = Number.POSITIVE_INFINITY;
  measuredIndex = 0;
  readonly #deps: VolumeMonitorDeps;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #reserve: ReserveFile;
  #reports: readonly VolumeReport[] = [];
  #unitBytes = 0;
  #isWalSeparate = false;
  /**
   * Both fields are thresholds for the total bytes written to the WAL (`writtenBytes`). At `#dueAtBytes`, free disk
   * space is measured again. At `#walFullAtBytes`, the WAL's volume would be full.
   */
  #dueAtBytes: number = Number.POSITIVE_INFINITY;
  #walFullAtBytes: number = Number.POSITIVE_INFINITY;
  /** The free disk space that the WAL could grow into at the last measurement, excluding preallocated segments. */
  #walGrowthBytes = 0;
  /**
   * The file system quota, inferred from the size of the member's files when a commit was rejected for exceeding it.
   * Measuring the volume's free space does not reveal such a quota.
   */
  #quotaBytes: number = Number.POSITIVE_INFINITY;
  /** The free disk space that the last rejected commit needs. */
  #commitBytes = 0;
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

  /** The latest disk space report for each volume that has a finite size. */
  get reports(): readonly VolumeReport[] {
    return this.#reports;
  }

  /** True if enough disk space is free to clear the NOSPACE alarm. */
  get hasEnoughSpace(): boolean {
    return !this.#deps.state.isStorageFull && this.#reports.every(({ missingBytes }) => missingBytes === 0);
  }

  /** The most bytes that can still be written to the WAL. */
  get walFreeBytes(): number {
    if (this.#walFullAtBytes === Number.POSITIVE_INFINITY) return this.#walFullAtBytes;
    const { wal } = this.#deps;
    // Spare WAL segments may have been deleted since the last measurement, to make space for the database.
    return Math.min(this.#walFullAtBytes - wal.writtenBytes, this.#walGrowthBytes + wal.preparedBytes);
  }

  /**
   * Measures free disk space synchronously, and frees space for the first new Raft entries if necessary. Call before
   * anything is written to the WAL. `markerIndex` is the index of the WAL's newest snapshot marker (the record of how
   * far the database is durable). This method may delete the segments before that marker.
   */
  start(markerIndex: number): void {
    const { disk, memberDirectory, walDirectory, wal } = this.#deps;
    const measure = (): void => this.#take(this.#sample(), disk.spaceOf(memberDirectory), disk.spaceOf(walDirectory));
    try {
      measure();
      // Delete WAL segments that the database no longer needs. They remain if the process crashed between recording a
      // snapshot in the WAL and deleting them, and they may be the only space left to free.
      if (Number.isFinite(this.windowBytes) && wal.canRelease(markerIndex)) wal.release(index(markerIndex));
      // A reopened WAL does not know which parts of its files are sparse, so its preallocated space cannot be relied
      // on. Only the volume's free space is certain to hold an entry.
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

  /**
   * Starts measuring free disk space if enough has been written to the WAL since the last measurement. Call after each
   * event-loop turn. Hot path.
   */
  turnEnded(): void {
    if (this.#deps.wal.writtenBytes >= this.#dueAtBytes) this.measure();
  }

  /**
   * Starts measuring free disk space in the background, unless a measurement is in progress. Call about twice a second.
   */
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

  /**
   * Call when a database commit failed for lack of space. Returns true if space was freed, so that an immediate retry
   * is worthwhile.
   */
  commitRejected(error: StorageFullError): boolean {
    if (error.code === "EDQUOT" && !Number.isFinite(this.#quotaBytes))
      this.#quotaBytes = this.#ownBytes(this.#sample());
    this.#commitBytes = error.neededBytes;
    this.headroomBytes = Math.min(this.headroomBytes, -1);
    const isFreed = this.#releaseSpace();
    this.measure();
    return isFreed;
  }

  /** Like Storage.defragment, but if space is short, it first frees part of the reserve file (a ballast file). */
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
      unflushedBytes: backend.unstoredBytes,
      walBytes: wal.allocatedBytes,
      walWrittenBytes: wal.writtenBytes,
      segmentBytes: wal.segmentBytes,
      reserveFileBytes: this.#reserve.sizeBytes,
    };
  }

  #ownBytes({ databaseBytes, walBytes, reserveFileBytes }: DiskUsage): number {
    return databaseBytes + reserveFileBytes + (this.#isWalSeparate ? 0 : walBytes);
  }

  /** Processes a measurement of free disk space, and adjusts the WAL's limits and the size of the reserve file. */
  #take(sample: UsageSample, measured: VolumeSpace, measuredWal: VolumeSpace): void {
    this.#isWalSeparate = measuredWal.device !== measured.device;
    const data = this.#withinQuota(measured, sample);
    const wal = this.#isWalSeparate ? measuredWal : data;
    const [ofData, ofWal] = reportsOf(data, this.#isWalSeparate ? wal : null, sample) as [VolumeReport, VolumeReport?];
    const { isStorageFull, backend } = this.#deps.state;
    // A compaction is committed together with the writes before it. If its records were removed first, a restart would
    // replay those writes on a state that they did not see.
    const isCompactionBlocked =
      isStorageFull && backend.unflushedDrops > 0 && data === measured && ofData.limitedBy === undefined;
    const reports: VolumeReport[] = [
      {
        ...ofData,
        ...(data === measured ? {} : { limitedBy: "quota" }),
        ...(isStorageFull ? { roomBytes: Math.min(ofData.roomBytes, -1), missingBytes: ofData.missingBytes || 1 } : {}),
        ...(isCompactionBlocked ? { compactionMissingBytes: Math.max(1, this.#commitBytes - data.writableBytes) } : {}),
      },
    ];
    if (ofWal !== undefined) reports.push(ofWal);
    this.#reports = reports.filter(({ totalBytes }) => Number.isFinite(totalBytes));
    const leastBytes = Math.min(...reports.map(({ roomBytes }) => roomBytes));
    // Only the free space on the database's volume limits new entries, because the WAL stays within a fixed number of
    // segments.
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
    // Work out how far the WAL may grow. Space for the next database commit is set aside first, and the WAL grows only
    // by whole segments.
    const leftBytes = writableBytes - (this.#isWalSeparate || state.isStorageFull ? 0 : state.backend.unstoredBytes);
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
    // Grow the reserve file only when it is well below its target size, so that it is not extended after every database
    // commit.
    if (!mayGrow) reserve.growTo(0);
    else if (wantedBytes - reserve.sizeBytes >= this.#unitBytes / 4) reserve.growTo(wantedBytes);
  }

  /**
   * Frees disk space by shrinking the reserve file (a ballast file), or else by deleting the WAL's spare segments.
   * Returns false if nothing was freed.
   */
  #releaseSpace(): boolean {
    if (this.#reserve.releasePiece(this.#unitBytes / WINDOWS_PER_SEGMENT)) return true;
    if (this.#isWalSeparate) return false;
    const { wal } = this.#deps;
    const beforeBytes = wal.sizeBytes;
    wal.keepSpares({ count: 0, prepares: false });
    return wal.sizeBytes < beforeBytes;
  }

  /**
   * Starts a defragmentation if disk space is low and compacted records take up enough of the database to be worth
   * reclaiming.
   */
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
