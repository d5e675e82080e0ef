/**
 * The metrics of a member, with etcd's names, types, labels and buckets, so that etcd's dashboards and alerts work. No
 * series is a placeholder, because an alert on a series stuck at zero would never fire. The only exceptions are the
 * series that are always zero in etcd too ({@link ALWAYS_ZERO}).
 *
 *   calls ─▶ call-metrics      counted per method when they start and end
 *   member ─▶ MemberCounters and each package's own counts ─▶ consensus-metrics, store-metrics, read at scrape time
 *   process ─▶ process-metrics
 */
import { type Counter, type Gauge, type MemberView, Traffic } from "@quorate/member";
import { idText, VERSIONS } from "@quorate/membership";
import type { Clock, Log } from "@quorate/platform";
import type { NodeId } from "@quorate/raft";
import type { RpcHooks, RpcServer } from "@quorate/rpc";
import type { Feature } from "../config/feature-gates.ts";
import type { ConnectionLimiter } from "../http/connection-limiter.ts";
import { type AuditView, watchAudit } from "./audit-metrics.ts";
import { type BackupsView, watchBackups } from "./backup-metrics.ts";
import { callMetrics } from "./call-metrics.ts";
import { watchConsensus } from "./consensus-metrics.ts";
import { type DiagnosisSources, watchDiagnosis } from "./diagnosis-metrics.ts";
import { MetricsRegistry } from "./exposition.ts";
import { watchObservers } from "./observer-metrics.ts";
import { PeerMetrics } from "./peer-metrics.ts";
import { RUNTIME, watchCollections, watchConnectionLimiters, watchProcess, watchRuntime } from "./process-metrics.ts";
import { type RegistryView, watchRegistry } from "./registry-metrics.ts";
import { watchDatabase, watchStore } from "./store-metrics.ts";

/** The server components, other than the member, that have metrics. */
export interface ServerMetricsDeps {
  readonly rpc: RpcServer;
  readonly limiters: readonly ConnectionLimiter[];
  readonly features: readonly Feature[];
}

const HEAVY_HITTERS_HELP =
  "Heavy hitters: clients that put excessive load on this member, at most five. `quorate top` names them.";

type ServerMetricsMember = Pick<
  MemberView,
  | "consensus"
  | "counters"
  | "id"
  | "isLearner"
  | "isObserver"
  | "options"
  | "proposals"
  | "replicationSender"
  | "spaceQuota"
  | "state"
  | "upstream"
  | "volumes"
  | "walWriter"
>;

export class ServerMetrics {
  readonly hooks: RpcHooks;
  /** The per-client traffic accounting, which the RPC hooks update. Pass it to the member. */
  readonly traffic: Traffic;
  readonly #registry = new MetricsRegistry();
  readonly #health = new HealthMetrics(this.#registry);
  readonly #closed = new Map<string, Counter>();
  readonly #clientRequests = new Map<string, Counter>();
  readonly #clock: Clock;
  #scrapes = 0;

