/**
 * The soak test's workload and invariants. Writers write sequence numbers, watchers check them, and other tasks hold
 * locks and leases. Every event must arrive once and in order, every acknowledged write must be seen, a lock has at
 * most one holder, and a lease in state "safe" keeps its keys.
 */
import { type Store, UnknownOutcomeError } from "@quorate/client";
import { lock } from "@quorate/client/recipes";
import { sleep } from "../../harness/processes.ts";

const PAUSE_MS = 20;
const SLOW_READER_PAUSE_MS = 100;
const DELETE_EVERY = 500;
const TTL = "10s";

/** Collects counters and invariant violations. */
export class Report {
  readonly counts: Map<string, number> = new Map();
  readonly violations: string[] = [];

  count(name: string, by = 1): void {
    this.counts.set(name, (this.counts.get(name) ?? 0) + by);
  }

  violation(text: string): void {
    this.violations.push(text);
    console.log(`VIOLATION ${text}`);
  }

  line(): string {
    return [...this.counts].map(([name, count]) => `${name} ${count}`).join(", ");
  }
}

/** One key with one writer. */
interface WriterState {
  /** The sequence numbers of writes whose outcome is unknown. */
  readonly uncertain: Set<number>;
  /** The last number that was acknowledged. */
  acknowledged: number;
}

export class Writers {
  readonly #store: Store;
  readonly #report: Report;
  readonly #writers: Map<string, WriterState> = new Map();
  #isStopped = false;

  constructor(store: Store, report: Report) {
    this.#store = store.namespace("numbers/");
    this.#report = report;
  }

  /** Writes increasing sequence numbers to the key `name` until `stop` is called. */
  async write(name: string): Promise<void> {
    const line: WriterState = { uncertain: new Set(), acknowledged: 0 };
    this.#writers.set(name, line);
    for (let number = 1; !this.#isStopped; number++) {
      try {
        if (number % DELETE_EVERY === 0) await this.#store.delete(name);
        else {
          // Record the write before the call, because its watch event may arrive before the response.
          line.uncertain.add(number);
          await this.#store.put(name, String(number));
          line.uncertain.delete(number);
          line.acknowledged = number;
        }
        this.#report.count("writes");
      } catch (error) {
        this.#report.count(error instanceof UnknownOutcomeError ? "writes unknown" : "writes refused");
      }
      await sleep(PAUSE_MS);
    }
  }

  /** Checks the events of all writers, until they have stopped and their last acknowledged writes were seen. */
  async watch(name: string, isSlow: boolean, from: number): Promise<void> {
    const last = new Map<string, { number: number; version: number }>();
    const late = new Set<string>();
    let revision = 0;
    for await (const event of this.#store.watch("", { from })) {
      this.#report.count("events");
      const before = last.get(event.key) ?? { number: 0, version: 0 };
      if (event.revision <= revision) this.#report.violation(`${name}: revision ${event.revision} after ${revision}`);
      revision = event.revision;
      if (event.type === "delete") last.set(event.key, { number: before.number, version: 0 });
      else {
        const number = Number(event.value);
        if (event.version !== before.version + 1) {
          this.#report.violation(`${name}: ${event.key} has version ${event.version} after ${before.version}`);
        }
        if (number <= before.number) {
          // A write whose response was lost may be applied late, but only once.
          const write = `${event.key} ${number}`;
          if (number === before.number || late.has(write) || !this.#writers.get(event.key)?.uncertain.has(number)) {
            this.#report.violation(`${name}: ${event.key} was written twice with ${number}, after ${before.number}`);
          }
          late.add(write);
          this.#report.count("events of late writes");
        }
        last.set(event.key, { number: Math.max(number, before.number), version: event.version });
      }
      if (this.#isStopped && this.#isComplete(last)) return;
      if (isSlow && revision % 100 === 0) await sleep(SLOW_READER_PAUSE_MS);
    }
  }

  /** Stops the writers, then writes a final marker key that makes the watchers return. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await sleep(1000);
    await this.#store.put("end", "1");
    this.#writers.set("end", { uncertain: new Set(), acknowledged: 1 });
    await this.#store.put("end", "2");
  }

  #isComplete(last: ReadonlyMap<string, { readonly number: number }>): boolean {
    if (!last.has("end")) return false;
    for (const [name, { acknowledged }] of this.#writers) {
      const seen = last.get(name)?.number ?? 0;
      if (seen < acknowledged) this.#report.violation(`${name}: write ${acknowledged} was acknowledged and not told`);
    }
    return true;
  }
}

/** The resource protected by the lock. It reports overlapping holders and fencing tokens that do not increase. */
export class Guarded {
  #token = 0;
  #holder: AbortSignal | null = null;

  take(token: number, signal: AbortSignal, report: Report): void {
    if (this.#holder !== null && !this.#holder.aborted) report.violation(`token ${token} while ${this.#token} is held`);
    if (token <= this.#token) report.violation(`token ${token} after ${this.#token}`);
    this.#token = token;
    this.#holder = signal;
  }

  give(token: number): void {
    if (token === this.#token) this.#holder = null;
  }
}

/** Acquires and releases a lock repeatedly until `signal` aborts. */
export async function contend(store: Store, guarded: Guarded, report: Report, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    try {
      const held = await lock(store, "soak-lock", { ttl: TTL, signal });
      guarded.take(held.token, held.signal, report);
      await sleep(50);
      if (held.signal.aborted) report.count("locks lost");
      guarded.give(held.token);
      await held.close();
      report.count("locks");
    } catch {
      if (signal.aborted) return;
      report.count("locks refused");
      await sleep(100);
    }
  }
}

/** Keeps a key with a lease until `signal` aborts. */
export async function keepLease(store: Store, name: string, report: Report, signal: AbortSignal): Promise<void> {
  const key = store.namespace("leased/").key(name);
  while (!signal.aborted) {
    try {
      const lease = await store.lease({ ttl: TTL, signal });
      await key.put("here", { lease });
      while (!signal.aborted && !lease.signal.aborted) {
        const { value } = await key.get({ timeout: "5s" }).catch(() => ({ value: "unknown" }));
        if (value === undefined && lease.remainingMs > 0)
          report.violation(`${name} is gone and its lease is ${lease.state}`);
        await sleep(500);
      }
      if (lease.signal.aborted) report.count("leases lost");
      await lease.close();
    } catch {
      if (signal.aborted) return;
      report.count("leases refused");
      await sleep(500);
    }
  }
}
