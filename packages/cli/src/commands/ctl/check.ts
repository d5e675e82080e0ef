/** `quorate ctl check`: tests a cluster's write performance and measures its members' memory use. */
import type { Socket } from "node:net";
import type { Readable } from "node:stream";
import { methods, readEndpoints } from "@quorate/client/cluster";
import { TlsDialer } from "@quorate/client/machine";
import { CommandError, EXIT } from "../../command/errors.ts";
import type { Flag } from "../../command/flags.ts";
import { flag } from "../../command/flags.ts";
import { quoted } from "../../command/go-formatting.ts";
import { ProgressBar } from "../../command/progress-bar.ts";
import { tlsOf } from "../../session/connection-options.ts";
import { AlreadyReportedError, endpointsOf, withEndpoint } from "../../session/each-endpoint.ts";
import type { Session } from "../../session/session.ts";
import { type CtlCommand, type CtlGroup, failureOf } from "../../session/session-command.ts";
import { CountLimiter, Load, loadOf, type Measurements, RateLimiter, shareOf } from "./load-generator.ts";

/** Flags that compact or defragment the store after a check has deleted its keys. */
export const CLEANUP_FLAGS: readonly Flag[] = [
  flag("auto-compact", "bool", "Compact storage with last revision after test is finished."),
  flag("auto-defrag", "bool", "Defragment storage after test is finished."),
];

const PERF_LOADS = {
  s: { perSecond: 150, clientCount: 50 },
  m: { perSecond: 1000, clientCount: 200 },
  l: { perSecond: 8000, clientCount: 500 },
  xl: { perSecond: 15_000, clientCount: 1000 },
};
const SECONDS = 60;

/** `check perf`: tests whether the cluster sustains a given write rate for one minute. */
const perf: CtlCommand = {
  name: "perf",
  operands: "[options]",
  summary: "Check the performance of the etcd cluster",
  flags: [
    {
      ...flag(
        "load",
        "string",
        "The performance check's workload model. Accepted workloads: s(small), m(medium), l(large), xl(xLarge). Different workload models use different configurations in terms of number of clients and expected throughput.",
        "s",
      ),
      choices: ["small", "medium", "large", "xLarge"],
    },
    flag("prefix", "string", "The prefix for writing the performance check's keys.", "/etcdctl-check-perf/"),
    ...CLEANUP_FLAGS,
  ],
  async run(session) {
    const { perSecond, clientCount } = loadOf(session, PERF_LOADS);
    const shape = { prefix: session.values.text("prefix"), keyBytes: 256, valueBytes: 1024 };
    const load = await Load.prepare(session, clientCount, shape, (command) => `'${command}'`);
    try {
      const tookMs = await runRateLimited(session, load, perSecond, clientCount);
      await clean(session, load);
      await defragmentIfRequested(session);
      const { lines, passes } = verdictOn(load.measurements, tookMs, perSecond);
      for (const line of lines) session.printLine(line);
      if (!passes) throw new AlreadyReportedError();
    } finally {
      load.close();
    }
  },
};

async function runRateLimited(session: Session, load: Load, perSecond: number, clientCount: number): Promise<number> {
  const { platform } = await session.connect();
  const seconds = Math.max(1, Math.round(SECONDS * shareOf(session)));
  const startedMs = platform.clock.monotonicMs();
  const passed = (): number => Math.min(Math.floor((platform.clock.monotonicMs() - startedMs) / 1000), seconds);
  const bar = new ProgressBar(seconds, passed, session.io.progress, platform);
  const limiter = new RateLimiter(perSecond, clientCount, platform);
  const end = platform.timers.after(seconds * 1000, () => limiter.end());
  const { tookMs } = await load.run(limiter);
  end.cancel();
  bar.finish();
  return tookMs;
}

async function clean(session: Session, load: Load): Promise<void> {
  let revision: number;
  try {
    revision = await load.clean();
  } catch (error) {
    return session.printLine(`FAIL: Cleanup failed during key deletion: ERROR(${failureOf(error).message})`);
  }
  await compactIfRequested(session, revision);
}

