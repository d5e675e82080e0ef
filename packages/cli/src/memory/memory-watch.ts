/**
 * Keeps a command from taking the memory that a member beside it needs. V8 paces its collections as if all memory were
 * its own, and Kubernetes kills every process of a container that exceeds its limit (memory.oom.group).
 *
 * Every command has this watch, and none needs to know of it. As the free memory falls:
 *
 *     it is tight            garbage is collected early
 *     it is nearly used up   the command exits, or stops as after Ctrl-C if it has called `beginWrites`
 *     it is all but gone     the kernel refuses a command that is not small any more, and Node aborts it
 *
 * The last step needs no check to come in time, so it also holds for a single large allocation. It is taken only in a
 * container. Elsewhere the kernel kills one process at a time, and a command that has grown offers itself first.
 */
import { type CollectedHeap, GarbageLimit } from "@quorate/host/system/garbage-limit";
import type { MemoryReading } from "@quorate/host/system/memory-gauge";

export interface WatchedProcess extends CollectedHeap {
  isBesideMember(): boolean;
  /** Reads the limits that this process shares with others. */
  readMemory(): MemoryReading;
  residentBytes(): number;
  /** Has the kernel refuse the process more than `sizeBytes` beyond what it has now. */
  limitGrowth(sizeBytes: number): void;
  /** Has the kernel kill this process before any other. */
  volunteerForKill(): void;
  monotonicMs(): number;
  /** The delay does not keep the process alive. */
  after(delayMs: number, run: () => void): void;
  /** Never throws. */
  printError(text: string): void;
  exitWithError(): void;
}

const MIB = 1024 * 1024;
/** V8 lets this much garbage pile up, in objects and buffers. */
const TIGHT_BYTES = 192 * MIB;
/** What a command leaves free. Its writes may use half of that, so that a plan which has fitted is also applied. */
const RESERVE_BYTES = 16 * MIB;
/** What the kernel makes it leave free. */
const LAST_RESERVE_BYTES = 4 * MIB;
/** A command of at most this size is not the cause of a shortage, and may be needed to end it, as `space free` is. */
const SMALL_BYTES = 32 * MIB;
/** A smaller need is within the reserve. */
const NOTABLE_NEED_BYTES = 8 * MIB;

/** The least time between two checks, which is also their interval while the command grows. */
const CHECK_MS = 5;
const IDLE_CHECK_MS = 25;
/** The interval while the command is small and has no container, which few commands outlast. */
const RARE_CHECK_MS = 250;
/** The gauge is read again before the spare memory could be gone at this rate. */
const GROWTH_BYTES_PER_MS = 2 * MIB;
const READING_MS_MAX = 1000;

const ADVICE =
  "Run the command outside the member's container or machine, with --endpoints and a client certificate, " +
  "or for fewer keys at a time, or give it more memory.";

type Phase =
  | { readonly kind: "stoppable" }
  | { readonly kind: "writing"; readonly stop: () => void }
  | { readonly kind: "finishing" };

interface LastReading {
  readonly freeBytes: number;
  readonly limitBytes: number;
  /** The size of this process at that moment. */
  readonly residentBytes: number;
  readonly validUntilMs: number;
}

export class MemoryWatch {
  /** Printed after a shortage. */
  advice: string = ADVICE;

  readonly #process: WatchedProcess;
  readonly #garbage: GarbageLimit;
  #neighbor: "not-looked-for" | "member" | "none" = "not-looked-for";
  #isInContainer = false;
  /** What a shortage does. */
  #phase: Phase = { kind: "stoppable" };
  #reading: LastReading | null = null;
  #checkedAtMs = Number.NEGATIVE_INFINITY;

  constructor(watched: WatchedProcess) {
    this.#process = watched;
    this.#garbage = new GarbageLimit(watched);
  }

  /** True in the container of a member, where a command should prefer less memory to more speed. */
  get isInMemberContainer(): boolean {
    return this.#isInContainer && this.#neighbor === "member";
  }

  /** Watches until the process exits. */
  start(): void {
    this.#isInContainer = this.#process.readMemory().limitedBy === "container";
    this.#tick(0);
  }

