/**
 * Carries renewals of leases to the leader, many in one request. etcd's `POST /leases` names one lease, so a member that is 50 ms from the
 * leader could renew 20 a second on each connection. Further leases travel in a field that etcd and earlier releases skip, and the
 * leader answers for as many of them as it can renew without a wait (`renewInTurn`).
 *
 *   renewals ─▶ a queue for each leader ─▶ at most 16 requests ─▶ answered: the callers are told
 *                        ▲───────────────────────────────────────── not among the answers: first in the queue again
 */
import { type KeepAliveOutcome, RENEWALS_PER_REQUEST_MAX } from "@quorate/member";
import type { Timer, Timers } from "@quorate/platform";
import { Reader, Writer } from "@quorate/protobuf";

/** Requests that are under way to the leader at once, each on a connection that is kept. */
export const RENEWAL_CONNECTIONS = 16;

/** Field 2000, a varint that is repeated: in a request the ids of further leases, in the answer their TTLs. */
const EXTRA_VALUES_TAG = 2000 << 3;

/** `message`, followed by these values. */
export function withExtraValues(message: Uint8Array, values: readonly bigint[]): Uint8Array {
  const writer = new Writer(message.length + 12 * values.length);
  writer.raw(message, 0, message.length);
  for (const value of values) {
    writer.varint(EXTRA_VALUES_TAG);
    writer.varintBig(value);
  }
  return writer.bytes();
}

/** Throws MalformedMessage. */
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

/** Makes one request. It never rejects. */
type Send = (urls: readonly string[], ids: readonly bigint[]) => Promise<KeepAliveOutcome>;

interface Renewals {
  readonly ids: readonly bigint[];
  readonly limit: Timer;
  /** Null once it has been called. */
  done: ((outcome: KeepAliveOutcome) => void) | null;
}

interface Queue {
  readonly urls: readonly string[];
  readonly waiting: Renewals[];
  inFlight: number;
}

/** A request names this many times the leases that the last one got answers for, so that few wait in vain on a leader which renews one. */
const GROWTH = 4;

export class LeaseRenewals {
  readonly #send: Send;
  readonly #timers: Timers;
  readonly #timeoutMs: number;
  /** By the leader's URLs, while requests are under way. Those to a leader that is gone hold up none to its successor. */
  readonly #queues = new Map<string, Queue>();
  #idsMax: number = GROWTH;

  constructor(send: Send, timers: Timers, timeoutMs: number) {
    this.#send = send;
    this.#timers = timers;
    this.#timeoutMs = timeoutMs;
  }

  /** As `LeaderLink.leaseKeepAlive`. `done` is called within `timeoutMs`. */
  renew(urls: readonly string[], ids: readonly bigint[], done: (outcome: KeepAliveOutcome) => void): void {
    const name = urls.join();
    const queue = this.#queues.get(name) ?? { urls, waiting: [], inFlight: 0 };
    this.#queues.set(name, queue);
    const late = (): void => complete(renewals, { kind: "failed", message: "request timed out" });
    const renewals: Renewals = { ids, done, limit: this.#timers.after(this.#timeoutMs, late) };
    queue.waiting.push(renewals);
    this.#drain(queue);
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
    // Any other outcome is about the first lease alone.
    let completedCount = 1;
    if (outcome.kind === "renewed") {
      const ttls = [outcome.ttlSeconds, ...(outcome.furtherTtlsSeconds ?? [])].slice(0, ids.length);
      const grown = Math.min(GROWTH * ttls.length, RENEWALS_PER_REQUEST_MAX);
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
