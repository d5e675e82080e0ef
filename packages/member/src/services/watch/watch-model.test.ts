/**
 * Compares watch streams with a model, a plain list of all writes. It covers clients that pause and resume, fragments,
 * filters, previous values, large transactions, compactions, and progress requests at any time.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  CompactionRequest,
  CompactionResponse,
  DeleteRangeRequest,
  PutRequest,
  TxnRequest,
  WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import { SeededRandom } from "@quorate/platform/simulated";
import { sweep } from "@quorate/platform/testing";
import { type FakeStream, SimulatedMember } from "../../testing/simulated-member.ts";

const NO_PUT = 1;
const NO_DELETE = 2;
const KEYS = 8;

interface Change {
  readonly revision: number;
  readonly key: string;
  /** null if the key was deleted. */
  readonly value: string | null;
  /** The key's value before the revision. */
  readonly previous: string | null;
}

interface Watch {
  readonly from: number;
  readonly first: string;
  readonly last: string;
  readonly filters: number;
  readonly prevKv: boolean;
  readonly isFragmenting: boolean;
  readonly got: Change[];
  /** True if the watch's last response was a fragment and more fragments follow. */
  isMidFragment: boolean;
  fragmentCount: number;
  compactRevision: number;
}

class Model {
  readonly simulated: SimulatedMember;
  readonly random: SeededRandom;
  readonly changes: Change[] = [];
  readonly live = new Map<string, string>();
  readonly clients: { readonly stream: FakeStream; readonly watches: Map<bigint, Watch> }[] = [];
  compactRevision = 0;

  constructor(simulated: SimulatedMember, random: SeededRandom) {
    this.simulated = simulated;
    this.random = random;
  }

  get revision(): number {
    return this.simulated.member.state.store.revision;
  }

  put(): void {
    const key = `k${this.random.below(KEYS)}`;
    const value = `${this.revision}`.padEnd(this.random.below(3) === 0 ? 350_000 : 50, ".");
    this.simulated.send("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from(key), value: Buffer.from(value) });
    this.simulated.settle();
    this.#record([[key, value]]);
  }

  /** Deletes half of all keys in one revision. */
  putMany(): void {
    const writes = Array.from({ length: KEYS / 2 }, (_, i): [string, string] => {
      return [`k${i * 2 + this.random.below(2)}`, `${this.revision}`.padEnd(this.random.below(2) * 80_000, "_")];
    });
    const success = writes.map(([key, value]) => ({
      requestPut: { key: Buffer.from(key), value: Buffer.from(value) },
    }));
    this.simulated.send("/etcdserverpb.KV/Txn", TxnRequest, { success });
    this.simulated.settle();
    this.#record(writes);
  }

  deleteRange(): void {
    const first = this.random.below(KEYS);
    const end = this.random.below(2) === 0 ? "k9" : `k${first + 1}`;
    const keys = [...this.live.keys()].filter((key) => key >= `k${first}` && key < end).sort();
    this.simulated.send("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, {
      key: Buffer.from(`k${first}`),
      rangeEnd: Buffer.from(end),
    });
    this.simulated.settle();
    if (keys.length > 0) this.#record(keys.map((key) => [key, null]));
  }

  compact(): void {
    const revision = this.revision - 5 - this.random.below(30);
    if (revision <= Math.max(this.compactRevision, 1)) return;
    this.simulated.call("/etcdserverpb.KV/Compact", CompactionRequest, { revision }, CompactionResponse);
    this.compactRevision = revision;
  }

  watch(): void {
    const { random } = this;
    const client = this.clients[random.below(this.clients.length)]!;
    const watchId = BigInt(client.watches.size + 1);
    const first = random.below(KEYS / 2);
    const count = random.below(8);
    const startRevision = random.below(2) * (1 + random.below(this.revision + 3));
    const filters = random.below(4) === 0 ? 1 + random.below(2) : 0;
    const watch: Watch = {
      from: startRevision === 0 ? this.revision + 1 : startRevision,
      first: `k${first}`,
      last: `k${Math.min(first + count, KEYS - 1)}`,
      filters,
      prevKv: random.below(2) === 0,
      isFragmenting: random.below(2) === 0,
      got: [],
      isMidFragment: false,
      fragmentCount: 0,
      compactRevision: 0,
    };
    client.watches.set(watchId, watch);
    client.stream.send(WatchRequest, {
      createRequest: {
        watchId,
        startRevision,
        key: Buffer.from(watch.first),
        rangeEnd: Buffer.from(count === 0 ? "" : `${watch.last}~`),
        prevKv: watch.prevKv,
        fragment: watch.isFragmenting,
        filters: filters === 0 ? [] : [filters - 1],
      },
    });
  }

