/**
 * Checks the results of control-plane.ts with a real kube-apiserver as the client: one member with TLS, and 30,000
 * pods. Each round restarts the store and the API server, waits until the watch cache has listed the pods, and then
 * updates leases and pods in an open loop. The API server shares the cores, so its own work is part of the wall time
 * and the latencies. This file is not part of the full run.
 */
import assert from "node:assert/strict";
import { randomBytes, randomInt } from "node:crypto";
import { dirname, join } from "node:path";
import { text } from "node:stream/consumers";
import { RangeResponse } from "@quorate/api/messages";
import { until } from "../tests/harness/processes.ts";
import { ControlPlane } from "../tests/kubernetes/control-plane.ts";
import { countedLoop, sleep } from "./load/closed-loop.ts";
import { interleavedOn, rowsOf } from "./load/compare.ts";
import { callOnce } from "./load/connection.ts";
import { untilQuiet } from "./load/idle.ts";
import { Template } from "./load/kubernetes-objects.ts";
import { PODS } from "./load/pod-resource.ts";
import { putCall, rangeCall } from "./load/requests.ts";
import { MeasuredCluster, type MeasuredServer } from "./load/servers.ts";
import { ROUNDS, scaled } from "./load/settings.ts";

const POD_COUNT = scaled(30_000);
const LEASE_COUNT = scaled(1000);
const PER_SECOND = { leases: 100, pods: 30 };
const WARMUP_MS = scaled(8000);
const STEADY_MS = scaled(15_000);
const START_LIMIT_MS = 300_000;
const MEGABYTE = 1e6;
const LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
/** Only the watch cache answers this list, with status 429 until it is filled. It scans every pod and returns none. */
const CACHE_SCAN = "/api/v1/pods?resourceVersion=0&labelSelector=absent";
const KEYS = PODS.forms.map(({ key }) => new Template(Buffer.from(key), PODS.blanks));

const options = { size: 1, isTls: true };
const seen = await interleavedOn<MeasuredCluster, Awaited<ReturnType<typeof measureRound>>>(
  ROUNDS,
  (kind, use) =>
    MeasuredCluster.with(kind, (cluster) => withApiServer(cluster, load).then(() => use(cluster)), options),
  (cluster) => withApiServer(cluster, measureRound),
);
const row = rowsOf(seen);
await row("API server, until the pods are cached: wall time", 1, ({ cached }) => cached.seconds, " s");
await row("API server, until the pods are cached: store's CPU", 1, ({ cached }) => cached.cpuSeconds, " s");
await row("API server, steady: store's CPU", 1, ({ steady }) => steady.cpuSeconds / steady.seconds, " cores");
await row("API server, steady: mean update latency", 1, ({ updateMs }) => updateMs, " ms");
await row("API server: store's peak RSS", 1, ({ peakBytes }) => peakBytes / MEGABYTE, " MB");

/** Runs `use` with a serving store and an API server that it has to start, and then stops both. */
async function withApiServer<T>(
  cluster: MeasuredCluster,
  use: (store: MeasuredServer, api: ControlPlane) => Promise<T>,
) {
  const store = cluster.members[0]!;
  if (store.hasExited) cluster.begin(store);
  await store.untilReady();
  await untilQuiet([store]);
  const api = new ControlPlane("127.0.0.1", dirname(store.place.dataDirectory));
  return use(store, api).finally(() => api.stop().then(() => store.stop()));
}

function start({ place }: MeasuredServer, api: ControlPlane): Promise<void> {
  const ca = join(dirname(place.dataDirectory), "server.crt");
  return api.startApiServer(place.clientUrl, [`--etcd-cafile=${ca}`, "--disable-admission-plugins=ServiceAccount"]);
}

