/** Metrics about keys, their history, watchers and leases, and about the disk: the WAL, the database and snapshots. */
import { Histogram, type MemberView, OPERATION_BOUNDS } from "@quorate/member";
import type { MetricsRegistry } from "./exposition.ts";

type Row = readonly [kind: "counter" | "gauge", name: string, help: string, read: () => number];

const VOLUME_METRICS = [
  [
    "quorate_volume_size_bytes",
    "totalBytes",
    "The size of the volume of the data directory, and of the WAL if it has its own.",
  ],
  ["quorate_volume_free_bytes", "freeBytes", "The free space of the volume."],
  [
    "quorate_volume_room_bytes",
    "roomBytes",
    "Bytes that can still be written to the volume before the NOSPACE alarm; negative beyond that.",
  ],
] as const;

export function watchStore(registry: MetricsRegistry, member: ServedMember): void {
  for (const row of [...storeRows(member), ...watchRows(member), ...leaseRows(member)]) registry.sampled(...row);
  watchReads(registry, member);
  watchCompactions(registry, member);
  watchDeliveries(registry, member);
  registry.kept("etcd_debugging_lease_ttl_total", "Bucketed histogram of lease TTLs.", member.counters.leaseTtlSeconds);
}

/**
 * Returns the metrics that are read from the key-value store. Each metric looks up the member's store at every scrape,
 * because installing a snapshot replaces the store.
 */
function storeRows(member: ServedMember): Row[] {
  const { compaction } = member.counters;
  return [
    ["gauge", "etcd_debugging_mvcc_keys_total", "Total number of keys.", () => member.state.store.keyCount],
    [
      "gauge",
      "etcd_debugging_mvcc_current_revision",
      "The current revision of store.",
      () => member.state.store.revision,
    ],
    [
      "gauge",
      "etcd_debugging_mvcc_compact_revision",
      "The revision of the last compaction in store.",
      () => member.state.store.compactRevision,
    ],
    [
      "gauge",
      "etcd_debugging_mvcc_total_put_size_in_bytes",
      "The total size of put kv pairs seen by this member.",
      () => member.state.store.counts.putBytes,
    ],
    [
      "counter",
      "etcd_debugging_mvcc_db_compaction_keys_total",
      "Total number of db keys compacted.",
      () => member.state.store.counts.compactedRecords,
    ],
    [
      "gauge",
      "etcd_debugging_mvcc_db_compaction_last",
      "The unix time of the last db compaction. Resets to 0 on start.",
      () => compaction.lastSeconds,
    ],
    ["gauge", "etcd_debugging_auth_revision", "The current revision of auth store.", () => member.state.auth.revision],
    [
      "counter",
      "etcd_mvcc_put_total",
      "Total number of puts seen by this member.",
      () => member.state.store.counts.puts,
    ],
    [
      "counter",
      "etcd_mvcc_delete_total",
      "Total number of deletes seen by this member.",
      () => member.state.store.counts.deletes,
    ],
    [
      "counter",
      "etcd_mvcc_range_total",
      "Total number of ranges seen by this member.",
      () => member.state.store.counts.ranges,
    ],
    [
      "counter",
      "etcd_mvcc_txn_total",
      "Total number of txns seen by this member.",
      () => member.state.store.counts.txns,
    ],
    [
      "gauge",
      "etcd_mvcc_db_open_read_transactions",
      "The number of currently open read transactions",
      () => member.state.store.pinCount,
    ],
  ];
}

function watchRows({ state: { hub }, counters }: ServedMember): Row[] {
  return [
    ["gauge", "etcd_debugging_mvcc_watcher_total", "Total number of watchers.", () => hub.watcherCount],
    ["gauge", "etcd_debugging_mvcc_watch_stream_total", "Total number of watch streams.", () => hub.streamCount],
    [
      "gauge",
      "etcd_debugging_mvcc_slow_watcher_total",
      "Total number of unsynced slow watchers.",
      () => hub.slowWatcherCount,
    ],
    [
      "gauge",
      "etcd_debugging_mvcc_pending_events_total",
      "Total number of pending events to be sent.",
      () => hub.undeliveredRevisions,
    ],
    [
      "counter",
      "etcd_debugging_mvcc_events_total",
      "Total number of events sent by this member.",
      () => counters.watchEvents,
    ],
  ];
}

