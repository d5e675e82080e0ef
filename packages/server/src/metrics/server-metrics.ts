/**
 * The metrics of a member, with etcd's names, types, labels and buckets, so that etcd's dashboards and alerts work. No
 * series is a placeholder, because an alert on a series stuck at zero would never fire. The only exceptions are the
 * series that are always zero in etcd too ({@link ALWAYS_ZERO}).
 *
 *   calls ─▶ call-metrics      counted per method when they start and end
 *   member ─▶ MemberCounters and each package's own counts ─▶ consensus-metrics, store-metrics, read at scrape time
 *   process ─▶ process-metrics
 */

import type { Feature } from "@quorate/host/config/feature-gates";
import { type Counter, type MemberStatus, type MemberView, Traffic } from "@quorate/member";
import { idText, VERSIONS } from "@quorate/membership";
import type { Clock, Log } from "@quorate/platform";
import { NO_NODE, type NodeId } from "@quorate/raft";
import type { RpcHooks, RpcServer } from "@quorate/rpc";
import type { ConnectionLimiter } from "../http/connection-limiter.ts";
import { callMetrics, RequestTimes } from "./call-metrics.ts";
import { consensusMetrics } from "./consensus-metrics.ts";
import { MetricsRegistry, type MetricTable, onFirstUse } from "./exposition.ts";
import { observerMetrics } from "./feature-metrics.ts";
import { PeerMetrics } from "./peer-metrics.ts";
import { Collections, connectionMetrics, processMetrics, RUNTIME, runtimeMetrics } from "./process-metrics.ts";
import { RequestTimeouts } from "./request-timeouts.ts";
import { diskMetrics, storeMetrics } from "./store-metrics.ts";

/** The server components, other than the member, that have metrics. */
export interface ServerMetricsDeps {
  readonly rpc: RpcServer;
  readonly limiters: readonly ConnectionLimiter[];
  readonly features: readonly Feature[];
}

const HEAVY_HITTERS_HELP =
  "Heavy hitters: clients that put excessive load on this member, at most five. `quorate top` names them.";

export class ServerMetrics {
  readonly hooks: RpcHooks;
  /** The per-client traffic accounting, which the RPC hooks update. Pass it to the member. */
  readonly traffic: Traffic;
  readonly registry: MetricsRegistry = new MetricsRegistry();
  /** Records the result of a check. `name` identifies a check within /livez or /readyz, and is "" for /health. */
  readonly checked: MemberStatus["checked"] = healthCounter(this.registry);
  /** Returns the request counter for one call type and client API version. */
  readonly clientRequests: (type: "unary" | "stream", clientApiVersion: string) => Counter;
  /** Null until {@link watch} supplies the member. */
  timeouts: RequestTimeouts | null = null;
  readonly #requests = new RequestTimes(this.registry, (tookMs) => this.timeouts?.failed(tookMs));
  readonly #clock: Clock;
  #scrapes = 0;

  /** Calls that take longer than `slowRequestMs` are logged. */
  constructor(isExtensive: boolean, slowRequestMs: number, clock: Clock, log: Log) {
    const { registry } = this;
    this.#clock = clock;
    this.traffic = new Traffic(clock);
    this.clientRequests = onFirstUse((type, client_api_version) =>
      registry.counter("etcd_server_client_requests_total", "The total number of client requests per client version.", {
        type,
        client_api_version,
      }),
    );
    const closed = onFirstUse((reason) =>
      registry.counter("quorate_http2_closed_total", "Connections closed, by reason.", { reason }),
    );
    this.hooks = {
      ...callMetrics(registry, {
        isExtensive,
        slowRequestMs,
        traffic: this.traffic,
        requests: this.#requests,
        clock,
        log,
      }),
      connectionClosed: (reason, protocol) => {
        if (protocol === "http2") closed(reason).add();
      },
    };
  }

