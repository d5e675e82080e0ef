/**
 * Summarizes deletions for display. The deletion of 10,000 keys should take one line, whether it took one request or
 * 10,000.
 *
 * So similar delete requests are grouped into a "run". The requests of a run come from the same caller, delete the same
 * number of keys each, and follow each other without a pause. A single request that deleted a whole prefix is therefore
 * listed separately from that caller's routine deletions.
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
 * The maximum number of runs (groups of similar delete requests) to keep. At this limit, half of the runs are dropped:
 * those with the fewest keys. Their keys still count in the total.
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
