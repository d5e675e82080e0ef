/** The input of the tests of the alert rules and the dashboard: what a healthy member serves, and how Prometheus labels it. */

/** Values by series, one sample a minute, in promtool's notation: "5+2x3" is 5 7 9 11. A number stands for a constant. */
export type Samples = Readonly<Record<string, string | number>>;
export type Labels = Readonly<Record<string, string>>;

/** How long the series last. */
export const MINUTES = 60;

export function rising(start: number, perMinute: number): string {
  return `${start}+${perMinute}x${MINUTES}`;
}

/** A histogram all of whose observations take between `fromSeconds` and `toSeconds`. */
export function histogram(name: string, fromSeconds: number, toSeconds: number, labels = ""): Samples {
  const buckets = [0.001, 0.01, 0.2, 0.4, 0.8, 4, 8, Number.POSITIVE_INFINITY];
  if (buckets[buckets.indexOf(fromSeconds) + 1] !== toSeconds) throw new Error("these are no neighbouring buckets");
  return Object.fromEntries(
    buckets.map((le) => [
      `${name}_bucket{${labels}le="${Number.isFinite(le) ? le : "+Inf"}"}`,
      rising(0, le >= toSeconds ? 60 : 0),
    ]),
  );
}

export const CERTIFICATE = 'quorate_certificate_expiry_timestamp_seconds{of="member",shown_to="members"}';
export const DAY_SECONDS = 86_400;

/** The series that exist only with a witness. */
export const WITNESS: Samples = {
  quorate_witness_available: 1,
  quorate_witness_engaged: 0,
  quorate_witness_lacks_writes: 0,
};

/** The series that exist only with limits. on-call.test.ts checks that real members serve them. */
export const LIMITS: Samples = {
  'quorate_limit_used{holder="pay",limit="storage"}': 10,
  'quorate_limit_max{holder="pay",limit="storage"}': 100,
  'quorate_limit_refusals_total{holder="pay",limit="storage"}': 5,
};

/** Time begins at 0. diagnosis.test.ts checks that real members serve these series. */
export const HEALTHY: Samples = {
  ...WITNESS,
  ...LIMITS,
  up: 1,
  quorate_is_observer: 0,
  etcd_server_has_leader: 1,
  etcd_server_leader_changes_seen_total: 1,
  'quorate_findings{severity="note"}': 1,
  'quorate_findings{severity="degraded"}': 0,
  'quorate_findings{severity="down"}': 0,
  quorate_election_timeout_seconds: 1,
  'quorate_fitness{verdict="impaired"}': 0,
  'quorate_fitness{verdict="unfit"}': 0,
  quorate_delay_seconds: 0,
  quorate_replication_lag_seconds: 0,
  quorate_leaders_deposed_total: 0,
  quorate_requests_redirected_total: 0,
  quorate_requests_shed_total: 0,
  quorate_requests_timed_out_total: 0,
  'etcd_server_request_duration_seconds_count{success="true",type="Put"}': rising(0, 100),
  'quorate_peer_clock_ahead_seconds{To="b"}': 0,
  ...histogram("etcd_network_peer_round_trip_time_seconds", 0.001, 0.01, 'To="b",'),
  ...histogram("etcd_disk_wal_fsync_duration_seconds", 0.001, 0.01),
  ...histogram("etcd_disk_backend_commit_duration_seconds", 0.001, 0.01),
  'quorate_write_pending_seconds{to="log"}': 0,
  quorate_database_damaged: 0,
  [CERTIFICATE]: 90 * DAY_SECONDS,
  process_resident_memory_bytes: 10,
  quorate_memory_limit_bytes: 100,
  os_fd_used: 10,
  os_fd_limit: 100,
  process_open_fds: 10,
  process_max_fds: 100,
  process_cpu_seconds_total: rising(0, 1),
  'quorate_connections{endpoint="client"}': 10,
  'quorate_connections_limit{endpoint="client"}': 100,
  'quorate_connections{endpoint="peer"}': 10,
  'quorate_connections_limit{endpoint="peer"}': 100,
  quorate_greedy_clients: 0,
  quorate_live_bytes: 100,
  etcd_server_quota_backend_bytes: 1000,
  quorate_history_bytes: 100,
  quorate_history_limit_bytes: 1000,
  quorate_disk_bytes: 100,
  'quorate_volume_size_bytes{volume="data"}': 1000,
  'quorate_volume_room_bytes{volume="data"}': 500,
  quorate_audit_failing: 0,
  quorate_audit_dropped_lines_total: 0,
  quorate_backup_last_success_timestamp_seconds: rising(0, 60),
  quorate_backup_interval_seconds: 600,
  quorate_backup_failures_total: 0,
  quorate_backup_lag_seconds: 15,
  quorate_backup_continuous_interval_seconds: 10,
  quorate_observers_fed: 0,
  quorate_observers_connected: 0,
  quorate_observer_behind_seconds: 0,
  etcd_network_client_grpc_sent_bytes_total: rising(0, 100),
  'grpc_server_started_total{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}': rising(0, 60),
};

export interface Layout {
  readonly name: string;
  /** The labels that the targets of the cluster under test share, and those of another cluster in the same Prometheus. */
  readonly cluster: Labels;
  readonly neighbour: Labels;
  /** Further labels of each target. */
  readonly target: Labels;
}

const OPERATOR = {
  cluster: { job: "quorate-members", namespace: "shop" },
  neighbour: { job: "quorate-members", namespace: "test" },
};
const POD = { container: "quorate", pod: "quorate-0", service: "quorate-members" };

export const LAYOUTS: readonly Layout[] = [
  { name: "a job for each cluster", cluster: { job: "shop" }, neighbour: { job: "test" }, target: {} },
  {
    name: "one job, and a label for each cluster",
    cluster: { job: "quorate", cluster: "shop" },
    neighbour: { job: "quorate", cluster: "test" },
    target: {},
  },
  { name: "Prometheus Operator", ...OPERATOR, target: { ...POD, endpoint: "metrics" } },
  { name: "Prometheus Operator at the client port", ...OPERATOR, target: { ...POD, endpoint: "client" } },
];

/** The labels that Prometheus stores: a label of the series that the target has too gets the prefix `exported_`. */
export function scraped(own: Labels, target: Labels): Labels {
  const renamed = Object.entries(own).map(([name, value]) => [name in target ? `exported_${name}` : name, value]);
  return { ...Object.fromEntries(renamed), ...target };
}

/** promtool's `input_series` for one target. */
export function inputOf(samples: Samples, target: Labels): { series: string; values: string }[] {
  return Object.entries(samples).map(([series, values]) => {
    const own = Object.fromEntries([...series.matchAll(/(\w+)="([^"]*)"/g)].map(([, name, value]) => [name!, value!]));
    const labels = Object.entries(scraped(own, target)).map(([name, value]) => `${name}="${value}"`);
    return {
      series: `${series.split("{")[0]}{${labels}}`,
      values: typeof values === "number" ? rising(values, 0) : values,
    };
  });
}
