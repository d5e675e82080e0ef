/** Limits on the CPU time and memory used by watches, and the cost model behind them. */

/** The maximum number of revisions that one history replay covers, the same as etcd's batch size. */
export const REPLAY_REVISION_COUNT = 1000;

/**
 * The maximum bytes of records that one replay reads, about a millisecond of work. Only a single larger revision
 * exceeds it.
 */
export const REPLAY_SIZE_BYTES: number = 1024 * 1024;

/**
 * A replay stops after finding this many bytes of events, unless a single revision has more. A slow client receives
 * this much at a time, which bounds the memory held if it stalls again, yet is enough not to slow down a fast client.
 */
export const REPLAY_EVENTS_SIZE_BYTES: number = 64 * 1024;

/** The maximum number of watchers that share one history replay. */
export const REPLAY_WATCHER_COUNT = 1000;

/** The {@link WatchBudget} per event-loop turn: about 20 ms, enough to deliver a commit to ten thousand watchers. */
export const TURN_WORK = 20_000;

/** The cost of switching to a different stream, which means a write to another connection. */
export const STREAM_WORK = 9;

/** A delivery up to this size is joined into one buffer. Larger deliveries are passed on in blocks of this size. */
export const BLOCK_BYTES: number = 1024 * 1024;

/** The number of event bytes that cost one work unit to copy. */
export const BYTES_PER_WORK: number = 8 * 1024;

/** The number of bytes that cost one work unit to copy into untouched memory, which incurs page faults. */
export const FRESH_BYTES_PER_WORK: number = 2 * 1024;

/** The cost of finding one matching key or range among many, and of holding the event until its watchers are served. */
export const FOUND_WORK = 2;

/** The number of matching keys and ranges looked up for one change between budget checks. */
export const GROUPS_AT_ONCE = 1000;

/** The cost of moving on to the watchers of another key or range. */
export const GROUP_WORK = 1;

/** Cost of adding an event without prev_kv to a delivery. */
export const PLAIN_WORK = 0.1;

/**
 * The cost of adding an event with prev_kv: the previous value must be found, possibly read from the OS page cache, and
 * copied.
 */
export const PREVIOUS_WORK = 5;

/** The additional cost per revision traversed to find a previous value in a long revision chain. */
export const STEP_BACK_WORK = 0.1;

/**
 * If finding previous values traverses more revisions than this, the events are encoded over several event-loop turns.
 */
export const STEPS_BACK_AT_ONCE_MAX = 20_000;

/** The maximum number of events per key or range that are kept as objects and encoded in one turn. More are packed. */
export const PACK_EVENT_COUNT = 1000;

/** Cost of removing a watcher whose stream has closed. */
export const REMOVE_WORK = 2;

/** The additional cost of removing a range's last watcher, which removes the range from the interval tree. */
export const REMOVE_RANGE_WORK = 8;

/**
 * The maximum number of watchers per member, far above any known use: a Kubernetes API server has thousands. Each
 * watcher takes about a kilobyte.
 */
export const WATCHER_COUNT: number = 1_000_000;

/**
 * The work that the hub may still do in this event-loop turn before yielding. One unit is about a microsecond:
 * delivering one event to a watcher, or examining one record.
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
