/**
 * A distributed counter that counts each addition exactly once.
 *
 * Each write is a compare-and-swap on the key's revision. It also compares the value, because a store restored from a
 * backup reuses revisions. After a conflict, the writer retries from the current value. A process batches all its
 * pending additions into its next write, so calls within one process do not contend.
 *
 * Each write also stores a unique write ID in a second key. If a response is lost, the writer resends the same write,
 * which can succeed only if the first attempt did not. If the resent write fails, the writer reads the history of the
 * second key to learn whether its first attempt succeeded. Each writer looks only for its own ID, so writers need not
 * agree on the second key.
 */

import { pauseAfter } from "../compare-and-swap.ts";
import { ClosedError, StoreError, UnknownOutcomeError } from "../errors.ts";
import type { Key } from "../key.ts";
import type { Codec } from "../keys/codec.ts";
import type { Entry } from "../keys/entry.ts";
import { CALL_OPTIONS, type Duration, durationMs, READ_OPTIONS, type ReadOptions, upToDate } from "../keys/options.ts";
import { checkOptions } from "../keys/unknown-options.ts";
import type { Store } from "../store.ts";
import { compare } from "../txn/condition.ts";
import { get, put } from "../txn/operation.ts";
import { StatePrefixes } from "./state-prefixes.ts";
import { pause, uniqueId, type WaitOptions, withinTimeout, withWaitLimits } from "./timeouts-and-retries.ts";

/**
 * Returns an atomic counter in the key `name`, starting at 0. The number is stored as decimal text, such as "42". For
 * "pay/tickets", the key "pay/__tickets/last" identifies the last write, or "pay/tickets/last" if the user may not write the former.
 *
 * @example
 * ```ts
 * const tickets = counter(store, "tickets");
 * console.log("my number:", await tickets.add());
 * ```
 */
export function counter(store: Store, name: string): Counter {
  return new Counter(store, name);
}

/** A distributed counter. Created by `counter`. */
export class Counter {
  readonly #store: Store;
  readonly #number: Key<number>;
  /**
   * The key that stores the ID of the last write. It is not under the prefix `NAME/`, because a key there would block a
   * lock of the same name, unless the user may write only keys under the counter's name.
   */
  readonly #last: StatePrefixes<Key<string>>;
  readonly #writer: string;
  #writeCount = 0;
  /**
   * The counter's last known value. If the value is stale, the next compare-and-swap fails and returns the current
   * value.
   */
  #seen: Seen | null = null;
  #waiting: Addition[] = [];
  #isWriting = false;

  /** @internal */
  constructor(store: Store, name: string) {
    this.#store = store;
    this.#number = store.key(name, decimal);
    this.#last = new StatePrefixes(store, name, (state) => state.key("last"), store.key(`${name}/last`));
    this.#writer = uniqueId(store);
  }

  /** Reads the current value. */
  async get(options: ReadOptions = {}): Promise<number> {
    checkOptions("get()", options, READ_OPTIONS);
    return (await this.#number.get(upToDate(options))).value ?? 0;
  }

  /**
   * Adds `amount`, which may be negative, and resolves with the sum. If all additions are positive, sums are unique
   * across all processes, so they can serve as sequence numbers.
   *
   * A call that fails with UnknownOutcomeError, ClosedError or an abort may have been counted. Its number is then
   * skipped. After a TimeoutError it is not counted.
   *
   * Concurrent additions from one process are batched, so they do not contend. Sums are issued in commit order, which
   * may differ from call order. While the cluster elects a leader, additions wait.
   */
  async add(amount = 1, options: WaitOptions = {}): Promise<number> {
    checkOptions("add()", options, CALL_OPTIONS);
    if (!Number.isSafeInteger(amount)) throw new RangeError(`${amount} is not an integer`);

    let addition: Addition;
    const mayBeApplied = (): boolean => !this.#waiting.includes(addition);
    return await withWaitLimits(this.#store, { ...options, mayBeApplied }, [], (signal) => {
      const sum = new Promise<number>((resolve, reject) => {
        addition = { amount, timeout: options.timeout, resolve, reject };
        this.#waiting.push(addition);
        signal.addEventListener("abort", () => {
          const at = this.#waiting.indexOf(addition);
          if (at >= 0) this.#waiting.splice(at, 1);
        });
      });
      if (!this.#isWriting) void this.#write();
      return sum;
    });
  }

  async #write(): Promise<void> {
    this.#isWriting = true;
    while (this.#waiting.length > 0) {
      const additions = this.#waiting;
      this.#waiting = [];
      try {
        const sums = await this.#addAll(additions);
        for (const [i, { resolve, reject }] of additions.entries()) {
          if (sums[i] === null) reject(new RangeError("the sum would be too large to be exact"));
          else resolve(sums[i]!);
        }
      } catch (error) {
        for (const { reject } of additions) reject(error);
      }
    }
    this.#isWriting = false;
  }

