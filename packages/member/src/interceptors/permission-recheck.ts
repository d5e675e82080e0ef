/**
 * Rechecks the permissions of open streams, such as watches, after every auth change: a user was deleted or has a new
 * password, a role was changed or revoked, or auth was enabled. Individual events are not checked.
 *
 *   change applied ─▶ hold(): all open streams stop sending ─▶ later turns: recheck(), in time slices ─┬─▶ the stream resumes
 *                                                                                                    └─▶ it fails with the reason
 *
 * All streams are held while the entry that changes the permissions is applied, so no data from a later entry reaches a
 * user who has lost access. Streams are rechecked round-robin, so none starves if permissions change constantly: each
 * pass continues where the previous one stopped.
 */
import { SlicedTask, type Timers, WorkBudget } from "@quorate/platform";

/** An open stream, such as a watch, whose read permissions are checked again after every change to users or roles. */
export interface RecheckedStream {
  /**
   * Stops sending data until the next permission recheck completes. If called during a recheck, the recheck restarts.
   */
  hold(): void;
  /**
   * Checks the stream's permissions again. Resumes the stream if the caller may still read the requested keys, and
   * otherwise cancels the parts that the caller may not read. Returns false if the work allowed in this event-loop turn
   * (`pace`) ran out first; the method is then called again.
   */
  recheck(pace: WorkBudget): boolean;
}

/** The number of key ranges checked per event-loop turn, which takes about a millisecond. */
const RANGES_PER_SLICE = 1000;

export class PermissionRecheck {
  /** Sends the client responses that were written during one batch of permission checks. */
  readonly #flush: () => void;
  readonly #open = new Set<RecheckedStream>();
  /** The streams that remain to be rechecked, the one that has waited longest first. */
  readonly #held = new Set<RecheckedStream>();
  readonly #pace = new WorkBudget(0);
  readonly #slices: SlicedTask;

  constructor(timers: Timers, flush: () => void) {
    this.#slices = new SlicedTask(timers, () => this.#recheckSome());
    this.#flush = flush;
  }

  /** The number of registered streams. */
  get count(): number {
    return this.#open.size;
  }

  /** True while streams may be held back, from a change until all of them have been rechecked. */
  get isPending(): boolean {
    return this.#held.size > 0;
  }

  /** Registers a stream whose caller has just been authorized. Call {@link remove} when the stream closes. */
  add(stream: RecheckedStream): void {
    this.#open.add(stream);
  }

  remove(stream: RecheckedStream): void {
    this.#open.delete(stream);
    this.#held.delete(stream);
  }

  /**
   * Pauses all streams and schedules a recheck of their permissions. Call synchronously when users, roles or the auth
   * status change.
   */
  changed(): void {
    for (const each of this.#open) {
      each.hold();
      this.#held.add(each);
    }
    if (this.isPending) this.#slices.begin();
  }

  stop(): void {
    this.#slices.stop();
  }

  /**
   * Rechecks the permissions of as many streams as one event-loop turn allows. Returns true if some streams remain to
   * be rechecked.
   */
  #recheckSome(): boolean {
    this.#pace.left = RANGES_PER_SLICE;
    for (const stream of this.#held) {
      if (this.#pace.left <= 0 || !stream.recheck(this.#pace)) break;
      this.#held.delete(stream);
    }
    this.#flush();
    return this.isPending;
  }
}
