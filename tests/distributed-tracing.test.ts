/** The OpenTelemetry spans that a collector receives from a member, and from etcd where one is installed that is new enough. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import {
  AuthStatusRequest,
  AuthStatusResponse,
  type Init,
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  LeaseRevokeRequest,
  LeaseRevokeResponse,
  type MessageType,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  TxnRequest,
  TxnResponse,
  WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import { freePort } from "@quorate/local-cluster/free-ports";
import type { CallOptions } from "@quorate/rpc";
import { SpanExporter } from "../packages/server/src/tracing/span-exporter.ts";
import { ServerProcess, type StartOptions, sleep } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";
import { Calls, machineClock, machineTimers, send } from "./harness/rpc.ts";
import { type CollectedSpan, Collector } from "./harness/trace-collector.ts";

const TRACE = "4bf92f3577b34da6a3ce929d0e0e4736";
const SPAN = "00f067aa0ba902b7";
const KEY = Buffer.from("key");

function tracingTo(port: number, samplesPerMillion: number): string[] {
  return [
    "--enable-distributed-tracing",
    `--distributed-tracing-address=127.0.0.1:${port}`,
    "--distributed-tracing-instance-id=one",
    `--distributed-tracing-sampling-rate=${samplesPerMillion}`,
  ];
}

function ofTrace(flags: string): CallOptions {
  return { metadata: [["traceparent", `00-${TRACE}-${SPAN}-${flags}`]] };
}

/** Makes calls, stops the member so that it flushes its spans, and returns all collected spans. */
async function spansOf(
  start: (options: StartOptions) => Promise<ServerProcess>,
  samplesPerMillion: number,
  ask: (calls: Calls) => Promise<unknown>,
): Promise<CollectedSpan[]> {
  const collector = await Collector.start();
  const server = await start({ flags: tracingTo(collector.port, samplesPerMillion) });
  const calls = new Calls(server.ports.client);
  try {
    await ask(calls);
    await server.kill("SIGTERM");
    return collector.spans;
  } finally {
    calls.close();
    await server.dispose();
    collector.stop();
  }
}

/** Opens a stream, sends one message, and closes the stream after the first response. */
function firstAnswer<Request extends object, Response extends object>(
  calls: Calls,
  method: string,
  requestType: MessageType<Request>,
  responseType: MessageType<Response>,
  request: Init<Request>,
): Promise<void> {
  return new Promise((resolve) => {
    const answered = (): void => {
      call.halfClose();
      call.cancel();
    };
    const call = calls.stream(method, responseType, answered, () => resolve());
    send(call, requestType, request);
  });
}

/** The spans without what differs from run to run; the parent's name stands for its id. */
function outline(spans: readonly CollectedSpan[]): unknown[] {
  return (
    spans
      .toSorted((a, b) => Number(a.startNs - b.startNs))
      // Ignore etcd's internal health check.
      .filter(({ name, parentSpanId }) => name !== "range" || parentSpanId !== "")
      .map(({ name, parentSpanId, attributes, events, status, kind, flags, scope, resource }) => {
        const { "server.port": _port, ...rest } = attributes;
        const parent = spans.find(({ spanId }) => spanId === parentSpanId)?.name ?? parentSpanId;
        return { name, parent, kind, flags, scope, resource, status, events: events.map((each) => each.name), ...rest };
      })
  );
}

const members: readonly [string, (options: StartOptions) => Promise<ServerProcess>, string | false][] = [
  ["Quorate", (options) => ServerProcess.quorate(options), false],
  ["etcd", (options) => ServerProcess.etcd(options), without("etcd 3.7")],
];

