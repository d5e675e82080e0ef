/**
 * Checks the events of one watcher, across all streams on which the watcher is resumed. The watcher must receive
 * exactly the matching events of the simulator's reference history, in order and once each. The events of one revision
 * must arrive in one response, or in responses marked as fragments.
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

export interface WatchOptions extends KeyRange {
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
  readonly options: WatchOptions;
  /**
   * The first revision that the watcher has not received. 0 while a watcher without a start revision awaits its create
   * response.
   */
  next: number;
  readonly #name: string;
  readonly #ledger: Ledger;
  readonly #verdict: Verdict;
  #fragments: WatchedEvent[] = [];

  constructor(
    name: string,
    options: WatchOptions,
    startRevision: number,
    validate: { ledger: Ledger; verdict: Verdict },
  ) {
    this.options = options;
    this.next = startRevision;
    this.#name = name;
    this.#ledger = validate.ledger;
    this.#verdict = validate.verdict;
  }

  describe(): string {
    return `${describeRange(this.options)}${describeOptions(this.options)} from ${this.next === 0 ? "now" : this.next}`;
  }

  /** Records that a member at this revision has created the watcher. Drops any fragments from an earlier stream. */
  created(revision: number): void {
    if (this.next < 0) throw this.#violation("a negative revision is rejected", "is created");
    if (this.next === 0) this.next = revision + 1;
    this.#fragments = [];
  }

  received(events: readonly WatchedEvent[], isFragment: boolean): void {
    if (isFragment && this.options.fragment !== true)
      throw this.#violation("fragments come only on request", "gets one");
    this.#fragments.push(...events);
    if (isFragment) return;
    const received = this.#fragments;
    this.#fragments = [];
    const last = received.at(-1)!.revision;
    const expected = this.expectedUpTo(last);
    if (!isSameList(received, expected, (a, b) => a.revision === b.revision && isSameEvent(a, b))) {
      const detail = `receives ${describeEvents(received)} up to revision ${last}, expected ${describeEvents(expected)}`;
      throw this.#violation("watchers get every event, in order, once, and each revision whole", detail);
    }
    for (const [at, event] of received.entries()) this.#checkPrevious(event, expected[at]!.previous);
    this.next = last + 1;
  }

  /**
   * Checks a progress notification. The watcher must have received all events up to this revision, and would resume
   * after this revision.
   */
  progressed(revision: number): void {
    const missing = this.expectedUpTo(revision);
    if (missing.length > 0 || revision < this.next - 1 || revision > this.#ledger.revision) {
      const detail = `receives progress to ${revision}, and lacks ${describeEvents(missing)}`;
      throw this.#violation("progress is honest", detail);
    }
    this.next = revision + 1;
  }

  /** Checks a cancellation due to compaction. The watcher resumes at the compacted revision. */
  compacted(revision: number): void {
    if (revision <= this.next || revision > this.#ledger.compactRevision) {
      const detail = `is canceled at compact revision ${revision}, but the real one is ${this.#ledger.compactRevision}`;
      throw this.#violation("only a compaction of what it needs cancels a watcher", detail);
    }
    this.next = revision;
  }

  /** Returns the events up to this revision that the watcher has yet to receive. */
  expectedUpTo(last: number): WatchedEvent[] {
    const { options } = this;
    const expected: WatchedEvent[] = [];
    for (let revision = this.next; revision <= Math.min(last, this.#ledger.revision); revision++) {
      for (const { key, state } of this.#ledger.change(revision)?.events ?? []) {
        if (!covers(options, key) || (state === null ? options.noDelete : options.noPut) === true) continue;
        const previous = options.prevKv === true ? this.#ledger.keyAt(key, revision - 1) : null;
        expected.push({ key, state, revision, previous });
      }
    }
    return expected;
  }

  #checkPrevious({ key, revision, previous }: WatchedEvent, expected: KeyState | null): void {
    if (isSameKey(previous, expected) || (previous === null && revision <= this.#ledger.compactRevision)) return;
    const [received, right] = [previous, expected].map((each) => (each === null ? "nothing" : describeKey(each)));
    const detail = `receives a prev_kv in which ${key} was ${received} before revision ${revision}, expected ${right}`;
    throw this.#violation("prev_kv is the key just before its event, unless that is compacted", detail);
  }

  #violation(rule: string, detail: string): Error {
    return this.#verdict.violate("watches", rule, `${this.#name}, watching ${this.describe()}, ${detail}`);
  }
}
