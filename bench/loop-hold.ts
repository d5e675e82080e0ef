/**
 * Measures how long one expensive request blocks other clients. A server is filled, one client sends one large request,
 * and other clients send small requests back to back throughout.
 *
 *     node bench/loop-hold.ts quorate|etcd|before OPERATION [KEYS]        default: 1,000,000 keys
 *     node bench/loop-hold.ts                                      the benchmark of bench/run.ts: a delete, on both servers
 *
 * Prints the operation's duration and the maximum latency of each other client: a serializable read, which needs only
 * the event loop; a linearizable read, which may have to wait until the operation is applied; and a put, which must.
 * `QUORATE` names a build other than this checkout's `dist/quorate.js`. `BENCH_FILLED` names a directory in which
 * filled databases are cached, because writing ten million keys takes longer than everything else.
 */

import { cpSync, existsSync } from "node:fs";
import { join } from "node:path";
import { SortOrder, SortTarget } from "@quorate/api";
import {
  CompactionRequest,
  DeleteRangeRequest,
  DeleteRangeResponse,
  type Init,
  LeaseGrantRequest,
  LeaseRevokeRequest,
  PutRequest,
  RangeRequest,
  type RequestOp,
  TxnRequest,
} from "@quorate/api/messages";
import { closedLoop, sleep } from "./load/closed-loop.ts";
import { compare } from "./load/compare.ts";
import { callOnce, LoadConnection, type StreamSink } from "./load/connection.ts";
import { ALL_KEYS, type Call, keyOf, NO_FIELDS, noiseOf, PATHS, putCall, rangeCall } from "./load/requests.ts";
import { MeasuredServer, newDirectory, type ServerKind } from "./load/servers.ts";
import { WatchingProcess } from "./load/watching-process.ts";

/** The key that the other clients use; no operation touches it. */
const OTHER = Buffer.from("other");
const LEASE = 42n;
const VALUE_BYTES = 32;
/** etcd's default limit is 128 operations. */
const PUTS_PER_TXN = 100;
/** How long the other clients continue after the operation, because its deferred work can block them too. */
const AFTERMATH_MS = 2000;

interface Operation {
  readonly path: string;
  /** `revision` is that of the deletion before the operation, if {@link isDeletedBefore}. */
  readonly message: (keys: number, revision: number) => Uint8Array;
  /** All keys are attached to one lease. */
  readonly isLeased?: boolean;
  /** How often each key is put before the operation. Default: 1. */
  readonly revisions?: number;
  /** The number of ranges that a separate process watches. Default: none. */
  readonly watchedRanges?: number;
  readonly isDeletedBefore?: boolean;
}

const deleteAll = { path: PATHS.deleteRange, message: () => DeleteRangeRequest.encode(ALL_KEYS) };
const OPERATIONS: Record<string, Operation> = {
  "delete-all": deleteAll,
  "delete-all-prev-kv": { ...deleteAll, message: () => DeleteRangeRequest.encode({ ...ALL_KEYS, prevKv: true }) },
  /** One watch with prev_kv gets all the deletions. */
  "delete-watched": { ...deleteAll, watchedRanges: 1 },
  /** One key that is in 100,000 ranges, each watched. */
  "put-watched": {
    path: PATHS.put,
    message: () => PutRequest.encode({ key: keyOf(0), value: ALL_KEYS.key }),
    watchedRanges: 100_000,
  },
  /** All keys are deleted, and that revision is compacted while its events are being sent to a watch. */
  "compact-watched": {
    path: PATHS.compact,
    message: (_, revision) => CompactionRequest.encode({ revision, physical: true }),
    isDeletedBefore: true,
    watchedRanges: 1,
  },
  /** Ten deletes of a tenth each, and a put. */
  txn: { path: PATHS.txn, message: tenDeletes },
  revoke: { path: PATHS.leaseRevoke, message: () => LeaseRevokeRequest.encode({ ID: LEASE }), isLeased: true },
  compact: {
    path: PATHS.compact,
    message: (keys) => CompactionRequest.encode({ revision: Math.ceil((2 * keys) / PUTS_PER_TXN), physical: true }),
    revisions: 2,
  },
  defragment: { path: PATHS.defragment, message: () => NO_FIELDS },
  hash: { path: PATHS.hashKv, message: () => NO_FIELDS },
  "hash-tables": { path: PATHS.hash, message: () => NO_FIELDS },
  /** A range sorted by mod revision in descending order, with a limit of ten. */
  sorted: {
    path: PATHS.range,
    message: () =>
      RangeRequest.encode({ ...ALL_KEYS, limit: 10, sortOrder: SortOrder.DESCEND, sortTarget: SortTarget.MOD }),
  },
  count: { path: PATHS.range, message: () => RangeRequest.encode({ ...ALL_KEYS, countOnly: true }) },
};

