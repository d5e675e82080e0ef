/**
 * Forwards lease renewals to the leader in batches. etcd's `POST /leases` renews one lease, so a member 50 ms away from
 * the leader could renew only 20 leases per second on each connection. Additional lease IDs are sent in a field that
 * etcd ignores. The leader renews them in order, up to the first that needs a wait of its own.
 *
 *   renewals ─▶ one queue per leader ─▶ at most 16 requests ─▶ lease is in the response: its caller's callback runs
 *                        ▲───────────────────────────────────── lease is not in it: back to the front of the queue
 */

import { RENEWAL_CONNECTIONS } from "@quorate/host/peers/limits";
import { type KeepAliveOutcome, RENEWALS_PER_REQUEST_MAX } from "@quorate/member";
import type { Timer, Timers } from "@quorate/platform";
import { Reader, Writer } from "@quorate/protobuf";

/**
 * Protobuf field 2000, a repeated varint. It holds the IDs of additional leases in a request, and their TTLs in a
 * response.
 */
const EXTRA_VALUES_TAG = 2000 << 3;

/** Returns the encoded `message` with `values` appended in the extra field. */
export function withExtraValues(message: Uint8Array, values: readonly bigint[]): Uint8Array {
  const writer = new Writer(message.length + 12 * values.length);
  writer.raw(message, 0, message.length);
  for (const value of values) {
    writer.varint(EXTRA_VALUES_TAG);
    writer.varintBig(value);
  }
  return writer.bytes();
}

/** Returns the values in the extra field of an encoded message. Throws MalformedMessage. */
export function extraValuesIn(message: Uint8Array): bigint[] {
  const reader = new Reader();
  reader.reset(message, 0, message.length);
  const values: bigint[] = [];
  while (reader.position < message.length && values.length < RENEWALS_PER_REQUEST_MAX) {
    const tag = reader.tag();
    if (tag === EXTRA_VALUES_TAG) values.push(reader.int64Big());
    else reader.skip(tag);
  }
  return values;
}

/** Sends one renewal request. Never rejects. */
type Send = (urls: readonly string[], ids: readonly bigint[]) => Promise<KeepAliveOutcome>;

interface Renewals {
  readonly ids: readonly bigint[];
  readonly limit: Timer;
  /** The caller's callback, or null once it has been called. */
  done: ((outcome: KeepAliveOutcome) => void) | null;
}

interface Queue {
  readonly urls: readonly string[];
  readonly waiting: Renewals[];
  inFlight: number;
}

/**
 * Limits the size of a batch of lease renewals: at most this factor times the number of leases that the previous
 * response renewed. Batches thus stay small if the leader renews only one lease per request, as etcd does.
 */
const GROWTH = 4;
/** A batch also stops at a lease that has expired. The leases behind it must still reach a slow leader, which holds them. */
const BATCH_IDS_MIN = 64;

export class LeaseRenewals {
  readonly #send: Send;
  readonly #timers: Timers;
  readonly #timeoutMs: number;
  /**
   * One queue of lease renewals per leader, keyed by the leader's URLs, while requests are in flight. Requests to a
   * dead leader thus do not delay requests to the new leader.
   */
  readonly #queues = new Map<string, Queue>();
  /** Starts at the maximum, because growing takes round trips, and a slow leader holds only the leases that it is sent. */
  #idsMax: number = RENEWALS_PER_REQUEST_MAX;

  constructor(send: Send, timers: Timers, timeoutMs: number) {
    this.#send = send;
    this.#timers = timers;
    this.#timeoutMs = timeoutMs;
  }

  /** Implements `LeaderLink.leaseKeepAlive`. `done` is called within the timeout. */
  renew(urls: readonly string[], ids: readonly bigint[], done: (outcome: KeepAliveOutcome) => void): void {
    const name = urls.join();
    const queue = this.#queues.get(name) ?? { urls, waiting: [], inFlight: 0 };
    this.#queues.set(name, queue);
    const late = (): void => complete(renewals, { kind: "failed", message: "request timed out" });
    const renewals: Renewals = { ids, done, limit: this.#timers.after(this.#timeoutMs, late) };
    queue.waiting.push(renewals);
    this.#drain(queue);
  }

  /** Implements `LeaderLink.isBusy`. Hedged requests leave half of the connections to first attempts. */
  isBusy(urls: readonly string[]): boolean {
    const inFlight = this.#queues.get(urls.join())?.inFlight ?? 0;
    return inFlight >= RENEWAL_CONNECTIONS / 2;
  }

  #drain(queue: Queue): void {
    while (queue.inFlight < RENEWAL_CONNECTIONS && queue.waiting.length > 0) {
      let [takenCount, idCount] = [0, 0];
      for (const { ids, done } of queue.waiting) {
        if (idCount >= this.#idsMax) break;
        takenCount++;
        if (done !== null) idCount += ids.length;
      }
      const taken = queue.waiting.splice(0, takenCount).filter(({ done }) => done !== null);
      if (taken.length > 0) void this.#ask(queue, taken);
    }
    if (queue.inFlight === 0) this.#queues.delete(queue.urls.join());
  }

  async #ask(queue: Queue, taken: readonly Renewals[]): Promise<void> {
    const ids = taken.flatMap((each) => each.ids).slice(0, this.#idsMax);
    queue.inFlight++;
    const outcome = await this.#send(queue.urls, ids);
    // If the outcome is not "renewed", it applies only to the first lease of the batch.
    let completedCount = 1;
    if (outcome.kind === "renewed") {
      const ttls = [outcome.ttlSeconds, ...(outcome.furtherTtlsSeconds ?? [])].slice(0, ids.length);
      const grown = Math.min(Math.max(GROWTH * ttls.length, BATCH_IDS_MIN), RENEWALS_PER_REQUEST_MAX);
      this.#idsMax = ttls.length < ids.length ? grown : Math.max(grown, this.#idsMax);
      for (completedCount = 0; ttls.length > 0; completedCount++) {
        const renewals = taken[completedCount]!;
        const [ttlSeconds, ...furtherTtlsSeconds] = ttls.splice(0, renewals.ids.length);
        complete(renewals, { kind: "renewed", ttlSeconds: ttlSeconds!, furtherTtlsSeconds });
      }
    } else complete(taken[0]!, outcome);
    queue.waiting.unshift(...taken.slice(completedCount));
    queue.inFlight--;
    this.#drain(queue);
  }
}

function complete(renewals: Renewals, outcome: KeepAliveOutcome): void {
  const { done, limit } = renewals;
  renewals.done = null;
  limit.cancel();
  done?.(outcome);
}