/** Creates one pod of each form through the API server, and puts copies of their protobuf straight into the store. */
async function load(store: MeasuredServer, api: ControlPlane): Promise<void> {
  const { port, isTls } = store;
  await start(store, api);
  for (const name of new Set(KEYS.map((_, n) => podOf(n).namespace)))
    await api.call("POST", "/api/v1/namespaces", { metadata: { name } });
  const templates: Template[] = [];
  for (const [n, { value }] of PODS.forms.slice(0, POD_COUNT).entries()) {
    const filled = (form: string): string => new Template(Buffer.from(form), PODS.blanks).filled(n, 0).toString();
    const { metadata, spec, status } = JSON.parse(filled(value));
    const { key, namespace, statusPath } = podOf(n);
    const pod = { metadata: { ...metadata, managedFields: undefined }, spec };
    const created = await api.call<typeof pod>("POST", `/api/v1/namespaces/${namespace}/pods`, pod);
    await api.call("PATCH", statusPath, { status });
    const stored = Buffer.from(RangeResponse.decode(await callOnce(port, rangeCall(key), { isTls })).kvs[0]!.value);
    // The API server has replaced the UID. With that undone, this pod's name and IDs mark where its copies differ.
    stored.write(metadata.uid, stored.indexOf(created!.metadata.uid));
    const blanks = PODS.blanks.map((blank) => ({ ...blank, mark: filled(blank.mark) }));
    templates.push(new Template(stored, blanks));
  }
  for (let n = 0; n < LEASE_COUNT; n++) {
    const name = `node-${n}`;
    await api.call("POST", LEASES, { metadata: { name }, spec: { holderIdentity: name, leaseDurationSeconds: 40 } });
  }
  await api.stop();
  let [count, sizeBytes] = [0, 0];
  const next = () => {
    const value = templates[count % templates.length]!.filled(count, 0);
    sizeBytes += value.length;
    return putCall(podOf(count++).key, value);
  };
  await countedLoop({ port, isTls, connections: 10, inFlight: 10, total: POD_COUNT, next });
  console.log(`${store.kind}: loaded ${count} pods of ${Math.round(sizeBytes / count)} bytes on average`);
}

async function measureRound(store: MeasuredServer, api: ControlPlane) {
  const untilServed = (path: string) =>
    until(`${path} is served`, async () => (await api.open("GET", path)).resume().statusCode === 200, START_LIMIT_MS);
  const cached = await timed(store, () => start(store, api).then(() => untilServed(CACHE_SCAN)));
  // The API server's own informers list the pods too, which would disturb the count and the steady phase.
  await untilServed("/readyz");
  const scan = await metricsDuring(api, () => api.list(CACHE_SCAN));
  assert.equal(scan.increase(/^apiserver_cache_list_fetched_objects_total.*["/]pods"/), POD_COUNT);
  await update(api, WARMUP_MS);
  const { result: steady, increase } = await metricsDuring(api, () => timed(store, () => update(api, STEADY_MS)));
  const updates = increase(/^etcd_request_duration_seconds_count.*operation="update"/);
  const updateMs = (1000 * increase(/^etcd_request_duration_seconds_sum.*operation="update"/)) / updates;
  console.log(`${store.kind}: ${updates} updates in ${steady.seconds.toFixed(1)} s`);
  return { cached, steady, updateMs, peakBytes: store.memory().peakBytes };
}

/** Sends each update when it is due, and waits for all responses. */
async function update(api: ControlPlane, durationMs: number): Promise<void> {
  const schedule = (perSecond: number, patch: (n: number) => Promise<unknown>) =>
    Array.from({ length: Math.ceil((durationMs * perSecond) / 1000) }, async (_, i) => {
      await sleep((1000 * i) / perSecond);
      assert.ok(await patch(i), "an object to update is missing");
    });
  const renewal = () => ({ spec: { renewTime: new Date().toISOString().replace("Z", "000Z") } });
  const report = () => ({ status: { message: randomBytes(16).toString("hex") } });
  await Promise.all([
    ...schedule(PER_SECOND.leases, (n) => api.call("PATCH", `${LEASES}/node-${n % LEASE_COUNT}`, renewal())),
    ...schedule(PER_SECOND.pods, () => api.call("PATCH", podOf(randomInt(POD_COUNT)).statusPath, report())),
  ]);
}

function podOf(n: number) {
  const key = Buffer.from(KEYS[n % KEYS.length]!.filled(n, 0));
  const [namespace, name] = key.toString().split("/").slice(-2);
  return { key, namespace, statusPath: `/api/v1/namespaces/${namespace}/pods/${name}/status` };
}

async function timed(store: MeasuredServer, during: () => Promise<unknown>) {
  const [cpuBefore, startedMs] = [store.cpuSeconds(), performance.now()];
  await during();
  return { cpuSeconds: store.cpuSeconds() - cpuBefore, seconds: (performance.now() - startedMs) / 1000 };
}

/** Runs `during`. `increase` returns how much the API server's matching series have grown meanwhile, in sum. */
async function metricsDuring<T>(api: ControlPlane, during: () => Promise<T>) {
  const scrape = async () => (await text(await api.open("GET", "/metrics"))).split("\n");
  const [before, result, after] = [await scrape(), await during(), await scrape()];
  const sumOf = (lines: readonly string[], series: RegExp): number =>
    lines.filter((line) => series.test(line)).reduce((sum, line) => sum + Number(line.split(" ").at(-1)), 0);
  return { result, increase: (series: RegExp): number => sumOf(after, series) - sumOf(before, series) };
}
