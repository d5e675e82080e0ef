/**
 * Writes the queued audit lines to their output, one batch at a time and never on the event loop:
 *
 *   first line ── 50 ms, or a full buffer ─▶ same file still at the path? ─▶ write ─▶ idle
 *                                                   │ no                      │ error
 *                                                   └─▶ reopen ◀── 500 ms ── keep the lines, close
 *
 * Guarantees, which audit-writer.test.ts checks: lines are written in order, and none twice. A line that was only partly
 * written is written again in full.
 */
import { type Batch, LineQueue } from "@quorate/member/audit";
import { type Clock, sleep, type Timer, type Timers } from "@quorate/platform";
import type { AuditOutput } from "./outputs.ts";

export interface AuditWriterDeps {
  /** Opens the output. Rejects with the system error. */
  readonly open: () => Promise<AuditOutput>;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly timers: Timers;
}

/** How long a line waits for others to share its write. A crash loses the lines of this time. */
export const BATCH_MS = 50;
export const RETRY_MS = 500;
/** An output that makes no progress for this long counts as failing. */
export const STALL_MS = 3000;
/**
 * How long lines wait while the file is renamed and nothing is at its path. logrotate creates the new file itself, and
 * reports an error if one is there already.
 */
export const RENAME_GRACE_MS = 50;
/** How often the path is checked for a rotation while at least {@link BUSY_BYTES} are waiting for each write. */
export const BUSY_CHECK_MS = 200;
const BUSY_BYTES = 256 * 1024;
const LINE_FEED = 0x0a;

