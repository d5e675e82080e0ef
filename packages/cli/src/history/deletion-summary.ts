/**
 * Sums deletions up for people. Ten thousand keys may have gone by one request or by ten thousand, and either is one line: requests
 * form a run while one caller deletes the same number of keys with each and does not pause. So the one request that took a whole prefix
 * stands apart from its caller's daily work.
 */
import type { Stamp } from "@quorate/api/messages";

export interface DeletionRun {
  readonly firstRevision: number;
  lastRevision: number;
  /** The stamp of the first request. */
  readonly stamp: Stamp | undefined;
  /** The time of the last request; 0 if it is unknown. */
  lastTimeMs: number;
  keyCount: number;
  readonly firstKey: Uint8Array;
}

const PAUSE_MS = 60_000;
/** Where times are unknown, so many revisions count as a pause. */
const PAUSE_REVISIONS = 100;
/** Beyond so many runs the smaller half is only counted. */
const RUNS_MAX = 10_000;

export class Deletions {
  /** A key that was deleted twice counts twice. */
  keyCount = 0;
  #runs: DeletionRun[] = [];
  /** The latest run of each caller and size. */
  readonly #latest = new Map<string, DeletionRun>();
  /** The request whose keys are being added. */
  #request: DeletionRun | null = null;

  /** Revisions ascend. `key` is borrowed. */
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

  /** The runs with the most keys, in the order in which they began. Call after the last `add`. */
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
