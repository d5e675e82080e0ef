/**
 * Answers a flood of refused requests late. A client that keeps thousands in flight sends the next one as soon as it
 * hears of a refusal, and the member would spend the other users' time on refusing. The more refusals a user has had
 * recently, the longer the span over which the next are spread:
 *
 *     200 a second or fewer   at once
 *     400 a second            within 0.1 s
 *     4,000 a second          within 1 s, the longest; and always within the time that the call may wait
 */
import type { Clock, Timer, Timers } from "@quorate/platform";
import type { ServerCall } from "@quorate/rpc";
import { waitLimitMs } from "../interceptors/overload.ts";

export interface Refusal {
  readonly code: number;
  readonly message: string;
}

const SPAN_MS_PER_RECENT_REFUSAL = 0.25;
const SPAN_MS_MAX = 1000;
/** The refusals of one slot share a timer and a write, and the requests that follow them a batch (bench/limits.ts). */
const SLOT_MS = 50;
/** Beyond this many waiting calls, which may have been canceled long ago, refusals are sent at once. */
const WAITING_MAX = 16_384;

interface Slot {
  readonly timer: Timer;
  readonly waiting: { readonly call: ServerCall; readonly refusal: Refusal }[];
}

export class LateRefusals {
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #flush: () => void;
  /** The slots by their time, in units of SLOT_MS. */
  readonly #slots = new Map<number, Slot>();
  #waitingCount = 0;
  #turn = 0;
  #isStopped = false;

  constructor({ clock, timers }: { readonly clock: Clock; readonly timers: Timers }, flush: () => void) {
    this.#clock = clock;
    this.#timers = timers;
    this.#flush = flush;
  }

  /** Fails the call, now or later. `recentPerSecond` is the rate at which its user is being refused. */
  refuse(call: ServerCall, refusal: Refusal, recentPerSecond: number): void {
    const nowMs = this.#clock.monotonicMs();
    const spanMs = Math.min(recentPerSecond * SPAN_MS_PER_RECENT_REFUSAL, SPAN_MS_MAX, waitLimitMs(call, nowMs));
    if (spanMs <= SLOT_MS || this.#waitingCount >= WAITING_MAX || this.#isStopped) return send(call, refusal);

    const due = Math.floor(nowMs / SLOT_MS) + 1 + (this.#turn++ % Math.floor(spanMs / SLOT_MS));
    const slot = this.#slots.get(due) ?? this.#open(due, nowMs);
    slot.waiting.push({ call, refusal });
    this.#waitingCount++;
  }

  /** Sends all waiting refusals. */
  stop(): void {
    this.#isStopped = true;
    for (const due of this.#slots.keys()) this.#release(due);
  }

  #open(due: number, nowMs: number): Slot {
    const slot = { timer: this.#timers.after(due * SLOT_MS - nowMs, () => this.#release(due)), waiting: [] };
    this.#slots.set(due, slot);
    return slot;
  }

  #release(due: number): void {
    const { timer, waiting } = this.#slots.get(due)!;
    timer.cancel();
    this.#slots.delete(due);
    this.#waitingCount -= waiting.length;

    for (const { call, refusal } of waiting) send(call, refusal);
    this.#flush();
  }
}

function send(call: ServerCall, { code, message }: Refusal): void {
  if (call.isOpen) call.fail(code, message);
}
