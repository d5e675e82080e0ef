/**
 * Summarizes deletions for display. 10,000 keys may have been deleted by one request or by 10,000, and either case
 * should take one line. Requests are grouped into a run while the same caller deletes the same number of keys per
 * request without a pause. So a single request that deleted a whole prefix is listed separately from that caller's
 * routine deletions.
 */
import type { Stamp } from "@quorate/api/messages";

export interface DeletionRun {
  readonly firstRevision: number;
  lastRevision: number;
  /** The revision metadata (time, user, address) of the first delete request in this group of requests. */
  readonly stamp: Stamp | undefined;
  /** The time of the last delete request in this group of requests; 0 if it is unknown. */
  lastTimeMs: number;
  keyCount: number;
  readonly firstKey: Uint8Array;
}

const PAUSE_MS = 60_000;
/**
 * If the times of delete requests are unknown, a gap of more than this many revisions counts as a pause, which starts a
 * new group of requests.
 */
const PAUSE_REVISIONS = 100;
/**
 * The maximum number of runs (groups of similar delete requests). At this limit, the half with the fewest keys is
 * dropped. The dropped keys still count in the total.
 */
const RUNS_MAX = 10_000;

export class Deletions {
  /** The total number of deletions. A key that was deleted twice counts twice. */
  keyCount = 0;
  #runs: DeletionRun[] = [];
  /**
   * The latest run (group of similar delete requests) for each combination of caller and number of keys per request.
   */
  readonly #latest = new Map<string, DeletionRun>();
  /** The delete request whose keys are currently being added. */
  #request: DeletionRun | null = null;

  /**
   * Records one deleted key. Calls must come in ascending order of revision. `key` is not referenced after the call
   * returns.
   */
  add(key: Uint8Array, revision: number, stamp: Stamp | undefined): void {
    if (this.#request?.firstRevision !== revision) this.#endRequest();
    this.#request ??= {
      firstRevision: revision,
      lastRevision: revision,
      stamp,
      lastTimeMs: stamp?.timeMs ?? 0,
      keyCount: 0,
      firstKey: Buffer.from(key),
    };
    this.#request.keyCount++;
    this.keyCount++;
  }

  /**
   * Returns the `count` runs (groups of similar delete requests) with the most keys, ordered by first revision. Call
   * after the last `add`.
   */
  largest(count: number = RUNS_MAX): DeletionRun[] {
    this.#endRequest();
    return largestOf(this.#runs, count);
  }

  #endRequest(): void {
    const request = this.#request;
    if (request === null) return;
    this.#request = null;
    const { stamp, keyCount } = request;
    const kind = JSON.stringify([stamp?.user, stamp?.address, stamp?.request, keyCount]);
    const run = this.#latest.get(kind);
    if (run !== undefined && !hasPaused(run, request)) {
      run.lastRevision = request.lastRevision;
      run.lastTimeMs = request.lastTimeMs;
      run.keyCount += keyCount;
      return;
    }
    if (this.#runs.length === RUNS_MAX) {
      this.#runs = largestOf(this.#runs, RUNS_MAX / 2);
      this.#latest.clear();
    }
    this.#runs.push(request);
    this.#latest.set(kind, request);
  }
}

function hasPaused(run: DeletionRun, next: DeletionRun): boolean {
  if (run.lastTimeMs > 0 && next.lastTimeMs > 0) return next.lastTimeMs - run.lastTimeMs > PAUSE_MS;
  return next.firstRevision - run.lastRevision > PAUSE_REVISIONS;
}

function largestOf(runs: readonly DeletionRun[], count: number): DeletionRun[] {
  const largest = runs.toSorted((a, b) => b.keyCount - a.keyCount || b.firstRevision - a.firstRevision).slice(0, count);
  return largest.sort((a, b) => a.firstRevision - b.firstRevision);
}
