/** Metrics about keys, their history, watchers and leases, and about the disk: the WAL, the database and snapshots. */

import { Histogram, type MemberView, OPERATION_BOUNDS } from "@quorate/member";
import { bySuccess } from "./call-metrics.ts";
import type { LabeledValues, MetricTable } from "./exposition.ts";

export function storeMetrics({ state, counters }: MemberView): MetricTable {
  const { store, hub, auth, lessor } = state;
  const { compaction, deliveries } = counters;
  return {
    gauge: {
      etcd_debugging_mvcc_keys_total: ["Total number of keys.", store.keyCount],
      etcd_debugging_mvcc_current_revision: ["The current revision of store.", store.revision],
      etcd_debugging_mvcc_compact_revision: ["The revision of the last compaction in store.", store.compactRevision],
      etcd_debugging_mvcc_total_put_size_in_bytes: [
        "The total size of put kv pairs seen by this member.",
        store.counts.putBytes,
      ],
      etcd_debugging_mvcc_db_compaction_last: [
        "The unix time of the last db compaction. Resets to 0 on start.",
        compaction.lastSeconds,
      ],
      etcd_debugging_auth_revision: ["The current revision of auth store.", auth.revision],
      etcd_mvcc_db_open_read_transactions: ["The number of currently open read transactions", store.pinCount],
      etcd_debugging_mvcc_watcher_total: ["Total number of watchers.", hub.watcherCount],
      etcd_debugging_mvcc_watch_stream_total: ["Total number of watch streams.", hub.streamCount],
      etcd_debugging_mvcc_slow_watcher_total: ["Total number of unsynced slow watchers.", hub.slowWatcherCount],
      etcd_debugging_mvcc_pending_events_total: [
        "Total number of pending events to be sent.",
        hub.undeliveredRevisions,
      ],
      quorate_leases: ["Leases granted and not revoked.", lessor.count],
    },
    counter: {
      etcd_debugging_mvcc_db_compaction_keys_total: [
        "Total number of db keys compacted.",
        store.counts.compactedRecords,
      ],
      etcd_mvcc_put_total: ["Total number of puts seen by this member.", store.counts.puts],
      etcd_mvcc_delete_total: ["Total number of deletes seen by this member.", store.counts.deletes],
      etcd_mvcc_range_total: ["Total number of ranges seen by this member.", store.counts.ranges],
      etcd_mvcc_txn_total: ["Total number of txns seen by this member.", store.counts.txns],
      etcd_debugging_mvcc_events_total: ["Total number of events sent by this member.", counters.watchEvents],
      etcd_debugging_server_lease_expired_total: ["The total number of expired leases.", counters.leasesExpired],
      etcd_debugging_lease_granted_total: ["The total number of granted leases.", counters.leasesGranted],
      etcd_debugging_lease_revoked_total: ["The total number of revoked leases.", counters.leasesRevoked],
      etcd_debugging_lease_renewed_total: ["The number of renewed leases seen by the leader.", counters.leasesRenewed],
    },
    histogram: {
      etcd_debugging_lease_ttl_total: ["Bucketed histogram of lease TTLs.", counters.leaseTtlSeconds],
      etcd_server_range_duration_seconds: ["The latency distributions of txn.Range", rangeSeries(counters)],
      etcd_mvcc_hash_duration_seconds: ["The latency distribution of storage hash operation.", counters.hashSeconds],
      etcd_mvcc_hash_rev_duration_seconds: [
        "The latency distribution of storage hash by revision operation.",
        counters.hashKvSeconds,
      ],
      etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds: [
        "Bucketed histogram of db compaction pause duration.",
        compaction.recordPauseMs,
      ],
      etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds: [
        "Bucketed histogram of index compaction pause duration.",
        compaction.indexPauseMs,
      ],
      etcd_debugging_mvcc_db_compaction_total_duration_milliseconds: [
        "Bucketed histogram of db compaction total duration.",
        compaction.totalMs,
      ],
      etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds: [
        "The total duration in seconds of running through the send loop watch stream response all events.",
        deliveries.whole.histogram,
      ],
      etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds: [
        "The average duration in seconds of running through the send loop watch stream response, per event.",
        deliveries.perEvent.histogram,
      ],
      etcd_debugging_server_watch_send_loop_control_stream_duration_seconds: [
        "The total duration in seconds of running through the send loop control stream response.",
        counters.watchResponseSeconds.histogram,
      ],
      etcd_debugging_server_watch_send_loop_progress_duration_seconds: [
        "The total duration in seconds of running through the progress loop control stream response.",
        counters.watchProgressSeconds,
      ],
    },
  };
}

