/** The counters of a member. Each part of it counts here what it does, and metrics/ reads the values at a scrape. */

import { RaftOp } from "@quorate/api";
import type { Store } from "@quorate/mvcc";
import type { Clock } from "@quorate/platform";
import {
  exponentialBounds,
  HASH_BOUNDS,
  Histogram,
  LATENCY_BOUNDS,
  OPERATION_BOUNDS,
  SampledTimes,
} from "./instruments.ts";
import { RecentWriteLatencies } from "./recent-write-latencies.ts";

export class MemberCounters {
  leaderChanges = 0;
  proposalsFailed = 0;
  /** Heartbeats of a leader that came over two intervals after the last ones; one for each other member. */
  heartbeatsLate = 0;
  /** Read rounds that failed because the leader changed. */
  readRoundsFailed = 0;
  /** Read rounds that were given up because they took too long, and answers that came after their round had ended. */
  readRoundsSlow = 0;
  /** Reads and watches that had to wait for their bound on age or revision, and those refused because the member is behind. */
  boundWaits = 0;
  boundRefusals = 0;
  /** Watch streams that were ended because the member had become older than they allow. */
  boundWatchesEnded = 0;
  /** Learners promoted while this member was the leader. */
  learnersPromoted = 0;
  /** Promotions refused while this member was the leader, by the text of the refusal. */
  readonly promotionsRefused: Map<string, number> = new Map();

  slowApplies = 0;
  readonly applied: AppliedTimes = new AppliedTimes();
  /** A snapshot from the leader is being installed. */
  isInstalling = false;

  leasesExpired = 0;
  leasesGranted = 0;
  leasesRevoked = 0;
  leasesRenewed = 0;
  readonly leaseTtlSeconds: Histogram = new Histogram(exponentialBounds(1, 2, 24));

  /** Reads of one key. */
  readonly getSeconds: SampledTimes;
  /** Reads of ranges. */
  readonly rangeSeconds: SampledTimes;
  /** Reads refused because their revision was compacted or is in the future. */
  rangesRefused = 0;
  watchEvents = 0;
  readonly deliveries: DeliveryTimes;
  /** Answering requests to create or cancel a watch. */
  readonly watchResponseSeconds: SampledTimes;
  /** Going through a stream's watchers to notify them of progress. */
  readonly watchProgressSeconds: Histogram = new Histogram(LATENCY_BOUNDS);

  /** Each durable write. */
  readonly logWriteSeconds: Histogram = new Histogram(LATENCY_BOUNDS);
  readonly logWrites: RecentWriteLatencies;
  /** Marks of snapshots in the log: the time to encode them, and the whole time until they are durable. */
  readonly snapshotMarkerEncodeSeconds: Histogram = new Histogram(LATENCY_BOUNDS);
  readonly snapshotMarkerSeconds: Histogram = new Histogram(LATENCY_BOUNDS);

  readonly flushSeconds: Histogram = new Histogram(LATENCY_BOUNDS);
  readonly flushes: RecentWriteLatencies;
  readonly defragmentSeconds: Histogram = new Histogram(exponentialBounds(0.1, 2, 13));
  defragmentationCount = 0;
  /** Snapshots for clients, from the request until they were sent, and for members, while they were being sent. */
  readonly snapshotSeconds: Histogram = new Histogram(exponentialBounds(0.01, 2, 17));
  readonly hashSeconds: Histogram = new Histogram(HASH_BOUNDS);
  readonly hashKvSeconds: Histogram = new Histogram(HASH_BOUNDS);
  readonly compaction: CompactionTimes;

  constructor(clock: Pick<Clock, "monotonicMs" | "wallMs">) {
    this.getSeconds = new SampledTimes(clock, OPERATION_BOUNDS);
    this.rangeSeconds = new SampledTimes(clock, OPERATION_BOUNDS);
    this.deliveries = new DeliveryTimes(clock);
    this.watchResponseSeconds = new SampledTimes(clock, LATENCY_BOUNDS);
    this.logWrites = new RecentWriteLatencies(clock);
    this.flushes = new RecentWriteLatencies(clock);
    this.compaction = new CompactionTimes(clock);
  }
}

interface AppliedOperation {
  readonly name: string;
  readonly isSuccess: boolean;
  readonly seconds: Histogram;
}

const NAMES = Object.keys(RaftOp) as (keyof typeof RaftOp)[];
/** The index in `NAMES` of each operation, by its number. */
const NAME_INDEXES = new Uint8Array(1 + Math.max(...Object.values(RaftOp)));
for (const [index, name] of NAMES.entries()) NAME_INDEXES[RaftOp[name]] = index;

