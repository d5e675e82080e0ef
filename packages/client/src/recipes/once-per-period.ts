/**
 * Work that is done once in each period, by one of several programs that all begin it at about the same time, such as the cron jobs of
 * many machines. It is done under the lock NAME. What is remembered lies beside the line of the lock, where it keeps nobody waiting:
 *
 *     NAME/3c01          who works now
 *     __NAME/last-run    {"period":"2026-12-24T02:00:00.000Z","started":…,"ended":…,"by":"db-1"}
 *
 * Periods follow one another from the first run on. Starts are never exactly a period apart, so one that comes a little early is for
 * the next period:
 *
 *     02:00:05                 02:00:02                 10:00                    01:59:58
 *     ├──────── 1d ────────────┼──────── 1d ────────────┼──────── 1d ────────────┼─────
 *     done                     done                     done late: the periods stay
 */

import { ClosedError, LeaseLostError, StoreError } from "../errors.ts";
import type { Key } from "../key.ts";
import { json } from "../keys/codec.ts";
import { type CallOptions, type Duration, durationMs, upToDate } from "../keys/options.ts";
import type { Store } from "../store.ts";
import { put } from "../txn/operation.ts";
import { type Lock, type LockOptions, lock } from "./lock.ts";
import { withinTimeout, withRetries } from "./timeouts-and-retries.ts";

/** The last time that the work was done. Times are texts such as "2026-12-24T02:00:00.000Z". */
export interface LastRun {
  /** When the period began for which it was done. */
  readonly period: string;
  readonly started: string;
  readonly ended: string;
  /** What its program said of itself: the lock's `value`. */
  readonly by: string;
  /** The key that remembers this. Without it, the work is due again. */
  readonly key: string;
}

export type OncePerResult<Result> =
  | { readonly wasDue: true; readonly result: Result }
  /** The work had been done in this period. */
  | { readonly wasDue: false; readonly last: LastRun };

/**
 * Does `work` unless it was done in this period, by whichever program that calls this with the same name. Others who call meanwhile wait
 * until it is done. If it fails, or its program dies, the next of them does it. A period is a text such as "1d".
 *
 * The work counts as done when `work` resolves while it still has the lock. If it rejects, so does the call.
 *
 * @example
 * await oncePer(store, "nightly", "1d", ({ signal }) => backUp(signal));
 */
export async function oncePer<Result>(
  store: Store,
  name: string,
  period: Duration,
  work: (lock: Lock) => Promise<Result> | Result,
  options: LockOptions = {},
): Promise<OncePerResult<Result>> {
  const periodMs = durationMs(period, "period");
  if (periodMs < PERIOD_MIN_MS) throw new RangeError(`period is ${JSON.stringify(period)}: take a second at least`);
  if (typeof period === "string" && MONTHS.test(period)) {
    throw new RangeError(`period is ${JSON.stringify(period)}: write "1m" for a minute, and "30d" for a month`);
  }
  // The period is that in which the call began. Its turn may come in a later one.
  const record = new RunRecord(store, name, periodMs, store.core.cluster.platform.clock.wallMs());
  const { signal, timeout } = options;
  // Most machines come when all is done, and need no lock to see that. What goes wrong here is told by the second look.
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
    // The lock ends by itself if the store does not answer.
    await withinTimeout(store, { timeout: CLOSE_MS }, () => held.close()).catch(() => {});
  }
}

const CLOSE_MS = 3000;
/** What other programs take for months would be minutes. */
const MONTHS = /\dM(?!s)/;

/** What is remembered of the last run, for a start at `askedMs`. */
class RunRecord {
  readonly #store: Store;
  readonly #name: string;
  readonly #key: Key<Omit<LastRun, "key">>;
  readonly #periodMs: number;
  readonly #askedMs: number;

  constructor(store: Store, name: string, periodMs: number, askedMs: number) {
    this.#store = store;
    this.#name = name;
    this.#key = store.key(`__${name}/last-run`, RECORD);
    this.#periodMs = periodMs;
    this.#askedMs = askedMs;
  }

  get nowMs(): number {
    return this.#store.core.cluster.platform.clock.wallMs();
  }

  /** When the period began for which the work is due, or else its last run. */
  async look(options: CallOptions): Promise<number | LastRun> {
    const { value } = await this.#key.get(upToDate(options));
    if (value === undefined) return this.#askedMs;
    const last = { ...value, key: this.#key.name };
    const lastMs = msOf(value.period);
    if (lastMs > this.nowMs + this.#periodMs) throw clockError(last);
    const startedMs = msOf(value.started);
    // Work that takes longer than a period would be owed to more and more who wait.
    if (startedMs >= this.#askedMs) return last;
    return periodAt(this.#askedMs, { periodMs: lastMs, startedMs }, this.#periodMs) ?? last;
  }

  /** Rejects with LeaseLostError if somebody else may have the lock, who then does the work again. */
  async write(held: Lock, periodStartMs: number, startedMs: number, by: string): Promise<void> {
    const run = { period: textOf(periodStartMs), started: textOf(startedMs), ended: textOf(this.nowMs), by };
    const write = this.#store.txn().if(held.held).then(put(this.#key, run));
    const { signal } = held;
    const text = `the lock ${JSON.stringify(this.#name)} was lost before the work was stored as done: it may be done again`;
    const lost = (cause?: unknown): LeaseLostError => new LeaseLostError(text, { code: "NOT_FOUND", cause });
    const { succeeded } = await withRetries(this.#store, signal, () => write.commit({ signal })).catch(
      (error: unknown) => {
        throw signal.aborted && !(error instanceof ClosedError) ? lost(error) : error;
      },
    );
    if (!succeeded) throw lost();
  }
}

const PERIOD_MIN_MS = 1000;
/** The part of a period by which a start may come early. Of a day that is more than the hour of daylight saving time. */
const EARLY = 0.1;
/**
 * The part by which a start may come early that comes whole periods after the last one, as those of a schedule do: the periods may have begun later than the
 * schedule has it, as after a first run by hand. It has a limit, so that who asks all the time gains a part of one period and no more.
 */
const EARLY_ON_SCHEDULE = 0.25;

/**
 * When the period began, or begins, that a start at `startMs` is for; null if the work was done for it. `last`: when the last run was
 * started, and its period.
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
  // A run that was late keeps the others where they are. One that is later than that has another schedule, or follows a long pause.
  return startMs - periodStartMs > lengthMs / 2 ? startMs : periodStartMs;
}

function clockError({ key, period }: LastRun): StoreError {
  const text = `${JSON.stringify(key)} tells of a run at ${period}, which is yet to come. A clock is wrong, here or there: correct it, or delete the key`;
  return new StoreError(text, { code: "FAILED_PRECONDITION" });
}

const RECORD = json((stored): Omit<LastRun, "key"> => {
  const { period, started, ended, by } = Object(stored);
  if ([period, started, ended].some((time) => Number.isNaN(msOf(time)))) throw new TypeError("it tells of no run");
  return { period: textOf(msOf(period)), started: textOf(msOf(started)), ended: textOf(msOf(ended)), by: String(by) };
});

function textOf(ms: number): string {
  return dateOf(ms).toISOString();
}

/** NaN if the text is no time. */
function msOf(text: string): number {
  return dateOf(text).getTime();
}

function dateOf(time: number | string) {
  // biome-ignore lint/style/noRestrictedGlobals: it reads a time that is given, and asks for none.
  return new Date(time);
}
