/** Tests what a /kv/ watch reports while its member is partitioned from the cluster. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { bodyMemoryOf, KeyUrls } from "@quorate/gateway";
import { FakeExchange } from "@quorate/gateway/testing";
import { LocalMethods } from "../../../member/src/services/locks/in-process-calls.ts";
import { SimulatedCluster } from "../../../member/src/testing/simulated-cluster.ts";

const EVENT_SOURCE = { headers: { accept: "text/event-stream" } };

// covers: WT-18
test("an event stream and a long poll close when their member loses the leader, and an EventSource may reconnect", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const { platform } = cluster;
  const machine = cluster.followers[0]!;
  const { methods } = machine;
  const urls = new KeyUrls({
    methods,
    services: new LocalMethods([...methods], platform),
    hooks: null,
    bodyMemory: bodyMemoryOf(512 * 1024 * 1024, 0),
    maxMessageBytes: 2_000_000,
    maxRequestBytes: 1_500_000,
    clock: platform,
    timers: platform,
    random: { below: () => 7 },
  });
  const [feed, wait] = ["/kv/a/?watch", "/kv/a?wait&timeout=1h"].map((target) => new FakeExchange("GET", target));
  urls.handle(feed!);
  urls.handle(wait!);
  cluster.advance(10_000);
  assert.deepEqual([feed!.isOpen, wait!.isOpen], [true, true]);
  cluster.partition(machine);
  cluster.advance(10_000);
  assert.deepEqual([feed!.status, feed!.isEnded], [200, true]);
  assert.deepEqual([wait!.status, wait!.isEnded], [503, true]);
  const resumed = new FakeExchange("GET", "/kv/a/?watch", EVENT_SOURCE);
  urls.handle(resumed);
  cluster.advance(10_000);
  assert.deepEqual([resumed.status, resumed.isEnded], [200, true]);
  assert.match(resumed.text, /^: .+\nretry: \d+\n\n$/);
});
