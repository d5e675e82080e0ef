/**
 * Records per-method gRPC metrics: calls started and handled, latency, messages and bytes. Slow calls are logged. The
 * same RPC hooks also update the per-client traffic statistics, so that one clock reading serves both purposes.
 */
import { METHODS, StatusCode } from "@quorate/api";
import { remoteOf } from "@quorate/host/system/sockets";
import { type Counter, Histogram, LATENCY_BOUNDS, type Traffic } from "@quorate/member";
import { type Clock, formatDuration, type Log } from "@quorate/platform";
import type { ObservedCall, RpcHooks } from "@quorate/rpc";
import { type LabeledValues, type MetricsRegistry, onFirstUse } from "./exposition.ts";

interface CallMetricsOptions {
  /** If true, latency is measured for each method (--metrics=extensive). */
  readonly isExtensive: boolean;
  /** Calls that take longer than this are logged as warnings. */
  readonly slowRequestMs: number;
  readonly traffic: Traffic;
  readonly requests: RequestTimes;
  readonly clock: Clock;
  readonly log: Log;
}

const CALL_BOUNDS = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10];
const CODE_NAMES = Object.entries(StatusCode)
  .sort((a, b) => a[1] - b[1])
  .map(([name]) => (name === "Ok" ? "OK" : name));

/** The counters of one method. `handled` is indexed by status code. */
interface MethodCounters {
  readonly started: Counter;
  readonly received: Counter;
  readonly sent: Counter;
  readonly handled: readonly Counter[];
  readonly seconds: Histogram | null;
  readonly request: ReturnType<RequestTimes["of"]>;
  readonly isUnary: boolean;
}

/** Returns RPC hooks that record each call in the registry's series. */
export function callMetrics(registry: MetricsRegistry, options: CallMetricsOptions): RpcHooks {
  const { slowRequestMs, traffic, requests, clock, log } = options;
  const streamEnded = streamFailureCounter(registry);
  const byPath = new Map<string, MethodCounters>();
  for (const { path, kind } of METHODS) {
    // As in etcd, the Lock and Election services have no metrics.
    if (path.startsWith("/v3lockpb.") || path.startsWith("/v3electionpb.")) continue;
    byPath.set(path, countersOf(registry, requests, path, kind, options.isExtensive));
  }
  // Cache the last lookup, because consecutive calls usually have the same method.
  let lastPath = "";
  let lastCounters: MethodCounters | undefined;
  const countersAt = (path: string): MethodCounters | undefined => {
    if (path !== lastPath) lastCounters = byPath.get(path);
    lastPath = path;
    return lastCounters;
  };
  const receivedBytes = registry.counter(
    "etcd_network_client_grpc_received_bytes_total",
    "The total number of bytes received from grpc clients.",
  );
  const sentBytes = registry.counter(
    "etcd_network_client_grpc_sent_bytes_total",
    "The total number of bytes sent to grpc clients.",
  );
  return {
    callStarted(call) {
      countersAt(call.path)?.started.add();
    },
    callEnded(call, code) {
      const tookMs = clock.monotonicMs() - call.openedMs;
      traffic.ended(call, code, tookMs);
      const counters = countersAt(call.path);
      if (counters === undefined) return;
      counters.handled[code]?.add();
      counters.seconds?.observe(tookMs / 1000);
      if (!counters.isUnary) return streamEnded(call.path, code);
      if (counters.request !== null) requests.ended(counters.request, call.isRead, code, tookMs / 1000);
      if (tookMs > slowRequestMs) logStats("warn", log, call, code, tookMs, clock);
      else if (log.isEnabled("debug")) logStats("debug", log, call, code, tookMs, clock);
    },
    messageReceived(path, bytes, call, buffer, start) {
      traffic.received(call, buffer, start, bytes);
      countersAt(path)?.received.add();
      receivedBytes.add(bytes);
    },
    messageSent(path, bytes, call) {
      const counters = countersAt(path);
      // Count the bytes of streaming responses only. A unary call's response is counted when the call ends.
      if (counters?.isUnary !== true) traffic.sent(call, bytes);
      counters?.sent.add();
      sentBytes.add(bytes);
    },
  };
}