function leaseRows(member: ServedMember): Row[] {
  const { counters } = member;
  return [
    [
      "counter",
      "etcd_debugging_server_lease_expired_total",
      "The total number of expired leases.",
      () => counters.leasesExpired,
    ],
    [
      "counter",
      "etcd_debugging_lease_granted_total",
      "The total number of granted leases.",
      () => counters.leasesGranted,
    ],
    [
      "counter",
      "etcd_debugging_lease_revoked_total",
      "The total number of revoked leases.",
      () => counters.leasesRevoked,
    ],
    [
      "counter",
      "etcd_debugging_lease_renewed_total",
      "The number of renewed leases seen by the leader.",
      () => counters.leasesRenewed,
    ],
    ["gauge", "quorate_leases", "Leases granted and not revoked.", () => member.state.lessor.count],
  ];
}

function watchReads(registry: MetricsRegistry, { counters }: ServedMember): void {
  registry.sampledFamily(
    "histogram",
    "etcd_server_range_duration_seconds",
    "The latency distributions of txn.Range",
    () => rangeSeries(counters),
  );
  registry.kept(
    "etcd_mvcc_hash_duration_seconds",
    "The latency distribution of storage hash operation.",
    counters.hashSeconds,
  );
  registry.kept(
    "etcd_mvcc_hash_rev_duration_seconds",
    "The latency distribution of storage hash by revision operation.",
    counters.hashKvSeconds,
  );
}

function watchCompactions(registry: MetricsRegistry, { counters }: ServedMember): void {
  const { recordPauseMs, indexPauseMs, totalMs } = counters.compaction;
  registry.kept(
    "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
    "Bucketed histogram of db compaction pause duration.",
    recordPauseMs,
  );
  registry.kept(
    "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
    "Bucketed histogram of index compaction pause duration.",
    indexPauseMs,
  );
  registry.kept(
    "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
    "Bucketed histogram of db compaction total duration.",
    totalMs,
  );
}

function watchDeliveries(registry: MetricsRegistry, { counters }: ServedMember): void {
  const { deliveries, watchResponseSeconds: watchAnswerSeconds, watchProgressSeconds } = counters;
  const prefix = "etcd_debugging_server_watch_send_loop";
  registry.kept(
    `${prefix}_watch_stream_duration_seconds`,
    "The total duration in seconds of running through the send loop watch stream response all events.",
    () => deliveries.whole.histogram,
  );
  registry.kept(
    `${prefix}_watch_stream_duration_per_event_seconds`,
    "The average duration in seconds of running through the send loop watch stream response, per event.",
    () => deliveries.perEvent.histogram,
  );
  registry.kept(
    `${prefix}_control_stream_duration_seconds`,
    "The total duration in seconds of running through the send loop control stream response.",
    () => watchAnswerSeconds.histogram,
  );
  registry.kept(
    `${prefix}_progress_duration_seconds`,
    "The total duration in seconds of running through the progress loop control stream response.",
    watchProgressSeconds,
  );
}

function rangeSeries({
  getSeconds,
  rangeSeconds,
  rangesRefused,
}: ServedMember["counters"]): [{ success: string }, Histogram][] {
  const success = new Histogram(OPERATION_BOUNDS);
  success.add(getSeconds.histogram);
  success.add(rangeSeconds.histogram);
  const failure = new Histogram(OPERATION_BOUNDS);
  // A range request fails only on its revision check, before it reads any key, so record failures with a duration of 0.
  failure.observeMany(0, rangesRefused);
  const series: [{ success: string }, Histogram][] = [
    [{ success: "false" }, failure],
    [{ success: "true" }, success],
  ];
  return series.filter(([, histogram]) => !histogram.isEmpty);
}

/** The parts of a member that this file uses. */
type ServedMember = Pick<
  MemberView,
  "counters" | "walWriter" | "options" | "spaceQuota" | "state" | "upstream" | "volumes"
>;

