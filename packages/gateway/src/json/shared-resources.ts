/** The memory limits and schedulers that all JSON API calls of one member share. */

import type { Timers } from "@quorate/platform";
import type { ReadScheduler } from "@quorate/rpc";
import { BodyMemoryLimiter } from "../body-buffers.ts";
import { type GatewayContext, turnsOf } from "../context.ts";

const MIB = 1024 * 1024;

function maxTextBytesOf(maxMessageBytes: number): number {
  return 4 * maxMessageBytes + MIB;
}

/** Creates {@link GatewayContext.bodyMemory}, with `limitBytes`, or room for two of the largest bodies if that is more. */
export function bodyMemoryOf(limitBytes: number, maxMessageBytes: number): BodyMemoryLimiter {
  return new BodyMemoryLimiter(Math.max(limitBytes, 2 * maxTextBytesOf(maxMessageBytes)));
}

export class SharedResources {
  readonly context: GatewayContext;
  readonly turns: ReadScheduler;
  readonly drainPoller: DrainPoller;
  /** The maximum size of one message as JSON. Base64 and field names make the JSON larger than the protobuf message. */
  readonly maxTextBytes: number;
  /** Limits the memory of partially received request bodies. */
  readonly bodyMemory: BodyMemoryLimiter;
  /** Limits the memory that large responses hold until their clients have read them. */
  readonly responseMemory: MemoryBudget;
  /**
   * The number of calls that are still running although their clients have disconnected: see
   * {@link ServerCall.holdSlot}.
   */
  heldSlots = 0;

  constructor(context: GatewayContext) {
    this.context = context;
    this.turns = turnsOf(context);
    this.drainPoller = new DrainPoller(context.timers);
    this.maxTextBytes = maxTextBytesOf(context.maxMessageBytes);
    this.bodyMemory = context.bodyMemory;
    this.responseMemory = new MemoryBudget(context.responseMemoryBytes ?? Number.POSITIVE_INFINITY);
  }
}

/** Tracks reserved bytes against a limit. */
export class MemoryBudget {
  readonly #limitBytes: number;
  #usedBytes = 0;

  constructor(limitBytes: number) {
    this.#limitBytes = limitBytes;
  }

  /**
   * Reserves `bytes`, or returns false if that would exceed the limit. A reservation larger than the limit succeeds if
   * it is the only one.
   */
  take(bytes: number): boolean {
    if (this.#usedBytes > 0 && this.#usedBytes + bytes > this.#limitBytes) return false;
    this.#usedBytes += bytes;
    return true;
  }

  release(bytes: number): void {
    this.#usedBytes -= bytes;
  }
}

/** A call with response bytes in its send queue. */
export interface Queued {
  readonly isOpen: boolean;
  readonly queuedBytes: number;
  /** The size of the call's send queue, in bytes, when the call started waiting for the client to read. */
  awaitedBytes: number;
  /** Called when the client has read at least half of `awaitedBytes`. */
  queueRead(): void;
}

const POLL_MS = 50;

/**
 * Notifies a call when its client has read the queued response bytes. The HTTP layer reports that only if the send
 * queue was full. But a service may also wait on a short queue, because all watches share one memory budget
 * (ServerCall.awaitDrain).
 *
 * Most send queues are empty by the next event-loop turn. The remaining queues are polled periodically, with one shared
 * timer.
 */
export class DrainPoller {
  readonly #timers: Timers;
  /** The calls that started waiting for their client to read in this event-loop turn. */
  #new: Queued[] = [];
  /** The calls whose clients had not read the queue by the next event-loop turn. */
  #slow: Queued[] = [];
  #isTimed = false;

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /**
   * Invokes `call.queueRead` once, when the client has read at least half of `call.awaitedBytes`. Does not invoke it if
   * the call closes first. While a call is waiting, it must not be passed to `wait` again.
   */
  wait(call: Queued): void {
    this.#new.push(call);
    if (this.#new.length === 1) this.#timers.nextTurn(this.#pollNew);
  }

  readonly #pollNew = (): void => {
    const calls = this.#new;
    this.#new = [];
    this.#poll(calls);
  };

  readonly #pollSlow = (): void => {
    const calls = this.#slow;
    this.#slow = [];
    this.#isTimed = false;
    this.#poll(calls);
  };

  #poll(calls: readonly Queued[]): void {
    for (const call of calls) {
      if (!call.isOpen) continue;
      if (call.queuedBytes * 2 <= call.awaitedBytes) call.queueRead();
      else this.#slow.push(call);
    }
    if (this.#slow.length === 0 || this.#isTimed) return;
    this.#isTimed = true;
    this.#timers.after(POLL_MS, this.#pollSlow);
  }
}
