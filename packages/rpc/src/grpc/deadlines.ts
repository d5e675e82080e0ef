/**
 * A timer wheel that tracks the deadlines of all calls of a server or client with a single timer. Each 8 ms slot is an
 * intrusive doubly linked list, so adding and removing a call is cheap; nearly every call completes before its
 * deadline. The timer fires for the next non-empty slot.
 *
 *   slot of tick t = t & 1023:   … │ 41 │ 42 ─▶ call ⇄ call ⇄ call │ 43 │ …      1024 × 8 ms = 8 s around
 *
 * A deadline beyond the wheel's range stays in its slot until the right rotation. Expired calls move to a separate
 * list, and only a limited number are failed per event-loop turn, because a client can give any number of calls the
 * same deadline.
 *
 * Invariant: a call is in at most one list.
 *
 * Guarantees, which deadlines.test.ts checks: a call never expires before its deadline, and at most a slot plus the
 * timer's delay after it.
 */
import { assert, type Clock, type Timer, type Timers } from "@quorate/platform";

/** The fields of a call that the timer wheel uses. `deadlineSlot` is -1 while the call is in no list. */
export interface Timed {
  deadlineMs: number;
  deadlineSlot: number;
  deadlineBefore: Timed | null;
  deadlineAfter: Timed | null;
  deadlinePassed(): void;
}

const SLOT_MS = 8;
const SLOT_COUNT = 1024;
/** The extra slot of the timer wheel that lists the calls that have expired but have not been notified yet. */
const DUE_SLOT: number = SLOT_COUNT;
/**
 * The maximum number of calls that are failed for an expired deadline in one event-loop turn. The time spent per turn
 * is limited too, because the cost of failing a call depends on its service.
 */
const EXPIRIES_PER_TURN = 1000;
const EXPIRIES_PER_CLOCK_CHECK = 50;
const EXPIRY_MS_PER_TURN = 10;

export class Deadlines {
  /** The number of calls being tracked. */
  count = 0;
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #slots: (Timed | null)[] = new Array<Timed | null>(SLOT_COUNT + 1).fill(null);
  #timer: Timer | null = null;
  #timerTick = 0;
  /**
   * The last tick of the timer wheel that has been processed. The slots of all earlier ticks have been processed too.
   */
  #doneTick: number;
  #isExpiring = false;

  constructor(clock: Clock, timers: Timers) {
    this.#clock = clock;
    this.#timers = timers;
    this.#doneTick = Math.floor(clock.monotonicMs() / SLOT_MS);
  }

  /** Starts tracking `call`, whose `deadlineMs` must be finite. */
  add(call: Timed): void {
    const tick = Math.max(Math.ceil(call.deadlineMs / SLOT_MS), this.#doneTick + 1);
    this.#put(call, tick % SLOT_COUNT);
    if (this.#timer === null || tick < this.#timerTick) this.#arm(tick);
  }

  #put(call: Timed, slot: number): void {
    assert(call.deadlineSlot === -1, "a call is in at most one list of the timer wheel");
    const first = this.#slots[slot] ?? null;
    call.deadlineSlot = slot;
    call.deadlineBefore = null;
    call.deadlineAfter = first;
    if (first !== null) first.deadlineBefore = call;
    this.#slots[slot] = call;
    this.count++;
  }

  /** Stops tracking `call`, if it is tracked. */
  remove(call: Timed): void {
    const slot = call.deadlineSlot;
    if (slot < 0) return;
    const before = call.deadlineBefore;
    const after = call.deadlineAfter;
    if (before === null) this.#slots[slot] = after;
    else before.deadlineAfter = after;
    if (after !== null) after.deadlineBefore = before;
    call.deadlineSlot = -1;
    call.deadlineBefore = null;
    call.deadlineAfter = null;
    this.count--;
  }

  /** Cancels the timer. Calls that are still tracked will not be notified. */
  stop(): void {
    if (this.#timer !== null) this.#timer.cancel();
    this.#timer = null;
    this.#isExpiring = false;
  }

  #arm(tick: number): void {
    if (this.#timer !== null) this.#timer.cancel();
    this.#timerTick = tick;
    const delayMs = tick * SLOT_MS - this.#clock.monotonicMs();
    this.#timer = this.#timers.after(Math.max(1, Math.min(delayMs, SLOT_MS * SLOT_COUNT)), this.#fire);
  }

  readonly #fire = (): void => {
    this.#timer = null;
    const nowMs = this.#clock.monotonicMs();
    const nowTick = Math.floor(nowMs / SLOT_MS);
    // After a long process pause, scan each slot of the timer wheel only once, not once per missed rotation.
    let tick = Math.max(this.#doneTick + 1, nowTick - SLOT_COUNT + 1);
    this.#doneTick = Math.max(this.#doneTick, nowTick);
    for (; tick <= nowTick; tick++) this.#collect(tick % SLOT_COUNT, nowMs);
    if (!this.#isExpiring) {
      this.#isExpiring = true;
      this.#expireDue();
    }
    if (this.count > 0 && this.#timer === null) this.#armNext();
  };

  /** Moves the expired calls of one timer wheel slot to the list of calls that are due for notification. */
  #collect(slot: number, nowMs: number): void {
    let call: Timed | null = this.#slots[slot] ?? null;
    while (call !== null) {
      const after: Timed | null = call.deadlineAfter;
      if (call.deadlineMs <= nowMs) {
        this.remove(call);
        this.#put(call, DUE_SLOT);
      }
      call = after;
    }
  }

  /**
   * Notifies the expired calls one at a time. Each step takes the first call from the list of expired calls instead of
   * iterating, because a call's callback may remove other calls from that list.
   */
  readonly #expireDue = (): void => {
    if (!this.#isExpiring) return;
    const untilMs = this.#clock.monotonicMs() + EXPIRY_MS_PER_TURN;
    for (let told = 0; told < EXPIRIES_PER_TURN; told++) {
      if (told % EXPIRIES_PER_CLOCK_CHECK === 0 && this.#clock.monotonicMs() >= untilMs) break;
      const call = this.#slots[DUE_SLOT] ?? null;
      if (call === null) {
        this.#isExpiring = false;
        return;
      }
      this.remove(call);
      call.deadlinePassed();
    }
    this.#timers.nextTurn(this.#expireDue);
  };

  #armNext(): void {
    for (let ahead = 1; ahead <= SLOT_COUNT; ahead++) {
      const tick = this.#doneTick + ahead;
      if (this.#slots[tick % SLOT_COUNT] !== null) {
        this.#arm(tick);
        return;
      }
    }
  }
}
