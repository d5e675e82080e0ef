/**
 * Judges what stays open, such as a watch, again whenever rights have changed: a user was deleted or has another password, a role
 * was changed or taken away, authentication was turned on. Events themselves are not checked.
 *
 *   change applied ─▶ hold(): nothing opened so far shows anything more ─▶ later turns: review(), in slices ─┬─▶ it goes on
 *                                                                                                          └─▶ it ends, and says why
 *
 * Everything is held within the entry that changes the rights, so nothing of a later entry is shown to those who have lost theirs.
 * What is open is reviewed in turn, also when rights change all the time: each change goes on where the last review has come to.
 */
import { SlicedTask, type Timers, WorkBudget } from "@quorate/platform";

/** Something that stays open and shows data for as long as its caller may see them. */
export interface RecheckedStream {
  /** Shows nothing more until it was reviewed. May be called again before that, and the review then begins anew. */
  hold(): void;
  /**
   * Goes on if the caller may still see what it asked for; otherwise ends what it may not see. Returns false if the pace was used
   * up before everything was judged: it is called again then.
   */
  recheck(pace: WorkBudget): boolean;
}

/** Ranges that are judged in one turn, which takes about a millisecond. */
const RANGES_PER_SLICE = 1000;

export class PermissionRecheck {
  /** Sends what was said in a slice. */
  readonly #flush: () => void;
  readonly #open = new Set<RecheckedStream>();
  /** Goes round through all that is open. */
  #round: Iterator<RecheckedStream>;
  /** The one whose review is under way. */
  #current: RecheckedStream | null = null;
  /** How many are still to be reviewed, at most. */
  #left = 0;
  readonly #pace = new WorkBudget(0);
  readonly #slices: SlicedTask;

  constructor(timers: Timers, flush: () => void) {
    this.#slices = new SlicedTask(timers, () => this.#recheckSome());
    this.#flush = flush;
    this.#round = this.#open.values();
  }

  /** How many are open. */
  get count(): number {
    return this.#open.size;
  }

  /** Call when the caller has been found to have the rights, and {@link remove} at the end. */
  add(stream: RecheckedStream): void {
    this.#open.add(stream);
  }

  remove(stream: RecheckedStream): void {
    this.#open.delete(stream);
    if (this.#current === stream) this.#current = null;
  }

  /** Call at once when users, roles or authentication have changed. */
  changed(): void {
    for (const each of this.#open) each.hold();
    this.#left = this.#open.size;
    if (this.#left > 0) this.#slices.begin();
  }

  stop(): void {
    this.#slices.stop();
  }

  /** Returns false if all were reviewed. */
  #recheckSome(): boolean {
    this.#pace.left = RANGES_PER_SLICE;
    while (this.#left > 0 && this.#pace.left > 0) {
      this.#current ??= this.#next();
      if (this.#current === null) this.#left = 0;
      else if (this.#current.recheck(this.#pace)) {
        this.#current = null;
        this.#left--;
      }
    }
    this.#flush();
    return this.#left > 0;
  }

  #next(): RecheckedStream | null {
    const { done, value } = this.#round.next();
    if (done !== true) return value;
    this.#round = this.#open.values();
    return this.#round.next().value ?? null;
  }
}
