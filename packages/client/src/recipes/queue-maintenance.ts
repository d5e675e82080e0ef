/**
 * The background tasks of a queue consumer: caching the head of the queue, and requeuing the items of dead consumers.
 */

import { CompactedError } from "../errors.ts";
import { bytes } from "../keys/codec.ts";
import type { Entry } from "../keys/entry.ts";
import { upToDate } from "../keys/options.ts";
import type { Store } from "../store.ts";
import { get } from "../txn/operation.ts";
import { attemptsOf, type Deliveries, HELD, TAKEN } from "./queue-deliveries.ts";
import { isDenied } from "./state-prefixes.ts";
import { lifetimeOf, pause, withRetries } from "./timeouts-and-retries.ts";
import { isWaiterKey } from "./wait-queue.ts";

export type QueueOrder = "created" | "key";

const PAGE_SIZE = 100;
/** Item names begin with a digit. Other keys belong to queues nested under this queue's name. */
export const ITEMS = { from: "0", to: ":" } as const;

/**
 * An in-memory cache of the first entries of a queue, updated by a watch. It lets a consumer take an item without a
 * range scan. Such scans are slow in etcd and Quorate: they visit all keys deleted since the last compaction, and in a
 * busy queue those far outnumber the live keys.
 *
 * At most one page of entries is cached. The next page is read when the cache is empty.
 */
export class QueueHeadCache {
  readonly #store: Store;
  readonly #order: QueueOrder;
  readonly #closing: AbortController;
  /** Aborting this controller cancels the current watch, which makes the cache read the next page of the queue. */
  #round: AbortController = new AbortController();
  #entries: Entry<Uint8Array>[] = [];
  #hasMore = false;
  /** True if the cache reflects the head of the queue; false while a page is being read. */
  #isKnown = false;
  readonly #waiting: Set<(failure: unknown) => void> = new Set();
  #failure: unknown = null;

  /** `store` is the queue's own namespace. */
  constructor(store: Store, order: QueueOrder) {
    this.#store = store;
    this.#closing = lifetimeOf(store);
    this.#order = order;
    void this.#follow();
  }

  /** True if the queue is known to be empty. */
  get isEmpty(): boolean {
    return this.#isKnown && this.#entries.length === 0;
  }

  /** True if the cache has stopped updating because of an error. */
  get hasFailed(): boolean {
    return this.#failure !== null;
  }

  /**
   * Returns the cached entry at `index`, or the last cached entry if there are fewer; undefined if the cache is empty.
   */
  at(index: number): Entry<Uint8Array> | undefined {
    return this.#entries[Math.min(index, this.#entries.length - 1)];
  }

  /** Returns the first cached entry that has been delivered fewer than `attempts` times. */
  firstBelow(attempts: number): Entry<Uint8Array> | undefined {
    return this.#entries.find(({ key }) => attemptsOf(key) < attempts);
  }

  /** Removes an entry that a consumer has taken, unless its key was written again after `revision`. */
  drop(key: string, revision: number = Number.POSITIVE_INFINITY): void {
    const at = this.#entries.findIndex((entry) => entry.key === key && entry.revision <= revision);
    if (at >= 0) this.#entries.splice(at, 1);
    if (this.#entries.length > 0 || !this.#hasMore || !this.#isKnown) return;
    this.#isKnown = false;
    this.#round.abort();
  }

  /** Resolves on the next update of the cache. Rejects if the cache has failed, or with the reason of `signal`. */
  changed(signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const end = (failure: unknown): void => {
        this.#waiting.delete(end);
        signal.removeEventListener("abort", aborted);
        if (failure === null) resolve();
        else reject(failure);
      };
      const aborted = (): void => end(signal.reason);
      this.#waiting.add(end);
      signal.addEventListener("abort", aborted);
      if (signal.aborted) aborted();
      else if (this.#failure !== null) end(this.#failure);
    });
  }

  close(reason: unknown): void {
    this.#closing.abort(reason);
    this.#round.abort();
  }

  async #follow(): Promise<void> {
    const { signal } = this.#closing;
    try {
      for (;;) {
        const from = (await withRetries(this.#store, signal, () => this.#read(signal))) + 1;
        this.#isKnown = true;
        this.#notify();
        const round = new AbortController();
        this.#round = round;
        if (signal.aborted) throw signal.reason;
        try {
          for await (const event of this.#store.watch(ITEMS, { from, codec: bytes, signal: round.signal })) {
            this.drop(event.key);
            if (event.type === "put" && !isWaiterKey(event)) this.#add(event as Entry<Uint8Array>);
            this.#notify();
          }
        } catch (error) {
          if (!round.signal.aborted && !(error instanceof CompactedError)) throw error;
        }
        signal.throwIfAborted();
      }
    } catch (error) {
      this.#failure = error;
      this.#notify();
    }
  }

  /** Reads the first page. Returns its revision. */
  async #read(signal: AbortSignal): Promise<number> {
    const sortBy = this.#order === "key" ? "key" : "createRevision";
    // The waiters of a lock or election of the same name may fill a page. The read then grows, instead of continuing
    // after a create revision, which several items may share.
    for (let limit = PAGE_SIZE; ; limit *= 2) {
      const first = await this.#store.getAll(ITEMS, upToDate({ codec: bytes, sortBy, limit, signal }));
      const items = first.filter((entry) => !isWaiterKey(entry));
      const isPartial = first.total > first.length;
      if (items.length === 0 && isPartial) continue;

      this.#entries = items.slice(0, PAGE_SIZE);
      this.#hasMore = isPartial || items.length > PAGE_SIZE;
      return first.readRevision;
    }
  }