  /** Checks everything that the clients have been sent since the last call. */
  read(): void {
    for (const { stream, watches } of this.clients) {
      for (const response of stream.received(WatchResponse)) {
        if (response.watchId === -1n) {
          // A progress response must not overtake any event.
          for (const watch of watches.values()) this.assertComplete(watch, response.header!.revision);
          continue;
        }
        const watch = watches.get(response.watchId)!;
        if (response.compactRevision > 0) watch.compactRevision = response.compactRevision;
        if (response.events.length > 0) this.#readEvents(watch, response);
      }
    }
  }

  /** Checks that a watch got all its events up to `revision`, unless it was cancelled by a compaction. */
  assertComplete(watch: Watch, revision: number): void {
    const expected = this.#expected(watch).filter((change) => change.revision <= revision);
    if (watch.compactRevision > 0) return;
    assert.ok(watch.got.length >= expected.length, `${watch.got.length} of ${expected.length} events came`);
  }

  #readEvents(watch: Watch, { events, fragment, header }: WatchResponse): void {
    assert.equal(watch.compactRevision, 0, "nothing follows the end");
    const expected = this.#expected(watch);
    const before = watch.got.at(-1)?.revision ?? 0;
    const first = events[0]!.kv!.modRevision;
    assert.ok(watch.isMidFragment ? first >= before : first > before, "each revision comes whole, or marked as cut");
    assert.ok(watch.isFragmenting || !fragment);
    for (const { type, kv, prevKv } of events) {
      const change = expected[watch.got.length]!;
      const value = type === 0 ? Buffer.from(kv!.value).toString() : null;
      assert.deepEqual(
        [kv!.modRevision, Buffer.from(kv!.key).toString(), value],
        [change.revision, change.key, change.value],
      );
      if (prevKv !== undefined) {
        assert.ok(watch.prevKv);
        assert.equal(Buffer.from(prevKv.value).toString(), change.previous);
      } else if (watch.prevKv && change.previous !== null) {
        assert.ok(change.revision - 1 < this.compactRevision, "a previous value is there as long as it can be read");
      }
      watch.got.push(change);
    }
    watch.isMidFragment = fragment;
    if (fragment) watch.fragmentCount++;
    assert.ok(header!.revision >= watch.got.at(-1)!.revision);
    const isCut = !fragment && expected[watch.got.length]?.revision === watch.got.at(-1)!.revision;
    assert.ok(!isCut, "the last piece ends a revision");
  }

  #expected({ from, first, last, filters }: Watch): Change[] {
    return this.changes.filter(
      ({ revision, key, value }) =>
        revision >= from && key >= first && key <= last && (filters & (value === null ? NO_DELETE : NO_PUT)) === 0,
    );
  }

  #record(writes: readonly (readonly [string, string | null])[]): void {
    assert.notEqual(this.revision, this.changes.at(-1)?.revision, "the write was done");
    for (const [key, value] of writes) {
      this.changes.push({ revision: this.revision, key, value, previous: this.live.get(key) ?? null });
    }
    for (const [key, value] of writes) {
      if (value === null) this.live.delete(key);
      else this.live.set(key, value);
    }
  }
}

test("for any requests and read pattern, each watch gets all its events exactly once and in order", async () => {
  // covers: WT-01, WT-05, WT-07 (etcd#15274), WT-08, WT-19
  let ended = 0;
  let fragmented = 0;
  for (let seed = 1; seed <= sweep({ quick: 1, thorough: 4 }); seed++) {
    const simulated = await SimulatedMember.serving({ seed, settings: { maxRequestBytes: 400000 } });
    const model = new Model(simulated, new SeededRandom(seed));
    for (let i = 0; i < 4; i++) {
      model.clients.push({ stream: simulated.openStream("/etcdserverpb.Watch/Watch"), watches: new Map() });
    }
    for (let step = 0; step < 250; step++) {
      const choice = model.random.below(40);
      const { stream } = model.clients[model.random.below(4)]!;
      if (choice < 18) model.put();
      else if (choice < 22) model.putMany();
      else if (choice < 24) model.deleteRange();
      else if (choice < 25) model.compact();
      else if (choice < 28) model.watch();
      else if (choice < 31) stream.call.isReading = model.random.below(3) === 0;
      else if (choice < 34) stream.call.take();
      else if (choice < 36) stream.send(WatchRequest, { progressRequest: {} });
      else simulated.advance(model.random.below(100));
      model.read();
    }
    for (const { stream } of model.clients) stream.call.isReading = true;
    for (let i = 0; i < 40; i++) {
      for (const { stream } of model.clients) stream.call.take();
      simulated.advance(10);
      model.read();
    }
    for (const { watches } of model.clients) {
      for (const watch of watches.values()) {
        model.assertComplete(watch, model.revision);
        if (watch.compactRevision > 0) ended++;
        fragmented += watch.fragmentCount;
      }
    }
    assert.equal(simulated.member.state.hub.slowWatcherCount, 0);
  }
  assert.ok(ended > 0 && fragmented > 0, "the seeds have something of everything");
});