  /** Registers the metrics that are read from the member, its server and the process. Call it once. */
  watch(member: MemberView, deps: ServerMetricsDeps): void {
    const { registry } = this;
    const { consensus, fitness } = member;
    this.timeouts = new RequestTimeouts({
      clock: this.#clock,
      electionTimeoutMs: fitness.timeoutMs,
      requestCount: () => this.#requests.count,
      leaderTerm: () => (consensus.leader === NO_NODE ? null : consensus.term),
    });

    const startSeconds = this.#clock.wallMs() / 1000 - process.uptime();
    const clusterVersions = new Set<string>();
    let collections: Collections | undefined;
    registry.collect(() => consensusMetrics(member, clusterVersions));
    registry.collect(() => diskMetrics(member));
    registry.collect(() => storeMetrics(member));
    registry.collect(() => observerMetrics(member));
    registry.collect(() => this.#ownMetrics(member, deps));
    registry.collect(() => processMetrics(startSeconds));
    registry.collect(() => {
      collections ??= new Collections();
      return runtimeMetrics(collections);
    });
    registry.collect(() => connectionMetrics(deps.limiters));
    registry.collect(() => ALWAYS_ZERO);
  }

  /** Creates the peer traffic metrics. Call it once. */
  peers(localId: NodeId): PeerMetrics {
    return new PeerMetrics(this.registry, localId);
  }

  render(): string {
    const text = this.registry.render();
    this.#scrapes++;
    return text;
  }

  #ownMetrics({ id }: MemberView, { rpc, features }: ServerMetricsDeps): MetricTable {
    return {
      gauge: {
        etcd_server_id: [
          "Server or member ID in hexadecimal format. 1 for 'server_id' label with current ID.",
          [[{ server_id: idText(id) }, 1]],
        ],
        etcd_server_version: [
          "Which version is running. 1 for 'server_version' label with current version.",
          [[{ server_version: VERSIONS.etcd }, 1]],
        ],
        etcd_server_go_version: [
          "Which Go version server is running with. 1 for 'server_go_version' label with current version.",
          [[{ server_go_version: RUNTIME }, 1]],
        ],
        etcd_server_feature_enabled: [
          "Whether or not a feature is enabled. 1 is enabled, 0 is not.",
          features.map(({ name, stage, isOn }) => [{ name, stage: stage.toUpperCase() }, isOn]),
        ],
        quorate_rpc_connections: ["Client connections.", rpc.connectionCount],
        quorate_rpc_streams: ["Open streams of all clients.", rpc.streamCount],
        quorate_greedy_clients: [HEAVY_HITTERS_HELP, this.traffic.heavyHitters.length],
        // A scrape is rendered synchronously, so exactly one is in flight, and none can have failed.
        promhttp_metric_handler_requests_in_flight: ["Current number of scrapes being served.", 1],
      },
      counter: {
        quorate_requests_timed_out_total: [
          "Reads and writes that failed after waiting for over an election timeout, while a leader was known.",
          this.timeouts?.count ?? 0,
        ],
        promhttp_metric_handler_requests_total: [
          "Total number of scrapes by HTTP status code.",
          ["200", "500", "503"].map((code) => [{ code }, code === "200" ? this.#scrapes : 0]),
        ],
      },
    };
  }
}

/** Returns a function that counts the results of /health, /livez and /readyz. A check gets its series when it first runs. */
function healthCounter(registry: MetricsRegistry): MemberStatus["checked"] {
  const successes = registry.counter("etcd_server_health_success", "The total number of successful health checks");
  const failures = registry.counter("etcd_server_health_failures", "The total number of failed health checks");
  const help = "The total number of each kind of healthcheck.";
  const seriesOf = onFirstUse((type, name) => ({
    last: registry.gauge("etcd_server_healthcheck", "The result of each kind of healthcheck.", { type, name }),
    ok: registry.counter("etcd_server_healthchecks_total", help, { type, name, status: "success" }),
    failed: registry.counter("etcd_server_healthchecks_total", help, { type, name, status: "error" }),
  }));
  return (kind, name, isOk) => {
    if (kind === "health") return (isOk ? successes : failures).add();
    const { last, ok, failed } = seriesOf(kind, name);
    last.set(isOk ? 1 : 0);
    (isOk ? ok : failed).add();
  };
}

/**
 * The metrics that are always zero, as they are in etcd's server. They belong to etcd's gRPC proxy (a separate process)
 * and to the v2 store. They exist for the dashboards and alerts that query them.
 */
const ALWAYS_ZERO: MetricTable = {
  gauge: {
    etcd_grpc_proxy_cache_hits_total: ["Total number of cache hits", 0],
    etcd_grpc_proxy_cache_keys_total: ["Total number of keys/ranges cached", 0],
    etcd_grpc_proxy_cache_misses_total: ["Total number of cache misses", 0],
    etcd_grpc_proxy_watchers_coalescing_total: ["Total number of current watchers coalescing", 0],
    etcd_debugging_store_watchers: ["Count of currently active watchers.", 0],
  },
  counter: {
    etcd_grpc_proxy_events_coalescing_total: ["Total number of events coalescing", 0],
    etcd_debugging_store_expires_total: ["Total number of expired keys.", 0],
    etcd_debugging_store_watch_requests_total: ["Total number of incoming watch requests (new or reestablished).", 0],
  },
};