  #add(entry: Entry<Uint8Array>): void {
    const next = this.#entries.findIndex((other) => this.#isBefore(entry, other));
    const at = next < 0 ? this.#entries.length : next;
    if (at === PAGE_SIZE || (at === this.#entries.length && this.#hasMore)) {
      this.#hasMore = true;
      return;
    }
    this.#entries.splice(at, 0, entry);
    if (this.#entries.length <= PAGE_SIZE) return;
    this.#entries.pop();
    this.#hasMore = true;
  }

  #isBefore(a: Entry<unknown>, b: Entry<unknown>): boolean {
    return this.#order === "key" ? a.key < b.key : a.createRevision < b.createRevision;
  }

  #notify(): void {
    for (const end of [...this.#waiting]) end(this.#failure);
  }
}

const PAUSE_MAX_MS = 500;
const AGAIN_MS = 5000;

/**
 * Handles the items of dead consumers, and those whose backoff is over. Every consumer watches for such items, and
 * tries to move them after a random delay; the first attempt wins.
 */
export class QueueRequeuer {
  readonly #deliveries: Deliveries;
  readonly #taken: Store;
  readonly #closing: AbortController;
  /** The names of the items that wait for another attempt. Each has one timer, however often it is listed. */
  readonly #postponed: Set<string> = new Set();

  /** `isOwn` returns false for a prefix that only other consumers use, which this consumer's role need not reach. */
  constructor(deliveries: Deliveries, isOwn: () => boolean = () => true) {
    this.#deliveries = deliveries;
    this.#taken = deliveries.taken;
    this.#closing = lifetimeOf(this.#taken);
    void this.#run(isOwn);
  }

  close(): void {
    this.#closing.abort();
  }

  async #run(isOwn: () => boolean): Promise<void> {
    const { signal } = this.#closing;
    while (!signal.aborted) {
      // Errors are ignored here. If the cause is a lack of permission, the consumer's call to `take` reports it.
      await this.#follow().catch((error: unknown) => {
        if (!isOwn() && isDenied(error)) this.close();
      });
      await pause(this.#taken, AGAIN_MS, signal);
    }
  }

  async #follow(): Promise<void> {
    const { signal } = this.#closing;
    const { readRevision } = await withRetries(this.#taken, signal, () => this.#taken.get(HELD, upToDate({ signal })));
    const range = { from: HELD, to: `${TAKEN}\u{10ffff}` };
    // A compaction fails the watch, and the next round lists the taken items again.
    const ends = this.#taken.watch(range, { from: readRevision + 1, only: "delete", signal });
    for await (const page of this.#taken.list(TAKEN, upToDate({ codec: bytes, signal }))) {
      for (const { key } of page) void this.#requeue(key.slice(TAKEN.length));
    }
    for await (const batch of ends.batches()) {
      const keys = new Set(batch.map(({ key }) => key));
      for (const key of keys) {
        // Each item in progress has a `taken` key with its value, and a `held` key attached to the consumer's lease.
        // Finishing the item deletes both in one transaction. If only the `held` key was deleted, the lease has
        // expired, so requeue the item.
        const name = key.slice(HELD.length);
        if (key.startsWith(HELD) && !keys.has(TAKEN + name)) void this.#requeue(name);
      }
    }
  }

  /** Requeues an item, unless it is finished, still held, or already requeued. */
  async #requeue(name: string): Promise<void> {
    const { signal } = this.#closing;
    const { random } = this.#taken.core.cluster.platform;
    const key = this.#taken.key(TAKEN + name, bytes);
    try {
      await pause(this.#taken, random.below(PAUSE_MAX_MS), signal);
      await withRetries(this.#taken, signal, async () => {
        const { results } = await this.#taken
          .txn()
          .then(get(key), get(HELD + name))
          .commit({ signal });
        const [taken, held] = results;
        if (taken.revision === 0 || held.revision !== 0) return;

        const delivery = { name, value: taken.bytes, token: taken.revision };
        const isBackoffOver = taken.version > 1;
        if (isBackoffOver) await this.#deliveries.requeue(delivery, attemptsOf(name), signal);
        else await this.#deliveries.fail(delivery, signal);
      });
    } catch {
      // No further event announces this item, and even a refusal may pass, as when the store is full.
      void this.#requeueLater(name);
    }
  }

  /** Tries again after a pause. If the queue is closed, the next consumer that opens it requeues the item. */
  async #requeueLater(name: string): Promise<void> {
    const { signal } = this.#closing;
    if (signal.aborted || this.#postponed.has(name)) return;

    this.#postponed.add(name);
    await pause(this.#taken, AGAIN_MS, signal);
    this.#postponed.delete(name);

    if (!signal.aborted) void this.#requeue(name);
  }
}
