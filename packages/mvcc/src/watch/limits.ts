/** Limits on the work and memory that watching takes, each with its reason. */

/** Revisions that one run through history covers: as many as etcd puts in one batch. */
export const REPLAY_REVISION_COUNT = 1000;

/** Bytes of records that one run reads, which takes about a millisecond. Only a single larger revision exceeds it. */
export const REPLAY_SIZE_BYTES: number = 1024 * 1024;

/**
 * Bytes of events after which a run ends, unless a single revision has more. A slow reader is given this much at a
 * time, so it bounds what is held for one that stops reading again; it is large enough for a fast reader not to notice
 * the pieces.
 */
export const REPLAY_EVENTS_SIZE_BYTES: number = 64 * 1024;

/** Watchers that one run serves: it reads the history once for all of them. */
export const REPLAY_WATCHER_COUNT = 1000;

/** Units of work ({@link WatchBudget}) in one turn: some 20 ms, so that a commit reaches ten thousand watchers in one turn. */
export const TURN_WORK = 20_000;

/** Cost of turning to another stream than the one served before: its connection has to be written to. */
export const STREAM_WORK = 9;

/**
 * Up to this size the events of a delivery are joined into one piece of memory; larger deliveries are handed on in
 * blocks of this size.
 */
export const BLOCK_BYTES: number = 1024 * 1024;

/** Bytes of joined events that cost one unit to copy. */
export const BYTES_PER_WORK: number = 8 * 1024;

/** Bytes that cost one unit to copy into memory that is new to the process, which the system has to provide page by page. */
export const FRESH_BYTES_PER_WORK: number = 2 * 1024;

/**
 * Cost of finding one of the keys or ranges that a change matches, among very many, and of keeping the event until its
 * watchers are served.
 */
export const FOUND_WORK = 2;

/** Keys and ranges that are looked up for a change before it is checked whether the work is spent. */
export const GROUPS_AT_ONCE = 1000;

/** Cost of going on to the watchers of another key or range. */
export const GROUP_WORK = 1;

/** Cost of adding an event without prev_kv to a delivery. */
export const PLAIN_WORK = 0.1;

/**
 * Cost of adding an event with prev_kv: the previous value has to be found, perhaps read from the disk's cache, and
 * copied.
 */
export const PREVIOUS_WORK = 5;

/** Additional cost for each revision that was gone back over to find it, where there are many. */
export const STEP_BACK_WORK = 0.1;

/** Revisions gone back over beyond which events are no longer composed within one turn. */
export const STEPS_BACK_AT_ONCE_MAX = 20_000;

/** Events for one key or range that are kept as objects and composed within one turn; more are packed. */
export const PACK_EVENT_COUNT = 1000;

/** Cost of removing a watcher whose stream has closed. */
export const REMOVE_WORK = 2;

/** Additional cost if it was the last watcher of its range, which has to be found in a tree. */
export const REMOVE_RANGE_WORK = 8;

/**
 * Most watchers of one member, far more than any known use: a Kubernetes API server has thousands. A watcher takes
 * about a kilobyte for as long as it lives.
 */
export const WATCHER_COUNT: number = 1_000_000;

/**
 * The work that the hub may still do in this turn before it lets others have the loop. One unit is about a microsecond:
 * an event given to a watcher, or a record looked at.
 */
export class WatchBudget {
  #left = 0;

  get isSpent(): boolean {
    return this.#left <= 0;
  }

  renew(units: number): void {
    this.#left = units;
  }

  spend(units: number): void {
    this.#left -= units;
  }
}
