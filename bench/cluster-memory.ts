/**
 * Measures the peak memory of three members under a Kubernetes-like load: client and peer TLS, 2,000 pods of 12
 * kB and 1,000 node leases. For BENCH_MEMORY_SECONDS (40), 200 pods and 100 leases are updated per second across all
 * members, and the store is compacted every ten seconds. Each member serves one API server, which watches pods and
 * leases with previous values, and lists all pods in pages of 500 every five seconds.
 *
 * The rates are the same for every server, because a faster one would otherwise store more. The result is the process's
 * peak RSS as recorded by the kernel.
 */
import { RangeRequest, RangeResponse, WatchRequest } from "@quorate/api/messages";
import { SeededRandom } from "@quorate/platform/simulated";
import { sleep } from "./load/closed-loop.ts";
import { compactRepeatedly } from "./load/compactions.ts";
import { interleaved, rowsOf } from "./load/compare.ts";
import { callOnce, LoadConnection } from "./load/connection.ts";
import { Objects } from "./load/kubernetes-objects.ts";
import { LEASES } from "./load/lease-resource.ts";
import { OpenLoop } from "./load/open-loop.ts";
import { POD_BYTES, PODS } from "./load/pod-resource.ts";
import { PATHS } from "./load/requests.ts";
import { MeasuredCluster, type MeasuredServer } from "./load/servers.ts";
import { ROUNDS, setting } from "./load/settings.ts";

const SECONDS = setting("BENCH_MEMORY_SECONDS", 40);
const POD_COUNT = 2000;
const LEASE_COUNT = 1000;
const PODS_PER_SECOND = 200;
const LEASES_PER_SECOND = 100;
const COMPACT_EVERY_MS = 10_000;
const LIST_EVERY_MS = 5000;
const PAGE_PODS = 500;
/**
 * The minimum fraction of the writes and events that a server must complete. Doing less would skew the result in its
 * favor.
 */
const SHARE_DONE_MIN = 0.9;
const MEGABYTE = 1e6;

const row = rowsOf(await interleaved(ROUNDS, (kind) => MeasuredCluster.with(kind, measure, { isTls: true })));
await row("three TLS members under Kubernetes' load: highest peak RSS", 1.2, (peak) => peak / MEGABYTE, " MB");

/** Returns the highest peak RSS of a member, in bytes. */
async function measure(cluster: MeasuredCluster): Promise<number> {
  const { members, kind } = cluster;
  const leader = await cluster.leader();
  const [pods, leases] = [new Objects(PODS, POD_COUNT), new Objects(LEASES, LEASE_COUNT)];
  await pods.create(leader);
  await leases.create(leader);
  const watches = await Promise.all(members.map(watch));
  const ports = members.map(({ port }) => port);
  const random = new SeededRandom(1);
  let turn = 0;
  const writers = [
    new OpenLoop(ports, PODS_PER_SECOND, { isTls: true, next: () => pods.update(random.below(POD_COUNT)) }),
    new OpenLoop(ports, LEASES_PER_SECOND, { isTls: true, next: () => leases.update(turn++) }),
  ];
  try {
    const endMs = performance.now() + SECONDS * 1000;
    const lists = members.map((member, i) => listRepeatedly(member, (i * LIST_EVERY_MS) / members.length, endMs));
    await Promise.all([sleep(SECONDS * 1000), compactRepeatedly(leader, COMPACT_EVERY_MS, endMs), ...lists]);
    const written = writers.reduce((sum, { acknowledged }) => sum + acknowledged.length, 0);
    const due = SECONDS * (PODS_PER_SECOND + LEASES_PER_SECOND);
    if (written < SHARE_DONE_MIN * due) throw new Error(`${kind} took only ${written} of ${due} updates`);
    const dueBytes = 2 * POD_BYTES * writers[0]!.acknowledged.length;
    if (watches.some(({ bytes }) => bytes() < SHARE_DONE_MIN * dueBytes)) throw new Error(`${kind}'s watches lag`);
    return Math.max(...members.map((member) => member.memory().peakBytes));
  } finally {
    for (const writer of writers) writer.stop();
    for (const { connection } of watches) connection.close();
  }
}

/** Starts an API server's watches. `bytes` returns how much they have received so far. */
async function watch({ port }: MeasuredServer): Promise<{ connection: LoadConnection; bytes(): number }> {
  let bytes = 0;
  const data = (_streamId: number, _buffer: Buffer, start: number, end: number): void => {
    bytes += end - start;
  };
  const connection = await LoadConnection.open(port, { data, ended: () => {}, lost: () => {} }, true);
  for (const { prefix } of [PODS, LEASES]) {
    connection.call(PATHS.watch, WatchRequest.encode({ createRequest: { ...rangeOf(prefix), prevKv: true } }), false);
  }
  connection.flush();
  return { connection, bytes: () => bytes };
}

async function listRepeatedly(member: MeasuredServer, delayMs: number, endMs: number): Promise<void> {
  for (let dueMs = performance.now() + delayMs; dueMs < endMs; dueMs += LIST_EVERY_MS) {
    await sleep(Math.max(0, dueMs - performance.now()));
    await list(member);
  }
}

/** Reads all pods at one revision. */
async function list({ port }: MeasuredServer): Promise<void> {
  let request = { ...rangeOf(PODS.prefix), limit: PAGE_PODS, revision: 0 };
  for (;;) {
    const call = { path: PATHS.range, message: RangeRequest.encode(request) };
    const { header, kvs, more } = RangeResponse.decode(await callOnce(port, call, { isTls: true }));
    if (!more) return;
    const key = Buffer.concat([kvs.at(-1)!.key, Buffer.of(0)]);
    request = { ...request, key, revision: request.revision || header!.revision };
  }
}

function rangeOf(prefix: string): { readonly key: Buffer; readonly rangeEnd: Buffer } {
  return { key: Buffer.from(prefix), rangeEnd: Buffer.from(`${prefix.slice(0, -1)}0`) };
}
