/** Compares a scrape with etcd's, so that etcd's dashboards, alerts and standard checks find their series. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PutRequest } from "@quorate/api/messages";
import { featuresOf, parseFeatureGates } from "@quorate/host/config/feature-gates";
import { silentLog } from "@quorate/platform";
import { type ObservedCall, type RpcServer, StatusCode } from "@quorate/rpc";
import { SimulatedMember } from "../../../member/src/testing/simulated-member.ts";
import { ETCD_METRICS, WITHOUT_MEANING } from "../testing/etcd-metrics.ts";
import { ServerMetrics } from "./server-metrics.ts";

const PUT = "/etcdserverpb.KV/Put";

/** Returns a scrape after triggering, once each, the events that create series. */
async function scrape(isExtensive: boolean): Promise<string> {
  const simulated = await SimulatedMember.serving();
  const { member, platform } = simulated;
  const metrics = new ServerMetrics(isExtensive, 300, platform, silentLog);
  const rpc = { connectionCount: 0, streamCount: 0 } as RpcServer;
  metrics.watch(member, { rpc, limiters: [], features: featuresOf(parseFeatureGates("")) });
  simulated.send(PUT, PutRequest, { key: Buffer.from("k") });
  simulated.settle();
  member.counters.rangesRefused++;
  member.counters.promotionsRefused.set("etcdserver: not ready", 1);
  const ended = (path: string, code: number): void => {
    metrics.hooks.callEnded?.({ path, openedMs: 0, isRead: false } as ObservedCall, code, "");
  };
  ended(PUT, StatusCode.Ok);
  ended("/etcdserverpb.Watch/Watch", StatusCode.Internal);
  metrics.hooks.connectionClosed?.("idle", "http1");
  metrics.hooks.connectionClosed?.("protocol", "http2");
  metrics.clientRequests("unary", "3.7").add();
  metrics.checked("readyz", "serializable_read", true);
  const peers = metrics.peers(member.id);
  peers.of(2n);
  peers.receivedBytes(2n);
  peers.receiveFailures("127.0.0.1");
  peers.snapshotsFrom("2");
  return metrics.render();
}

/** In the form of {@link ETCD_METRICS}. */
function surfaceOf(text: string): Map<string, string> {
  const surface = new Map<string, string>();
  for (const family of text.split(/^# HELP .*\n/m).slice(1)) {
    const [head = "", ...lines] = family.trimEnd().split("\n");
    const [, , name = "", type = ""] = head.split(" ");
    const labels = new Set<string>();
    const bounds = new Set<string>();
    for (const line of lines) {
      const pairs = [...line.matchAll(/(\w+)="((?:[^"\\]|\\.)*)"/g)];
      const [bucket] = pairs.filter(([, label]) => label === "le" || label === "quantile");
      if (bucket !== undefined && bucket[2] !== "+Inf") bounds.add(bucket[2]!);
      labels.add(pairs.flatMap((pair) => (pair === bucket ? [] : [pair[1]])).join(","));
    }
    assert.equal(labels.size, 1, `all series of ${name} have the same labels`);
    const [names = ""] = labels;
    surface.set(name, [name, type, ...(names === "" ? [] : [`{${names}}`]), ...boundsText([...bounds])].join(" "));
  }
  return surface;
}

function boundsText(bounds: readonly string[]): string[] {
  const first = Number(bounds[0]);
  const isDoubled = bounds.length > 5 && bounds.every((bound, i) => Number(bound) === first * 2 ** i);
  return isDoubled ? [`${bounds[0]} doubled to ${bounds.length} buckets`] : [...bounds];
}

test("every applicable etcd metric exists, with its type, labels and buckets", async () => {
  const surface = surfaceOf(await scrape(true));
  for (const line of ETCD_METRICS.trim().split("\n")) {
    const [name = ""] = line.split(" ");
    assert.equal(surface.get(name), line);
    surface.delete(name);
  }
  const others = [...surface.keys()].filter((name) => !name.startsWith("quorate_"));
  assert.deepEqual(others, [], "what is not etcd's has our name");
});

test("without extensive metrics only the calls' latencies are left out", async () => {
  const [basic, extensive] = [surfaceOf(await scrape(false)), surfaceOf(await scrape(true))];
  assert.deepEqual(
    [...extensive.keys()].filter((name) => !basic.has(name)),
    ["grpc_server_handling_seconds"],
  );
});

test("closed connections are counted by reason, and only those over HTTP/2", async () => {
  assert.deepEqual((await scrape(false)).match(/^quorate_http2_closed_total.*$/gm), [
    'quorate_http2_closed_total{reason="protocol"} 1',
  ]);
});

test("etcd metrics that do not apply are omitted", async () => {
  const surface = surfaceOf(await scrape(true));
  for (const name of Object.values(WITHOUT_MEANING).flat()) assert.equal(surface.has(name), false, name);
});
