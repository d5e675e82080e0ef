/**
 * A fake cluster for watch tests. Driven by a seed, it produces every timing and ordering that etcd's members may:
 *
 * - responses and events are in separate queues, and either may be sent first, except that a watcher's events never
 *   precede its "created" response;
 * - a watcher that starts in the past gets many revisions in one message, or fragments, or half a revision before the
 *   stream is lost;
 * - events are delivered twice, as by old versions;
 * - a progress request gets no response while a watcher lags or waits for a future revision;
 * - streams close or go silent, and the next member may be lagging.
 */
import { CompareTarget, SortTarget } from "@quorate/api";
import {
  type Event,
  type Init,
  type KeyValue,
  type RangeRequest,
  type RangeResponse,
  type TxnRequest,
  type TxnResponse,
  type WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import { type ManualPlatform, SeededRandom } from "@quorate/platform/simulated";
import type { Cluster } from "../cluster/cluster.ts";
import type { StreamHandler } from "../cluster/cluster-stream.ts";
import { CompactedError, type StoreError, UnavailableError } from "../errors.ts";

type Response = Init<WatchResponse>;

interface FakeWatcher {
  readonly id: bigint;
  readonly key: Buffer;
  readonly end: Buffer | null;
  readonly startRevision: number;
  readonly filters: readonly number[];
  /** The next revision to send to this watcher. */
  next: number;
}

/** The optional faults to inject. Tests of a single behavior turn them off. */
export interface Faults {
  /** Deliver some events twice. */
  readonly repeats: boolean;
  /** The member assigns its own watcher IDs, as a proxy does. */
  readonly choosesIds: boolean;
}

export class FakeCluster {
  readonly platform: Cluster["platform"];
  readonly random: SeededRandom;
  readonly faults: Faults;
  readonly closing: AbortSignal = new AbortController().signal;
  timeoutMs = 10_000;
  seenRevision = 0;
  streams: FakeStream[] = [];
  revision = 1;
  compactRevision = 0;
  clusterId = 7n;
  raftTerm = 2;
  version = "3.7.1";
  /** The events of each revision. Revisions 0 and 1 have none. */
  history: Event[][] = [[], []];
  /** The replication lag of the member that serves streams, in revisions. */
  lag = 0;
  isDown = false;
  /** The cancel reasons with which the next requests to create a watcher are rejected, in order. */
  refusals: string[] = [];
  tokensRefused = 0;
  /** The number of revisions committed between a watcher's creation and its "created" response. */
  beforeAnswer = 0;

  constructor(platform: ManualPlatform, seed: number, faults: Faults = { repeats: false, choosesIds: false }) {
    this.random = new SeededRandom(seed);
    this.faults = faults;
    this.platform = { clock: platform, timers: platform, random: this.random, dial: () => Promise.reject() as never };
  }

  /** Returns the keys at a revision. */
  state(revision: number = this.revision): Map<string, KeyValue> {
    const state = new Map<string, KeyValue>();
    for (const events of this.history.slice(0, revision + 1)) {
      for (const { type, kv } of events) {
        if (type === 0) state.set(String(kv!.key), kv!);
        else state.delete(String(kv!.key));
      }
    }
    return state;
  }

  /** Commits one transaction: strings are written, and null deletes. Deleting a missing key is not a change. */
  write(changes: Readonly<Record<string, string | null>>): void {
    const before = this.state();
    const modRevision = this.revision + 1;
    const events: Event[] = [];
    for (const [name, value] of Object.entries(changes)) {
      const old = before.get(name);
      const key = Buffer.from(name);
      const dead = { key, value: Buffer.alloc(0), createRevision: 0, modRevision, version: 0, lease: 0n };
      const live = { createRevision: old?.createRevision ?? modRevision, version: (old?.version ?? 0) + 1 };
      if (value !== null) events.push({ type: 0, kv: { ...dead, ...live, value: Buffer.from(value) }, prevKv: old });
      else if (old !== undefined) events.push({ type: 1, kv: dead, prevKv: old });
    }
    if (events.length === 0) return;
    this.history.push(events);
    this.revision++;
  }

  compact(revision: number): void {
    this.compactRevision = Math.max(this.compactRevision, revision);
  }

  /** Simulates a restore from a backup taken at `revision`. */
  restore(revision: number): void {
    for (const stream of [...this.streams]) stream.break();
    this.history = this.history.slice(0, revision + 1);
    this.revision = revision;
    this.compactRevision = Math.min(this.compactRevision, revision);
    // Change the term or the cluster ID. If both stayed the same, the client could not tell the restored store from the
    // old store.
    if (this.raftTerm === 1) this.clusterId++;
    else this.raftTerm = 1;
    this.lag = 0;
  }

  readonly call: Cluster["call"] = async (method: { path: string }, request: object) => {
    await null;
    if (this.isDown) throw new UnavailableError("down", { code: "UNAVAILABLE", retryable: true });
    // A linearizable read waits until the member has caught up.
    this.lag = 0;
    const header = this.header();
    if (method.path.endsWith("/Status")) return { header, version: this.version } as never;
    if (method.path.endsWith("/Txn")) return carryOut(this, request) as never;
    return this.#range(request as Init<RangeRequest>, header) as never;
  };

  readonly stream: Cluster["stream"] = (_method: object, handler: StreamHandler) => {
    const stream = new FakeStream(this, handler);
    this.streams.push(stream);
    return stream as never;
  };

  /** Advances each stream by a few random steps. */
  step(): void {
    for (const stream of [...this.streams]) stream.step();
    if (this.lag > 0 && this.random.oneIn(3)) this.lag--;
  }

  header(): { clusterId: bigint; memberId: bigint; revision: number; raftTerm: number } {
    const { clusterId, raftTerm } = this;
    return { clusterId, memberId: 1n, revision: this.revision - this.lag, raftTerm };
  }

  #range(request: Init<RangeRequest>, header: object): Init<RangeResponse> {
    const { key, rangeEnd, revision = 0, limit = 0, sortTarget, keysOnly, maxCreateRevision = 0 } = request;
    const at = revision === 0 ? this.revision : revision;
    const details = { code: "OUT_OF_RANGE" } as const;
    if (at < this.compactRevision || at > this.revision) throw new CompactedError("compacted", details);
    const end = endOf(rangeEnd);
    const all = [...this.state(at).values()].filter(
      (kv) => isWithin(kv.key, key as Buffer, end) && !(maxCreateRevision > 0 && kv.createRevision > maxCreateRevision),
    );
    all.sort((a, b) => Buffer.compare(a.key, b.key));
    if (sortTarget === SortTarget.CREATE) all.sort((a, b) => a.createRevision - b.createRevision);
    const shown = limit > 0 ? all.slice(0, limit) : all;
    // Like etcd 3.7, omit lease IDs from a keys-only read unless it sorts by value.
    const kvs = keysOnly && sortTarget !== SortTarget.VALUE ? shown.map((kv) => ({ ...kv, lease: 0n })) : shown;
    return { header, kvs, more: kvs.length < all.length, count: all.length };
  }
}