function rangeSeries({ getSeconds, rangeSeconds, rangesRefused }: MemberView["counters"]): LabeledValues {
  const success = new Histogram(OPERATION_BOUNDS);
  success.add(getSeconds.histogram);
  success.add(rangeSeconds.histogram);
  const failure = new Histogram(OPERATION_BOUNDS);
  // A range request fails only on its revision check, before it reads any key, so record failures with a duration of 0.
  failure.observeMany(0, rangesRefused);
  return bySuccess({}, failure, success);
}

/** The disk metrics: the WAL, the database and snapshots. */
export function diskMetrics(member: MemberView): MetricTable {
  const { counters } = member;
  const { backend, corruption } = member.state;
  const { usage } = member.spaceQuota;
  const byVolume = (figure: "totalBytes" | "freeBytes" | "roomBytes"): LabeledValues =>
    member.volumes.reports.map((volume) => [{ volume: volume.holds }, volume[figure]]);
  // An observer has no quota, and alerts would compare its database size with the default quota.
  const quotaBytes = member.upstream === null ? member.options.quotaBytes : [];
  return {
    gauge: {
      etcd_disk_wal_write_bytes_total: ["Total number of bytes written in WAL.", member.walWriter.writtenBytes],
      etcd_disk_defrag_inflight: [
        "Whether or not defrag is active on the member. 1 means active, 0 means not.",
        counters.defragmentationCount > 0,
      ],
      etcd_mvcc_db_total_size_in_bytes: [
        "Total size of the underlying database physically allocated in bytes.",
        backend.sizeBytes(),
      ],
      etcd_mvcc_db_total_size_in_use_in_bytes: [
        "Total size of the underlying database logically in use in bytes.",
        backend.sizeInUseBytes(),
      ],
      etcd_server_quota_backend_bytes: ["Current backend storage quota size in bytes.", quotaBytes],
      quorate_live_bytes: [
        "Bytes that count against the quota: live keys and their values, leases and users.",
        usage.liveBytes,
      ],
      quorate_history_bytes: ["Earlier revisions, which a compaction would free.", usage.historyBytes],
      quorate_history_limit_bytes: ["The limit of the history; negative: none.", usage.historyLimitBytes],
      quorate_database_damaged: ["1 if this member has detected corruption in its database.", corruption.text !== null],
      quorate_disk_bytes: ["Disk space used by the database files.", backend.storage.diskBytes()],
      quorate_unflushed_bytes: [
        "Applied state that is in the WAL but not yet flushed to the database.",
        backend.unflushedBytes,
      ],
      quorate_volume_size_bytes: [
        "The size of the volume of the data directory, and of the WAL if it has its own.",
        byVolume("totalBytes"),
      ],
      quorate_volume_free_bytes: ["The free space of the volume.", byVolume("freeBytes")],
      quorate_volume_room_bytes: [
        "Bytes that can still be written to the volume before the NOSPACE alarm; negative beyond that.",
        byVolume("roomBytes"),
      ],
    },
    histogram: {
      // Writing and fsyncing the WAL are a single operation in Quorate, so both of etcd's histograms show its latency.
      etcd_disk_wal_fsync_duration_seconds: [
        "The latency distributions of fsync called by WAL.",
        counters.logWriteSeconds,
      ],
      etcd_disk_wal_write_duration_seconds: [
        "The latency distributions of write called by WAL.",
        counters.logWriteSeconds,
      ],
      // A commit has no rebalance, spill and write phases. etcd's series for them are omitted: zeros would mislead.
      etcd_disk_backend_commit_duration_seconds: [
        "The latency distributions of commit called by backend.",
        counters.flushSeconds,
      ],
      etcd_disk_backend_defrag_duration_seconds: [
        "The latency distribution of backend defragmentation.",
        counters.defragmentSeconds,
      ],
      etcd_disk_backend_snapshot_duration_seconds: [
        "The latency distribution of backend snapshots.",
        counters.snapshotSeconds,
      ],
      // etcd writes a .snap file for each snapshot. Quorate's equivalent is a snapshot marker in the WAL.
      etcd_snap_fsync_duration_seconds: [
        "The latency distributions of fsync called by snap.",
        counters.snapshotMarkerSeconds,
      ],
      etcd_debugging_snap_save_total_duration_seconds: [
        "The total latency distributions of save called by snapshot.",
        counters.snapshotMarkerSeconds,
      ],
      etcd_debugging_snap_save_marshalling_duration_seconds: [
        "The marshalling cost distributions of save called by snapshot.",
        counters.snapshotMarkerEncodeSeconds,
      ],
    },
  };
}