/**
 * Logs a call's statistics. This is a separate function because an inline closure would make `callEnded` allocate a
 * closure context on every call, logged or not.
 */
function logStats(
  level: "debug" | "warn",
  log: Log,
  call: ObservedCall,
  code: number,
  tookMs: number,
  clock: Clock,
): void {
  // These are the fields that etcd logs, without the request's content, so that keys and secrets stay out of the log.
  log[level]("request stats", () => ({
    "start time": new Date(clock.wallMs() - tookMs).toISOString(),
    "time spent": formatDuration(tookMs),
    remote: remoteOf(call.connection),
    "response type": call.path,
    "request size": call.receivedBytes,
    "response size": call.sentBytes,
    code: CODE_NAMES[code],
  }));
}

function countersOf(
  registry: MetricsRegistry,
  requests: RequestTimes,
  path: string,
  kind: string,
  isExtensive: boolean,
): MethodCounters {
  const [, service, method] = path.split("/");
  const type = kind === "bidi" ? "bidi_stream" : kind === "serverStream" ? "server_stream" : "unary";
  const labels = { grpc_type: type, grpc_service: service!, grpc_method: method! };
  const counter = (name: string, help: string): Counter => registry.counter(name, help, labels);
  return {
    started: counter("grpc_server_started_total", "Total number of RPCs started on the server."),
    received: counter("grpc_server_msg_received_total", "Total number of RPC stream messages received on the server."),
    sent: counter("grpc_server_msg_sent_total", "Total number of gRPC stream messages sent by the server."),
    handled: CODE_NAMES.map((grpc_code) =>
      registry.counter(
        "grpc_server_handled_total",
        "Total number of RPCs completed on the server, regardless of success or failure.",
        {
          ...labels,
          grpc_code,
        },
      ),
    ),
    seconds: isExtensive
      ? registry.histogram(
          "grpc_server_handling_seconds",
          "Histogram of response latency (seconds) of gRPC that had been application-level handled by the server.",
          CALL_BOUNDS,
          labels,
        )
      : null,
    request: requests.of(path),
    isUnary: kind === "unary",
  };
}

/** The latency histograms of one request type. */
interface RequestSeries {
  readonly type: string;
  readonly success: Histogram;
  readonly failure: Histogram;
}

const RANGE = "Range";
const READ_ONLY_TXN = "ReadonlyTxn";
/** The request type labels of the gRPC methods whose label differs from the method's name. */
const TYPE_OF_METHOD: Readonly<Record<string, string>> = {
  "/etcdserverpb.KV/Compact": "Compaction",
};
const TYPED = /^\/etcdserverpb\.(KV\/(Range|Put|DeleteRange|Txn)|Lease\/(LeaseGrant|LeaseRevoke)|Maintenance\/Alarm)$/;
const AUTH = "/etcdserverpb.Auth/";

/** The status codes of requests that were rejected before being proposed or read. */
const REJECTION_CODES: ReadonlySet<number> = new Set([
  StatusCode.InvalidArgument,
  StatusCode.ResourceExhausted,
  StatusCode.Unauthenticated,
  StatusCode.Unimplemented,
]);
/** The status codes that leave it unknown whether the request was applied. */
const FAILURES: ReadonlySet<number> = new Set([
  StatusCode.Canceled,
  StatusCode.Unknown,
  StatusCode.DeadlineExceeded,
  StatusCode.Aborted,
  StatusCode.Internal,
  StatusCode.Unavailable,
  StatusCode.DataLoss,
]);

/**
 * Measures end-to-end request latency for the methods that etcd measures: proposals and reads.
 *
 * As in etcd, a write counts as a success if it was applied, even if applying it returned an error, and a read if it
 * returned a result. Requests that were rejected before being proposed or read are not counted.
 */
