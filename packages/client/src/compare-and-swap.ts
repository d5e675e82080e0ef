/** Read-modify-write of one key with optimistic concurrency: compare-and-swap, retried after each conflict. */

import { Backoff, type Random } from "@quorate/platform";
import type { ClientCore } from "./core.ts";
import { NotFoundError, TimeoutError } from "./errors.ts";
import { encodeUpdate, writing } from "./keys/codec.ts";
import type { Entry } from "./keys/entry.ts";
import { shown } from "./keys/key-space.ts";
import { type CallOptions, Deadline, type ReadOptions } from "./keys/options.ts";
import { expires, type TtlOptions, withExpiry } from "./lease/key-expiry.ts";
import { unchangedSince } from "./txn/condition.ts";
import { get, type PutOptions, put, type TypedKey, type Written } from "./txn/operation.ts";
import { Txn } from "./txn/txn.ts";

/** The options of `key.update`. */
export interface UpdateOptions<Value = string> extends CallOptions, PutOptions, TtlOptions {
  /** The value passed to `change` if the key does not exist. Default: the call rejects with NotFoundError. */
  readonly initial?: Value | undefined;
}

interface ReadableKey<Value> extends TypedKey<Value> {
  get(options: ReadOptions): Promise<Entry<Value | undefined>>;
}

/**
 * Implements `key.update`: reads the key, applies `change`, and writes the result by compare-and-swap. If the write's
 * response is lost, this throws UnknownOutcomeError instead of retrying. The stored value does not show who wrote it,
 * so a retry might apply `change` twice.
 */
export async function updateKey<Value>(
  core: ClientCore,
  key: ReadableKey<Value>,
  change: (current: Value) => Value | Promise<Value>,
  options: UpdateOptions<Value>,
): Promise<Written<Value> & { readonly value: Value }> {
  const { initial, previous } = options;
  const deadline = new Deadline(core.cluster, options);
  const begin = new Txn(core.cluster, key.space);
  // Pass a timeout only if the caller set one. Without an explicit timeout, the read can fail early if the client has
  // never reached any member.
  let current = await key.get({ signal: options.signal, timeout: options.timeout, serializable: false });
  for (let losses = 1; ; losses++) {
    const isNew = current.revision === 0;
    if (isNew && initial === undefined) {
      const text = `there is no key ${shown(key.name)} to update; say { initial } to make one`;
      throw new NotFoundError(text, { code: "NOT_FOUND" });
    }
    const value = await change(isNew ? (initial as Value) : (current.value as Value));
    const { name, space, stored } = key;
    const codec = writing(key.codec, encodeUpdate(key.codec, isNew ? null : current.bytes, value, name));
    const isExpiring = expires(options);
    const target = { name, space, stored, codec };
    const swap = (lease: PutOptions["lease"], limits: CallOptions) =>
      begin
        .if(unchangedSince(key, current.revision))
        .then(put(target, value, { lease, previous }))
        .else(get(key))
        .commit(limits);
    const result = await (isExpiring
      ? withExpiry(core, { ...deadline.limits, ttl: options.ttl }, swap, ({ succeeded }) => !succeeded)
      : swap(options.lease ?? (isNew ? 0n : "keep"), deadline.limits));
    if (result.succeeded) return { ...result.results[0], value };
    const [found] = result.results;
    const pauseMs = pauseAfter(losses, core.cluster.platform.random);
    await deadline.pause(pauseMs, () => {
      const text = `others have changed the key ${shown(key.name)} ${losses} times while it was to be updated`;
      return new TimeoutError(text, { code: "DEADLINE_EXCEEDED", retryable: true });
    });
    current = pauseMs === 0 ? found : await key.get({ ...deadline.limits, serializable: false });
  }
}

/**
 * The number of compare-and-swap attempts that a client makes in a row before it backs off. With a smaller number,
 * competing clients that never back off would starve this client.
 */
const ATTEMPTS = 4;
const BACKOFF = new Backoff({ minMs: 2, maxMs: 100 });

/**
 * Returns how long to back off after `losses` consecutive compare-and-swap conflicts, in milliseconds. If the result is
 * 0, the caller retries at once with the value that the failed attempt returned. Otherwise the caller must read the key
 * again after the backoff, because that value is then stale.
 */
export function pauseAfter(losses: number, random: Random): number {
  return losses % ATTEMPTS === 0 ? random.below(BACKOFF.delayMs(losses) + 1) : 0;
}
