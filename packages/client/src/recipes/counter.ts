/**
 * A number that many processes add to, each addition counted once.
 *
 * A write replaces the number that its writer has seen, and nothing else: `if` the key is unchanged `then` put. The value is compared
 * too, since a store that was restored from a backup gives the same revisions again. Whoever loses that race begins again from what the
 * winner has left. Additions of one process that wait meanwhile go into its next write together, so
 * the race is between processes, not between calls.
 *
 * Each write also puts its own id into a second key. When the answer to a write is lost, the same write is sent again: it can only
 * succeed if the first one has not, since that changes the key. If it does not succeed, the second key's history says who was first.
 * Writers may have different second keys, as those of earlier releases do: each only asks whether its own write came first.
 */

import { pauseAfter } from "../compare-and-swap.ts";
import { AccessError, CompactedError, StoreError, TimeoutError, UnknownOutcomeError } from "../errors.ts";
import type { Key } from "../key.ts";
import type { Codec } from "../keys/codec.ts";
import type { Entry } from "../keys/entry.ts";
import { type Duration, durationMs, type ReadOptions, upToDate } from "../keys/options.ts";
import type { Store } from "../store.ts";
import { compare } from "../txn/condition.ts";
import { get, put } from "../txn/operation.ts";
import { pause, uniqueId, type WaitOptions, withinTimeout, withWaitLimits } from "./timeouts-and-retries.ts";

/**
 * A counter under the key `name`, 0 if there is none yet. The number is stored as text, "42", for everybody to read; the key
 * "__NAME/last" says who wrote it.
 *
 * @example
 * const tickets = counter(store, "tickets");
 * const mine = await tickets.add();
 */
export function counter(store: Store, name: string): Counter {
  return new Counter(store, name);
}

/** A number that many processes add to. Made by `counter`. */
export class Counter {
  readonly #store: Store;
  readonly #number: Key<number>;
  /** Not below the name, where it would stand in the way of a lock of the same name. */
  #last: Key<string>;
  /** For users who may write nothing else. */
  readonly #lastBelow: Key<string>;
  readonly #writer: string;
  #writeCount = 0;
  /** The number as this process has last seen it. If it is old, a write fails and tells the present one. */
  #seen: Seen | null = null;
  #waiting: Addition[] = [];
  #isWriting = false;

  /** @internal */
  constructor(store: Store, name: string) {
    this.#store = store;
    this.#number = store.key(name, decimal);
    this.#last = store.key(`__${name}/last`);
    this.#lastBelow = store.key(`${name}/last`);
    this.#writer = uniqueId(store);
  }

  /** The number as it is now. */
  async get(options: ReadOptions = {}): Promise<number> {
    return (await this.#number.get(upToDate(options))).value ?? 0;
  }

  /**
   * Adds `amount`, which may be negative, and gives the sum. As long as all additions are positive, no two calls anywhere get the same
   * sum, so it serves as a ticket.
   *
   * A call that ends with UnknownOutcomeError, TimeoutError or its signal may have been counted: its ticket is then lost, and given to
   * nobody else.
   */
  add(amount = 1, options: WaitOptions = {}): Promise<number> {
    if (!Number.isSafeInteger(amount)) return Promise.reject(new RangeError(`${amount} is no whole number to add`));
    return withWaitLimits(this.#store, options, [], (signal) => {
      const sum = new Promise<number>((resolve, reject) => {
        const addition = { amount, timeout: options.timeout, resolve, reject };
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

  /** The sum after each addition; null for one that cannot be counted. */
  async #addAll(additions: readonly Addition[]): Promise<(number | null)[]> {
    const id = `${this.#writer}-${++this.#writeCount}`;
    let isUnsure = false;
    for (let losses = 0; ; ) {
      const seen = this.#seen ?? seenIn(await this.#number.get(upToDate({ timeout: this.#timeoutFor(additions) })));
      const sums = sumsFrom(seen.value, additions);
      const value = sums.findLast((sum) => sum !== null) ?? seen.value;
      const result = await this.#tryWrite(seen, value, id).catch((error: unknown) => {
        if (isUnsure) throw unsure(error);
        if (error instanceof AccessError && this.#last !== this.#lastBelow) {
          this.#last = this.#lastBelow;
          return "again";
        }
        if (!(error instanceof UnknownOutcomeError)) throw error;
        return null;
      });
      if (result === "again") continue;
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

  /** Longer than any caller waits, if one has said how long, so that each hears that its own time is up. */
  #timeoutFor(additions: readonly Addition[]): number | undefined {
    const given = additions.flatMap(({ timeout }) => (timeout === undefined ? [] : [durationMs(timeout, "timeout")]));
    return given.length === 0 ? undefined : Math.max(...given) + this.#store.core.cluster.timeoutMs;
  }

  #tryWrite({ revision, bytes }: Seen, value: number, id: string) {
    const isSame = revision === 0 ? [] : [compare(this.#number.name, "value", "=", bytes)];
    return this.#store
      .txn()
      .if(this.#number.unchangedSince(revision), ...isSame)
      .then(put(this.#number, value), put(this.#last, id))
      .else(get(this.#number), get(this.#last))
      .commit();
  }

  /** Whether write `id` was the first one after `revision`. There was one. */
  async #wasFirstAfter(revision: number, id: string): Promise<boolean> {
    try {
      return await withinTimeout(this.#store, {}, async (signal) => {
        for await (const event of this.#last.watch({ from: revision + 1, signal })) return event.value === id;
        return false;
      });
    } catch (error) {
      if (error instanceof CompactedError || error instanceof TimeoutError) throw unsure(error);
      throw error;
    }
  }
}

interface Addition {
  readonly amount: number;
  /** How long its caller waits, if that was said. */
  readonly timeout: Duration | undefined;
  resolve(sum: number): void;
  reject(reason: unknown): void;
}

interface Seen {
  readonly value: number;
  /** The revision of the number's last change; 0 if there is none. */
  readonly revision: number;
  /** The number as it is stored, which others may have written with zeros before it. */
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
      throw new TypeError(`${JSON.stringify(text)} is no counter`);
    return value;
  },
};