export class FakeStream {
  readonly endpoint = "http://fake:2379";
  readonly watchers: Map<bigint, FakeWatcher> = new Map();
  /** If true, the stream stays open but sends nothing. */
  isSilent = false;
  /** The number of progress responses sent. */
  progressCount = 0;
  readonly saw = (): void => {};
  readonly #cluster: FakeCluster;
  readonly #handler: StreamHandler;
  #requests: Init<WatchRequest>[] = [];
  #answers: Response[] = [];
  #events: Response[] = [];
  #announced: Set<bigint> = new Set();
  #held: Response[] = [];
  #nextId = 0n;
  #isOver = false;

  constructor(cluster: FakeCluster, handler: StreamHandler) {
    this.#cluster = cluster;
    this.#handler = handler;
  }

  send(request: Init<WatchRequest>): void {
    this.#requests.push(request);
  }

  cancel(): void {
    this.#isOver = true;
    this.#cluster.streams = this.#cluster.streams.filter((stream) => stream !== this);
  }

  abandon(): void {
    this.cancel();
  }

  tokenRefused(): void {
    this.#cluster.tokensRefused++;
  }

  /** Cancels all watchers without a reason. */
  cancelAll(cancelReason = ""): void {
    for (const id of this.watchers.keys())
      this.#events.push({ header: this.#cluster.header(), watchId: id, canceled: true, cancelReason });
    this.watchers.clear();
  }

