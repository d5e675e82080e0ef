/**
 * Decides whether a history of client operations is linearizable: whether each operation can take effect at one instant
 * between its call and its return, such that a sequential object (the model) produces every observed response. The
 * search is Wing and Gong's algorithm with Lowe's cache of visited configurations, as in Porcupine. It is deterministic
 * and has a step budget.
 *
 * The search builds an order one operation at a time. To "linearize" an operation is to append it to that order. The
 * next operation must have been called before any remaining operation returned.
 *
 * A configuration is the set of linearized operations plus the model's state. Operations are sorted by call time, so
 * the set is almost always a prefix of the list, and is stored as a prefix length plus a small bit window:
 *
 *      0 1 2 3 4 5 6 7 8 9 …        first = 4: all earlier operations are linearized
 *      ■ ■ ■ ■ □ ■ □ ■ □ □          window = 0b1010: 5 and 7 are linearized too, 4 and 6 are not
 *
 * An operation's outcome is unknown if its client never learned whether it took effect, as after a timeout. Such an
 * operation has no return time, so it stays a candidate forever. Trying every subset of such operations would make
 * histories with failures intractable. Three rules prune the search. In each, U is an operation with an unknown
 * outcome:
 *
 * - U is linearized only where it changes the state. Where U would change nothing, leaving U out has the same result.
 * - The operation right after U must depend on the state. If an unconditional write follows U, or nothing does, leaving
 *   U out explains the history equally well.
 * - If several operations like U have the same effect, only the earliest is tried, because it works wherever a later
 *   one would.
 */

/** The sequential object. `Op` is the type of the history's operations. */
export interface Model<Op extends Timed, State> {
  readonly initial: State;
  /** Returns the state after `op`, whose outcome is known, or null if its response is impossible in `state`. */
  step(state: State, op: Op): State | null;
  /**
   * Applies an operation whose client never learned the outcome, assuming that the operation took effect. Returns the
   * new state, or null if `op` could not have changed `state`.
   */
  stepUnknown(state: State, op: Op): State | null;
  /**
   * Returns true only if `op`'s response is impossible in `state` and in every later state. The search then backtracks
   * early.
   */
  isTooLate(state: State, op: Op): boolean;
  /**
   * Returns true if the effect or the response of `op` depends on the state before it, as for a read. Returns false
   * otherwise, as for an unconditional write.
   *
   * The search uses this to decide whether `op` may need an earlier operation with an unknown outcome to have taken
   * effect. So a dependency does not count if it would be satisfied without that earlier operation too.
   */
  observes(op: Op): boolean;
  /**
   * Returns a string that identifies what `op` would do if it took effect. Called only for operations whose client
   * never learned the outcome. Two of them get the same string if nothing in this history can tell their effects apart.
   */
  effect(op: Op): string;
  /** Returns a string that is equal if and only if the states are equal. */
  key(state: State): string;
  /**
   * Returns the operation's search priority: lower values are tried first. Whatever their priority, operations that
   * received a response are tried before operations whose outcome is unknown. A good ranking makes the search fast for
   * legal histories.
   */
  rank(op: Op): number;
}

export interface Timed {
  readonly call: number;
  /** The time at which the response arrived, or null if the client never learned whether the operation took effect. */
  readonly return: number | null;
}

export type SearchVerdict<Op, State> =
  | { readonly kind: "ok"; readonly steps: number }
  | {
      readonly kind: "illegal";
      readonly steps: number;
      /** A longest order of operations that the model accepts. */
      readonly prefix: readonly Op[];
      /** The model's state after `prefix`. */
      readonly state: State;
      /**
       * The operations that received a response and, by their timing, could have come right after `prefix`. The model
       * accepts none of them there.
       */
      readonly stuck: readonly Op[];
    }
  | { readonly kind: "unknown"; readonly steps: number };

/**
 * One node on the current search path: the operations linearized so far, and the model's state.
 */
interface Position<Op, State> {
  readonly first: number;
  readonly window: bigint;
  /**
   * Records which of the operations with an unknown outcome are assumed to have taken effect so far. Bit i stands for
   * `Search.#unknown[i]`.
   */
  readonly used: bigint;
  readonly state: State;
  /**
   * The previous configuration on the search path. `by` is the operation that led from that configuration to this one.
   * Both are null at the start.
   */
  readonly before: Configuration<Op, State> | null;
  readonly by: Op | null;
  /** True if the next operation to linearize must be one that depends on the model's state, not a blind write. */
  readonly mustObserve: boolean;
}

/** A position with the operations that may follow it. */
interface Configuration<Op, State> extends Position<Op, State> {
  /**
   * The operations that received a response and may be linearized next, most promising first. Each is an index into
   * `Search.#known`.
   */
  readonly candidates: readonly number[];
  /** The earliest return time of the remaining operations. Only an operation called before this time may come next. */
  readonly bound: number;
  /**
   * The position of the next operation to try from this configuration. The search first goes through `candidates`, and
   * then through the operations whose outcome is unknown because their client got no response. So the value
   * `candidates.length + i` means `Search.#unknown[i]`.
   */
  next: number;
}

/** One search for a linearization. It gives up with "unknown" after `budget` model steps. `history` may be in any order. */
export class Search<Op extends Timed, State> {
  readonly #model: Model<Op, State>;
  readonly #known: readonly (Op & { readonly return: number })[];
  readonly #unknown: readonly Op[];
  /**
   * Links the operations with an unknown outcome that would have the same effect. Element i is the index of the closest
   * operation before `#unknown[i]` with that effect, or -1 if there is none.
   */
  readonly #twinBefore: readonly number[];
  readonly #budget: number;
  /**
   * The configurations that the search has already visited. A key encodes a whole configuration except `used`, the set
   * of operations with an unknown outcome that are assumed to have taken effect. The value lists each such set with
   * which the search has reached that key.
   */
  readonly #visited: Map<string, bigint[]> = new Map();
  #steps = 0;

