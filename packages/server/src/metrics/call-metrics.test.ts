import assert from "node:assert/strict";
import { test } from "node:test";
import { StatusCode } from "@quorate/api";
import { RequestTimes } from "./call-metrics.ts";
import { MetricsRegistry } from "./exposition.ts";

test("a compacted revision counts as a failure for a read, and as a success for an applied compaction", () => {
  const registry = new MetricsRegistry();
  const times = new RequestTimes(registry);
  for (const method of ["Range", "Compact"]) {
    times.ended(times.of(`/etcdserverpb.KV/${method}`)!, false, StatusCode.OutOfRange, 0.001);
  }
  const counts = registry
    .render()
    .split("\n")
    .filter((line) => line.startsWith("etcd_server_request_duration_seconds_count"));
  assert.deepEqual(counts.sort(), [
    'etcd_server_request_duration_seconds_count{success="false",type="Range"} 1',
    'etcd_server_request_duration_seconds_count{success="true",type="Compaction"} 1',
  ]);
});
