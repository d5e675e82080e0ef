/**
 * The background tasks of a queue consumer: caching the head of the queue, and requeuing the items of dead consumers.
 */

import { CompactedError } from "../errors.ts";
import { bytes } from "../keys/codec.ts";
import type { Entry } from "../keys/entry.ts";
import { upToDate } from "../keys/options.ts";
import type { Store } from "../store.ts";
import { absent, unchangedSince } from "../txn/condition.ts";
import { put, remove } from "../txn/operation.ts";
import { lifetimeOf, pause, withRetries } from "./timeouts-and-retries.ts";

export type QueueOrder = "created" | "key";

const PAGE_SIZE = 100;
/** Item names begin with a digit. Other keys belong to queues nested under this queue's name. */
const ITEMS = { from: "0", to: ":" } as const;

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

  /** Removes an entry that a consumer has taken. */
  drop(key: string): void {
    const at = this.#entries.findIndex((entry) => entry.key === key);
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
            if (event.type === "put") this.#add(event as Entry<Uint8Array>);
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
    const first = await this.#store.getAll(ITEMS, upToDate({ codec: bytes, sortBy, limit: PAGE_SIZE, signal }));
    this.#entries = [...first];
    this.#hasMore = first.total > first.length;
    return first.readRevision;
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

/** The prefix of the keys that store the values of items that consumers have taken from the queue but not finished. */
export const TAKEN = "taken/";
/**
 * The prefix of the keys that mark an item as being processed. Each such key is attached to its consumer's lease, so it
 * disappears if the consumer dies.
 */
export const HELD = "held/";

const PAUSE_MAX_MS = 500;
const AGAIN_MS = 5000;

/**
 * Requeues the items of dead consumers. Every consumer watches for such items, and tries to requeue them after a random
 * delay; the first attempt wins.
 */
export class QueueRequeuer {
  readonly #items: Store;
  readonly #taken: Store;
  readonly #closing: AbortController;

  /** `items` is the namespace of queued items, and `taken` that of taken items. */
  constructor(items: Store, taken: Store) {
    this.#items = items;
    this.#taken = taken;
    this.#closing = lifetimeOf(items);
    void this.#run();
  }

  close(): void {
    this.#closing.abort();
  }

  async #run(): Promise<void> {
    const { signal } = this.#closing;
    while (!signal.aborted) {
      // Errors are ignored here. If the cause is a lack of permission, the consumer's call to `take` reports it.
      await this.#follow().catch(() => {});
      await pause(this.#items, AGAIN_MS, signal);
    }
  }

  async #follow(): Promise<void> {
    const { signal } = this.#closing;
    const { readRevision } = await withRetries(this.#taken, signal, () => this.#taken.get(HELD, upToDate({ signal })));
    const range = { from: HELD, to: `${TAKEN}\u{10ffff}` };
    const ends = this.#taken.watch(range, { from: readRevision + 1, only: "delete", resync: true, signal });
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
    const { random } = this.#items.core.cluster.platform;
    const key = this.#taken.key(TAKEN + name, bytes);
    try {
      await pause(this.#items, random.below(PAUSE_MAX_MS), signal);
      await withRetries(this.#items, signal, async () => {
        const { revision, bytes: value } = await key.get(upToDate({ signal }));
        if (revision === 0) return;
        await this.#items
          .txn()
          .if(unchangedSince(key, revision), absent(this.#taken.key(HELD + name)))
          .then(remove(key), put(this.#items.key(name, bytes), value))
          .commit();
      });
    } catch {
      // The queue was closed. The next consumer that opens the queue requeues the item.
    }
  }
}
