/**
 * One member's access to the witness's storage. It runs one operation at a time, times it out, and accepts a record
 * only if the record belongs to this witness and is not older than one that the member knows of.
 *
 * A write that fails or times out may still take effect, at any later time. Because it is a compare-and-swap, it can no
 * longer do so once another write has succeeded.
 */
import { assert, type Log } from "@quorate/platform";
import { type WitnessIdentity, type WitnessRecord, witnessRecordProblem } from "./record.ts";

/**
 * A durable, linearizable register that holds the witness's record. Each method calls back at most once, and never
 * before it has returned. Neither throws.
 */
export interface WitnessStorage {
  /** Calls back with null if the storage responds that there is no record, and with "corrupt" if it cannot be decoded. */
  read(done: (result: WitnessRecord | "corrupt" | null | Error) => void): void;
  /**
   * Atomically replaces the record if it equals `expected` in every field, and calls back with whether it did. Never
   * creates a record. After an error, the outcome is unknown.
   */
  compareAndSwap(expected: WitnessRecord, next: WitnessRecord, done: (result: boolean | Error) => void): void;
}

/**
 * Why a member cannot use the witness. "foreign" is the record of another cluster or another witness. "old data" means
 * that the member has started from an old copy of its disk (old-copy-check.ts).
 */
export type WitnessProblem =
  "unchecked" | "unreachable" | "missing" | "foreign" | "corrupt" | "rolled back" | "old data";

export interface StorageClientOptions extends WitnessIdentity {
  readonly storage: WitnessStorage;
  readonly electionTicks: number;
  readonly log: Log;
  /** Returns the highest sequence number of the record that is known from the Raft log. */
  readonly replicatedSequence: () => number;
}

/** A candidate must get the witness's vote before its next campaign. The unit is the election timeout. */
export const WITNESS_LATENCY_MAX = 0.7;
const TIMEOUT_ELECTIONS = 2;
/** The interval at which the record is read while nothing else needs it, in election timeouts. */
const CHECK_ELECTIONS = 5;

export class StorageClient {
  /** The record as of the last operation; null if it has to be read. Another member may have replaced it since. */
  record: WitnessRecord | null = null;
  /** Null if the last operation found a usable record. */
  problem: WitnessProblem | null = "unchecked";
  /** The cause, if `problem` is "unreachable". */
  error: Error | null = null;
  /** The newest record that this process has read or written. */
  newestRecord: WitnessRecord | null = null;
  readonly #options: StorageClientOptions;
  readonly #completed: () => void;
  /** Identifies the operation in flight, so that a response after its timeout is ignored. */
  #operation: object | null = null;
  /** The ticks since the last operation began. */
  #elapsedTicks: number = Number.POSITIVE_INFINITY;
  /** The number of consecutive responses that took longer than {@link WITNESS_LATENCY_MAX}. */
  #slowCount = 0;
  /** True from a failed operation until the next tick. */
  #isBackingOff = false;
  #isStopped = false;

  /** `completed` is called after each response of the storage. */
  constructor(options: StorageClientOptions, completed: () => void) {
    this.#options = options;
    this.#completed = completed;
  }

  /**
   * True if an operation may begin. After a rollback none may, because a member that has not noticed the rollback could
   * raise the sequence number again.
   */
  get isReady(): boolean {
    return this.#operation === null && !this.#isBackingOff && !this.#isStopped;
  }

  /** True if the storage responds, but too slowly for a reliable failover. A single slow response does not count. */
  get isSlow(): boolean {
    return this.problem === null && this.#slowCount > 1;
  }

  get highestSequence(): number {
    return this.newestRecord?.sequence ?? 0;
  }

  get isCheckDue(): boolean {
    const isSettled = this.problem === null && this.highestSequence >= this.#options.replicatedSequence();
    return this.#elapsedTicks >= (isSettled ? CHECK_ELECTIONS : 1) * this.#options.electionTicks;
  }

  tick(): void {
    this.#isBackingOff = false;
    this.#elapsedTicks++;
    if (this.#operation === null || this.#elapsedTicks <= TIMEOUT_ELECTIONS * this.#options.electionTicks) return;
    this.#operation = null;
    this.#failed("unreachable", new Error("the storage did not respond in time"));
  }

  /** Ignores the response to the operation in flight, and allows no other. */
  stop(): void {
    this.#isStopped = true;
    this.#operation = null;
  }

  read(): void {
    // The minimum is taken now, because the Raft log may report a later write while the read is in flight.
    const sequenceMin = Math.max(this.highestSequence, this.#options.replicatedSequence());
    this.#options.storage.read(
      this.#begin<WitnessRecord | "corrupt" | null>((record) => {
        if (record === null) return this.#failed("missing");
        if (record === "corrupt") return this.#failed(record);
        const problem = witnessRecordProblem(record, this.#options, sequenceMin);
        if (problem === null) this.#accept(record);
        else this.#failed(problem);
      }),
    );
  }

  /** Replaces {@link record}. Calls `written` only if the storage confirms the write. */
  write(next: WitnessRecord, written: () => void): void {
    const expected = this.record;
    assert(expected !== null && next.sequence === expected.sequence + 1, "a write follows the record that was read");
    // The cached record is known to be outdated, so the swap could succeed only on storage that was rolled back.
    if (expected.sequence < this.#options.replicatedSequence()) return this.read();
    this.#options.storage.compareAndSwap(
      expected,
      next,
      this.#begin<boolean>((isSwapped) => {
        if (!isSwapped) {
          // The record may be lost, so a check is due.
          this.#elapsedTicks = Number.POSITIVE_INFINITY;
          return this.#backOff();
        }
        this.#accept(next);
        written();
      }),
    );
  }

  #begin<Result>(handle: (result: Result) => void): (result: Result | Error) => void {
    assert(this.isReady, "one operation on the witness runs at a time");
    const operation = {};
    this.#operation = operation;
    this.#elapsedTicks = 0;
    return (result) => {
      if (this.#operation !== operation) return;
      this.#operation = null;
      const isSlow = this.#elapsedTicks > WITNESS_LATENCY_MAX * this.#options.electionTicks;
      this.#slowCount = isSlow ? this.#slowCount + 1 : 0;
      if (result instanceof Error) this.#failed("unreachable", result);
      else handle(result);
      this.#completed();
    };
  }

  #accept(record: WitnessRecord): void {
    if (this.problem !== null) this.#options.log.info("the witness is available");
    this.problem = null;
    this.error = null;
    this.record = record;
    this.newestRecord = record;
  }

  #failed(problem: WitnessProblem, error?: Error): void {
    if (problem === "rolled back") this.stop();
    if (problem !== this.problem)
      this.#options.log.warn("the witness is unavailable", { problem, ...(error && { error }) });
    this.problem = problem;
    this.error = error ?? null;
    this.#backOff();
  }

  #backOff(): void {
    this.record = null;
    this.#isBackingOff = true;
  }
}
