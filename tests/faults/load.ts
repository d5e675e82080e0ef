/**
 * A cluster workload that records every request and response for later consistency checks.
 *
 * Several clients, each with its own connections, put, get, delete and compare-and-swap a few contended keys. One more
 * client writes two keys per transaction. Watchers follow all keys from revision 1, and resume where they left off
 * after a disconnect.
 *
 * The clients run at full speed while a test waits for their operations, and for some operations more, so that the
 * fault that follows finds requests in flight. At other times they are slow, which saves most of a test's CPU time.
 *
 * A failed write definitely had no effect if it was never sent or was rejected before being proposed. Any other
 * failure, such as a timeout or a lost connection, leaves the outcome unknown. Failed reads are ignored.
 */
import { CompareTarget, KNOWS_UNFIT } from "@quorate/api";
import {
  DeleteRangeRequest,
  DeleteRangeResponse,
  type KeyValue,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  TxnRequest,
  TxnResponse,
  WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import { RpcError } from "@quorate/rpc";
import type { Compare, Found, KvInput, KvOutput, Operation, WatchEvent, WatchSession } from "@quorate/sim";
import type { Cluster, ClusterMember } from "../harness/cluster.ts";
import { sleep, until } from "../harness/processes.ts";
import { Calls, send } from "../harness/rpc.ts";

/** The key range of one workload. Each workload on a shared cluster starts with its own empty range. */
export interface KeySpace {
  /** All keys of the load are between these. */
  readonly start: string;
  readonly end: string;
  /** The prefix of the keys whose operations are recorded in the history. */
  readonly keys: string;
  /** The prefix of the keys that are written in pairs. */
  readonly pairs: string;
}

let spaceCount = 0;

function newSpace(): KeySpace {
  const name = `load${spaceCount++}`;
  return { start: `${name}/`, end: `${name}0`, keys: `${name}/key/`, pairs: `${name}/pair/` };
}

/** An unfit member refuses only clients that say this. */
const TAKES_REFUSALS = [[KNOWS_UNFIT, "true"]] as const;
const DEADLINE_MS = 1000;
/** The interval between a client's operations at full speed, and at other times. */
const FAST_INTERVAL_MS = 4;
const SLOW_INTERVAL_MS = 150;
/** The number of operations for which the clients stay at full speed. */
const FAST_OPERATIONS = 30;
const PAUSE_AFTER_FAILURE_MS = 100;
/** The writes among this many operations exceed the Raft log that a test cluster keeps. */
const MORE_THAN_THE_RAFT_LOG = 250;
/** How often a member flushes its database. */
const FLUSH_INTERVAL_MS = 1000;
/** The interval between a watcher's progress requests. */
const PROGRESS_MS = 100;
/** The interval between the reads of `readsEverywhere` at one member. */
const READ_INTERVAL_MS = 50;

export interface LoadOptions {
  /** Default 6. */
  readonly clientCount?: number;
  /** Default 4. */
  readonly keyCount?: number;
  /** The least size of each value. Default: 0. */
  readonly valueBytes?: number;
  /**
   * True to send reads to every member at a fixed rate. The clients leave a member that fails, so they seldom ask a
   * deposed leader. Default: false.
   */
  readonly readsEverywhere?: boolean;
  /** True if the clients of the history stay at their member when it fails. Default: false. */
  readonly isPinned?: boolean;
}

export class Load {
  readonly space: KeySpace = newSpace();
  /** Every operation but those that certainly had no effect. */
  readonly history: Operation[] = [];
  /** The value of each acknowledged two-key transaction, by revision. */
  readonly pairs: Map<number, string> = new Map();
  readonly watchers: readonly Watcher[];
  readonly #running: Promise<void>[] = [];
  readonly #isPinned: boolean;
  #acknowledged = 0;
  #refusedWrites = 0;
  /** The clients run at full speed until this many operations are answered. */
  #fastUntil = 0;
  #isStopped = false;

  constructor(cluster: Cluster, options: LoadOptions = {}) {
    const { clientCount = 6, keyCount = 4, valueBytes = 0, readsEverywhere = false } = options;
    this.#isPinned = options.isPinned ?? false;
    this.watchers = cluster.members.map((_, i) => new Watcher(`watcher ${i + 1}`, cluster, this.space, i));
    for (let i = 0; i < clientCount; i++) {
      this.#running.push(this.#work(new LoadClient(i, cluster, this.space, keyCount, valueBytes)));
    }
    this.#running.push(this.#changePairs(new LoadClient(clientCount, cluster, this.space, keyCount, valueBytes)));
    for (let i = 1; readsEverywhere && i <= cluster.members.length; i++) {
      this.#running.push(this.#keepReading(new LoadClient(clientCount + i, cluster, this.space, keyCount, 0)));
    }
    cluster.attach(this);
  }

  /** Operations that were answered so far. */
  get acknowledged(): number {
    return this.#acknowledged;
  }

  /** Writes that an unfit member has refused so far. The history lacks them, so its check fails if one was applied. */
  get refusedWrites(): number {
    return this.#refusedWrites;
  }

  /** Waits until `count` more operations succeed, which shows that the cluster is making progress. */
  async untilAnswered(count: number): Promise<void> {
    const goal = this.#acknowledged + count;
    this.speedUp(count);
    while (this.#acknowledged < goal) {
      const before = this.#acknowledged;
      await until(`one of ${goal - before} more operations is answered`, () => this.#acknowledged > before);
    }
    this.speedUp();
  }

  /**
   * Waits until the leader has dropped entries that a stopped follower lacks, so that the follower needs a snapshot. The
   * leader keeps them until a quorum check has found the follower silent, and until its next flush.
   */
  async untilLogTrimmed(electionTimeoutMs: number): Promise<void> {
    await this.untilAnswered(MORE_THAN_THE_RAFT_LOG);
    // In short steps, a pause of the machine does not count.
    for (let leftMs = electionTimeoutMs + 2 * FLUSH_INTERVAL_MS; leftMs > 0; leftMs -= 100) await sleep(100);
  }

  /** Runs the clients at full speed for `count` operations and some more. */
  speedUp(count = 0): void {
    this.#fastUntil = Math.max(this.#fastUntil, this.#acknowledged + count + FAST_OPERATIONS);
  }

  /** Stops the clients, but not the watchers. Rejects if a response was invalid. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#running);
  }

  /** Stops the clients and watchers without waiting or checking. */
  abandon(): void {
    this.#isStopped = true;
    for (const watcher of this.watchers) watcher.stop();
  }

  get #intervalMs(): number {
    return this.#acknowledged < this.#fastUntil ? FAST_INTERVAL_MS : SLOW_INTERVAL_MS;
  }

  async #work(client: LoadClient): Promise<void> {
    while (!this.#isStopped) {
      const input = client.nextInput();
      const call = performance.now();
      try {
        const output = await client.carryOut(input);
        this.history.push({ client: client.number, call, return: performance.now(), input, output });
        this.#acknowledged++;
        await untilNextInterval(this.#intervalMs);
      } catch (error) {
        if (!hadNoEffect(error) && input.kind !== "get") {
          this.history.push({ client: client.number, call, return: null, input, output: null });
        }
        if (isRefusal(error) && input.kind !== "get") this.#refusedWrites++;
        if (!this.#isPinned) client.moveOn();
        await sleep(PAUSE_AFTER_FAILURE_MS);
      }
    }
    client.close();
  }

  /** Stays at the client's first member, and does not wait for responses. The reads do not count as progress. */
  async #keepReading(client: LoadClient): Promise<void> {
    const reads: Promise<unknown>[] = [];
    while (!this.#isStopped) {
      const input: KvInput = { kind: "get", key: client.nextInput().key };
      const call = performance.now();
      const record = (output: KvOutput): unknown =>
        this.history.push({ client: client.number, call, return: performance.now(), input, output });
      reads.push(client.carryOut(input).then(record, hadNoEffect));
      await untilNextInterval(READ_INTERVAL_MS);
    }
    await Promise.all(reads);
    client.close();
  }

  async #changePairs(client: LoadClient): Promise<void> {
    for (let i = 0; !this.#isStopped; i++) {
      try {
        this.pairs.set(await client.putPair(`${i}`), `${i}`);
        await untilNextInterval(this.#intervalMs * 4);
      } catch (error) {
        hadNoEffect(error);
        client.moveOn();
        await sleep(PAUSE_AFTER_FAILURE_MS);
      }
    }
    client.close();
  }
}

/** Waits for the next multiple of the interval. Requests that start together overlap, and members can batch them. */
function untilNextInterval(intervalMs: number): Promise<void> {
  return sleep(Math.ceil(intervalMs - (performance.now() % intervalMs)));
}

/** Rethrows an error that comes neither from a server nor from the network: it is a bug of the test. */
function hadNoEffect(error: unknown): boolean {
  if (!(error instanceof RpcError)) throw error;
  if (isRefusal(error)) return true;
  return /ECONNREFUSED|too many requests|rpc not supported for learner|database space exceeded/.test(error.message);
}

/** True for an unfit member's answer, after which etcd's Go client repeats even a write. */
function isRefusal(error: unknown): boolean {
  return error instanceof RpcError && error.message.includes("there is no connection available");
}

class LoadClient {
  readonly number: number;
  readonly #cluster: Cluster;
  readonly #space: KeySpace;
  readonly #keyCount: number;
  readonly #padding: string;
  readonly #calls: Map<ClusterMember, Calls> = new Map();
  /** The latest mod revision that this client has seen, by key. */
  readonly #knownRevisions: Map<string, number> = new Map();
  /** The index of the member in use, modulo the number of members. */
  #at: number;
  #count = 0;

  constructor(number: number, cluster: Cluster, space: KeySpace, keyCount: number, valueBytes: number) {
    this.number = number;
    this.#cluster = cluster;
    this.#space = space;
    this.#keyCount = keyCount;
    this.#padding = "x".repeat(valueBytes);
    this.#at = number;
  }

  moveOn(): void {
    this.#at++;
  }

  close(): void {
    for (const calls of this.#calls.values()) calls.close();
  }

  nextInput(): KvInput {
    const key = `${this.#space.keys}${Math.floor(Math.random() * this.#keyCount)}`;
    const value = `${this.number}.${this.#count++}.${this.#padding}`;
    const chance = Math.random();
    if (chance < 0.35) return { kind: "get", key };
    if (chance < 0.65) return { kind: "put", key, value };
    if (chance < 0.75) return { kind: "delete", key };
    const compare: Compare = { target: "mod", modRevision: this.#knownRevisions.get(key) ?? 0 };
    return { kind: "txn", key, compare, write: chance < 0.95 ? value : null };
  }

  async carryOut(input: KvInput): Promise<KvOutput> {
    const output = await this.#call(input);
    const { revision } = output;
    if ("found" in output && output.found !== null) this.#knownRevisions.set(input.key, output.found.modRevision);
    else if (output.kind === "get") this.#knownRevisions.set(input.key, 0);
    else this.#knownRevisions.set(input.key, input.kind === "delete" ? 0 : revision);
    return output;
  }

  async #call(input: KvInput): Promise<KvOutput> {
    const calls = this.#connection();
    const options = { deadlineMs: performance.now() + DEADLINE_MS, metadata: TAKES_REFUSALS };
    const key = Buffer.from(input.key);
    switch (input.kind) {
      case "get": {
        const method = "etcdserverpb.KV/Range";
        const { header, kvs } = await calls.unary(method, RangeRequest, RangeResponse, { key }, options);
        return { kind: "get", revision: header!.revision, found: foundIn(kvs) };
      }
      case "put": {
        const request = { key, value: Buffer.from(input.value) };
        const { header } = await calls.unary("etcdserverpb.KV/Put", PutRequest, PutResponse, request, options);
        return { kind: "put", revision: header!.revision };
      }
      case "delete": {
        const method = "etcdserverpb.KV/DeleteRange";
        const { header, deleted } = await calls.unary(
          method,
          DeleteRangeRequest,
          DeleteRangeResponse,
          { key },
          options,
        );
        return { kind: "delete", revision: header!.revision, deleted };
      }
      case "txn": {
        const { header, succeeded, responses } = await calls.unary(
          "etcdserverpb.KV/Txn",
          TxnRequest,
          TxnResponse,
          txnRequest(key, input),
          options,
        );
        const found = succeeded ? null : foundIn(responses[0]!.responseRange!.kvs);
        return { kind: "txn", revision: header!.revision, succeeded, found };
      }
      default:
        return input satisfies never;
    }
  }

  /** Puts two keys in one transaction; returns its revision. */
  async putPair(value: string): Promise<number> {
    const puts = ["a", "b"].map((name) => ({
      requestPut: { key: Buffer.from(`${this.#space.pairs}${name}`), value: Buffer.from(value) },
    }));
    const options = { deadlineMs: performance.now() + DEADLINE_MS, metadata: TAKES_REFUSALS };
    const request = { success: puts };
    const { header } = await this.#connection().unary("etcdserverpb.KV/Txn", TxnRequest, TxnResponse, request, options);
    return header!.revision;
  }

  #connection(): Calls {
    const { members } = this.#cluster;
    const member = members[this.#at % members.length]!;
    let calls = this.#calls.get(member);
    if (calls === undefined) {
      calls = new Calls(member.host.ports.client, member.host.address);
      this.#calls.set(member, calls);
    }
    return calls;
  }
}

function txnRequest(key: Buffer, { compare, write }: KvInput & { readonly kind: "txn" }) {
  const target =
    compare.target === "mod"
      ? { target: CompareTarget.MOD, modRevision: compare.modRevision }
      : { target: CompareTarget.VALUE, value: Buffer.from(compare.value) };
  return {
    compare: [{ key, ...target }],
    success: [write === null ? { requestDeleteRange: { key } } : { requestPut: { key, value: Buffer.from(write) } }],
    failure: [{ requestRange: { key } }],
  };
}

/** Reads a key from the member's own state, which may be stale, and returns the read as an operation of a history. */
export async function serializableRead({ calls }: ClusterMember, key: string): Promise<Operation> {
  const call = performance.now();
  const request = { key: Buffer.from(key), serializable: true };
  const { header, kvs } = await calls.unary("etcdserverpb.KV/Range", RangeRequest, RangeResponse, request);
  const output: KvOutput = { kind: "get", revision: header!.revision, found: foundIn(kvs) };
  return { client: 0, call, return: performance.now(), input: { kind: "get", key }, output };
}

function foundIn(kvs: readonly KeyValue[]): Found | null {
  const kv = kvs[0];
  return kv === undefined ? null : { value: Buffer.from(kv.value).toString(), modRevision: kv.modRevision };
}

/**
 * Watches all keys of the workload, and fails over to the next member on a disconnect. It requests progress
 * notifications continuously, and resumes after the last event or notification, whichever is later.
 */
export class Watcher {
  readonly name: string;
  readonly sessions: (WatchSession & { readonly responses: WatchEvent[][] })[] = [];
  readonly #cluster: Cluster;
  readonly #space: KeySpace;
  #at: number;
  #seen = 0;
  #isStopped = false;
  #cut: () => void = () => {};
  /** Set when a watch response violates the watch guarantees. */
  #error: Error | null = null;

  constructor(name: string, cluster: Cluster, space: KeySpace, at: number) {
    this.name = name;
    this.#cluster = cluster;
    this.#space = space;
    this.#at = at;
    this.#follow();
  }

  /** Waits until the watcher has come to an event of this revision or a later one. */
  async untilSeen(revision: number): Promise<void> {
    await until(`${this.name} has seen revision ${revision}`, () => {
      if (this.#error !== null) throw this.#error;
      return this.#seen >= revision;
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#cut();
  }

  #follow(): void {
    if (this.#isStopped) return;
    const { members } = this.#cluster;
    const { host } = members[this.#at++ % members.length]!;
    const calls = new Calls(host.ports.client, host.address);
    this.#cut = () => calls.close();
    const responses: WatchEvent[][] = [];
    this.sessions.push({ startRevision: this.#seen + 1, responses });
    watch(calls, this.#space, this.#seen + 1, {
      events: (events) => {
        responses.push(events);
        if (events[0]!.revision <= this.#seen) {
          this.#error = new Error(
            `${this.name} was told of ${events[0]!.revision} after it was told ${this.#seen} was all`,
          );
        }
        this.#seen = events.at(-1)!.revision;
      },
      progress: (revision) => {
        this.#seen = Math.max(this.#seen, revision);
      },
      ended: (error) => {
        if (error instanceof RpcError) setTimeout(() => this.#follow(), PAUSE_AFTER_FAILURE_MS);
        else this.#error = error;
        calls.close();
      },
    });
  }
}

interface WatchHandler {
  events(events: WatchEvent[]): void;
  /** There will be no more events up to this revision. */
  progress(revision: number): void;
  /** The last callback. An RpcError means that the stream closed, and any other error means an invalid response. */
  ended(error: Error): void;
}

function watch(calls: Calls, { start, end: rangeEnd }: KeySpace, startRevision: number, handler: WatchHandler): void {
  const call = calls.stream(
    "etcdserverpb.Watch/Watch",
    WatchResponse,
    ({ header, created, canceled, cancelReason, events }) => {
      if (canceled) end(new Error(`the watch was cancelled: ${cancelReason}`));
      if (events.length === 0) {
        if (!created && !canceled) handler.progress(header!.revision);
        return;
      }
      handler.events(
        events.map(({ type, kv }) => ({
          revision: kv!.modRevision,
          key: Buffer.from(kv!.key).toString(),
          value: type === 0 ? Buffer.from(kv!.value).toString() : null,
        })),
      );
    },
    (error) => end(error ?? new Error("the watch ended without an error")),
    { metadata: TAKES_REFUSALS },
  );
  let isOver = false;
  const end = (error: Error): void => {
    if (isOver) return;
    isOver = true;
    clearInterval(asking);
    handler.ended(error);
  };
  const asking = setInterval(() => send(call, WatchRequest, { progressRequest: {} }), PROGRESS_MS);
  const createRequest = { key: Buffer.from(start), rangeEnd: Buffer.from(rangeEnd), startRevision };
  send(call, WatchRequest, { createRequest });
}

/** Returns the workload's events from one member, up to revision `through`, which must have an event. */
export async function eventsOf(member: ClusterMember, space: KeySpace, through: number): Promise<WatchEvent[]> {
  const calls = new Calls(member.host.ports.client, member.host.address);
  const all: WatchEvent[] = [];
  let failure: Error | null = null;
  watch(calls, space, 1, {
    events: (events) => void all.push(...events),
    progress: () => {},
    ended: (error) => {
      failure = error;
    },
  });
  await until(`${member.name} has told its history up to ${through}`, () => {
    if (failure !== null) throw failure;
    return (all.at(-1)?.revision ?? 0) >= through;
  });
  calls.close();
  return all;
}