export class AuditWriter {
  readonly queue: LineQueue = new LineQueue((isBatchFull) => this.#schedule(isBatchFull ? 0 : BATCH_MS));
  /** The number of failed attempts to open or write the output. */
  errorCount = 0;
  readonly #deps: AuditWriterDeps;
  #output: AuditOutput | null;
  /** The batches that were taken from the queue. The first one is written up to `#offset`. */
  #batches: Batch[] = [];
  #offset = 0;
  /** The last error, until a write succeeds. */
  #error: Error | null;
  /** The running attempt to write, and when it last made progress. */
  #running: Promise<void> | null = null;
  #progressMs = 0;
  #timer: Timer | null = null;
  #checkedMs = Number.NEGATIVE_INFINITY;
  #mustReopen = false;
  #isClosed = false;

  /** `first` is the result of the first attempt to open the output. */
  constructor(first: AuditOutput | Error, deps: AuditWriterDeps) {
    this.#deps = deps;
    this.#output = first instanceof Error ? null : first;
    this.#error = first instanceof Error ? first : null;
  }

  /** Why lines are not being written, or null if they are. */
  get problem(): string | null {
    if (this.#error !== null) return this.#error.message;
    const isStalled = this.#running !== null && this.#deps.clock.monotonicMs() - this.#progressMs >= STALL_MS;
    return isStalled ? `a write has made no progress for more than ${STALL_MS / 1000} s` : null;
  }

  /** Opens the path again at once if the file was renamed, even if there is nothing to write. */
  reopen(): void {
    this.#mustReopen = true;
    this.#schedule(0);
  }

  /** Writes the queued lines, waiting at most `limitMs`, and closes. Resolves with the number of unwritten lines. */
  async close(limitMs: number): Promise<number> {
    this.#isClosed = true;
    this.#timer?.cancel();
    const finish = async (): Promise<void> => {
      await this.#running;
      await this.#start();
      await this.#closeOutput();
    };
    await new Promise<void>((resolve) => {
      const timer = this.#deps.timers.after(limitMs, resolve);
      void finish().then(() => {
        timer.cancel();
        resolve();
      });
    });
    return this.#unwritten().reduce((count, bytes) => count + lineCountOf(bytes), 0);
  }

  /** Writes the queued lines synchronously, unless a write is in progress. Call it only as the process exits. */
  writeAtExit(): void {
    if (this.#running !== null) return;
    try {
      for (const bytes of this.#unwritten()) this.#output?.writeAtExit(bytes, 0, bytes.length);
    } catch {
      // The process is exiting, so nothing can retry or report the write.
    }
  }

  #unwritten(): Buffer[] {
    this.#batches.push(...this.queue.take());
    return this.#batches.map(({ bytes, length }, i) => bytes.subarray(i === 0 ? this.#offset : 0, length));
  }

  #schedule(delayMs: number): void {
    if (this.#running !== null || this.#isClosed) return;
    if (this.#timer !== null && (delayMs > 0 || this.#error !== null)) return;
    this.#timer?.cancel();
    this.#timer = this.#deps.timers.after(delayMs, () => {
      this.#timer = null;
      void this.#start();
    });
  }

  #start(): Promise<void> {
    this.#progressMs = this.#deps.clock.monotonicMs();
    this.#running = this.#attempt().then(() => {
      this.#running = null;
      if (this.#error !== null) this.#schedule(RETRY_MS);
      else if (this.#mustReopen || this.queue.hasFullBatch) this.#schedule(0);
      else if (this.queue.backlogBytes > 0) this.#schedule(BATCH_MS);
    });
    return this.#running;
  }

  async #attempt(): Promise<void> {
    try {
      const isBusy = this.queue.backlogBytes >= BUSY_BYTES && !this.#isClosed && !this.#mustReopen;
      const skipsCheck = isBusy && this.#deps.clock.monotonicMs() - this.#checkedMs < BUSY_CHECK_MS;
      if (this.#output !== null && !skipsCheck && (await this.#isRotated(this.#output))) await this.#closeOutput();
      this.#output ??= await this.#deps.open();
      // After an error the same lines are tried again. Taking more would start a buffer for each attempt.
      if (this.#batches.length > 0) await this.#writeBatches(this.#output);
      this.#batches.push(...this.queue.take());
      await this.#writeBatches(this.#output);
      this.#error = null;
    } catch (error) {
      this.#error = error as Error;
      this.errorCount++;
      await this.#retractCutLine();
      await this.#closeOutput();
    }
  }

  async #isRotated(output: AuditOutput): Promise<boolean> {
    const isAsked = this.#mustReopen;
    this.#mustReopen = false;
    const placement = await output.placement();
    this.#checkedMs = this.#deps.clock.monotonicMs();
    if (placement === "renamed" && !isAsked) await sleep(this.#deps.timers, RENAME_GRACE_MS);
    return placement !== "in place";
  }

  async #writeBatches(output: AuditOutput): Promise<void> {
    for (let batch = this.#batches[0]; batch !== undefined; batch = this.#batches[0]) {
      while (this.#offset < batch.length) {
        const writtenBytes = await output.write(batch.bytes, this.#offset, batch.length);
        this.#offset += writtenBytes;
        this.#progressMs = this.#deps.clock.monotonicMs();
      }
      this.#batches.shift();
      this.#offset = 0;
      this.queue.release(batch);
    }
  }

  async #retractCutLine(): Promise<void> {
    if (this.#offset === 0) return;
    const lineStart = this.#batches[0]!.bytes.lastIndexOf(LINE_FEED, this.#offset - 1) + 1;
    const cutBytes = this.#offset - lineStart;
    this.#offset = lineStart;
    // If this fails, the partial line stays, and is terminated when the file is opened again.
    if (cutBytes > 0) await this.#output?.retract(cutBytes).catch(() => {});
  }

  async #closeOutput(): Promise<void> {
    const output = this.#output;
    this.#output = null;
    this.#mustReopen = false;
    await output?.close().catch(() => this.errorCount++);
  }
}

function lineCountOf(bytes: Buffer): number {
  let count = 0;
  for (let at = bytes.indexOf(LINE_FEED); at >= 0; at = bytes.indexOf(LINE_FEED, at + 1)) count++;
  return count;
}
