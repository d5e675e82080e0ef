/** Tests the samples that the "Load" page derives from a member's metrics. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Samples } from "./metric-samples.ts";

interface Counted {
  readonly puts: number;
  readonly readOnlyTxns?: number;
  /** Syncs that took at most 1 ms, at most 2 ms, and any time. */
  readonly syncs: readonly [number, number, number];
  readonly processorSeconds: number;
}

function text({ puts, readOnlyTxns = 0, syncs, processorSeconds }: Counted): string {
  const [one, two, all] = syncs;
  return [
    "# HELP grpc_server_handled_total Calls.",
    `grpc_server_handled_total{grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV"} ${puts}`,
    `grpc_server_handled_total{grpc_code="OK",grpc_method="Txn",grpc_service="etcdserverpb.KV"} ${readOnlyTxns}`,
    `etcd_server_request_duration_seconds_count{type="Put",success="true"} ${puts}`,
    `etcd_server_request_duration_seconds_count{type="ReadonlyTxn",success="true"} ${readOnlyTxns}`,
    'grpc_server_handled_total{grpc_code="OK",grpc_method="Status",grpc_service="a \\"b\\" c"} 7',
    `etcd_disk_wal_fsync_duration_seconds_bucket{le="0.001"} ${one}`,
    `etcd_disk_wal_fsync_duration_seconds_bucket{le="0.002"} ${two}`,
    `etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"} ${all}`,
    'quorate_connections{endpoint="client"} 3',
    'quorate_connections{endpoint="peer"} 9',
    `process_cpu_seconds_total ${processorSeconds}`,
    "process_resident_memory_bytes 1.5e+08",
    "",
  ].join("\n");
}

test("a sample covers the interval since the previous scrape", () => {
  const samples = new Samples();
  samples.add(text({ puts: 100, syncs: [10, 10, 10], processorSeconds: 5 }), 1000);
  assert.deepEqual(samples.list, []);
  samples.add(text({ puts: 300, syncs: [10, 110, 110], processorSeconds: 6 }), 1002);
  const [sample] = samples.list;
  const { writesPerSecond, readsPerSecond, othersPerSecond, connections, memoryBytes, processors } = sample!;
  assert.deepEqual([writesPerSecond, readsPerSecond, othersPerSecond], [100, 0, 0]);
  assert.deepEqual([connections, memoryBytes, processors], [3, 150_000_000, 0.5]);
  assert.equal(sample!.syncMedian, 0.0015);
  assert.equal(sample!.readMedian, null);
});

test("latencies beyond the last bucket count as that bucket's bound", () => {
  const samples = new Samples();
  samples.add(text({ puts: 0, syncs: [0, 0, 0], processorSeconds: 1 }), 1000);
  samples.add(text({ puts: 0, syncs: [1, 1, 4], processorSeconds: 1 }), 1001);
  assert.equal(samples.list[0]!.sync99th, 0.002);
});

test("a member restart or a hidden page leaves a gap; five minutes of samples are kept", () => {
  const samples = new Samples();
  const at = (seconds: number, processorSeconds = seconds): void =>
    samples.add(text({ puts: 0, syncs: [0, 0, 0], processorSeconds }), seconds);
  at(1000);
  at(1002);
  at(1100);
  at(1102, 1);
  assert.deepEqual(
    samples.list.map((each) => each.at),
    [1002],
  );
  for (let seconds = 1104; seconds <= 1604; seconds += 2) at(seconds);
  assert.deepEqual([samples.list[0]!.at, samples.list.length], [1306, 150]);
});

test("read-only transactions are reads", () => {
  const samples = new Samples();
  samples.add(text({ puts: 0, syncs: [0, 0, 0], processorSeconds: 1 }), 1000);
  samples.add(text({ puts: 2, readOnlyTxns: 100, syncs: [0, 0, 0], processorSeconds: 1 }), 1002);
  const { readsPerSecond, writesPerSecond, othersPerSecond } = samples.list[0]!;
  assert.deepEqual([readsPerSecond, writesPerSecond, othersPerSecond], [50, 1, 0]);
});

test("the lines break at an outage, and end in a figure only while it is current", () => {
  const samples = new Samples();
  const scrape = (...times: number[]): void => {
    for (const at of times) samples.add(text({ puts: 0, syncs: [0, 0, 0], processorSeconds: at }), at);
  };
  const drawn = (now: number): string =>
    samples
      .pointsAt(now)
      .map(({ at, sample }) => (sample === null ? `(${at})` : at))
      .join(" ");

  scrape(0, 2, 4);
  assert.equal(drawn(5), "2 4");
  assert.equal(drawn(60), "2 4 (60)");

  scrape(120, 122);
  assert.equal(drawn(122), "2 4 (120) 122");

  samples.interrupt();
  assert.equal(drawn(124), "2 4 (120) 122 (124)");
  scrape(126, 128);
  assert.equal(drawn(128), "2 4 (120) 122 (126) 128");
});
