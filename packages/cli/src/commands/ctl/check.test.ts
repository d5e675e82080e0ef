/** The thresholds and messages in these tests are etcdctl's. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { valueIn, verdictOn } from "./check.ts";
import { Measurements } from "./load-generator.ts";

function measured(...tookMs: number[]): Measurements {
  const measurements = new Measurements();
  for (const ms of tookMs) measurements.add(ms);
  return measurements;
}

test("a cluster with enough throughput, low latency and low variance passes", () => {
  assert.deepEqual(verdictOn(measured(10, 20, 30), 1000, 3), {
    passes: true,
    lines: [
      "PASS: Throughput is 4 writes/s",
      "PASS: Slowest request took 0.030000s",
      "PASS: Stddev is 0.008165s",
      "PASS",
    ],
  });
});

test("each violated threshold fails the check and is reported", () => {
  const measurements = measured(10, 900);
  measurements.addError("etcdserver: no leader");
  measurements.addError("etcdserver: no leader");
  assert.deepEqual(verdictOn(measurements, 1000, 3), {
    passes: false,
    lines: [
      "FAIL: too many errors",
      "FAIL: ERROR(etcdserver: no leader) -> 2",
      "FAIL: Throughput too low: 3 writes/s",
      "Slowest request took too long: 0.900000s",
      "Stddev too high: 0.445000s",
      "FAIL",
    ],
  });
});

test("a member's resident memory is read from its metrics", () => {
  assert.equal(valueIn("# TYPE process_resident_memory_bytes gauge\nprocess_resident_memory_bytes 2.5e+07\n"), 25e6);
  assert.throws(() => valueIn("other 1\n"), /could not find: process_resident_memory_bytes/);
});
