/**
 * Benchmarks traffic accounting: the CPU time that its hooks add to a call, and the memory of the usage history. For
 * comparison, a whole put or range takes 3 to 5 µs. Run with --expose-gc to measure the memory.
 */
import { PutRequest } from "@quorate/api/messages";
import type { ObservedCall } from "@quorate/rpc";
import { report } from "../../../bench/timing.ts";
import { FakeCall } from "../src/testing/fake-call.ts";
import { Traffic } from "../src/traffic/traffic-accounting.ts";

const PUT = "/etcdserverpb.KV/Put";
const SWEEPS = 5;
/** The number of calls that a busy member serves between two sweeps. */
const CALLS_PER_SWEEP = 100_000;

function callsOf(count: number, addressOf: (i: number) => string, path = PUT): ObservedCall[] {
  return Array.from({ length: count }, (_, i) => {
    const call = new FakeCall(path, { "user-agent": "grpc-go/1.71.0" });
    Object.assign(call.connection, { socket: { remoteAddress: addressOf(i) } });
    return Object.assign(call, { openedMs: 0, receivedBytes: 280, sentBytes: 30, trace: undefined });
  });
}

function requestsOf(count: number, keyOf: (i: number) => string): Uint8Array[] {
  return Array.from({ length: count }, (_, i) => Buffer.from(PutRequest.encode({ key: Buffer.from(keyOf(i)) })));
}

function countCalls(traffic: Traffic, calls: readonly ObservedCall[], requests: readonly Uint8Array[]): void {
  for (let i = 0, c = 0, r = 0; i < CALLS_PER_SWEEP; i++) {
    const call = calls[c]!;
    const request = requests[r]!;
    call.usage = undefined;
    traffic.received(call, request, 0, request.length);
    traffic.ended(call, 0, 0.25);
    if (++c === calls.length) c = 0;
    if (++r === requests.length) r = 0;
  }
}

function measure(what: string, calls: readonly ObservedCall[], requests: readonly Uint8Array[]): void {
  const traffic = new Traffic({ monotonicMs: () => 0 });
  const rounds = [0, 1, 2, 3].map((round) => {
    const before = process.cpuUsage();
    for (let sweep = 0; sweep < SWEEPS; sweep++) {
      countCalls(traffic, calls, requests);
      traffic.sweep((round * SWEEPS + sweep) * 500);
    }
    const { user, system } = process.cpuUsage(before);
    return ((user + system) * 1000) / (SWEEPS * CALLS_PER_SWEEP);
  });
  report(what, Math.min(...rounds), "ns a call");
}

const letters = (i: number): string => String(i).replace(/\d/g, (digit) => "abcdefghij"[Number(digit)]!);
const oneClient = callsOf(10, () => "10.0.0.1");
const benchKeys = requestsOf(1000, (i) => `bench/key/${i}`);
const objects = requestsOf(1000, (i) => `/registry/resource${letters(i % 40)}/default/name-${i}`);
const flood = requestsOf(20_011, (i) => `users/${letters(i)}/name`);
const manyClients = callsOf(199, (i) => `10.0.0.${i}`);
measure("one client, the keys of bench/put.ts", oneClient, benchKeys);
const reader = callsOf(10, () => "10.0.0.1", "/etcdserverpb.KV/Range");
measure("one client that reads those keys", reader, benchKeys);
measure("one client, 40 kinds of Kubernetes' objects", oneClient, objects);
measure("one client, 20,000 prefixes", oneClient, flood);
measure("199 clients, one prefix", manyClients, benchKeys);
measure("199 clients, 40 prefixes each", manyClients, objects);

function historyOfTwoDays(): Traffic {
  const traffic = new Traffic({ monotonicMs: () => 0 });
  const endMs = 51 * 3_600_000;
  for (let nowMs = 0, n = 0; nowMs < endMs; nowMs += endMs - nowMs > 1_800_000 ? 600_000 : 10_000) {
    for (let i = 0; i < 100; i++, n++) {
      const [call, request] = [manyClients[n % manyClients.length]!, flood[n % flood.length]!];
      traffic.received(call, request, 0, request.length);
      traffic.ended(call, 0, 0.25);
    }
    traffic.sweep(nowMs);
  }
  return traffic;
}

function heapBytes(): number {
  globalThis.gc!();
  return process.memoryUsage().heapUsed;
}

if (globalThis.gc !== undefined) {
  const kept = [historyOfTwoDays()];
  const withRecord = heapBytes();
  kept.pop();
  report("the record after 51 hours of 199 clients and 20,000 prefixes", (withRecord - heapBytes()) / 1e6, "MB");
}