  /** Calls that take longer than `slowRequestMs` are logged. */
  constructor(isExtensive: boolean, slowRequestMs: number, clock: Clock, log: Log) {
    this.#clock = clock;
    this.traffic = new Traffic(clock);
    this.hooks = {
      ...callMetrics(this.#registry, { isExtensive, slowRequestMs, traffic: this.traffic, clock, log }),
      connectionClosed: (reason, protocol) => {
        if (protocol === "http2") this.#connectionClosed(reason);
      },
    };
  }

  /** Registers the metrics that are read from the member, its server and the process. Call it once. */
  watch(member: ServerMetricsMember, { rpc, limiters, features }: ServerMetricsDeps): void {
    const registry = this.#registry;
    watchConsensus(registry, member);
    watchDatabase(registry, member);
    watchStore(registry, member);
    watchObservers(registry, member);
    this.#showVersions(member);
    this.#showFeatures(features);
    registry.sampled("gauge", "quorate_rpc_connections", "Client connections.", () => rpc.connectionCount);
    registry.sampled("gauge", "quorate_rpc_streams", "Open streams of all clients.", () => rpc.streamCount);
    registry.sampled("gauge", "quorate_greedy_clients", HEAVY_HITTERS_HELP, () => this.traffic.heavyHitters.length);
    watchProcess(registry, this.#clock);
    watchRuntime(registry);
    watchCollections(registry);
    watchConnectionLimiters(registry, limiters);
    registerAlwaysZero(registry);
    this.#watchScrapes();
  }

  /** Registers the diagnosis metrics. Call it once. */
  watchDiagnosis(sources: DiagnosisSources): void {
    watchDiagnosis(this.#registry, sources);
  }

  /** Registers the certificate registry's metrics. Call it once, if the built-in CA is enabled. */
  watchRegistry(registry: RegistryView): void {
    watchRegistry(this.#registry, registry);
  }

  /** Registers the audit log's metrics. Call it once, for a member with --audit-log. */
  watchAudit(audit: AuditView): void {
    watchAudit(this.#registry, audit);
  }

  /** Registers the backup metrics. Call it once, for a member with --backup-to. */
  watchBackups(backups: BackupsView): void {
    watchBackups(this.#registry, backups);
  }

  /** Records the result of a health check. */
  checked(kind: HealthCheckKind, name: string, isOk: boolean): void {
    this.#health.checked(kind, name, isOk);
  }

  /** Returns the request counter for one call type and client API version. */
  clientRequests(type: "unary" | "stream", clientApiVersion: string): Counter {
    const name = `${type} ${clientApiVersion}`;
    const known = this.#clientRequests.get(name);
    if (known !== undefined) return known;
    const counter = this.#registry.counter(
      "etcd_server_client_requests_total",
      "The total number of client requests per client version.",
      { type, client_api_version: clientApiVersion },
    );
    this.#clientRequests.set(name, counter);
    return counter;
  }

  /** Creates the peer traffic metrics. Call it once. */
  peers(localId: NodeId): PeerMetrics {
    return new PeerMetrics(this.#registry, localId);
  }

  render(): string {
    const text = this.#registry.render();
    this.#scrapes++;
    return text;
  }

  #connectionClosed(reason: string): void {
    let counter = this.#closed.get(reason);
    if (counter === undefined) {
      counter = this.#registry.counter("quorate_http2_closed_total", "Connections closed, by reason.", { reason });
      this.#closed.set(reason, counter);
    }
    counter.add();
  }

  #showVersions({ id }: Pick<MemberView, "id">): void {
    const constant = (name: string, help: string, labels: Readonly<Record<string, string>>): void =>
      this.#registry.sampled("gauge", name, help, () => 1, labels);
    constant("etcd_server_id", "Server or member ID in hexadecimal format. 1 for 'server_id' label with current ID.", {
      server_id: idText(id),
    });
    constant("etcd_server_version", "Which version is running. 1 for 'server_version' label with current version.", {
      server_version: VERSIONS.etcd,
    });
    constant(
      "etcd_server_go_version",
      "Which Go version server is running with. 1 for 'server_go_version' label with current version.",
      { server_go_version: RUNTIME },
    );
  }

  #showFeatures(features: readonly Feature[]): void {
    const help = "Whether or not a feature is enabled. 1 is enabled, 0 is not.";
    for (const { name, stage, isOn } of features) {
      this.#registry.sampled("gauge", "etcd_server_feature_enabled", help, () => (isOn ? 1 : 0), {
        name,
        stage: stage.toUpperCase(),
      });
    }
  }

  /**
   * Registers the promhttp metrics about scrapes. A scrape is rendered synchronously, so whenever these metrics are
   * read, exactly one scrape is in flight and no scrape can have failed.
   */
  #watchScrapes(): void {
    const registry = this.#registry;
    registry.sampled(
      "gauge",
      "promhttp_metric_handler_requests_in_flight",
      "Current number of scrapes being served.",
      () => 1,
    );
    for (const code of ["200", "500", "503"]) {
      registry.sampled(
        "counter",
        "promhttp_metric_handler_requests_total",
        "Total number of scrapes by HTTP status code.",
        () => (code === "200" ? this.#scrapes : 0),
        { code },
      );
    }
  }
}

type HealthCheckKind = "health" | "livez" | "readyz";

interface CheckSeries {
  /** 1 if the most recent check succeeded. */
  readonly last: Gauge;
  readonly ok: Counter;
  readonly failed: Counter;
}

/** Counts the results of health checks (/health, /livez, /readyz). */
class HealthMetrics {
  readonly #registry: MetricsRegistry;
  readonly #successes: Counter;
  readonly #failures: Counter;
  /** The series of each /livez and /readyz check, created when the check first runs. */
  readonly #checks = new Map<string, CheckSeries>();

  constructor(registry: MetricsRegistry) {
    this.#registry = registry;
    this.#successes = registry.counter("etcd_server_health_success", "The total number of successful health checks");
    this.#failures = registry.counter("etcd_server_health_failures", "The total number of failed health checks");
  }

  /** Records the result of a check. `name` identifies a check within /livez or /readyz, and is "" for /health. */
  checked(kind: HealthCheckKind, name: string, isOk: boolean): void {
    if (kind === "health") {
      (isOk ? this.#successes : this.#failures).add();
      return;
    }
    const key = `${kind}/${name}`;
    let series = this.#checks.get(key);
    if (series === undefined) {
      series = this.#seriesOf(kind, name);
      this.#checks.set(key, series);
    }
    series.last.set(isOk ? 1 : 0);
    (isOk ? series.ok : series.failed).add();
  }

  #seriesOf(type: string, name: string): CheckSeries {
    const registry = this.#registry;
    const help = "The total number of each kind of healthcheck.";
    return {
      last: registry.gauge("etcd_server_healthcheck", "The result of each kind of healthcheck.", { type, name }),
      ok: registry.counter("etcd_server_healthchecks_total", help, { type, name, status: "success" }),
      failed: registry.counter("etcd_server_healthchecks_total", help, { type, name, status: "error" }),
    };
  }
}

const ALWAYS_ZERO = [
  ["gauge", "etcd_grpc_proxy_cache_hits_total", "Total number of cache hits"],
  ["gauge", "etcd_grpc_proxy_cache_keys_total", "Total number of keys/ranges cached"],
  ["gauge", "etcd_grpc_proxy_cache_misses_total", "Total number of cache misses"],
  ["counter", "etcd_grpc_proxy_events_coalescing_total", "Total number of events coalescing"],
  ["gauge", "etcd_grpc_proxy_watchers_coalescing_total", "Total number of current watchers coalescing"],
  ["counter", "etcd_debugging_store_expires_total", "Total number of expired keys."],
  [
    "counter",
    "etcd_debugging_store_watch_requests_total",
    "Total number of incoming watch requests (new or reestablished).",
  ],
  ["gauge", "etcd_debugging_store_watchers", "Count of currently active watchers."],
] as const;

/**
 * Registers the metrics that are always zero, as they are in etcd's server. They belong to etcd's gRPC proxy (a
 * separate process) and to the v2 store. They exist for the dashboards and alerts that query them.
 */
function registerAlwaysZero(registry: MetricsRegistry): void {
  for (const [kind, name, help] of ALWAYS_ZERO) registry.sampled(kind, name, help, () => 0);
}