for (const [program, start, skip] of members) {
  test(`${program} sends a span for each call and one for the store operation`, { skip }, async () => {
    let granted = 0n;
    const spans = await spansOf(start, 1_000_000, async (calls) => {
      await calls.unary("etcdserverpb.Auth/AuthStatus", AuthStatusRequest, AuthStatusResponse, {});
      await calls.unary("etcdserverpb.KV/Put", PutRequest, PutResponse, { key: KEY });
      const compare = [{ key: KEY, version: 1 }];
      const success = [{ requestPut: { key: KEY, lease: 0n } }, { requestRange: { key: KEY } }];
      await calls.unary("etcdserverpb.KV/Txn", TxnRequest, TxnResponse, { compare, success });
      granted = (await calls.unary("etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, LeaseGrantResponse, { TTL: 60 }))
        .ID;
      const revoked = calls.unary("etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest, LeaseRevokeResponse, {
        ID: 7n,
      });
      await assert.rejects(revoked, /requested lease not found/);
    });
    const common = {
      resource: { "service.instance.id": "one", "service.name": "etcd" },
      status: { code: 0, message: "" },
    };
    const applied = ["Send raft proposal", "Receive raft result"];
    const call = (name: string, code = "OK", events: readonly string[] = []): unknown => ({
      ...common,
      name,
      parent: "",
      kind: 2,
      flags: 0x301,
      scope: "go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc",
      events,
      "rpc.method": name,
      "rpc.system.name": "grpc",
      "rpc.response.status_code": code,
      "server.address": "127.0.0.1",
    });
    const proposed = (name: string, parent: string, attributes: object): unknown => ({
      ...common,
      name,
      parent,
      kind: 1,
      flags: 0x101,
      scope: "go.etcd.io/etcd",
      events: applied,
      ...attributes,
    });
    assert.deepEqual(outline(spans), [
      call("etcdserverpb.Auth/AuthStatus", "OK", applied),
      call("etcdserverpb.KV/Put"),
      proposed("put", "etcdserverpb.KV/Put", { key: "key" }),
      call("etcdserverpb.KV/Txn"),
      proposed("txn", "etcdserverpb.KV/Txn", {
        compare_first_key: "key",
        success_first_key: "key",
        success_first_type: "put",
        success_first_lease: 0n,
        compare_len: 1n,
        success_len: 2n,
        failure_len: 0n,
        read_only: false,
      }),
      call("etcdserverpb.Lease/LeaseGrant"),
      proposed("lease_grant", "etcdserverpb.Lease/LeaseGrant", { id: granted, ttl: 60n }),
      call("etcdserverpb.Lease/LeaseRevoke", "NOT_FOUND"),
      proposed("lease_revoke", "etcdserverpb.Lease/LeaseRevoke", { id: 7n }),
    ]);
  });

  test(`${program} sends a span for each watch and lease renewal, and no store span for a rejected request`, {
    skip,
  }, async () => {
    const spans = await spansOf(start, 1_000_000, async (calls) => {
      await assert.rejects(calls.unary("etcdserverpb.KV/Put", PutRequest, PutResponse, {}), /key is not provided/);
      const watch = { createRequest: { key: KEY, startRevision: 1, prevKv: true } };
      await firstAnswer(calls, "etcdserverpb.Watch/Watch", WatchRequest, WatchResponse, watch);
      const method = "etcdserverpb.Lease/LeaseKeepAlive";
      await firstAnswer(calls, method, LeaseKeepAliveRequest, LeaseKeepAliveResponse, { ID: 7n });
    });
    const found = spans.toSorted((a, b) => Number(a.startNs - b.startNs)).map(({ name }) => name);
    assert.deepEqual(
      found.filter((name) => name !== "range"),
      ["etcdserverpb.KV/Put", "etcdserverpb.Watch/Watch", "watch", "etcdserverpb.Lease/LeaseKeepAlive", "lease_renew"],
    );
    assert.deepEqual(spans.find(({ name }) => name === "watch")!.attributes, {
      key: "key",
      range_end: "",
      start_rev: 1n,
      progress_notify: false,
      prev_kv: true,
      fragment: false,
    });
    assert.deepEqual(spans.find(({ name }) => name === "lease_renew")!.attributes, { id: 7n });
  });

  test(`${program} traces a call whose parent trace is sampled, whatever the sampling rate`, {
    skip,
  }, async () => {
    const read = (calls: Calls, key: string, options: CallOptions): Promise<unknown> =>
      calls.unary("etcdserverpb.KV/Range", RangeRequest, RangeResponse, { key: Buffer.from(key) }, options);
    const spans = await spansOf(start, 0, async (calls) => {
      await read(calls, "traced", ofTrace("01"));
      await read(calls, "not traced", ofTrace("00"));
      await read(calls, "alone", {});
    });
    assert.deepEqual(
      spans.toSorted((a, b) => b.kind - a.kind).map(({ name, traceId }) => [name, traceId]),
      [
        ["etcdserverpb.KV/Range", TRACE],
        ["range", TRACE],
      ],
    );
    assert.equal(spans.find(({ kind }) => kind === 2)!.parentSpanId, SPAN);
    assert.equal(spans.find(({ kind }) => kind === 1)!.attributes.range_begin, "traced");
  });
}

test("a member serves while its collector is down, and delivers the spans once it is up", async () => {
  const port = await freePort();
  const server = await ServerProcess.quorate({ flags: tracingTo(port, 1_000_000) });
  const calls = new Calls(server.ports.client);
  let collector: Collector | null = null;
  try {
    await calls.unary("etcdserverpb.KV/Put", PutRequest, PutResponse, { key: KEY });
    while (!server.log.includes("failed to export traces")) await sleep(20);
    collector = await Collector.start(port);
    assert.equal((await collector.span(({ name }) => name === "put")).attributes.key, "key");
  } finally {
    calls.close();
    await server.dispose();
    collector?.stop();
  }
});

test("undelivered spans are queued up to a limit, and the rest are dropped", async () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-test-"));
  const path = join(directory, "collector");
  const log = { info: () => {}, warn: () => {}, debug: () => {}, error: () => {}, isEnabled: () => false };
  const exporter = new SpanExporter({ path }, {}, { clock: machineClock, timers: machineTimers, log });
  // A span with only a name field.
  const bytes = Buffer.from([0x2a, 1, 0x78]);
  for (let i = 0; i < 5000; i++) exporter.add({ scope: "calls", bytes });
  await new Promise((resolve) => setTimeout(resolve, 100));
  const collector = await Collector.start(`unix:${path}`);
  await exporter.stop(60_000);
  collector.stop();
  rmSync(directory, { recursive: true });
  assert.deepEqual([collector.spans.length, collector.exportCount], [2048, 4]);
});