  /** Writes a batch. Returns the sum after each addition, or null for an addition that would overflow. */
  async #addAll(additions: readonly Addition[]): Promise<(number | null)[]> {
    const id = `${this.#writer}-${++this.#writeCount}`;
    let isUnsure = false;
    for (let losses = 0; ;) {
      const seen = this.#seen ?? seenIn(await this.#number.get(upToDate({ timeout: this.#timeoutFor(additions) })));
      const sums = sumsFrom(seen.value, additions);
      const value = sums.findLast((sum) => sum !== null) ?? seen.value;
      const write = (last: Key<string>) => this.#tryWrite(seen, value, last, id);
      // A write whose response was lost is repeated with the same keys, in whose history it can be found.
      const writing: ReturnType<typeof write> = isUnsure ? write(this.#last.home) : this.#last.write(write);
      const result = await writing.catch((error: unknown) => {
        if (isUnsure) throw unsure(error);
        if (!(error instanceof UnknownOutcomeError)) throw error;
        return null;
      });
      if (result === null) {
        isUnsure = true;
        this.#seen = seen;
        continue;
      }
      if (result.succeeded) {
        this.#seen = { value, revision: result.revision, bytes: decimal.encode(value) };
        return sums;
      }
      const [current, last] = result.results;
      this.#seen = seenIn(current);
      if (isUnsure && last.revision > seen.revision && (await this.#wasFirstAfter(seen.revision, id))) return sums;
      isUnsure = false;
      const pauseMs = pauseAfter(++losses, this.#store.core.cluster.platform.random);
      if (pauseMs === 0) continue;
      await pause(this.#store, pauseMs);
      this.#seen = null;
    }
  }

  /**
   * Returns the timeout for writing a batch of additions. It is longer than any caller's timeout, so that each caller
   * sees its own timeout error. Returns undefined if no caller set a timeout.
   */
  #timeoutFor(additions: readonly Addition[]): number | undefined {
    const given = additions.flatMap(({ timeout }) => (timeout === undefined ? [] : [durationMs(timeout, "timeout")]));
    return given.length === 0 ? undefined : Math.max(...given) + this.#store.core.cluster.timeoutMs;
  }

  #tryWrite({ revision, bytes }: Seen, value: number, last: Key<string>, id: string) {
    const isSame = revision === 0 ? [] : [compare(this.#number.name, "value", "=", bytes)];
    return this.#store
      .txn()
      .if(this.#number.unchangedSince(revision), ...isSame)
      .then(put(this.#number, value), put(last, id))
      .else(get(this.#number), get(last))
      .commit();
  }

  /**
   * True if the write with this `id` was the first write to the counter after `revision`. Call only if the counter was
   * written after `revision`.
   */
  async #wasFirstAfter(revision: number, id: string): Promise<boolean> {
    try {
      return await withinTimeout(this.#store, {}, async (signal) => {
        for await (const event of this.#last.home.watch({ from: revision + 1, signal })) return event.value === id;
        return false;
      });
    } catch (error) {
      throw error instanceof ClosedError ? error : unsure(error);
    }
  }
}

interface Addition {
  readonly amount: number;
  /** The caller's timeout, if any. */
  readonly timeout: Duration | undefined;
  resolve(sum: number): void;
  reject(reason: unknown): void;
}

interface Seen {
  readonly value: number;
  /** The key's modification revision; 0 if it does not exist. */
  readonly revision: number;
  /** The stored bytes, which other writers may have padded with leading zeros. */
  readonly bytes: Uint8Array;
}

function seenIn({ value, revision, bytes }: Entry<number | undefined>): Seen {
  return { value: value ?? 0, revision, bytes };
}

function sumsFrom(start: number, additions: readonly Addition[]): (number | null)[] {
  let sum = start;
  return additions.map(({ amount }) => {
    if (!Number.isSafeInteger(sum + amount)) return null;
    sum += amount;
    return sum;
  });
}

function unsure(cause: unknown): UnknownOutcomeError {
  const code = cause instanceof StoreError ? cause.code : "UNKNOWN";
  return new UnknownOutcomeError("the addition may have been counted, or not", { code, cause });
}

const decimal: Codec<number> = {
  encode: (value) => Buffer.from(String(value), "latin1"),
  decode(stored) {
    const text = Buffer.from(stored).toString("latin1");
    const value = Number(text);
    if (!/^-?\d+$/.test(text) || !Number.isSafeInteger(value))
      throw new TypeError(`${JSON.stringify(text)} is not a counter value`);
    return value;
  },
};
