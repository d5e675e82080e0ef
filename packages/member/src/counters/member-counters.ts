/**
 * The metric counters and histograms of a member. Its components update them, and the server reads them at each scrape.
 */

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
  /** The slow leaders that this member has helped to replace. */
  leadersDeposed = 0;
  /** The calls that this member has refused or ended because it was unfit. */
  requestsRedirected = 0;
  /** The calls that this member has refused because they would have waited too long (interceptors/overload.ts). */
  requestsShed = 0;
  proposalsFailed = 0;
  /**
   * The number of heartbeats that the leader sent late: more than two intervals after the previous heartbeat. Each
   * recipient counts separately.
   */
  heartbeatsLate = 0;
  /** ReadIndex rounds that failed because the leader changed. */
  readRoundsFailed = 0;
  /**
   * The number of ReadIndex rounds that timed out, plus the number of ReadIndex responses that arrived after their
   * round had ended.
   */
  readRoundsSlow = 0;
  /**
   * The number of reads and watches that had to wait because this member's data was staler than the client allows. The
   * next field counts those that were rejected because the member is lagging.
   */
  boundWaits = 0;
  boundRefusals = 0;
  /** The number of watch streams that failed because this member's data became staler than the client allows. */
  boundWatchesEnded = 0;
  /** Learners promoted while this member was the leader. */
  learnersPromoted = 0;
  /** Promotions rejected while this member was the leader, by error message. */
  readonly promotionsRefused: Map<string, number> = new Map();

  slowApplies = 0;
  readonly applied: AppliedTimes = new AppliedTimes();
  /** True while a snapshot from the leader is being installed. */
  isInstalling = false;

  leasesExpired = 0;
  leasesGranted = 0;
  leasesRevoked = 0;
  leasesRenewed = 0;
  readonly leaseTtlSeconds: Histogram = new Histogram(exponentialBounds(1, 2, 24));

  /** The latency of single-key reads. */
  readonly getSeconds: SampledTimes;
  /** The latency of range reads. */
  readonly rangeSeconds: SampledTimes;
  /** Reads rejected because their revision was compacted or is in the future. */
  rangesRefused = 0;
  watchEvents = 0;
  readonly deliveries: DeliveryTimes;
  /** The time to respond to requests that create or cancel a watcher. */
  readonly watchResponseSeconds: SampledTimes;
  /** The time to iterate over a stream's watchers and send progress notifications. */
  readonly watchProgressSeconds: Histogram = new Histogram(LATENCY_BOUNDS);

  /** The latency of each durable WAL write. */
  readonly logWriteSeconds: Histogram = new Histogram(LATENCY_BOUNDS);
  readonly logWrites: RecentWriteLatencies;
  /**
   * The time to encode a snapshot marker (the WAL record of how far the database is durable). The next field is the
   * total time until the marker is durable.
   */
  readonly snapshotMarkerEncodeSeconds: Histogram = new Histogram(LATENCY_BOUNDS);
  readonly snapshotMarkerSeconds: Histogram = new Histogram(LATENCY_BOUNDS);

  readonly flushSeconds: Histogram = new Histogram(LATENCY_BOUNDS);
  readonly flushes: RecentWriteLatencies;
  readonly defragmentSeconds: Histogram = new Histogram(exponentialBounds(0.1, 2, 13));
  defragmentationCount = 0;
  /**
   * The duration of sending each snapshot. For a snapshot sent to a client, it is the time from the request to the last
   * byte. For a snapshot sent to another member, it is the transfer time.
   */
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
/** Maps each RaftOp number to its index in `NAMES`. */
const NAME_INDEXES = new Uint8Array(1 + Math.max(...Object.values(RaftOp)));
for (const [index, name] of NAMES.entries()) NAME_INDEXES[RaftOp[name]] = index;

/**
 * Measures how long log entries take to apply, by operation and success. Entries are applied in batches and only the
 * whole batch is timed, so each entry is counted with an equal share of the time.
 */
class AppliedTimes {
  /** The entry counts of the current batch: for each operation, the failures and then the successes. */
  readonly #counts = new Uint32Array(2 * NAMES.length);
  readonly #histograms: (Histogram | undefined)[] = new Array<undefined>(2 * NAMES.length).fill(undefined);
  #isEmpty = true;

  /** Counts an applied operation. Runs once per entry. */
  count(op: RaftOp, isSuccess: boolean): void {
    this.#counts[2 * NAME_INDEXES[op]! + (isSuccess ? 1 : 0)]!++;
    this.#isEmpty = false;
  }

  /** Records the end of a batch. `eachMs` is the batch's duration divided by its number of entries. */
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

  /** The operations applied since startup, with their latency histograms. */
  get operations(): AppliedOperation[] {
    return this.#histograms.flatMap((seconds, i) =>
      seconds === undefined ? [] : [{ name: NAMES[i >> 1]!, isSuccess: i % 2 === 1, seconds }],
    );
  }
}

type CompactedStore = Pick<Store, "compactionStep" | "counts" | "pendingCompactions">;

/**
 * Measures how long compactions take, and how long each time slice of a compaction blocks the event loop. In
 * milliseconds, as in etcd.
 */
export class CompactionTimes {
  /** How long each step of a compaction blocked the event loop while compacting records. */
  readonly recordPauseMs: Histogram = new Histogram(exponentialBounds(1, 2, 13));
  /**
   * How long each step of a compaction blocked the event loop while compacting the key index. The step that compacts
   * the last records may be counted both here and in `recordPauseMs`.
   */
  readonly indexPauseMs: Histogram = new Histogram(exponentialBounds(0.5, 2, 14));
  /** The total duration of each compaction, from its first time slice to its last. */
  readonly totalMs: Histogram = new Histogram(exponentialBounds(100, 2, 14));
  /** The Unix time in seconds at which the last compaction finished; 0 if none has finished since startup. */
  lastSeconds = 0;
  readonly #clock: Pick<Clock, "monotonicMs" | "wallMs">;
  /** The monotonic time at which the current compaction started; null until a compaction starts. */
  #startedMs: number | null = null;

  constructor(clock: Pick<Clock, "monotonicMs" | "wallMs">) {
    this.#clock = clock;
  }

  /**
   * Runs one short step of a compaction and records its duration. Returns the result of {@link Store.compactionStep}.
   */
  step(store: CompactedStore, budget: number): boolean {
    const { recordSlices, indexSlices } = store.counts;
    const pending = store.pendingCompactions;
    const startedMs = this.#clock.monotonicMs();
    this.#startedMs ??= startedMs;
    const hasMore = store.compactionStep(budget, true);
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

  /** Discards the timing of the current compaction, because a snapshot has replaced the store. */
  abandon(): void {
    this.#startedMs = null;
  }
}

/**
 * Measures how long it takes to deliver events to a watch stream, in total and per event. It samples like
 * {@link SampledTimes}.
 */
class DeliveryTimes {
  readonly whole: SampledTimes;
  /** The time to deliver one watch event: the sampled duration of a whole delivery, divided by its number of events. */
  readonly perEvent: SampledTimes;

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.whole = new SampledTimes(clock, LATENCY_BOUNDS);
    this.perEvent = new SampledTimes(clock, LATENCY_BOUNDS);
  }

  begin(): number {
    return this.whole.begin();
  }

  /** Records a delivery. `startedMs` is the value that {@link begin} returned. */
  end(startedMs: number, eventCount: number): void {
    const seconds = this.whole.end(startedMs);
    if (seconds < 0) this.perEvent.end(-1);
    else this.perEvent.sample(seconds / eventCount);
  }
}