  constructor(model: Model<Op, State>, history: readonly Op[], budget: number) {
    this.#model = model;
    const sorted = [...history].sort((a, b) => a.call - b.call);
    this.#known = sorted.filter((op): op is Op & { readonly return: number } => op.return !== null);
    const unknown = sorted.filter((op) => op.return === null);
    this.#unknown = unknown.sort((a, b) => model.rank(a) - model.rank(b));
    this.#twinBefore = twinsBefore(this.#unknown.map((op) => model.effect(op)));
    this.#budget = budget;
  }

  run(): SearchVerdict<Op, State> {
    const start = { first: 0, window: 0n, used: 0n, state: this.#model.initial, mustObserve: false };
    let at: Configuration<Op, State> | null = this.#configuration({ ...start, before: null, by: null });
    let longest = at;
    let longestKnown = 0;
    while (at !== null) {
      if (at.first === this.#known.length) return { kind: "ok", steps: this.#steps };
      if (this.#steps > this.#budget) return { kind: "unknown", steps: this.#steps };
      const following: Configuration<Op, State> | null = this.#following(at);
      if (following !== null) {
        const knownCount = following.first + bitCount(following.window);
        if (knownCount > longestKnown) {
          longestKnown = knownCount;
          longest = following;
        }
      }
      at = following ?? at.before;
    }
    return this.#illegal(longest);
  }

  #illegal(end: Configuration<Op, State>): SearchVerdict<Op, State> {
    const prefix: Op[] = [];
    for (let at = end; at.before !== null; at = at.before) prefix.push(at.by!);
    return {
      kind: "illegal",
      steps: this.#steps,
      prefix: prefix.reverse(),
      state: end.state,
      stuck: end.candidates.map((i) => this.#known[i]!),
    };
  }

  /** Returns the next unvisited successor of `at`, or null once its candidates are exhausted. */
  #following(at: Configuration<Op, State>): Configuration<Op, State> | null {
    while (at.next < at.candidates.length) {
      const i = at.candidates[at.next++]!;
      const op = this.#known[i]!;
      if (at.mustObserve && !this.#model.observes(op)) continue;
      this.#steps++;
      const state = this.#model.step(at.state, op);
      if (state === null) continue;
      let first = at.first;
      let window = at.window | (1n << BigInt(i - first));
      while ((window & 1n) === 1n) {
        window >>= 1n;
        first++;
      }
      const following = this.#enter({ before: at, by: op, first, window, used: at.used, state, mustObserve: false });
      if (following !== null) return following;
    }
    for (;;) {
      const i = at.next - at.candidates.length;
      const op = this.#unknown[i];
      if (op === undefined) return null;
      at.next++;
      if (op.call > at.bound || isSet(at.used, i)) continue;
      const twin = this.#twinBefore[i]!;
      if (twin !== -1 && !isSet(at.used, twin)) continue;
      if (at.mustObserve && !this.#model.observes(op)) continue;
      this.#steps++;
      const state = this.#model.stepUnknown(at.state, op);
      if (state === null) continue;
      const { first, window } = at;
      const used = at.used | (1n << BigInt(i));
      const following = this.#enter({ before: at, by: op, first, window, used, state, mustObserve: true });
      if (following !== null) return following;
    }
  }

  /**
   * Records a visit to this position, and returns its configuration if the search must explore it.
   *
   * `used` is the set of operations with an unknown outcome that are assumed to have taken effect. Returns null if an
   * earlier visit differed at most in having used fewer of them. That visit still had the others available, so it
   * covered every option of this one.
   */
  #enter(position: Position<Op, State>): Configuration<Op, State> | null {
    const { first, window, used, state, mustObserve } = position;
    const key = `${first}/${window.toString(36)}/${mustObserve ? 1 : 0}/${this.#model.key(state)}`;
    const before = this.#visited.get(key);
    if (before === undefined) this.#visited.set(key, [used]);
    else if (before.some((fewer) => (fewer & ~used) === 0n)) return null;
    else before.push(used);
    const entered = this.#configuration(position);
    return entered.candidates.some((i) => this.#model.isTooLate(state, this.#known[i]!)) ? null : entered;
  }

  #configuration({
    before,
    first,
    window,
    used,
    state,
    by,
    mustObserve,
  }: Position<Op, State>): Configuration<Op, State> {
    const candidates: number[] = [];
    let bound = Number.POSITIVE_INFINITY;
    for (let i = first; i < this.#known.length; i++) {
      const op = this.#known[i]!;
      if (op.call > bound) break;
      if (isSet(window, i - first)) continue;
      candidates.push(i);
      if (op.return < bound) bound = op.return;
    }
    candidates.sort((a, b) => this.#model.rank(this.#known[a]!) - this.#model.rank(this.#known[b]!));
    return { before, first, window, used, state, by, mustObserve, candidates, bound, next: 0 };
  }
}

function twinsBefore(effects: readonly string[]): number[] {
  const latest = new Map<string, number>();
  return effects.map((effect, i) => {
    const twin = latest.get(effect) ?? -1;
    latest.set(effect, i);
    return twin;
  });
}

function isSet(bits: bigint, i: number): boolean {
  return ((bits >> BigInt(i)) & 1n) === 1n;
}

function bitCount(bits: bigint): number {
  let count = 0;
  for (let rest = bits; rest !== 0n; rest >>= 1n) if ((rest & 1n) === 1n) count++;
  return count;
}
