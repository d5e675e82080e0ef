import assert from "node:assert/strict";
import { test } from "node:test";
import { type KeyValue, type RangeRequest, RangeStreamResponse } from "@quorate/api/messages";
import { ManualPlatform, SeededRandom } from "@quorate/platform/simulated";
import type { Cluster } from "../cluster/cluster.ts";
import type { StreamHandler } from "../cluster/cluster-stream.ts";
import { CompactedError, StoreError, TimeoutError, UnavailableError } from "../errors.ts";
import { prefixRange } from "../keys/key-space.ts";
import { RangeReader } from "./range-reader.ts";

const ALL = Array.from({ length: 1000 }, (_, i) => String(i).padStart(4, "0"));
const REVISION = 9;
const HEADER = { revision: REVISION, clusterId: 7n, raftTerm: 2 };

/** A member with the keys 0000 to 0999, whose streams the test controls. */
class FakeMember {
  readonly platform = new ManualPlatform();
  readonly streams: FakeStream[] = [];
  readonly reads: number[] = [];
  raftTerm = 2;
  /** The error of the next unary read. */
  refusal: StoreError | null = null;

  get cluster(): Cluster {
    const { platform } = this;
    const random = new SeededRandom(1);
    return {
      platform: { clock: platform, timers: platform, random },
      timeoutMs: 10_000,
      call: async (_method: object, request: RangeRequest) => {
        const { refusal } = this;
        this.refusal = null;
        if (refusal !== null) throw refusal;
        const kvs = from(request.key).slice(0, request.limit);
        this.reads.push(kvs.length);
        return { header: { ...HEADER, raftTerm: this.raftTerm }, kvs, more: kvs.at(-1)!.key.toString() !== ALL.at(-1) };
      },
      stream: (_method: object, handler: StreamHandler) => {
        const stream = new FakeStream(handler);
        this.streams.push(stream);
        return stream;
      },
    } as unknown as Cluster;
  }
}

class FakeStream {
  readonly endpoint = "http://fake";
  request: RangeRequest | null = null;
  isPaused = false;
  isCancelled = false;
  readonly #handler: StreamHandler;
  #kvs: KeyValue[] = [];

  constructor(handler: StreamHandler) {
    this.#handler = handler;
  }

  send(request: RangeRequest): void {
    this.request = request;
    this.#kvs = from(request.key);
  }

  halfClose(): void {}
  pause(): void {
    this.isPaused = true;
  }
  resume(): void {
    this.isPaused = false;
  }
  cancel(): void {
    this.isCancelled = true;
  }

  tell(count: number, valueBytes = 0): void {
    const kvs = this.#kvs.splice(0, count).map((kv) => ({ ...kv, value: Buffer.alloc(valueBytes) }));
    const header = this.#kvs.length === 0 ? HEADER : undefined;
    const message = RangeStreamResponse.encode({ rangeResponse: { kvs, header } });
    this.#handler.message(message, 0, message.length);
  }

  end(error: StoreError | null): void {
    this.#handler.ended(error);
  }
}

function from(key: Uint8Array): KeyValue[] {
  const first = Buffer.from(key).toString();
  return ALL.filter((name) => name >= first).map((name) => ({
    key: Buffer.from(name),
    value: Buffer.alloc(0),
    createRevision: 1,
    modRevision: 1,
    version: 1,
    lease: 0n,
  }));
}

function select(member: FakeMember, serializable = false): RangeReader {
  return new RangeReader(member.cluster, prefixRange(Buffer.alloc(0)), { revision: 0, keysOnly: false, serializable });
}

/** Runs pending promises and advances the fake clock. */
async function settle(member: FakeMember): Promise<void> {
  for (let i = 0; i < 20; i++) await null;
  member.platform.pass(100);
  for (let i = 0; i < 20; i++) await null;
}

function names(kvs: readonly KeyValue[]): string[] {
  return kvs.map((kv) => kv.key.toString());
}

test("a listing resumes after the last key when its stream breaks", async () => {
  const member = new FakeMember();
  const reader = select(member);
  const seen = names(await reader.next());
  const second = reader.next();
  await settle(member);
  member.streams[0]!.tell(50);
  seen.push(...names(await second));
  const third = reader.next();
  await settle(member);
  member.streams[0]!.end(new UnavailableError("gone", { code: "UNAVAILABLE", retryable: true }));
  await settle(member);
  assert.equal(member.streams[1]!.request!.revision, REVISION);
  member.streams[1]!.tell(1000);
  seen.push(...names(await third));
  assert.deepEqual(seen, ALL);
  assert.equal(reader.isAtEnd, true);
});

test("a member that cannot stream is paginated with unary calls", async () => {
  const member = new FakeMember();
  const reader = select(member);
  const seen = names(await reader.next());
  const second = reader.next();
  await settle(member);
  member.streams[0]!.end(new StoreError("unknown method RangeStream", { code: "UNIMPLEMENTED" }));
  seen.push(...names(await second));
  while (!reader.isAtEnd) seen.push(...names(await reader.next()));
  assert.deepEqual(seen, ALL);
  assert.deepEqual(member.reads, [100, 200, 400, 300]);
  assert.equal(member.streams.length, 1);
});

test("a serializable listing waits for a member that lags behind the first", async () => {
  const member = new FakeMember();
  const reader = select(member, true);
  await reader.next();
  member.refusal = new StoreError("required revision is a future revision", { code: "OUT_OF_RANGE" });
  const second = reader.next();
  await settle(member);
  assert.equal((await second).length, 200);
  assert.equal(member.streams.length, 0);
});

test("a listing fails if the store is replaced", async () => {
  for (const isStreamed of [false, true]) {
    const member = new FakeMember();
    member.raftTerm = 3;
    const reader = select(member);
    await reader.next();
    const second = assert.rejects(reader.next(), CompactedError);
    await settle(member);
    member.raftTerm = 2;
    if (isStreamed) member.streams[0]!.tell(1000);
    else member.streams[0]!.end(new StoreError("unknown method RangeStream", { code: "UNIMPLEMENTED" }));
    await second;
  }
});

test("a slow reader pauses the stream", async () => {
  const member = new FakeMember();
  const reader = select(member);
  await reader.next();
  const second = reader.next();
  await settle(member);
  const stream = member.streams[0]!;
  stream.tell(1);
  await second;
  stream.tell(1, 600_000);
  assert.equal(stream.isPaused, false);
  stream.tell(1, 600_000);
  assert.equal(stream.isPaused, true);
  await reader.next();
  assert.equal(stream.isPaused, false);
  reader.close();
  assert.equal(stream.isCancelled, true);
});

test("a silent stream fails the listing on timeout", async () => {
  const member = new FakeMember();
  const reader = select(member);
  await reader.next();
  const second = assert.rejects(reader.next(), TimeoutError);
  await settle(member);
  member.platform.pass(10_000);
  await second;
  assert.equal(member.streams[0]!.isCancelled, true);
});