export class RequestTimes {
  readonly #series: RequestSeries[] = [];
  readonly #readOnlyTxns: RequestSeries = this.#make(READ_ONLY_TXN);
  readonly #failed: (tookMs: number) => void;

  /** `failed` is called for each request whose outcome is unknown, after it is counted. */
  constructor(registry: MetricsRegistry, failed: (tookMs: number) => void = () => {}) {
    this.#failed = failed;
    registry.collect(() => ({
      histogram: {
        etcd_server_request_duration_seconds: [
          "Response latency distribution in seconds for each type.",
          this.#series.flatMap(({ type, success, failure }) => bySuccess({ type }, failure, success)),
        ],
      },
    }));
  }

  /** The number of requests that were measured. It sums all buckets, so it is not for a hot path. */
  get count(): number {
    const counts = this.#series.flatMap(({ success, failure }) => [...success.counts, ...failure.counts]);
    return counts.reduce((sum, count) => sum + count, 0);
  }

  /** Creates the series of a method, or returns null if etcd does not measure it. */
  of(path: string): RequestSeries | null {
    const type = typeOf(path);
    return type === null ? null : this.#make(type);
  }

  /**
   * Records the latency of a finished call. Runs once per call. `isRead` marks a read-only transaction; see ServerCall.
   */
  ended(series: RequestSeries, isRead: boolean, code: number, seconds: number): void {
    const { success, failure } = isRead ? this.#readOnlyTxns : series;
    // OutOfRange is the status of a read at a compacted or future revision.
    if (code === StatusCode.Ok) success.observe(seconds);
    else if (FAILURES.has(code)) {
      failure.observe(seconds);
      this.#failed(1000 * seconds);
    } else if (code === StatusCode.OutOfRange && (isRead || series.type === RANGE)) failure.observe(seconds);
    else if (!REJECTION_CODES.has(code)) success.observe(seconds);
  }

  #make(type: string): RequestSeries {
    const series = { type, success: new Histogram(LATENCY_BOUNDS), failure: new Histogram(LATENCY_BOUNDS) };
    this.#series.push(series);
    return series;
  }
}

/** Returns the histograms that have observations, with the label `success` added to `labels`. */
export function bySuccess(labels: Record<string, string>, failure: Histogram, success: Histogram): LabeledValues {
  const observed = [failure, success].filter(({ isEmpty }) => !isEmpty);
  return observed.map((each) => [{ ...labels, success: String(each === success) }, each]);
}

function typeOf(path: string): string | null {
  if (path.startsWith(AUTH)) {
    const method = path.slice(AUTH.length);
    return method.startsWith("Auth") ? method : `Auth${method}`;
  }
  return TYPE_OF_METHOD[path] ?? (TYPED.test(path) ? path.slice(path.lastIndexOf("/") + 1) : null);
}

const APIS: Readonly<Record<string, string>> = {
  "/etcdserverpb.Watch/Watch": "watch",
  "/etcdserverpb.Lease/LeaseKeepAlive": "lease-keepalive",
};
const TYPE_OF_FAILURE: Readonly<Record<number, string>> = {
  /** The client sent a malformed message. */
  [StatusCode.Internal]: "receive",
  /** A response exceeded the message size limit, or the client did not read its responses. */
  [StatusCode.ResourceExhausted]: "send",
};

/**
 * Returns the function to call when a stream of any method has closed. It counts watch and keep-alive streams that
 * failed because a message could not be received or sent. A client disconnect or an expired deadline is not a failure.
 * As in etcd, a series appears at its first failure.
 */
function streamFailureCounter(registry: MetricsRegistry): (path: string, code: number) => void {
  const help = "The total number of stream failures from the local server.";
  const failures = onFirstUse((API, Type) =>
    registry.counter("etcd_network_server_stream_failures_total", help, { API, Type }),
  );
  return (path, code) => {
    const [api, type] = [APIS[path], TYPE_OF_FAILURE[code]];
    if (api !== undefined && type !== undefined) failures(api, type).add();
  };
}
