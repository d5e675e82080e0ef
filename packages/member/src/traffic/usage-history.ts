/**
 * Keeps the clients' usage in time buckets, which are merged into coarser buckets as they age. Each bucket keeps only
 * the heaviest rows of each table plus a total of the rest, so the size is bounded: about 110 buckets of 116 rows.
 *
 *     50 h ago          3 h           20 min        2 min          now
 *        │ 1 h │ 1 h │ … │ 10 min │ … │ 1 min │ …   │ 5 s │ 5 s │ open
 *
 * The history is kept only in memory: nothing depends on it, and a member with a slow or full disk should not write
 * more. All times are monotonic.
 */
import { summedUsage, type Usage, type UsageTable, type UsageTables } from "@quorate/api/messages";

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
export const BUCKET_MS = 5000;
/**
 * The retention period. It covers all of yesterday, which began up to 49 hours ago if daylight saving time ended in
 * between.
 */
export const KEPT_MS: number = 50 * HOUR_MS;
const ROWS_MAX: Readonly<Record<UsageTable, number>> = { details: 40, clients: 24, methods: 16, prefixes: 32 };

/** The usage from `fromMs` until now. */
export interface UsageSince {
  readonly fromMs: number;
  readonly tables: UsageTables;
}

interface Bucket extends UsageSince {
  readonly untilMs: number;
}

const NOTHING: UsageTables = { details: [], clients: [], methods: [], prefixes: [] };

export class UsageHistory {
  readonly #beganMs: number;
  /** The closed buckets, oldest first. Periods without any call have no bucket. */
  #closed: readonly Bucket[] = [];
  #open: UsageSince;

  constructor(nowMs: number) {
    this.#beganMs = nowMs;
    this.#open = { fromMs: nowMs, tables: NOTHING };
  }

  get bucketCount(): number {
    return this.#closed.length + 1;
  }

  /** Returns the earliest time that the history covers. */
  knownFromMs(nowMs: number): number {
    return Math.max(this.#beganMs, Math.min(nowMs - KEPT_MS, this.#closed[0]?.fromMs ?? nowMs));
  }

  /** Adds usage rows, each for one combination of client, method and key prefix, to the current time bucket. */
  add(rows: readonly Usage[]): void {
    if (rows.length === 0) return;
    const added = { details: rows, clients: rows, methods: rows, prefixes: rows };
    this.#open = { fromMs: this.#open.fromMs, tables: merged([this.#open.tables, added]) };
  }

  isBucketOver(nowMs: number): boolean {
    return nowMs - this.#open.fromMs >= BUCKET_MS;
  }

  /** Closes the open bucket and starts the next, and merges or drops old buckets. */
  closeBucket(nowMs: number): void {
    const kept: Bucket[] = [];
    for (const bucket of [...this.#closed, { ...this.#open, untilMs: nowMs }]) {
      const ageMs = nowMs - bucket.untilMs;
      if (bucket.tables === NOTHING || ageMs > KEPT_MS) continue;
      const spanMs = spanMsAt(ageMs);
      const before = kept.at(-1);
      if (before !== undefined && Math.floor(before.fromMs / spanMs) === Math.floor(bucket.fromMs / spanMs)) {
        kept[kept.length - 1] = { ...bucket, fromMs: before.fromMs, tables: merged([before.tables, bucket.tables]) };
      } else kept.push(bucket);
    }
    this.#closed = kept;
    this.#open = { fromMs: nowMs, tables: NOTHING };
  }

  /** Returns the totals of all buckets that overlap the last `lastMs` milliseconds. */
  last(lastMs: number, nowMs: number): UsageSince {
    const askedMs = Math.max(nowMs - lastMs, this.knownFromMs(nowMs));
    const buckets = [...this.#closed.filter(({ untilMs }) => untilMs > nowMs - lastMs), this.#open];
    return { fromMs: Math.min(askedMs, buckets[0]!.fromMs), tables: merged(buckets.map(({ tables }) => tables)) };
  }
}

function spanMsAt(ageMs: number): number {
  if (ageMs < 2 * MINUTE_MS) return BUCKET_MS;
  if (ageMs < 20 * MINUTE_MS) return MINUTE_MS;
  return ageMs < 3 * HOUR_MS ? 10 * MINUTE_MS : HOUR_MS;
}

function merged(all: readonly UsageTables[]): UsageTables {
  const sum = (table: UsageTable): Usage[] => {
    const rows = all.flatMap((tables) => tables[table]);
    return summedUsage(rows, table, ROWS_MAX[table]);
  };
  return { details: sum("details"), clients: sum("clients"), methods: sum("methods"), prefixes: sum("prefixes") };
}
