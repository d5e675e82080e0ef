/**
 * Watches the deadlines of all calls of a server or client with a single timer. Time is a wheel of slots of 8 ms. Each slot
 * is a doubly linked list through the calls themselves, so that adding and removing a call changes only a few fields: nearly
 * every call ends before its deadline. The timer fires for the next slot that is not empty.
 *
 *   slot of tick t = t & 1023:   … │ 41 │ 42 ─▶ call ⇄ call ⇄ call │ 43 │ …      1024 × 8 ms = 8 s around
 *
 * A deadline that is further away than the wheel reaches stays in its slot until the right round. Calls whose deadline has
 * passed are moved to a list of their own, and only so many of them are ended in a turn, because a client may give any number
 * of calls the same deadline.
 *
 * Invariants: a call is in at most one list; a call never expires before its deadline, and at most a slot plus the
 * timer's delay after it.
 */
import type { Clock, Timer, Timers } from "@quorate/platform";

/** The fields of a call that this file uses. `deadlineSlot` is -1 while the call is in no list. */
export interface Timed {
  deadlineMs: number;
  deadlineSlot: number;
  deadlineBefore: Timed | null;
  deadlineAfter: Timed | null;
  deadlinePassed(): void;
}

const SLOT_MS = 8;
const SLOT_COUNT = 1024;
/** The list of calls whose deadline has passed and that were not told yet. */
const DUE_SLOT: number = SLOT_COUNT;
/** The most calls told in one turn. What each costs depends on its service, so the time is limited as well. */
const EXPIRIES_PER_TURN = 1000;
const EXPIRIES_PER_CLOCK_CHECK = 50;
const EXPIRY_MS_PER_TURN = 10;

export class Deadlines {
  /** How many calls are being watched. */
  count = 0;
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #slots: (Timed | null)[] = new Array<Timed | null>(SLOT_COUNT + 1).fill(null);
  #timer: Timer | null = null;
  #timerTick = 0;
  /** All slots up to this tick were looked at. */
  #doneTick: number;
  #isExpiring = false;

  constructor(clock: Clock, timers: Timers) {
    this.#clock = clock;
    this.#timers = timers;
    this.#doneTick = Math.floor(clock.monotonicMs() / SLOT_MS);
  }

  /** Starts watching `call`, whose `deadlineMs` must be finite. */
  add(call: Timed): void {
    const tick = Math.max(Math.ceil(call.deadlineMs / SLOT_MS), this.#doneTick + 1);
    this.#put(call, tick % SLOT_COUNT);
    if (this.#timer === null || tick < this.#timerTick) this.#arm(tick);
  }

  #put(call: Timed, slot: number): void {
    const first = this.#slots[slot] ?? null;
    call.deadlineSlot = slot;
    call.deadlineBefore = null;
    call.deadlineAfter = first;
    if (first !== null) first.deadlineBefore = call;
    this.#slots[slot] = call;
    this.count++;
  }

  /** Stops watching `call`, if it is watched. */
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

  /** Cancels the timer. Calls that are still watched will not be told. */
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
    // After a long pause every slot is looked at once, not once for each missed round.
    let tick = Math.max(this.#doneTick + 1, nowTick - SLOT_COUNT + 1);
    this.#doneTick = Math.max(this.#doneTick, nowTick);
    for (; tick <= nowTick; tick++) this.#collect(tick % SLOT_COUNT, nowMs);
    if (!this.#isExpiring) {
      this.#isExpiring = true;
      this.#expireDue();
    }
    if (this.count > 0 && this.#timer === null) this.#armNext();
  };

  /** Moves the calls of a slot whose deadline has passed to the list of such calls. */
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

  /** Tells calls one by one, always the first in the list, since a call that is told may remove others from it. */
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