/** A client that sends small requests back to back on its own connection, and tracks its maximum latency. */
class OneByOne implements StreamSink {
  readonly name: string;
  /** How many requests were answered. */
  count = 0;
  readonly #call: Call;
  #connection!: LoadConnection;
  #startedMs = 0;
  #longestMs = 0;

  private constructor(name: string, call: Call) {
    this.name = name;
    this.#call = call;
  }

  static async begin(port: number, name: string, call: Call): Promise<OneByOne> {
    const client = new OneByOne(name, call);
    client.#connection = await LoadConnection.open(port, client);
    client.#ask();
    return client;
  }

  /** The longest wait since the last call of this method, including a request that is still waiting. */
  longestMs(): number {
    const longestMs = Math.max(this.#longestMs, performance.now() - this.#startedMs);
    this.#longestMs = 0;
    return longestMs;
  }

  end(): void {
    this.#connection.close();
  }

  data(): void {}

  ended(_streamId: number, hadData: boolean): void {
    // Print failures: a request that fails after a long wait must not be mistaken for a fast one.
    if (!hadData) console.log(`  a ${this.name} failed after ${Math.round(performance.now() - this.#startedMs)} ms`);
    this.#longestMs = Math.max(this.#longestMs, performance.now() - this.#startedMs);
    this.count++;
    setTimeout(() => this.#ask(), 1);
  }

  #ask(): void {
    this.#startedMs = performance.now();
    this.#connection.call(this.#call.path, this.#call.message, true);
    this.#connection.flush();
  }
}

/** With more keys, etcd would take minutes to delete them. */
const COMPARED_KEYS = 200_000;

const [kind, name, keysText] = process.argv.slice(2);
if (kind === undefined) {
  const benchmark = `longest read while ${COMPARED_KEYS} keys are deleted`;
  await compare({ name: benchmark, least: 1, better: "lower" }, async (server) => {
    return { value: await measure(server, "delete-all", COMPARED_KEYS), unit: " ms" };
  });
} else {
  const keys = Number(keysText ?? 1_000_000);
  if (
    (kind !== "etcd" && kind !== "before" && kind !== "quorate") ||
    !Object.hasOwn(OPERATIONS, name ?? "") ||
    !(keys >= PUTS_PER_TXN)
  ) {
    console.error(`usage: loop-hold.ts quorate|etcd|before ${Object.keys(OPERATIONS).join("|")} [KEYS]`);
    process.exit(2);
  }
  await measure(kind, name!, keys);
}

/** Returns the longest wait of a serializable read, in milliseconds. */
async function measure(server: ServerKind, operation: string, keys: number): Promise<number> {
  const { path, message, isLeased = false, revisions = 1, watchedRanges = 0, isDeletedBefore } = OPERATIONS[operation]!;
  const measured = await filledServer(server, keys, isLeased ? LEASE : 0n, revisions);
  const { port } = measured;
  const watching = watchedRanges === 0 ? null : await WatchingProcess.begin(port, watchedRanges);
  try {
    await callOnce(port, putCall(OTHER, noiseOf(1, VALUE_BYTES)));
    await sleep(1000);
    const others = [
      await OneByOne.begin(port, "serializable read", rangeCall(OTHER, true)),
      await OneByOne.begin(port, "linearizable read", rangeCall(OTHER)),
      await OneByOne.begin(port, "put", putCall(OTHER, noiseOf(2, VALUE_BYTES))),
    ];
    await sleep(1000);
    const before = others.map((other) => other.longestMs());
    const startedMs = performance.now();
    const deletion = isDeletedBefore ? { path: deleteAll.path, message: deleteAll.message() } : null;
    const revision =
      deletion === null ? 0 : DeleteRangeResponse.decode(await callOnce(port, deletion)).header!.revision;
    await callOnce(port, { path, message: message(keys, revision) });
    const tookMs = performance.now() - startedMs;
    await sleep(AFTERMATH_MS);
    const sentBytes = watching === null ? 0 : await watching.quiet();
    const megabytes = Math.round(measured.memory().rssBytes / 2 ** 20);
    const longestMs = others.map((other) => other.longestMs());
    console.log(`${server}, ${keys} keys, ${operation}: ${Math.round(tookMs)} ms, ${megabytes} MB resident`);
    for (const [i, other] of others.entries()) {
      const waited = `${longestMs[i]!.toFixed(1)} ms (${before[i]!.toFixed(1)} ms before)`;
      console.log(`  longest ${other.name}: ${waited}, ${other.count} answered`);
      other.end();
    }
    if (watching !== null) console.log(`  watches were sent ${Math.round(sentBytes / 1e6)} MB`);
    return longestMs[0]!;
  } finally {
    watching?.end();
    await measured.dispose();
  }
}

async function filledServer(
  server: ServerKind,
  keys: number,
  lease: bigint,
  revisions: number,
): Promise<MeasuredServer> {
  const directory = newDirectory(server);
  const filled = process.env.BENCH_FILLED;
  const stored = filled === undefined ? null : join(filled, `${server}-${keys}-${lease}-${revisions}`);
  if (stored !== null && existsSync(stored)) {
    cpSync(stored, directory, { recursive: true });
    return MeasuredServer.start(server, directory);
  }
  const measured = await MeasuredServer.start(server, directory);
  if (lease !== 0n) {
    const message = LeaseGrantRequest.encode({ ID: lease, TTL: 86_400 });
    await callOnce(measured.port, { path: PATHS.leaseGrant, message });
  }
  for (let i = 0; i < revisions; i++) await fill(measured.port, keys, lease);
  if (stored === null) return measured;
  await measured.stop();
  cpSync(directory, stored, { recursive: true });
  return MeasuredServer.start(server, directory);
}

/** Puts all keys in large transactions, which is the fastest way. */
async function fill(port: number, keys: number, lease: bigint): Promise<void> {
  let n = 0;
  const next = (): Call => {
    const puts: Init<RequestOp>[] = [];
    for (; puts.length < PUTS_PER_TXN && n < keys; n++) {
      puts.push({ requestPut: { key: keyOf(n), value: noiseOf(n, VALUE_BYTES), lease } });
    }
    return { path: PATHS.txn, message: TxnRequest.encode({ success: puts }) };
  };
  const total = Math.ceil(keys / PUTS_PER_TXN);
  await closedLoop({ port, connections: 1, inFlight: 40, warmupMs: 0, measureMs: 0, total, next });
}

function tenDeletes(count: number): Uint8Array {
  const { rangeEnd } = ALL_KEYS;
  const bounds = Array.from({ length: 11 }, (_, i) => (i === 10 ? rangeEnd : keyOf(Math.floor((i * count) / 10))));
  const deletes = bounds.slice(1).map((end, i) => ({ requestDeleteRange: { key: bounds[i]!, rangeEnd: end } }));
  const put = { requestPut: { key: Buffer.from("swept"), value: Buffer.from("yes") } };
  return TxnRequest.encode({ success: [put, ...deletes] });
}
