/**
 * Compare and swap, again and again until nobody else was faster. Each who changes the key writes only over what it has read, and one
 * of them succeeds.
 */

import { Backoff, type Random } from "@quorate/platform";
import type { ClientCore } from "./core.ts";
import { NotFoundError, TimeoutError } from "./errors.ts";
import type { Entry } from "./keys/entry.ts";
import { shown } from "./keys/key-space.ts";
import { type CallOptions, Deadline, type ReadOptions } from "./keys/options.ts";
import { unchangedSince } from "./txn/condition.ts";
import { get, type PutOptions, put, type TypedKey, type Written } from "./txn/operation.ts";
import { Txn } from "./txn/txn.ts";

export interface UpdateOptions<Value = string> extends CallOptions, PutOptions {
  /** What `change` gets if there is no such key. Default: the call rejects with NotFoundError. */
  readonly initial?: Value | undefined;
}

interface ReadableKey<Value> extends TypedKey<Value> {
  get(options: ReadOptions): Promise<Entry<Value | undefined>>;
}

/**
 * A write whose outcome is unknown ends the update with UnknownOutcomeError: the key's value cannot tell whose it is, and changing
 * it again might be the second time.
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
  // Only a timeout that the caller has given: a call without one gives up soon where no member was ever reached.
  let current = await key.get({ signal: options.signal, timeout: options.timeout, serializable: false });
  for (let losses = 1; ; losses++) {
    const isNew = current.revision === 0;
    if (isNew && initial === undefined) {
      const text = `there is no key ${shown(key.name)} to update; say { initial } to make one`;
      throw new NotFoundError(text, { code: "NOT_FOUND" });
    }
    const value = await change(isNew ? (initial as Value) : (current.value as Value));
    const lease = options.lease ?? (isNew ? undefined : "keep");
    const result = await begin
      .if(unchangedSince(key, current.revision))
      .then(put(key, value, { lease, previous }))
      .else(get(key))
      .commit(deadline.limits);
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

/** Attempts in a row without a pause. With fewer, those who have paused lose to those who have not. */
const ATTEMPTS = 4;
const BACKOFF = new Backoff({ minMs: 2, maxMs: 100 });

/**
 * Milliseconds until the next attempt, when others were faster `losses` times in a row. 0: write over what the lost attempt has found.
 * After a pause that has aged and would lose again, so the key has to be read anew.
 */
export function pauseAfter(losses: number, random: Random): number {
  return losses % ATTEMPTS === 0 ? random.below(BACKOFF.delayMs(losses) + 1) : 0;
}
