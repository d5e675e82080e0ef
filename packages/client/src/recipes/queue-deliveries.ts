/**
 * The keys of an item that has left its queue, and where the item goes when its delivery fails.
 *
 *     __NAME/taken/ITEM        the value, while a consumer works on it or during its backoff
 *     __NAME/held/ITEM         a marker with the consumer's lease, or with a lease that lasts as long as the backoff
 *     __NAME/held/dead/ITEM    a dead letter
 *
 * Each move is one transaction, so the value is always in exactly one key. A backoff ends as a crash does, with the
 * expiry of the marker. It therefore needs no client's clock.
 *
 * Each delivery renames the item to `ORIGINAL~ATTEMPTS~ID`. The name sorts as the original does, and etcd's Go package
 * still parses its number. The count goes away with the item, whichever client finishes it. The ID keeps two items
 * apart, since Go's priority queue reuses a name as soon as it has left the queue.
 */

import { Backoff } from "@quorate/platform";
import { NotFoundError } from "../errors.ts";
import { bytes } from "../keys/codec.ts";
import { type Duration, durationMs, maybeWhole } from "../keys/options.ts";
import { grantForOneWrite } from "../lease/lease.ts";
import type { Store } from "../store.ts";
import { unchangedSince } from "../txn/condition.ts";
import { type Operation, put, remove } from "../txn/operation.ts";
import { uniqueId } from "./timeouts-and-retries.ts";

/** The prefix of the keys that store the values of items that consumers have taken from the queue but not finished. */
export const TAKEN = "taken/";
/** The prefix of the leased markers that keep taken items from being requeued. */
export const HELD = "held/";
/** The prefix of dead letters. Every consumer's role may write under HELD, and no release looks for items there. */
export const DEAD = "held/dead/";

/** What a consumer does with an item that was closed before it was done or given back, or whose consumer has died. */
export interface RedeliveryOptions {
  /** After this many failed deliveries, at least 1, an item becomes a dead letter. Default: no limit. */
  readonly maxAttempts?: number | undefined;
  /**
   * The pause after an item's first failure, which doubles with each further one; 0 for none. Pauses are rounded up to
   * whole seconds, and to the cluster's minimum lease TTL. Default: none after the first failure, then "1s".
   */
  readonly backoff?: Duration | undefined;
  /** The longest pause. Default: "5s"; if `backoff` is given, the longer of that and "5m". */
  readonly maxBackoff?: Duration | undefined;
}

/** One delivery of an item. */
export interface Delivery {
  /** The item's name under TAKEN. */
  readonly name: string;
  readonly value: Uint8Array;
  /** The revision of the `taken` key. */
  readonly token: number;
}

const BACKOFF_MS = 1000;
/** Short, because a program that sets no backoff may close items only to pass them on, or to restart. */
const DEFAULT_BACKOFF_MAX_MS = 5000;
const GIVEN_BACKOFF_MAX_MS = 300_000;
/** The longest lease that etcd grants. */
const TTL_MAX_SECONDS = 9_000_000_000;
const DELIVERY_SUFFIX = /~(\d+)~[0-9a-f]{24}$/;

/** Returns how often the item of this name has been delivered. */
export function attemptsOf(name: string): number {
  return Number(DELIVERY_SUFFIX.exec(name)?.[1] ?? 0);
}

/** Ends the deliveries of one queue. Each way to end one resolves with false if it had already ended. */
export class Deliveries {
  /** The namespace of queued items. */
  readonly items: Store;
  /** The namespace of all other keys of the queue. */
  readonly taken: Store;
  readonly #attemptsMax: number;
  readonly #backoff: Backoff | null;
  readonly #immediateRetryCount: number;