/** Evaluates the measurements with etcdctl's thresholds and messages. */
export function verdictOn(
  { count, errors, slowestMs, deviationMs }: Measurements,
  tookMs: number,
  perSecond: number,
): { readonly lines: readonly string[]; readonly passes: boolean } {
  const reached = (count * 1000) / tookMs;
  const [isFastEnough, isPrompt, isSteady] = [reached / perSecond > 0.9, slowestMs <= 500, !(deviationMs > 100)];
  const writes = `${Math.trunc(reached) + 1} writes/s`;
  const [slowest, deviation] = [slowestMs, deviationMs].map((ms) => `${(ms / 1000).toFixed(6)}s`);
  const lines = [
    ...errorLines(errors),
    isFastEnough ? `PASS: Throughput is ${writes}` : `FAIL: Throughput too low: ${writes}`,
    isPrompt ? `PASS: Slowest request took ${slowest}` : `Slowest request took too long: ${slowest}`,
    isSteady ? `PASS: Stddev is ${deviation}` : `Stddev too high: ${deviation}`,
  ];
  const passes = errors.size === 0 && isFastEnough && isPrompt && isSteady;
  return { lines: [...lines, passes ? "PASS" : "FAIL"], passes };
}

/** Returns the report lines for failed requests; empty if no request failed. */
function errorLines(errors: Measurements["errors"]): string[] {
  if (errors.size === 0) return [];
  return ["FAIL: too many errors", ...[...errors].map(([reason, count]) => `FAIL: ERROR(${reason}) -> ${count}`)];
}

const DATASCALE_LOADS = {
  s: { keyCount: 10_000, clientCount: 50 },
  m: { keyCount: 100_000, clientCount: 200 },
  l: { keyCount: 1_000_000, clientCount: 500 },
  xl: { keyCount: 3_000_000, clientCount: 1000 },
};
const KEY_BYTES = 512;
const VALUE_BYTES = 512;

/** `check datascale`: measures how much memory a member needs for a given number of keys. */
const datascale: CtlCommand = {
  name: "datascale",
  operands: "[options]",
  summary: "Check the memory usage of holding data for different workloads on a given server endpoint.",
  description:
    "If no endpoint is provided, localhost will be used. If multiple endpoints are provided, first endpoint will be used.",
  flags: [
    flag(
      "load",
      "string",
      "The datascale check's workload model. Accepted workloads: s(small), m(medium), l(large), xl(xLarge)",
      "s",
    ),
    flag("prefix", "string", "The prefix for writing the datascale check's keys.", "/etcdctl-check-datascale/"),
    ...CLEANUP_FLAGS,
  ],
  async run(session) {
    const { keyCount, clientCount } = loadOf(session, DATASCALE_LOADS);
    const shape = { prefix: session.values.text("prefix"), keyBytes: KEY_BYTES, valueBytes: VALUE_BYTES };
    const load = await Load.prepare(session, clientCount, shape, (command) => command);
    try {
      const bytesBefore = await memoryOf(session, "before");
      const count = Math.ceil(keyCount * shareOf(session));
      session.printLine(
        `Start data scale check for work load [${count} key-value pairs, ${KEY_BYTES + VALUE_BYTES} bytes per key-value, ${clientCount} concurrent clients].`,
      );
      const { platform } = await session.connect();
      const bar = new ProgressBar(count, () => load.completedCount, session.io.progress, platform);
      const { isInterrupted } = await load.run(new CountLimiter(count));
      bar.finish();
      const memory = isInterrupted ? Promise.resolve(0) : memoryOf(session, "after");
      const [after] = await Promise.allSettled([memory]);
      const revision = await load.clean();
      if (after.status === "rejected") throw after.reason;
      if (isInterrupted)
        throw new CommandError("interrupted; the keys of the check are deleted", { code: EXIT.interrupted });
      await compactIfRequested(session, revision);
      await defragmentIfRequested(session);
      const { errors } = load.measurements;
      for (const line of errorLines(errors)) session.printLine(line);
      if (errors.size > 0) throw new AlreadyReportedError();
      const megabytes = ((after.value - bytesBefore) / (1024 * 1024)).toFixed(2);
      session.printLine(`PASS: Approximate system memory used : ${megabytes} MB.`);
    } finally {
      load.close();
    }
  },
};

