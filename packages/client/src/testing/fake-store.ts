/** Fake stores without members, for tests of reads, watches and recipes. */
import type { Init, KeyValue, TxnRequest, TxnResponse } from "@quorate/api/messages";
import { ManualPlatform, SeededRandom } from "@quorate/platform/simulated";
import type { Method } from "../cluster/rpc-methods.ts";
import type { ClientCore } from "../core.ts";
import { UnknownOutcomeError } from "../errors.ts";
import { KeySpace } from "../keys/key-space.ts";
import { Lease } from "../lease/lease.ts";
import { joinWaitQueue, type QueuePosition, type WaitQueueOptions } from "../recipes/wait-queue.ts";
import { Store } from "../store.ts";
import { WatchStreams } from "../watch/watch-streams.ts";
import { FakeCluster, type Faults } from "./fake-cluster.ts";

/**
 * A store on a {@link FakeCluster}. It supports no leases, and only the transactions that the wait queues of locks use.
 */
export class FakeStore {
  readonly platform: ManualPlatform = new ManualPlatform();
  readonly cluster: FakeCluster;
  readonly store: Store;

  constructor(seed = 1, faults?: Faults) {
    this.cluster = new FakeCluster(this.platform, seed, faults);
    const core = { cluster: this.cluster, watches: new WatchStreams(this.cluster) } as unknown as ClientCore;
    this.store = new Store(core, new KeySpace(""));
  }

  /** Advances the fake cluster, so that requests, responses and events are delivered. */
  async settle(steps = 60): Promise<void> {
    for (let i = 0; i < steps; i++) {
      this.cluster.step();
      this.platform.pass(5);
      await new Promise(setImmediate);
    }
  }
}

/** The approximate latency of a call. */
const ROUND_TRIP_MS = 2;

/** A fake store with a manual clock, in which several clients contend for the same keys. */
export class ContendedStore {
  readonly platform: ManualPlatform = new ManualPlatform();
  readonly random: SeededRandom = new SeededRandom(1);
  readonly #keys: Map<string, KeyValue> = new Map();
  #revision = 1;

  /** Returns a client with its own simulated connection. */
  connected(): Store {
    const { platform, random } = this;
    const travel = (): Promise<void> =>
      new Promise((resolve) => void platform.after((ROUND_TRIP_MS * (90 + random.below(21))) / 200, resolve));
    const cluster = {
      platform: { clock: platform, timers: platform, random },
      timeoutMs: 10_000,
      closing: new AbortController().signal,
      call: async ({ path }: Method<object, object>, request: Init<TxnRequest> & { readonly key: Uint8Array }) => {
        await travel();
        const answer = path.endsWith("/Txn") ? this.#transact(request) : { kvs: this.#read(request.key) };
        const header = { revision: this.#revision };
        await travel();
        return { header, ...answer };
      },
    };
    return new Store({ cluster } as unknown as ClientCore, new KeySpace(""));
  }

  async passes(ms: number): Promise<void> {
    const untilMs = this.platform.nowMs + ms;
    do await new Promise((resolve) => setImmediate(resolve));
    while (this.platform.fireNext(untilMs));
  }

  #read(key: Uint8Array): KeyValue[] {
    const kv = this.#keys.get(String(key));
    return kv === undefined ? [] : [kv];
  }

  /** Evaluates only comparisons of the modification revision; all others count as true. */
  #transact({ compare = [], success = [], failure = [] }: Init<TxnRequest>): Init<TxnResponse> {
    const succeeded = compare.every(
      ({ key, modRevision }) => modRevision === undefined || modRevision === (this.#read(key!)[0]?.modRevision ?? 0),
    );
    const operations = succeeded ? success : failure;
    const modRevision = this.#revision + 1;
    const responses = operations.map(({ requestPut, requestRange }) => {
      if (requestPut === undefined) return { responseRange: { kvs: this.#read(requestRange!.key!) } };
      const key = requestPut.key!;
      const old = this.#read(key)[0];
      const value = requestPut.value!;
      const { createRevision, version } = old ?? { createRevision: modRevision, version: 0 };
      this.#keys.set(String(key), { key, value, createRevision, modRevision, version: version + 1, lease: 0n });
      this.#revision = modRevision;
      return { responsePut: {} };
    });
    return { succeeded, responses } as Init<TxnResponse>;
  }
}

/**
 * A fault for one transaction: its response is lost, it is delayed until the test applies it, or it fails with an
 * error.
 */
export type Fault = "answer lost" | "late" | Error;

/** Leases and a wait queue on a fake cluster, with fault injection for transactions. */
export class FakeWaitQueue extends FakeStore {
  /** The faults for the next transactions, in order; null for no fault. */
  faults: (Fault | null)[] = [];
  /** The leases that have expired in the store. */
  readonly ended: Set<bigint> = new Set();
  /** All transactions requested so far. */
  readonly asked: Init<TxnRequest>[] = [];

  constructor() {
    super();
    const { call } = this.cluster;
    const faulty = async (method: { path: string }, request: object, limits: object): Promise<unknown> => {
      if (method.path.endsWith("/LeaseRevoke")) return {};
      if (!method.path.endsWith("/Txn")) return call(method as never, request, limits);
      this.asked.push(request);
      const fault = this.faults.shift() ?? null;
      if (fault instanceof Error) throw fault;
      if (fault === "late") throw new UnknownOutcomeError("late", { code: "UNAVAILABLE" });
      const answer = await call(method as never, request, limits);
      if (fault !== null) throw new UnknownOutcomeError(fault, { code: "UNAVAILABLE" });
      return answer;
    };
    Object.assign(this.cluster, { call: faulty });
  }

  /**
   * Returns a fake lease. Its renewals get no response until the test marks the lease as expired, by adding its ID to
   * `ended`.
   */
  lease(id: bigint, ttlSeconds = 1_000): Lease {
    const leases = { add() {}, remove() {}, renew: (lease: Lease) => this.ended.has(lease.id) && lease.renewed(0, 0) };
    return new Lease({ cluster: this.cluster, leases } as never, id, ttlSeconds, this.platform.nowMs, { ttl: 0 });
  }

  /** Joins the wait queue of the lock or election "jobs". */
  join(lease: Lease, options: WaitQueueOptions = {}): Promise<QueuePosition> {
    return joinWaitQueue(this.store, "jobs/", lease, undefined, options);
  }

  /**
   * Makes each of the waiters in `places` wait for the lock. Resolves with a function that returns their states, one
   * character per waiter: "T" if it holds the lock, "." if it is waiting, "x" if it failed.
   */
  async turns(places: readonly QueuePosition[]): Promise<() => Promise<string>> {
    const letters = places.map(() => ".");
    places.forEach((place, i) => {
      place.turn().then(
        () => {
          letters[i] = "T";
        },
        () => {
          letters[i] = "x";
        },
      );
    });
    return async () => {
      await this.settle(200);
      return letters.join("");
    };
  }

  get keys(): string[] {
    return [...this.cluster.state().keys()].sort();
  }

  /** The start keys of all active watchers. */
  get watched(): string[] {
    return this.cluster.streams.flatMap(({ watchers }) => [...watchers.values()].map(({ key }) => String(key))).sort();
  }
}
