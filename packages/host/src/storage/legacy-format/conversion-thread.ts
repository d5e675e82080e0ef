/**
 * Runs the storage format conversion in a worker thread, and reports its progress. Converting gigabytes takes minutes,
 * during which the event loop must respond to systemd's watchdog and to Kubernetes probes.
 */
import { type SerializedError, StorageCorruptError } from "@quorate/mvcc";
import type { Log } from "@quorate/platform";
import { startThread } from "../storage-threads.ts";
import type { ConversionMessage, ConversionProgress } from "./conversion.ts";

interface ConversionOptions {
  readonly log: Log;
  /** Called with a status line at the start and every few seconds. */
  readonly onProgress: (text: string) => void;
}

/** The databases were not converted; the message says why, and what to do. */
class ConversionError extends Error {
  readonly kind = "Conversion";
}

const REPORT_MS = 5000;
/**
 * The conversion throughput that is assumed until the real throughput has been measured. One core of a small machine
 * reaches this rate with small records.
 */
const ASSUMED_BYTES_PER_MS = 30_000;
/**
 * The fraction of the total conversion time spent copying the database. Comparing the copy with the original takes the
 * rest.
 */
const COPY_SHARE = 0.7;

/** Runs `convertDirectories` in a worker thread. Rejects with StorageCorruptError or {@link ConversionError}. */
export async function convertInThread(directories: readonly string[], options: ConversionOptions): Promise<void> {
  const reporter = new Reporter(directories, options);
  const problem = await new Promise<SerializedError | null>((resolve) => {
    let outcome: SerializedError | null | undefined;
    // Fsync even with --unsafe-no-fsync, because the conversion removes old files that may have been durable.
    const data = { work: { kind: "conversion", directories }, isSynced: true } as const;
    const thread = startThread("quorate-conversion", data, (death) => resolve(outcome === undefined ? death : outcome));
    thread?.on("message", (message: ConversionMessage) => {
      if (message.kind === "progress") reporter.report(message.progress);
      else outcome = message.problem;
    });
  });
  if (problem === null) return reporter.end();
  if (problem.damage !== undefined) throw new StorageCorruptError(...problem.damage);
  throw new ConversionError(failureMessageOf(directories, problem, reporter.last));
}

function failureMessageOf(
  directories: readonly string[],
  problem: SerializedError,
  last: ConversionProgress | null,
): string {
  const head = `the database in ${directories.join(" and ")} was not converted to this release's format`;
  if (last === null || !["ENOSPC", "EDQUOT"].includes(problem.code)) {
    return `${head}: ${problem.detail}; no data was lost, and the next start tries again`;
  }
  const { totalBytes, doneBytes, writtenBytes, freeBytes } = last;
  const about = doneBytes === 0 ? "" : `about ${megabytes(expectedBytesOf(last))}, and `;
  return (
    `${head}: there is too little space. The new files take ${about}${megabytes(totalBytes)} at most, and ` +
    `${megabytes(freeBytes + writtenBytes)} are free. No data was changed: make room and start again, or go on with the earlier release`
  );
}

class Reporter {
  last: ConversionProgress | null = null;
  readonly #paths: readonly string[];
  readonly #options: ConversionOptions;
  readonly #startMs = performance.now();
  #reportedMs = this.#startMs;

  constructor(paths: readonly string[], options: ConversionOptions) {
    this.#paths = paths;
    this.#options = options;
  }

  report(progress: ConversionProgress): void {
    const isFirst = this.last === null;
    this.last = progress;
    const nowMs = performance.now();
    if (!isFirst && nowMs - this.#reportedMs < REPORT_MS) return;
    this.#reportedMs = nowMs;
    const { log, onProgress } = this.#options;
    const { step, totalBytes, doneBytes, freeBytes } = progress;
    const ofStep = doneBytes / Math.max(totalBytes, 1);
    const share = step === "copy" ? ofStep * COPY_SHARE : COPY_SHARE + ofStep * (1 - COPY_SHARE);
    const leftMs = share === 0 ? totalBytes / ASSUMED_BYTES_PER_MS : ((nowMs - this.#startMs) * (1 - share)) / share;
    const done = `${Math.floor(share * 100)}%`;
    const left = `${Math.ceil(leftMs / 1000)}s`;
    if (isFirst) {
      log.info("converting the database to this release's format, which earlier releases cannot open", {
        paths: this.#paths,
        "space-needed-at-most": megabytes(totalBytes),
        "space-free": megabytes(freeBytes),
        "time-expected": left,
      });
    } else {
      log.info("converting the database", {
        step,
        done,
        "time-left": left,
        "space-expected": megabytes(expectedBytesOf(progress)),
        "space-free": megabytes(freeBytes),
      });
    }
    onProgress(`converting the database to this release's format: ${done} done, about ${left} left`);
  }

  end(): void {
    if (this.last === null) return;
    this.#options.log.info("converted the database", {
      paths: this.#paths,
      "size-before": megabytes(this.last.totalBytes),
      size: megabytes(this.last.writtenBytes),
      took: `${((performance.now() - this.#startMs) / 1000).toFixed(1)}s`,
    });
  }
}

/** Estimates the final size of the new files from the compression ratio so far. */
function expectedBytesOf({ step, totalBytes, doneBytes, writtenBytes }: ConversionProgress): number {
  if (step === "compare") return writtenBytes;
  return doneBytes === 0 ? totalBytes : Math.min(totalBytes, (writtenBytes * totalBytes) / doneBytes);
}

function megabytes(bytes: number): string {
  return Number.isFinite(bytes) ? `${(bytes / 1e6).toFixed(1)} MB` : "unlimited";
}
