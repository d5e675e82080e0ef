/**
 * Keeps a command from using the memory that a member in the same container needs. V8 paces its collections as if the
 * whole limit were its own, and Kubernetes kills every process of a container that exceeds it.
 *
 *     free memory is tight     garbage is collected early
 *     it is nearly used up     the command exits, or stops as after Ctrl-C if it has begun to write
 *
 * Only `require` takes an estimate. Otherwise a command is stopped only if it does not fit. Without such a member the
 * watch does nothing.
 */
import { nullOnError } from "@quorate/platform";
import type { MemoryReading } from "@quorate/server/memory-gauge";

export interface WatchedProcess {
  sharesLimitWithMember(): boolean;
  /** Never rejects. */
  readMemory(): Promise<MemoryReading>;
  residentBytes(): number;
  /** The size of all objects and buffers, including garbage. */
  heapBytes(): number;
  collectGarbage(): void;
  monotonicMs(): number;
  /** Resolves after the delay, which does not keep the process alive. */
  sleep(delayMs: number): Promise<void>;
  printError(text: string): void;
  exitWithError(): void;
}

const MIB = 1024 * 1024;
/** A small command has ended by then, and so pays nothing for the watch. */
const START_MS = 50;
const MEASURE_MS = 25;
const CHECK_MS = 5;
const TOLERANCE_BYTES = 4 * MIB;
/** V8 lets this much garbage pile up, in objects and buffers. */
const TIGHT_BYTES = 192 * MIB;
const GARBAGE_BYTES_MIN = 6 * MIB;
/** What a command leaves free. Its writes may use half of that, so that a plan which has fitted is also applied. */
const RESERVE_BYTES = 16 * MIB;
/** A command that has grown by less is not the cause of a shortage, and may be needed to find it. */
const HARMLESS_BYTES = 8 * MIB;

const ADVICE =
  "Run the command outside the member's container, with --endpoints and a client certificate, " +
  "or for fewer keys at a time, or raise the container's memory limit.";

export class MemoryWatch {
  readonly #process: WatchedProcess;
  readonly #advice: string;
  #isShared: boolean | undefined;
  #isStarted = false;
  /** True once the watch has stopped the command, or was ended. */
  #isOver = false;
  #stopWriting: (() => void) | null = null;
  /** The last measurement, with the size that this process had then. */
  #measured: { readonly freeBytes: number; readonly limitBytes: number; readonly residentBytes: number } | null = null;
  #initialBytes = 0;
  #liveBytes = 0;
  #checkedAtMs = -Infinity;

  /** `advice` is printed with a shortage. Default: that for a command which can run on another machine. */
  constructor(watched: WatchedProcess, advice: string = ADVICE) {
    this.#process = watched;
    this.#advice = advice;
  }

  /** True if `run` was called, and a member runs under the same memory limit. The command should then save memory. */
  get isActive(): boolean {
    return this.#isStarted && this.sharesLimit();
  }

  /** True if a member runs under the same memory limit. */
  sharesLimit(): boolean {
    this.#isShared ??= this.#process.sharesLimitWithMember();
    return this.#isShared;
  }

  /** Watches until the process exits. Never rejects. */
  async run(): Promise<void> {
    this.#isStarted = true;
    await this.#process.sleep(START_MS);

    while (this.sharesLimit() && !this.#isOver) {
      await this.measure();
      await this.#process.sleep(MEASURE_MS);
    }
  }

  /** `run` calls this. A command that blocks the event loop from its start must await it first. Never rejects. */
  async measure(): Promise<void> {
    if (!this.sharesLimit()) return;

    const residentBytes = this.#process.residentBytes();
    this.#initialBytes ||= residentBytes;
    const { freeBytes, limitBytes } = await this.#process.readMemory();

    // A measurement may take several turns, and may or may not include what the process has allocated in those.
    const isExact = this.#process.residentBytes() - residentBytes <= TOLERANCE_BYTES;
    if (isExact || this.#measured === null)
      this.#measured = freeBytes === null ? null : { freeBytes, limitBytes, residentBytes };

    this.check();
  }

  /** A loop that blocks the event loop must call this, which is cheap enough for each key. It may exit the process. */
  check(): void {
    if (this.#measured === null || this.#isOver) return;

    const nowMs = this.#process.monotonicMs();
    if (nowMs - this.#checkedAtMs < CHECK_MS) return;
    this.#checkedAtMs = nowMs;

    const residentBytes = this.#process.residentBytes();
    const freeBytes = this.#measured.freeBytes - Math.max(0, residentBytes - this.#measured.residentBytes);
    const reserveBytes = this.#stopWriting === null ? RESERVE_BYTES : RESERVE_BYTES / 2;
    const isHarmless = residentBytes - this.#initialBytes < HARMLESS_BYTES;

    if (freeBytes < reserveBytes && !isHarmless) this.#stopCommand(freeBytes, this.#measured.limitBytes);
    else if (freeBytes < TIGHT_BYTES) this.limitGarbage();
  }

  /**
   * Exits the process unless it can still allocate `sizeBytes`. A command that cannot stop halfway calls this before it
   * writes, instead of `run`. Never rejects.
   */
  async require(sizeBytes: number): Promise<void> {
    if (sizeBytes < HARMLESS_BYTES) return;

    await this.measure();
    if (this.#measured === null || this.#isOver) return;

    const { freeBytes, limitBytes } = this.#measured;
    if (freeBytes - sizeBytes < RESERVE_BYTES) this.#stopCommand(freeBytes, limitBytes);
  }

  /** From now on, a shortage calls `stop` instead of exiting, so that the command can say how far it has got. */
  beginWrites(stop: () => void): void {
    this.#stopWriting = stop;
  }

  /** Collects garbage once more, and ends the watch. Call before steps that must not be interrupted. */
  end(): void {
    this.#isOver = true;
    if (this.isActive) this.#process.collectGarbage();
  }

  /** Calls `limitGarbage` until `work` has settled, and settles as that does. */
  async limitGarbageDuring<Result>(work: Promise<Result>): Promise<Result> {
    let isPending = true;
    const settle = (): void => {
      isPending = false;
    };
    const settled = work.then(settle, settle);

    while (isPending) {
      this.limitGarbage();
      await Promise.race([settled, this.#process.sleep(CHECK_MS)]);
    }
    return work;
  }

  /** Collects garbage if much has piled up. A command that must not be stopped any more calls this instead of `check`. */
  limitGarbage(): void {
    const heapBytes = this.#process.heapBytes();
    this.#liveBytes = Math.min(this.#liveBytes || heapBytes, heapBytes);

    // A collection takes time in proportion to what is live.
    const allowedBytes = Math.max(GARBAGE_BYTES_MIN, this.#liveBytes / 4);
    if (heapBytes - this.#liveBytes < allowedBytes) return;

    this.#process.collectGarbage();
    this.#liveBytes = this.#process.heapBytes();
  }

  #stopCommand(freeBytes: number, limitBytes: number): void {
    this.#isOver = true;

    const left = `${mibText(Math.max(0, freeBytes))} of ${mibText(limitBytes)} are left`;
    const outcome = this.#stopWriting === null ? "nothing was changed" : "nothing more is written";
    const text = `Error: not enough memory beside the member (${left}), so ${outcome}\n${this.#advice}\n`;

    // An exception could be taken for a failure of the work that it interrupts, such as a corrupt backup.
    nullOnError(() => this.#process.printError(text));
    if (this.#stopWriting === null) this.#process.exitWithError();
    else this.#stopWriting();
  }
}

function mibText(bytes: number): string {
  return `${Math.round(bytes / MIB)} MiB`;
}