/** Returns the resident memory of the first endpoint, in bytes. */
async function memoryOf(session: Session, when: "before" | "after"): Promise<number> {
  const [endpoint] = await endpointsOf(session, false);
  try {
    return await residentBytes(endpoint!, session);
  } catch (error) {
    session.printLine((error as Error).message);
    session.printLine(`FAIL: Could not read process_resident_memory_bytes ${when} the put operations.`);
    throw new AlreadyReportedError();
  }
}

const METRIC = "process_resident_memory_bytes";
const TIMEOUT_MS = 10_000;
const RESPONSE_BYTES_MAX = 64 * 1024 * 1024;

/** Reads a member's resident memory from its /metrics endpoint. Rejects with an Error that has etcdctl's text. */
export async function residentBytes(endpoint: string, { values, clientFile }: Session): Promise<number> {
  const given = tlsOf(values, "");
  const tls = clientFile?.tls(given) ?? given;
  const { url, host, port, isSecure } = readEndpoints(endpoint, tls === undefined ? "http" : "https")[0]!;
  const createConnection = (): Socket => new TlsDialer(tls ?? {}).connect({ host, port }, host, ["http/1.1"]);
  let text: string;
  try {
    text = await fetched(`${url}/metrics`.replace(/^https:/, "http:"), isSecure ? { createConnection } : {});
  } catch (error) {
    throw new Error(`fetch error: ${(error as Error).message}`, { cause: error });
  }
  return valueIn(text);
}

/**
 * Extracts the resident memory, in bytes, from metrics in the Prometheus text format. Throws Error if the metric is
 * missing.
 */
export function valueIn(metrics: string): number {
  const line = metrics.split("\n").find((each) => each.startsWith(METRIC));
  const value = Number(line?.slice(METRIC.length).trim() || Number.NaN);
  if (!(value > 0)) throw new Error(`could not find: ${METRIC}`);
  return value;
}

/**
 * Fetches `url` and resolves with the response body. `connection` supplies a custom socket, for TLS; the default is
 * plain TCP.
 */
async function fetched(url: string, connection: { readonly createConnection?: () => Socket }): Promise<string> {
  const { get } = process.getBuiltinModule("node:http");
  const response = await new Promise<Readable>((resolve, reject) => {
    get(url, { ...connection, signal: AbortSignal.timeout(TIMEOUT_MS) }, resolve).on("error", reject);
  });
  let text = "";
  for await (const piece of response.setEncoding("latin1")) {
    text += piece;
    if (text.length > RESPONSE_BYTES_MAX) throw new Error(`${url} does not end`);
  }
  return text;
}

const LIMIT = { timeoutMs: 30_000 };

/** Compacts at `revision` if --auto-compact is set. Rejects with StoreError. */
async function compactIfRequested(session: Session, revision: number): Promise<void> {
  if (!session.values.isTrue("auto-compact")) return;
  session.printLine(`Compacting with revision ${revision}`);
  await session.call(methods.compact, { revision, physical: true }, LIMIT);
  session.printLine(`Compacted with revision ${revision}`);
}

/** Defragments every endpoint if --auto-defrag is set. Rejects with StoreError. */
async function defragmentIfRequested(session: Session): Promise<void> {
  if (!session.values.isTrue("auto-defrag")) return;
  for (const endpoint of await endpointsOf(session, false)) {
    session.printLine(`Defragmenting ${quoted(endpoint)}`);
    await withEndpoint(session, endpoint, (member) => member.call(methods.defragment, {}, LIMIT));
    session.printLine(`Defragmented ${quoted(endpoint)}`);
  }
}

export const CHECK: CtlGroup = {
  name: "check",
  summary: "commands for checking properties of the etcd cluster. Use `quorate ctl check --help` to see subcommands",
  description: "commands for checking properties of the etcd cluster",
  commands: [datascale, perf],
};
