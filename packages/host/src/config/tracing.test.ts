import assert from "node:assert/strict";
import { test } from "node:test";
import { SettingValues } from "./settings.ts";
import { type TracingConfig, tracingOf } from "./tracing.ts";

function tracingWith(flags: Readonly<Record<string, string>>): TracingConfig | null {
  return tracingOf(new SettingValues(new Map([["enable-distributed-tracing", "true"], ...Object.entries(flags)])));
}

test("without --enable-distributed-tracing the other tracing flags are ignored", () => {
  const flags = { "enable-distributed-tracing": "false", "distributed-tracing-sampling-rate": "-1" };
  assert.equal(tracingWith(flags), null);
});

test("a collector's address has the forms of gRPC's targets", () => {
  const collectors: [string, TracingConfig["collector"]][] = [
    ["localhost:4317", { host: "localhost", port: 4317 }],
    ["[::1]:4317", { host: "::1", port: 4317 }],
    ["dns:///collector.monitoring:4317", { host: "collector.monitoring", port: 4317 }],
    ["http://collector:4317/", { host: "collector", port: 4317 }],
    ["collector", { host: "collector", port: 443 }],
    ["unix:///run/collector", { path: "/run/collector" }],
  ];
  for (const [address, collector] of collectors) {
    assert.deepEqual(tracingWith({ "distributed-tracing-address": address })?.collector, collector);
  }
  for (const address of ["", "https://collector:4317", "::1", "collector:x", "collector:0"]) {
    assert.throws(() => tracingWith({ "distributed-tracing-address": address }), /must be HOST:PORT, not/);
  }
});

test("an invalid sampling rate is rejected with etcd's message", () => {
  const refused = (rate: string, reason: string): void => {
    assert.throws(() => tracingWith({ "distributed-tracing-sampling-rate": rate }), {
      message: `distributed tracing configurition is not valid: (${reason})`,
    });
  };
  refused("-1", "tracing sampling rate must be positive");
  refused("1000001", "tracing sampling rate must be less than 1000000");
});
