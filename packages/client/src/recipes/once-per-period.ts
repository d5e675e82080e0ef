/**
 * Runs a job once per period, even if several programs start it at about the same time, as the cron jobs of many
 * machines do. The job runs under the lock NAME. The last run is recorded in a key outside the lock's prefix, because
 * any key under that prefix would block the lock's waiters:
 *
 *     NAME/3c01          the lock holder, which runs the job
 *     __NAME/last-run    {"period":"2026-12-24T02:00:00.000Z","started":…,"ended":…,"by":"db-1"}
 *
 * state-prefixes.ts says where the `__` goes. A record at another place counts too, and is kept current for its writers.
 *
 * Periods are counted from the first run. Starts are never exactly one period apart, so a slightly early start counts
 * for the next period. A late start does not shift the periods. For example, the start times of a daily job:
 *
 *     02:00:05                 02:00:02                 10:00                    01:59:58
 *     ├──────── 1d ────────────┼──────── 1d ────────────┼──────── 1d ────────────┼─────
 *     first run                slightly early           late                     slightly early
 */

import { ClosedError, LeaseLostError, StoreError } from "../errors.ts";
import type { Key } from "../key.ts";
import { json } from "../keys/codec.ts";
import { type CallOptions, type Duration, durationMs, upToDate } from "../keys/options.ts";
import { checkOptions } from "../keys/unknown-options.ts";
import type { Store } from "../store.ts";
import { put } from "../txn/operation.ts";
import { LOCK_OPTIONS, type Lock, type LockOptions, lock } from "./lock.ts";
import { isDenied, StatePrefixes } from "./state-prefixes.ts";
import { withinTimeout, withRetries } from "./timeouts-and-retries.ts";

/** The last completed run of a periodic job. Times are strings such as "2026-12-24T02:00:00.000Z". */
export interface LastRun {
  /** The start of the period in which the job ran. */
  readonly period: string;
  readonly started: string;
  readonly ended: string;
  /** Identifies the program that ran the job: the `value` that it stored in the job's lock, such as its host name. */
  readonly by: string;
  /** The key of this record; in full if it is outside the caller's namespace. Delete it to make the job due again. */
  readonly key: string;
}

/** The result of `oncePer`: the job's result if it was due, and otherwise its last run. */
export type OncePerResult<Result> =
  | { readonly wasDue: true; readonly result: Result }
  /** The job had already run in this period. */
  | { readonly wasDue: false; readonly last: LastRun };

/**
 * Runs `work` unless any program has completed it under this name in the current period, such as "1d". Concurrent
 * callers wait. If the work fails or its program dies, the next caller runs it.
 *
 * The work counts as done if `work` resolves while the lock is still held. If it rejects, so does the call.
 *
 * If the lock is lost during the work, its `signal` aborts and the call rejects. A waiter whose lease expires rejoins
 * at the end of the queue. Work that outlasts its period runs once more for all callers that arrived meanwhile. If the
 * last run is more than a period ahead of this machine's clock, the call rejects, because one of the clocks must be
 * wrong.
 *
 * @example
 * ```ts
 * const { wasDue } = await oncePer(store, "nightly", "1d", () => console.log("backing up"));
 * ```
 */
export async function oncePer<Result>(
  store: Store,
  name: string,
  period: Duration,
  work: (lock: Lock) => Promise<Result> | Result,
  options: LockOptions = {},
): Promise<OncePerResult<Result>> {
  checkOptions("oncePer()", options, LOCK_OPTIONS);
  const periodMs = durationMs(period, "period");
  if (periodMs < PERIOD_MIN_MS) throw new RangeError(`period is ${JSON.stringify(period)}: take a second at least`);
  if (typeof period === "string" && MONTHS.test(period)) {
    throw new RangeError(`period is ${JSON.stringify(period)}: write "1m" for a minute, and "30d" for a month`);
  }
  // Use the period in which the call started, even if the lock is acquired in a later period.
  const record = new RunRecord(store, name, periodMs, store.core.cluster.platform.clock.wallMs());
  const { signal, timeout } = options;
  // Check without the lock first, because most callers find that the job has already run. Errors are ignored here,
  // since the second read, under the lock, reports them.
  const early = await record.look({ signal, timeout }).catch(() => null);
  if (early !== null && typeof early !== "number") return { wasDue: false, last: early };
  const held = await lock(store, name, { ...options, standsAgain: true });
  try {
    const found = await withRetries(store, held.signal, () => record.look({ signal: held.signal }));
    if (typeof found !== "number") return { wasDue: false, last: found };
    const startedMs = record.nowMs;
    const result = await work(held);
    await record.write(held, found, startedMs, options.value ?? "");
    return { wasDue: true, result };
  } finally {
    // If the store does not respond, the lock expires with its lease.
    await withinTimeout(store, { timeout: CLOSE_MS }, () => held.close()).catch(() => {});
  }
}

const CLOSE_MS = 3000;
/** Matches "1M", which other programs read as a month, but which would be parsed as a minute. */
const MONTHS = /\dM(?!s)/;

type RecordKey = Key<Omit<LastRun, "key">>;

/**
 * Reads and writes the key that records when the job last ran. Each instance serves one `oncePer` call, which started
 * at `askedMs`.
 */
class RunRecord {
  readonly #store: Store;
  readonly #name: string;
  readonly #keys: StatePrefixes<RecordKey>;
  /** The records that the last look has found. */
  #foundKeys: readonly RecordKey[] = [];
  readonly #periodMs: number;
  readonly #askedMs: number;

