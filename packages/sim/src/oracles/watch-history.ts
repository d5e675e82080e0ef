/**
 * The oracle for one watcher, over all the streams on which it is resumed. The watcher must be told exactly the ledger's events that it
 * asked for: all of them, in order, once, and each revision in one response or in fragments that are marked as such.
 */

import { describeOptions, describeRange } from "./kv-formatting.ts";
import { covers, type KeyRange } from "./kv-model.ts";
import {
  describeEvents,
  describeKey,
  isSameEvent,
  isSameKey,
  isSameList,
  type KeyEvent,
  type KeyState,
  type Ledger,
} from "./revision-ledger.ts";
import type { Verdict } from "./verdict.ts";

export interface WatchWish extends KeyRange {
  readonly prevKv?: boolean;
  readonly noPut?: boolean;
  readonly noDelete?: boolean;
  readonly fragment?: boolean;
  readonly progressNotify?: boolean;
}

export interface WatchedEvent extends KeyEvent {
  readonly revision: number;
  readonly previous: KeyState | null;
}

export class WatchHistory {
  readonly wish: WatchWish;
  /** The first revision that the watcher has not been told about. 0 while it waits to hear where "from now on" begins. */
  next: number;
  readonly #name: string;
  readonly #ledger: Ledger;
  readonly #verdict: Verdict;
  #fragments: WatchedEvent[] = [];

  constructor(name: string, wish: WatchWish, startRevision: number, judge: { ledger: Ledger; verdict: Verdict }) {
    this.wish = wish;
    this.next = startRevision;
    this.#name = name;
    this.#ledger = judge.ledger;
    this.#verdict = judge.verdict;
  }

  describe(): string {
    return `${describeRange(this.wish)}${describeOptions(this.wish)} from ${this.next === 0 ? "now" : this.next}`;
  }

  /** A member that is at this revision has created the watcher. Fragments from an earlier stream are dropped. */
  created(revision: number): void {
    if (this.next < 0) throw this.#broken("a negative revision is refused", "is created");
    if (this.next === 0) this.next = revision + 1;
    this.#fragments = [];
  }

  told(events: readonly WatchedEvent[], isFragment: boolean): void {
    if (isFragment && this.wish.fragment !== true) throw this.#broken("fragments come only on request", "gets one");
    this.#fragments.push(...events);
    if (isFragment) return;
    const told = this.#fragments;
    this.#fragments = [];
    const last = told.at(-1)!.revision;
    const due = this.dueUpTo(last);
    if (!isSameList(told, due, (a, b) => a.revision === b.revision && isSameEvent(a, b))) {
      const detail = `is told ${describeEvents(told)} up to revision ${last}, due is ${describeEvents(due)}`;
      throw this.#broken("watchers get every event, in order, once, and each revision whole", detail);
    }
    for (const [at, event] of told.entries()) this.#checkPrevious(event, due[at]!.previous);
    this.next = last + 1;
  }

  /** The watcher is told that it has everything up to this revision, and would resume behind it. */
  progressed(revision: number): void {
    const missing = this.dueUpTo(revision);
    if (missing.length > 0 || revision < this.next - 1 || revision > this.#ledger.revision) {
      throw this.#broken(
        "progress is honest",
        `is told of progress to ${revision}, and lacks ${describeEvents(missing)}`,
      );
    }
    this.next = revision + 1;
  }

  /** The watcher is cancelled because of a compaction, and goes on from there. */
  compacted(revision: number): void {
    if (revision <= this.next || revision > this.#ledger.compactRevision) {
      const detail = `is told that ${revision} is compacted, and ${this.#ledger.compactRevision} is`;
      throw this.#broken("only a compaction of what it needs cancels a watcher", detail);
    }
    this.next = revision;
  }

  /** The events up to this revision that the watcher still has to get. */
  dueUpTo(last: number): WatchedEvent[] {
    const { wish } = this;
    const due: WatchedEvent[] = [];
    for (let revision = this.next; revision <= Math.min(last, this.#ledger.revision); revision++) {
      for (const { key, state } of this.#ledger.change(revision)?.events ?? []) {
        if (!covers(wish, key) || (state === null ? wish.noDelete : wish.noPut) === true) continue;
        const previous = wish.prevKv === true ? this.#ledger.keyAt(key, revision - 1) : null;
        due.push({ key, state, revision, previous });
      }
    }
    return due;
  }

  #checkPrevious({ key, revision, previous }: WatchedEvent, due: KeyState | null): void {
    if (isSameKey(previous, due) || (previous === null && revision <= this.#ledger.compactRevision)) return;
    const [told, right] = [previous, due].map((each) => (each === null ? "nothing" : describeKey(each)));
    const detail = `is told that ${key} was ${told} before revision ${revision}, due is ${right}`;
    throw this.#broken("prev_kv is the key just before its event, unless that is compacted", detail);
  }

  #broken(rule: string, detail: string): Error {
    return this.#verdict.broken("watches", rule, `${this.#name}, watching ${this.describe()}, ${detail}`);
  }
}