  /** Throws RangeError for an invalid option. */
  constructor(items: Store, taken: Store, { maxAttempts, backoff, maxBackoff }: RedeliveryOptions) {
    this.items = items;
    this.taken = taken;
    this.#attemptsMax = maybeWhole(maxAttempts, "maxAttempts", 1) ?? Number.POSITIVE_INFINITY;

    const firstMs = durationMs(backoff ?? BACKOFF_MS, "backoff");
    const defaultMaxMs = backoff === undefined ? DEFAULT_BACKOFF_MAX_MS : Math.max(firstMs, GIVEN_BACKOFF_MAX_MS);
    const maxMs = durationMs(maxBackoff ?? defaultMaxMs, "maxBackoff");
    const minMs = Math.min(firstMs, maxMs);
    this.#backoff = minMs === 0 ? null : new Backoff({ minMs, maxMs });
    this.#immediateRetryCount = backoff === undefined ? 1 : 0;
  }

  /** Returns a unique name for the item `name`, which records `attempts`. */
  renamed(name: string, attempts: number): string {
    return `${name.replace(DELIVERY_SUFFIX, "")}~${attempts}~${uniqueId(this.items)}`;
  }

  /** Returns the operation that puts an item back into the queue. */
  enqueue(name: string, value: Uint8Array, attempts: number): Operation<unknown> {
    return put(this.items.key(this.renamed(name, attempts), bytes), value);
  }

  /** Deletes the item. */
  finish(delivery: Delivery, signal: AbortSignal): Promise<boolean> {
    return this.#end(delivery, [], signal);
  }

  /** Requeues the item at once, as one that has been delivered `attempts` times. */
  requeue(delivery: Delivery, attempts: number, signal: AbortSignal): Promise<boolean> {
    return this.#end(delivery, [this.enqueue(delivery.name, delivery.value, attempts)], signal);
  }

  /** Makes the item a dead letter, begins its backoff, or requeues it. */
  fail(delivery: Delivery, signal: AbortSignal): Promise<boolean> {
    // An item that a consumer of release 1.2 has left has no count.
    const attempts = Math.max(attemptsOf(delivery.name), 1);
    if (attempts >= this.#attemptsMax) {
      const dead = this.taken.key(DEAD + this.renamed(delivery.name, attempts), bytes);
      return this.#end(delivery, [put(dead, delivery.value)], signal);
    }

    const delayMs = this.#backoff?.delayMs(attempts - this.#immediateRetryCount) ?? 0;
    const hasUniqueName = DELIVERY_SUFFIX.test(delivery.name);
    if (delayMs === 0 || !hasUniqueName) return this.requeue(delivery, attempts, signal);
    return this.#delay(delivery, delayMs, signal);
  }

  /** Deletes only the marker, as a crash does. It needs no space, and the consumers' requeuers then move the item. */
  abandon(delivery: Delivery, signal: AbortSignal): Promise<boolean> {
    return this.#commit(delivery, [remove(HELD + delivery.name)], signal);
  }

  /** Rewrites the `taken` key, which voids the token. Its version then tells the end of a backoff from a crash. */
  async #delay(delivery: Delivery, delayMs: number, signal: AbortSignal): Promise<boolean> {
    const { name, value } = delivery;
    const ttl = Math.min(Math.ceil(delayMs / 1000), TTL_MAX_SECONDS);
    const lease = await grantForOneWrite(this.taken.core, ttl, { signal });

    const operations = [put(TAKEN + name, value, { codec: bytes }), put(HELD + name, "", { lease })];
    try {
      return await this.#commit(delivery, operations, signal);
    } catch (error) {
      const isBackoffOver = error instanceof NotFoundError;
      if (!isBackoffOver) throw error;
      return this.requeue(delivery, attemptsOf(name), signal);
    }
  }

  #end(delivery: Delivery, more: readonly Operation<unknown>[], signal: AbortSignal): Promise<boolean> {
    return this.#commit(delivery, [remove(TAKEN + delivery.name), remove(HELD + delivery.name), ...more], signal);
  }

  async #commit(delivery: Delivery, operations: readonly Operation<unknown>[], signal: AbortSignal): Promise<boolean> {
    const { succeeded } = await this.taken
      .txn()
      .if(unchangedSince(TAKEN + delivery.name, delivery.token))
      .then(...operations)
      .commit({ signal });
    return succeeded;
  }
}