  break(error: StoreError | null = null): void {
    if (this.#isOver) return;
    this.cancel();
    this.#handler.ended(error);
  }

  step(): void {
    const { random } = this.#cluster;
    if (this.isSilent || this.#cluster.isDown) return;
    const steps = [() => this.#read(), () => this.#tell(), () => this.#sendAnswer(), () => this.#sendEvents()];
    for (let i = 0; i < 4; i++) random.pick(steps)();
  }

  #read(): void {
    const request = this.#requests.shift();
    const header = this.#cluster.header();
    const refusal = request?.createRequest === undefined ? undefined : this.#cluster.refusals.shift();
    if (refusal !== undefined) {
      this.#answers.push({ header, watchId: -1n, created: true, canceled: true, cancelReason: refusal });
    } else if (request?.createRequest !== undefined) {
      const { key, rangeEnd, startRevision = 0, watchId = 0n, filters = [] } = request.createRequest;
      const id = this.#cluster.faults.choosesIds ? this.#nextId++ : watchId;
      const next = startRevision === 0 ? header.revision + 1 - this.#cluster.beforeAnswer : startRevision;
      this.watchers.set(id, { id, key: key as Buffer, end: endOf(rangeEnd), startRevision, filters, next });
      this.#answers.push({ header, watchId: id, created: true });
    } else if (request?.cancelRequest !== undefined) {
      const { watchId } = request.cancelRequest;
      if (this.watchers.delete(watchId!)) this.#answers.push({ header, watchId: watchId!, canceled: true });
    } else if (request?.progressRequest !== undefined) {
      const { revision } = header;
      const watchers = [...this.watchers.values()];
      if (watchers.length === 0) return;
      if (watchers.some(({ next, startRevision }) => next <= revision || startRevision > revision)) return;
      this.#events.push({ header, watchId: -1n });
    }
  }

  /** Queues events for one watcher. */
  #tell(): void {
    const { random, history, faults, compactRevision } = this.#cluster;
    if (this.watchers.size === 0) return;
    const header = this.#cluster.header();
    const watcher = random.pick([...this.watchers.values()]);
    if (watcher.next > header.revision) return;
    const { id } = watcher;
    if (watcher.next < compactRevision) {
      watcher.next = Number.POSITIVE_INFINITY;
      this.#events.push({ watchId: id, canceled: true, compactRevision });
      return;
    }
    const to = Math.min(header.revision, watcher.next + random.below(4));
    const repeats = faults.repeats && random.oneIn(4) ? 1 + random.below(2) : 0;
    const from = Math.max(watcher.next - repeats, watcher.startRevision, compactRevision, 1);
    const isWanted = ({ type, kv }: Event) =>
      isWithin(kv!.key, watcher.key, watcher.end) && !watcher.filters.includes(type);
    const events = history
      .slice(from, to + 1)
      .flat()
      .filter(isWanted);
    watcher.next = to + 1;
    while (events.length > 0) {
      const part = events.splice(0, random.oneIn(2) ? events.length : 1 + random.below(2));
      this.#events.push({ header, watchId: id, events: part, fragment: events.length > 0 });
    }
  }

  #sendAnswer(): void {
    const answer = this.#answers.shift();
    if (answer === undefined) return;
    const id = answer.watchId!;
    if (answer.canceled) this.#announced.delete(id);
    this.#send(answer);
    if (!answer.created) return;
    this.#announced.add(id);
    const held = this.#held;
    this.#held = held.filter(({ watchId }) => watchId !== id);
    for (const message of held) if (message.watchId === id) this.#send(message);
  }

  #sendEvents(): void {
    const message = this.#events.shift();
    if (message === undefined) return;
    if (message.watchId !== -1n && !this.#announced.has(message.watchId!)) this.#held.push(message);
    else this.#send(message);
  }

  #send(response: Response): void {
    if (this.#isOver) return;
    if (response.watchId === -1n) this.progressCount++;
    const bytes = WatchResponse.encode(response);
    this.#handler.message(bytes, 0, bytes.length);
  }
}

function endOf(rangeEnd: Uint8Array | undefined): Buffer | null {
  return rangeEnd === undefined || rangeEnd.length === 0 ? null : Buffer.from(rangeEnd);
}

function isWithin(key: Uint8Array, from: Uint8Array, end: Buffer | null): boolean {
  if (end === null) return Buffer.compare(key, from) === 0;
  const isOpen = end.length === 1 && end[0] === 0;
  return Buffer.compare(key, from) >= 0 && (isOpen || Buffer.compare(key, end) < 0);
}

/**
 * Applies a transaction to a fake cluster. It supports only what the wait queues of locks need: equality comparisons of
 * revisions, string values, and ranges sorted by create revision.
 */
export function carryOut(cluster: FakeCluster, request: Init<TxnRequest>): Init<TxnResponse> {
  const before = cluster.state();
  const succeeded = (request.compare ?? []).every(({ key, target, createRevision, modRevision }) => {
    const kv = before.get(String(key));
    return target === CompareTarget.MOD
      ? (kv?.modRevision ?? 0) === modRevision
      : (kv?.createRevision ?? 0) === createRevision;
  });
  const operations = (succeeded ? request.success : request.failure) ?? [];
  const changes: Record<string, string | null> = {};
  for (const { requestPut, requestDeleteRange } of operations) {
    if (requestPut !== undefined) changes[String(requestPut.key)] = String(requestPut.value);
    if (requestDeleteRange !== undefined) changes[String(requestDeleteRange.key)] = null;
  }
  cluster.write(changes);
  for (const { requestPut } of operations) {
    if (requestPut !== undefined)
      Object.assign(cluster.state().get(String(requestPut.key))!, { lease: requestPut.lease });
  }
  const after = [...cluster.state().values()];
  const responses = operations.map(({ requestRange }) =>
    requestRange === undefined ? {} : { responseRange: { kvs: latest(after, requestRange) } },
  );
  return { header: cluster.header(), succeeded, responses };
}

/** Returns the selected keys, newest first by create revision. */
function latest(all: readonly KeyValue[], { key, rangeEnd, maxCreateRevision, limit }: Init<RangeRequest>): KeyValue[] {
  const end = endOf(rangeEnd);
  return all
    .filter((kv) => isWithin(kv.key, key!, end) && kv.createRevision <= (maxCreateRevision || Number.POSITIVE_INFINITY))
    .sort((a, b) => b.createRevision - a.createRevision)
    .slice(0, limit || undefined);
}
