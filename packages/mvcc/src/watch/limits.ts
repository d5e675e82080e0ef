/** Limits on the CPU time and memory used by watches, and the cost model behind them. */

/** The maximum number of revisions that one history replay covers, the same as etcd's batch size. */
export const REPLAY_REVISION_COUNT = 1000;

/**
 * The maximum bytes of records that one history replay for lagging watchers reads, about a millisecond of work. A
 * replay exceeds the limit only if a single revision is larger.
 */
export const REPLAY_SIZE_BYTES: number = 1024 * 1024;

/**
 * A history replay for lagging watchers stops after finding this many bytes of events, unless a single revision has
 * more. A slow client therefore receives this much at a time. The size is small enough to bound the memory held if that
 * client stalls again, and large enough not to slow down a fast client.
 */
export const REPLAY_EVENTS_SIZE_BYTES: number = 64 * 1024;

/** The maximum number of watchers that share one history replay. */
export const REPLAY_WATCHER_COUNT = 1000;

/**
 * How much work event delivery may do in one event-loop turn, in units of about a microsecond ({@link WatchBudget}).
 * This is about 20 ms, enough to deliver a commit to ten thousand watchers.
 */
export const TURN_WORK = 20_000;

/**
 * The estimated cost, in microseconds, of moving on to a different watch stream during event delivery, which means a
 * write to another connection. Such costs limit the work per event-loop turn.
 */
export const STREAM_WORK = 9;

/**
 * The events for one watch response are joined into a single buffer up to this size. Beyond it, they are passed on in
 * blocks of this size.
 */
export const BLOCK_BYTES: number = 1024 * 1024;

/**
 * The number of event bytes that can be copied in one unit of work (about a microsecond). Used to limit event delivery
 * per event-loop turn.
 */
export const BYTES_PER_WORK: number = 8 * 1024;

/**
 * The number of bytes that can be copied into newly allocated memory, which incurs page faults, in one unit of work
 * (about a microsecond). Used to limit event delivery per event-loop turn.
 */
export const FRESH_BYTES_PER_WORK: number = 2 * 1024;

/**
 * The estimated cost, in microseconds, of each watched key or range that a change matches. It covers finding the match,
 * and holding the event until the watchers have received it.
 */
export const FOUND_WORK = 2;

/**
 * When one change matches many watched keys and ranges, they are processed in batches of this size. Matching can yield
 * to the event loop between batches.
 */
export const GROUPS_AT_ONCE = 1000;

/** The estimated cost, in microseconds, of moving on to the watchers of another key or range during event delivery. */
export const GROUP_WORK = 1;

/** The estimated cost, in microseconds, of adding an event without prev_kv to a watch response. */
export const PLAIN_WORK = 0.1;

/**
 * The estimated cost, in microseconds, of adding an event with prev_kv to a watch response. The previous value must be
 * found, possibly read from the OS page cache, and copied.
 */
export const PREVIOUS_WORK = 5;

/** The estimated cost, in microseconds, of traversing one of a key's revisions to find a prev_kv. */
export const STEP_BACK_WORK = 0.1;

/**
 * If finding previous values traverses more revisions than this, the events are encoded over several event-loop turns.
 */
export const STEPS_BACK_AT_ONCE_MAX = 20_000;

/**
 * The maximum number of events for one watched key or range that are kept as objects and encoded in one event-loop
 * turn. Any more events are packed into typed arrays.
 */
export const PACK_EVENT_COUNT = 1000;

/** The estimated cost, in microseconds, of removing a watcher whose stream has closed. */
export const REMOVE_WORK = 2;

/**
 * The estimated extra cost, in microseconds, of removing a range's last watcher. The range itself must then be removed
 * from the interval tree.
 */
export const REMOVE_RANGE_WORK = 8;

/**
 * Estimates the memory of a watcher, as if no other had its key or range. `keyBytes` is the length of the key and the
 * range end, which the index holds as bytes and as text.
 */
export function watcherBytes(keyBytes: number): number {
  return 720 + 2 * keyBytes;
}

/**
 * The work budget of watch event delivery: how much work it may still do in this event-loop turn before yielding. One
 * unit is about a microsecond: delivering one event to a watcher, or examining one record.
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