  /** Does what the free memory calls for, which may be to exit the process. `checkMemory` leads here. */
  check(): void {
    const nowMs = this.#process.monotonicMs();
    if (this.#neighbor === "none" || nowMs - this.#checkedAtMs < CHECK_MS) return;
    this.#checkedAtMs = nowMs;

    const residentBytes = this.#process.residentBytes();
    const isSmall = residentBytes <= SMALL_BYTES;
    if (isSmall && !this.#isInContainer) return;
    if (!this.#isBesideMember()) return;
    if (!isSmall) this.#process.volunteerForKill();

    const freeBytes = this.#freeBytes(residentBytes, nowMs);
    if (freeBytes < TIGHT_BYTES) this.#garbage.check();

    const reserveBytes = this.#phase.kind === "writing" ? RESERVE_BYTES / 2 : RESERVE_BYTES;
    if (freeBytes < reserveBytes && !isSmall) this.#stop(freeBytes, "the command stops");
  }

  /** Exits the process unless `sizeBytes` more would fit. For work that cannot be stopped once it is requested. */
  require(sizeBytes: number): void {
    if (sizeBytes < NOTABLE_NEED_BYTES || !this.isInMemberContainer) return;

    const freeBytes = this.#freeBytes(this.#process.residentBytes(), this.#process.monotonicMs());
    if (freeBytes - sizeBytes < RESERVE_BYTES) this.#stop(freeBytes, "nothing was changed");
  }

  /** From now on, a shortage calls `stop` instead of exiting, so that the command can say how far it has got. */
  beginWrites(stop: () => void): void {
    this.#phase = { kind: "writing", stop };
  }

  /** From now on, only the kernel stops the command. Call before steps that should not be interrupted. */
  beginLastSteps(): void {
    this.#phase = { kind: "finishing" };
    if (this.isInMemberContainer) this.#garbage.collect();
  }

  #tick(earlierBytes: number): void {
    this.check();
    if (this.#neighbor === "none") return;

    const residentBytes = this.#process.residentBytes();
    const watchedMs = residentBytes > earlierBytes ? CHECK_MS : IDLE_CHECK_MS;
    this.#process.after(this.#neighbor === "member" ? watchedMs : RARE_CHECK_MS, () => this.#tick(residentBytes));
  }

  /** The search takes milliseconds on a machine with many processes. */
  #isBesideMember(): boolean {
    if (this.#neighbor === "not-looked-for") this.#neighbor = this.#process.isBesideMember() ? "member" : "none";
    return this.#neighbor === "member";
  }

  /** Returns the last reading, less what this process has taken since. Infinity if the gauge could never look. */
  #freeBytes(residentBytes: number, nowMs: number): number {
    if (this.#reading === null || nowMs >= this.#reading.validUntilMs) this.#readGauge(residentBytes, nowMs);
    if (this.#reading === null) return Number.POSITIVE_INFINITY;

    return this.#reading.freeBytes - Math.max(0, residentBytes - this.#reading.residentBytes);
  }

  #readGauge(residentBytes: number, nowMs: number): void {
    const { freeBytes, limitBytes } = this.#process.readMemory();
    if (freeBytes === null) return;

    const validMs = Math.min((freeBytes - RESERVE_BYTES) / GROWTH_BYTES_PER_MS, READING_MS_MAX);
    this.#reading = { freeBytes, limitBytes, residentBytes, validUntilMs: nowMs + validMs };
    if (!this.#isInContainer) return;

    // V8 maps more than it fills, and would abort a small command that needs nothing.
    const leastGrowthBytes = residentBytes <= SMALL_BYTES ? RESERVE_BYTES : 0;
    this.#process.limitGrowth(Math.max(leastGrowthBytes, freeBytes - LAST_RESERVE_BYTES));
  }

  /** This throws nothing, because an exception could be taken for a failure of the work, such as a corrupt backup. */
  #stop(freeBytes: number, outcome: string): void {
    const phase = this.#phase;
    if (phase.kind === "finishing") return;
    this.#phase = { kind: "finishing" };

    const left = `${mibText(Math.max(0, freeBytes))} of ${mibText(this.#reading!.limitBytes)} are left`;
    this.#process.printError(`Error: not enough memory beside the member (${left}), so ${outcome}\n${this.advice}\n`);

    if (phase.kind === "writing") phase.stop();
    else this.#process.exitWithError();
  }
}

function mibText(bytes: number): string {
  return `${Math.round(bytes / MIB)} MiB`;
}
