/** What a client saw during one measurement, and the figures that follow from it. All times are Unix times. */

/** A request that takes longer is bad, even if it succeeds. */
const SLOW_MS = 1000;

export interface History {
  /** "go" and "ours" have all endpoints. "go@m1" and "no-retry@m1" have only that member's. */
  readonly name: string;
  readonly requests: readonly RequestRecord[];
  readonly watches: readonly WatchRecord[];
  readonly leases: readonly LeaseRecord[];
}

export interface RequestRecord {
  readonly sentMs: number;
  readonly endedMs: number;
  /** Absent for a read. No key is put twice. */
  readonly putKey?: string | undefined;
  readonly error?: string | undefined;
}

export interface WatchRecord {
  readonly prefix: string;
  /** When each key's event arrived. */
  readonly receivedMs: Readonly<Record<string, number>>;
  /** How often the client closed the watch, so that the application had to reopen it. */
  readonly closeCount: number;
}

export interface LeaseRecord {
  /** The key that is attached to the lease. */
  readonly key: string;
  /** The number of the stream that renews it. */
  readonly stream: number;
  /** True if the client has told the application that the lease is lost. */
  readonly isGivenUp: boolean;
}

export interface Interval {
  readonly fromMs: number;
  readonly toMs: number;
}

/** The version of each key that the store has in the end. */
export type Versions = ReadonlyMap<string, number>;

export function sentDuring({ requests }: History, { fromMs, toMs }: Interval): RequestRecord[] {
  return requests.filter(({ sentMs }) => sentMs >= fromMs && sentMs < toMs);
}

export function hasFailed({ error }: RequestRecord): boolean {
  return error !== undefined;
}

export function isBad(request: RequestRecord): boolean {
  return hasFailed(request) || request.endedMs - request.sentMs > SLOW_MS;
}

/** Returns NaN if there are no requests. */
export function percentOf(requests: readonly RequestRecord[], counts: (request: RequestRecord) => boolean): number {
  return (100 * requests.filter(counts).length) / requests.length;
}

/** Returns the greatest age, at any moment of the interval, of an acknowledged put that a watch had not yet received. */
export function watchLagMs({ watches }: History, writers: readonly History[], { fromMs, toMs }: Interval): number {
  let worstMs = 0;
  for (const { putKey, endedMs } of writers.flatMap(acknowledgedPuts)) {
    for (const watch of watches.filter(({ prefix }) => putKey!.startsWith(prefix))) {
      const receivedMs = watch.receivedMs[putKey!] ?? Number.POSITIVE_INFINITY;
      if (receivedMs > fromMs) worstMs = Math.max(worstMs, Math.min(receivedMs, toMs) - endedMs);
    }
  }
  return worstMs;
}

/** Counts the lost leases of the stream that has lost the most. An application has one stream, at any member. */
export function leasesLost({ leases }: History, isLost: (lease: LeaseRecord) => boolean): number {
  const byStream = Map.groupBy(leases.filter(isLost), ({ stream }) => stream);
  return Math.max(0, ...Array.from(byStream.values(), ({ length }) => length));
}

export function writesLost(history: History, versions: Versions): number {
  return acknowledgedPuts(history).filter(({ putKey }) => !versions.has(putKey!)).length;
}

export function writesDuplicated({ requests }: History, versions: Versions): number {
  return requests.filter(({ putKey }) => putKey !== undefined && (versions.get(putKey) ?? 0) > 1).length;
}

function acknowledgedPuts({ requests }: History): RequestRecord[] {
  return requests.filter((request) => request.putKey !== undefined && !hasFailed(request));
}