  constructor(store: Store, name: string, periodMs: number, askedMs: number) {
    this.#store = store;
    this.#name = name;
    this.#keys = new StatePrefixes(store, name, (state) => state.key("last-run", RECORD));
    this.#periodMs = periodMs;
    this.#askedMs = askedMs;
  }

  get nowMs(): number {
    return this.#store.core.cluster.platform.clock.wallMs();
  }

  /** Returns the start of the period for which the work is due, or the last run if it is not due. */
  async look(options: CallOptions): Promise<number | LastRun> {
    const last = await this.#newestRun(upToDate(options));
    if (last === undefined) return this.#askedMs;

    const lastMs = msOf(last.period);
    if (lastMs > this.nowMs + this.#periodMs) throw clockError(last);
    const startedMs = msOf(last.started);
    // If another program started the job after this call began, treat the job as done. Otherwise, when the job takes
    // longer than a period, waiting callers would pile up behind it.
    if (startedMs >= this.#askedMs) return last;
    return periodAt(this.#askedMs, { periodMs: lastMs, startedMs }, this.#periodMs) ?? last;
  }

  async #newestRun(options: CallOptions): Promise<LastRun | undefined> {
    const records = await this.#keys.read(async (key) => {
      const { value } = await key.get(options);
      return value === undefined ? [] : [{ key, run: value }];
    });
    const found = records.flat();
    this.#foundKeys = found.map(({ key }) => key);

    const [newest] = found.sort((a, b) => msOf(b.run.started) - msOf(a.run.started));
    return newest && { ...newest.run, key: this.#store.space.nameOrFullKey(newest.key.stored) };
  }

  /**
   * Records the run. Rejects with LeaseLostError if the lock was lost, in which case another program repeats the work.
   */
  async write(held: Lock, periodStartMs: number, startedMs: number, by: string): Promise<void> {
    const run = { period: textOf(periodStartMs), started: textOf(startedMs), ended: textOf(this.nowMs), by };
    const { signal } = held;
    const writeTo = (keys: readonly RecordKey[]): Promise<{ readonly succeeded: boolean }> => {
      const write = this.#store
        .txn()
        .if(held.held)
        .then(...keys.map((key) => put(key, run)));
      return withRetries(this.#store, signal, () => write.commit({ signal }));
    };

    const text = `the lock ${JSON.stringify(this.#name)} was lost before the work was stored as done: it may be done again`;
    const lost = (cause?: unknown): LeaseLostError => new LeaseLostError(text, { code: "NOT_FOUND", cause });
    const { succeeded } = await this.#keys
      .write((own) =>
        // A role may read beyond its prefix without writing there.
        writeTo([...new Set([own, ...this.#foundKeys])]).catch((error: unknown) =>
          isDenied(error) ? writeTo([own]) : Promise.reject(error),
        ),
      )
      .catch((error: unknown) => {
        throw signal.aborted && !(error instanceof ClosedError) ? lost(error) : error;
      });
    if (!succeeded) throw lost();
  }
}

const PERIOD_MIN_MS = 1000;
/**
 * How early a job may start and still count for the next period, as a fraction of the period. For a daily job, this
 * covers the one-hour shift of daylight saving time.
 */
const EARLY = 0.1;
/**
 * How early a scheduled job may start and still count for the next period, as a fraction of the period. A start counts
 * as scheduled if it is a whole number of periods after the previous start. This tolerance is larger than EARLY because
 * the periods may be offset from the schedule, for example after a manual first run. It is still limited, so a caller
 * that polls constantly can run the job early by only part of one period.
 */
const EARLY_ON_SCHEDULE = 0.25;

/**
 * Returns the start of the period that a call at `startMs` belongs to, or null if the work is done for that period.
 * `last` has the start time and the period start of the last run.
 */
export function periodAt(
  startMs: number,
  last: { readonly periodMs: number; readonly startedMs: number },
  lengthMs: number,
): number | null {
  const periodsSince = (startMs - last.startedMs) / lengthMs;
  const whole = Math.round(periodsSince);
  const isOnSchedule = whole > 0 && Math.abs(periodsSince - whole) <= EARLY;
  const count = Math.floor((startMs - last.periodMs) / lengthMs + (isOnSchedule ? EARLY_ON_SCHEDULE : EARLY));
  if (count <= 0) return null;
  const periodStartMs = last.periodMs + count * lengthMs;
  // A late run does not shift the period boundaries. But a run that is more than half a period late indicates a new
  // schedule or a long gap, so the periods are then counted from this run.
  return startMs - periodStartMs > lengthMs / 2 ? startMs : periodStartMs;
}

function clockError({ key, period }: LastRun): StoreError {
  const text = `${JSON.stringify(key)} records a run at ${period}, which is in the future. A clock is wrong, here or on the machine of that run: correct it, or delete the key`;
  return new StoreError(text, { code: "FAILED_PRECONDITION" });
}

const RECORD = json((stored): Omit<LastRun, "key"> => {
  const { period, started, ended, by } = Object(stored);
  if ([period, started, ended].some((time) => Number.isNaN(msOf(time))))
    throw new TypeError("it is not the record of a run");
  return { period: textOf(msOf(period)), started: textOf(msOf(started)), ended: textOf(msOf(ended)), by: String(by) };
});

function textOf(ms: number): string {
  return dateOf(ms).toISOString();
}

/** Parses a time; NaN if it is invalid. */
function msOf(text: string): number {
  return dateOf(text).getTime();
}

function dateOf(time: number | string) {
  // biome-ignore lint/style/noRestrictedGlobals: it reads a time that is given, and asks for none.
  return new Date(time);
}
