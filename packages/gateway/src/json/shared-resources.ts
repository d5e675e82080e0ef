/** What all calls of the JSON API of one member share. */

import type { Timers } from "@quorate/platform";
import type { ReadingTurns } from "@quorate/rpc";
import { BodyMemoryLimiter } from "../body-buffers.ts";
import { type GatewayContext, turnsOf } from "../context.ts";

const MIB = 1024 * 1024;

export class SharedResources {
  readonly context: GatewayContext;
  readonly turns: ReadingTurns;
  readonly drainPoller: DrainPoller;
  /** The longest JSON text of one message. Base64 and the names of fields make it longer than the message itself. */
  readonly maxTextBytes: number;
  /** For texts of requests whose end has not arrived. */
  readonly bodyMemory: BodyMemoryLimiter;
  /** What the sources of long answers hold until they are read. */
  readonly responseMemory: MemoryBudget = new MemoryBudget(1024 * MIB);
  /** Calls whose clients have gone, but whose work goes on: {@link ServerCall.holdSlot}. */
  heldSlots = 0;

  constructor(context: GatewayContext) {
    this.context = context;
    this.turns = turnsOf(context);
    this.drainPoller = new DrainPoller(context.timers);
    this.maxTextBytes = 4 * context.maxMessageBytes + MIB;
    this.bodyMemory = new BodyMemoryLimiter(Math.max(512 * MIB, 4 * this.maxTextBytes));
  }
}

/** Counts bytes that are held, up to a limit. */
export class MemoryBudget {
  readonly #limitBytes: number;
  #usedBytes = 0;

  constructor(limitBytes: number) {
    this.#limitBytes = limitBytes;
  }

  /** Counts `bytes` more, or returns false if there is no room for them. What is larger than the limit has room alone. */
  take(bytes: number): boolean {
    if (this.#usedBytes > 0 && this.#usedBytes + bytes > this.#limitBytes) return false;
    this.#usedBytes += bytes;
    return true;
  }

  release(bytes: number): void {
    this.#usedBytes -= bytes;
  }
}

/** A call with bytes in its queue. */
export interface Queued {
  readonly isOpen: boolean;
  readonly queuedBytes: number;
  /** Bytes that were queued when the call began to wait. */
  awaitedBytes: number;
  /** The client has read at least half of them. */
  queueRead(): void;
}

const POLL_MS = 50;

/**
 * Tells calls that their client has read what was queued, also if that was little. An exchange says so only after a queue that was
 * full, but a service may wait with less: watches share a budget (ServerCall.awaitDrain).
 *
 * Most queues are empty in the next turn. The others are looked at again from time to time, all with one timer.
 */
export class DrainPoller {
  readonly #timers: Timers;
  /** Calls that wait since this turn. */
  #new: Queued[] = [];
  /** Calls whose clients had not read by the next turn. */
  #slow: Queued[] = [];
  #isTimed = false;

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /** Calls `call.queueRead` once, unless the call ends before. Must not be called again until then. */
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