/**
 * Measures how long log entries take to apply, by operation and success. Entries are applied in passes and only a pass
 * is timed as a whole, so each of its entries counts with an equal share of the time.
 */
class AppliedTimes {
  /** The entries of the present pass: for each operation the number that failed, then the number that succeeded. */
  readonly #counts = new Uint32Array(2 * NAMES.length);
  readonly #histograms: (Histogram | undefined)[] = new Array<undefined>(2 * NAMES.length).fill(undefined);
  #isEmpty = true;

  /** An operation was applied. Runs once per entry. */
  count(op: RaftOp, isSuccess: boolean): void {
    this.#counts[2 * NAME_INDEXES[op]! + (isSuccess ? 1 : 0)]!++;
    this.#isEmpty = false;
  }

  /** The pass has ended. `eachMs`: its time divided by its entries. */
  passed(eachMs: number): void {
    if (this.#isEmpty) return;
    this.#isEmpty = true;
    const counts = this.#counts;
    for (let i = 0; i < counts.length; i++) {
      if (counts[i] === 0) continue;
      this.#histograms[i] ??= new Histogram(OPERATION_BOUNDS);
      this.#histograms[i]!.observeMany(eachMs / 1000, counts[i]!);
      counts[i] = 0;
    }
  }

  /** The operations applied since the start, with their times. */
  get operations(): AppliedOperation[] {
    return this.#histograms.flatMap((seconds, i) =>
      seconds === undefined ? [] : [{ name: NAMES[i >> 1]!, isSuccess: i % 2 === 1, seconds }],
    );
  }
}

type CompactedStore = Pick<Store, "compactionStep" | "counts" | "pendingCompactions">;

/**
 * Measures how long compactions take, and how long each of their slices blocks the event
 * loop. In milliseconds, as in etcd.
 */
export class CompactionTimes {
  /** Slices that compacted records. */
  readonly recordPauseMs: Histogram = new Histogram(exponentialBounds(1, 2, 13));
  /** Slices that compacted the index. The slice that ends the records may count in both. */
  readonly indexPauseMs: Histogram = new Histogram(exponentialBounds(0.5, 2, 14));
  /** From a compaction's first slice to its last. */
  readonly totalMs: Histogram = new Histogram(exponentialBounds(100, 2, 14));
  /** When the last compaction ended, in seconds since 1970; 0 if none has ended since the start. */
  lastSeconds = 0;
  readonly #clock: Pick<Clock, "monotonicMs" | "wallMs">;
  /** When the present compaction began, on the monotonic clock; null before its first slice. */
  #startedMs: number | null = null;

  constructor(clock: Pick<Clock, "monotonicMs" | "wallMs">) {
    this.#clock = clock;
  }

  /** Does and times a slice of compaction. Returns what {@link Store.compactionStep} returns. */
  step(store: CompactedStore, budget: number): boolean {
    const { recordSlices, indexSlices } = store.counts;
    const pending = store.pendingCompactions;
    const startedMs = this.#clock.monotonicMs();
    this.#startedMs ??= startedMs;
    const hasMore = store.compactionStep(budget);
    const endedMs = this.#clock.monotonicMs();
    if (store.counts.recordSlices > recordSlices) this.recordPauseMs.observe(endedMs - startedMs);
    if (store.counts.indexSlices > indexSlices) this.indexPauseMs.observe(endedMs - startedMs);
    if (store.pendingCompactions < pending) {
      this.totalMs.observe(endedMs - this.#startedMs);
      this.lastSeconds = Math.floor(this.#clock.wallMs() / 1000);
      this.#startedMs = null;
    }
    return hasMore;
  }

  /** A snapshot has replaced the store, and the compaction under way is gone with it. */
  abandon(): void {
    this.#startedMs = null;
  }
}

/**
 * Measures how long it takes to deliver events to a watch stream: in total and per event.
 * Samples, as {@link SampledTimes}.
 */
class DeliveryTimes {
  readonly whole: SampledTimes;
  /** Each sample of `whole`, divided by its number of events. */
  readonly perEvent: SampledTimes;

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.whole = new SampledTimes(clock, LATENCY_BOUNDS);
    this.perEvent = new SampledTimes(clock, LATENCY_BOUNDS);
  }

  begin(): number {
    return this.whole.begin();
  }

  /** `startedMs`: what {@link begin} has returned. */
  end(startedMs: number, eventCount: number): void {
    const seconds = this.whole.end(startedMs);
    if (seconds < 0) this.perEvent.end(-1);
    else this.perEvent.sample(seconds / eventCount);
  }
}