/** Registers the disk metrics: the WAL, the database and snapshots. */
export function watchDatabase(registry: MetricsRegistry, member: ServedMember): void {
  const { counters } = member;
  watchWal(registry, member);
  watchSnapshots(registry, member);
  registry.kept(
    "etcd_disk_backend_commit_duration_seconds",
    "The latency distributions of commit called by backend.",
    counters.flushSeconds,
  );
  registry.kept(
    "etcd_disk_backend_defrag_duration_seconds",
    "The latency distribution of backend defragmentation.",
    counters.defragmentSeconds,
  );
  registry.sampled(
    "gauge",
    "etcd_disk_defrag_inflight",
    "Whether or not defrag is active on the member. 1 means active, 0 means not.",
    () => (counters.defragmentationCount > 0 ? 1 : 0),
  );
  registry.sampled(
    "gauge",
    "etcd_mvcc_db_total_size_in_bytes",
    "Total size of the underlying database physically allocated in bytes.",
    () => member.state.backend.sizeBytes(),
  );
  registry.sampled(
    "gauge",
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "Total size of the underlying database logically in use in bytes.",
    () => member.state.backend.sizeInUseBytes(),
  );
  // Omit the quota metric on an observer (a read replica). An observer has no quota, and alerts would compare its
  // database size with the default quota.
  if (member.upstream === null) {
    registry.sampled(
      "gauge",
      "etcd_server_quota_backend_bytes",
      "Current backend storage quota size in bytes.",
      () => member.options.quotaBytes,
    );
  }
  registry.sampled(
    "gauge",
    "quorate_live_bytes",
    "Bytes that count against the quota: live keys and their values, leases and users.",
    () => member.spaceQuota.usage.liveBytes,
  );
  registry.sampled(
    "gauge",
    "quorate_history_bytes",
    "Earlier revisions, which a compaction would free.",
    () => member.spaceQuota.usage.historyBytes,
  );
  registry.sampled(
    "gauge",
    "quorate_history_limit_bytes",
    "The limit of the history; negative: none.",
    () => member.spaceQuota.usage.historyLimitBytes,
  );
  registry.sampled(
    "gauge",
    "quorate_database_damaged",
    "1 if this member has detected corruption in its database.",
    () => (member.state.corruption.text === null ? 0 : 1),
  );
  registry.sampled("gauge", "quorate_disk_bytes", "Disk space used by the database files.", () =>
    member.state.backend.storage.diskBytes(),
  );
  for (const [name, figure, help] of VOLUME_METRICS) {
    registry.sampledFamily("gauge", name, help, () =>
      member.volumes.reports.map((volume) => [{ volume: volume.holds }, volume[figure]]),
    );
  }
  registry.sampled(
    "gauge",
    "quorate_unflushed_bytes",
    "Applied state that is in the WAL but not yet flushed to the database.",
    () => member.state.backend.unflushedBytes,
  );
}

/** Writing and fsyncing the WAL are a single operation in Quorate, so both of etcd's histograms show its latency. */
function watchWal(registry: MetricsRegistry, member: ServedMember): void {
  const { logWriteSeconds } = member.counters;
  registry.kept(
    "etcd_disk_wal_fsync_duration_seconds",
    "The latency distributions of fsync called by WAL.",
    logWriteSeconds,
  );
  registry.kept(
    "etcd_disk_wal_write_duration_seconds",
    "The latency distributions of write called by WAL.",
    logWriteSeconds,
  );
  registry.sampled(
    "gauge",
    "etcd_disk_wal_write_bytes_total",
    "Total number of bytes written in WAL.",
    () => member.walWriter.writtenBytes,
  );
}

function watchSnapshots(registry: MetricsRegistry, { counters }: ServedMember): void {
  registry.kept(
    "etcd_disk_backend_snapshot_duration_seconds",
    "The latency distribution of backend snapshots.",
    counters.snapshotSeconds,
  );
  // etcd writes a .snap file for each snapshot. Quorate's equivalent is a snapshot marker in the WAL.
  registry.kept(
    "etcd_snap_fsync_duration_seconds",
    "The latency distributions of fsync called by snap.",
    counters.snapshotMarkerSeconds,
  );
  registry.kept(
    "etcd_debugging_snap_save_total_duration_seconds",
    "The total latency distributions of save called by snapshot.",
    counters.snapshotMarkerSeconds,
  );
  registry.kept(
    "etcd_debugging_snap_save_marshalling_duration_seconds",
    "The marshalling cost distributions of save called by snapshot.",
    counters.snapshotMarkerEncodeSeconds,
  );
}
