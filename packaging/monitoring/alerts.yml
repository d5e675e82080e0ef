# Alert rules for Prometheus. Targets with the same labels `cluster`, `namespace` and `job` count as one cluster; only `job` has to exist.
# Most limits are those of `quorate cluster status`, which says more about each. etcd's own rules can stay beside these, if observers have
# a job without "etcd" in its name: those rules count every target of such a job as a member.
groups:
  - name: quorate-cluster
    rules:
      # The other critical rules need a member that answers. This one remembers a cluster for a day, and after that for as long as
      # its targets fail.
      - alert: QuorateClusterUnreachable
        expr: >-
          group by (cluster, namespace, job) (
            last_over_time(quorate_is_observer[1d]) == 0
            or (ALERTS{alertname="QuorateClusterUnreachable", alertstate="firing"} and on (cluster, namespace, job) up == 0)
          )
          unless on (cluster, namespace, job) quorate_is_observer == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No member of {{ $labels.job }} answers, or its targets have vanished."
          description: "Check that the members run, and that Prometheus finds them: quorate cluster status"
      - alert: QuorateMetricsAbsent
        expr: absent_over_time(quorate_is_observer[1d])
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: Prometheus has no metrics of any Quorate member from the last day.
          description: "Check that the members run, and that Prometheus finds them: quorate cluster status"
      # `up` has every job, so this keeps the targets that were members within the last day. A pod returns at another address.
      - alert: QuorateMemberDown
        expr: >-
          (up == 0 and on (cluster, namespace, job, instance) last_over_time(quorate_is_observer[1d]) == 0)
          or (up{pod!=""} == 0 and on (cluster, namespace, job, pod) last_over_time(quorate_is_observer[1d]) == 0)
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          description: "Start it, or replace it: quorate cluster status"
      - alert: QuorateNoLeader
        expr: etcd_server_has_leader == 0 unless on (cluster, namespace, job, instance) quorate_is_observer == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} knows no leader, and takes no writes."
          description: quorate cluster status
      - alert: QuorateLeaderChanges
        expr: >-
          max by (cluster, namespace, job) (
            increase(etcd_server_leader_changes_seen_total[15m]) unless on (cluster, namespace, job, instance) quorate_is_observer == 1
          ) > 4
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The leader of {{ $labels.job }} changes again and again."
          description: "Look for a slow disk or network: quorate cluster status"
      - alert: QuorateLeaderDeposed
        expr: max by (cluster, namespace, job) (increase(quorate_leaders_deposed_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "The followers of {{ $labels.job }} have replaced a slow leader."
          description: "Which one, and why: quorate cluster status"
      - alert: QuorateClusterDown
        expr: max by (cluster, namespace, job) (quorate_findings{severity="down"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A member of {{ $labels.job }} finds that nothing can be written."
          description: quorate cluster status
      # Catches what has no rule of its own, such as two followers that cannot reach each other.
      - alert: QuorateClusterDegraded
        expr: max by (cluster, namespace, job) (quorate_findings{severity="degraded"}) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} works, but something is wrong."
          description: quorate cluster status
      - alert: QuorateWitnessUnavailable
        expr: quorate_witness_available == 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot use the witness, so the failure of a member may stop writes."
          description: "Check the mount or the object store: quorate cluster status"
      - alert: QuorateWitnessEngaged
        expr: quorate_witness_engaged == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} commits with the witness, so new writes have fewer copies."
          description: "Keep it running, and bring the other members back: quorate cluster status"
      - alert: QuorateWitnessRejectsMember
        expr: >-
          quorate_witness_lacks_writes == 1
          unless on (cluster, namespace, job) etcd_server_has_leader == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses to lead, because another member may have committed writes that it lacks."
          description: "Start that member, because a rescue would lose those writes: quorate cluster status"
      - alert: QuorateRoundTripsLong
        expr: >-
          histogram_quantile(0.5, rate(etcd_network_peer_round_trip_time_seconds_bucket[5m]))
          > on (cluster, namespace, job, instance) group_left quorate_election_timeout_seconds / 4
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Round trips from {{ $labels.instance }} to {{ $labels.To }} are too long for the election timeout."
          description: "The flags that suit them: quorate cluster status"
      - alert: QuorateClocksDiffer
        expr: max by (cluster, namespace, job) (abs(quorate_peer_clock_ahead_seconds)) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The clocks of {{ $labels.job }} differ by {{ $value | humanizeDuration }}."
          description: "Whose is wrong: quorate cluster status"
      - alert: QuorateObserverStale
        expr: >-
          quorate_observer_behind_seconds > 30
          or (up == 0 and on (cluster, namespace, job, instance) last_over_time(quorate_is_observer[1d]) == 1)
          or (up{pod!=""} == 0 and on (cluster, namespace, job, pod) last_over_time(quorate_is_observer[1d]) == 1)
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "The observer {{ $labels.instance }} is lagging, partitioned or down."
          description: quorate cluster status

  - name: quorate-members
    rules:
      # A sick member is readmitted now and then, so these two rules take the share of the time.
      - alert: QuorateMemberUnfit
        expr: avg_over_time(quorate_fitness{verdict="unfit"}[3m]) > 0.5
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is too slow to serve, or cut off from the other members."
          description: "The cause: quorate cluster status"
      - alert: QuorateMemberImpaired
        expr: avg_over_time(quorate_fitness{verdict="impaired"}[3m]) > 0.5
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Requests wait at {{ $labels.instance }}, and the other members are not known to do better."
          description: "The cause: quorate cluster status"
      - alert: QuorateRequestsTimeOut
        expr: >-
          rate(quorate_requests_timed_out_total[2m])
          / sum without (type, success) (rate(etcd_server_request_duration_seconds_count[2m])) >= 0.05
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.instance }} time out."
          description: quorate cluster status
      - alert: QuorateMemberLags
        expr: quorate_replication_lag_seconds >= clamp_min(2 * quorate_election_timeout_seconds, 2)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is {{ $value | humanizeDuration }} behind the leader."
          description: quorate cluster status
      - alert: QuorateLogSlow
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Writes to the WAL of {{ $labels.instance }} take up to {{ $value | humanizeDuration }}."
          description: quorate cluster status
      - alert: QuorateDatabaseSlow
        expr: histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket[5m])) > 5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Writes to the database of {{ $labels.instance }} take up to {{ $value | humanizeDuration }}."
          description: quorate cluster status
      - alert: QuorateDiskHangs
        expr: quorate_write_pending_seconds > 30
        labels: { severity: critical }
        annotations:
          summary: "The {{ $labels.to }} of {{ $labels.instance }} has been waiting for its disk for {{ $value | humanizeDuration }}."
          description: quorate cluster status
      - alert: QuorateDatabaseDamaged
        expr: quorate_database_damaged == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The database of {{ $labels.instance }} is corrupt, and has not been repaired."
          description: quorate cluster status
      - alert: QuorateCertificateEndsSoon
        expr: min by (cluster, namespace, job) (quorate_certificate_expiry_timestamp_seconds) - time() < 30 * 86400
        labels: { severity: warning }
        annotations:
          summary: "A certificate of {{ $labels.job }} expires in {{ $value | humanizeDuration }}."
          description: quorate cluster certificates
      - alert: QuorateCertificateEnds
        expr: min by (cluster, namespace, job) (quorate_certificate_expiry_timestamp_seconds) - time() < 3 * 86400
        labels: { severity: critical }
        annotations:
          summary: "A certificate of {{ $labels.job }} expires within three days, or has expired."
          description: quorate cluster certificates
      - alert: QuorateRevocationsUnknown
        expr: quorate_certificate_registry_synced == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} admits no client certificate, because it cannot learn which are revoked."
          description: quorate cluster status
      - alert: QuorateMemoryNearlyFull
        expr: process_resident_memory_bytes / quorate_memory_limit_bytes >= 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory."
          description: quorate top --since 15m; quorate space
      - alert: QuorateDescriptorsNearlyUsedUp
        expr: os_fd_used / os_fd_limit >= 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors."
          description: quorate top --since 15m
      # Prometheus Operator sets `endpoint` to the name of the scraped port, and Prometheus renames ours to `exported_endpoint`.
      - alert: QuorateConnectionsNearlyUsedUp
        expr: >-
          (quorate_connections{endpoint="client", exported_endpoint=""} or quorate_connections{exported_endpoint="client"})
          / quorate_connections_limit >= 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of the connections that it lets in."
          description: quorate top --since 15m
      - alert: QuorateGreedyClient
        expr: quorate_greedy_clients > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A client asks too much of {{ $labels.instance }}."
          description: quorate top --since 15m

  - name: quorate-data
    rules:
      - alert: QuorateQuotaNearlyFull
        expr: max by (cluster, namespace, job) (quorate_live_bytes / etcd_server_quota_backend_bytes) >= 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has {{ $value | humanizePercentage }} of its quota."
          description: quorate space
      # A team at its own limit harms nobody else, so these two are for that team: route them by the label `holder`.
      - alert: QuorateLimitNearlyReached
        expr: max by (cluster, namespace, job, limit, holder) (quorate_limit_used / (quorate_limit_max > 0)) >= 0.8
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.holder }} uses {{ $value | humanizePercentage }} of its {{ $labels.limit }} limit."
          description: quorate top
      - alert: QuorateLimitRefusing
        expr: sum by (cluster, namespace, job, limit, holder) (rate(quorate_limit_refusals_total[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.holder }} is being refused for its {{ $labels.limit }} limit."
          description: quorate top
      - alert: QuorateQuotaFullSoon
        expr: max by (cluster, namespace, job) (predict_linear(quorate_live_bytes[4h], 4 * 3600) / etcd_server_quota_backend_bytes) > 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "At this rate {{ $labels.job }} reaches its quota within four hours."
          description: quorate space
      - alert: QuorateHistoryNearlyFull
        expr: max by (cluster, namespace, job) (quorate_history_bytes / (quorate_history_limit_bytes > 0)) >= 0.9
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The history of {{ $labels.job }} has {{ $value | humanizePercentage }} of its limit."
          description: quorate space
      - alert: QuorateVolumeNearlyFull
        expr: quorate_volume_room_bytes < clamp_max(quorate_volume_size_bytes / 10, 2^30)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.volume }} volume of {{ $labels.instance }} is nearly full."
          description: quorate cluster status; quorate space
      - alert: QuorateVolumeFull
        expr: quorate_volume_room_bytes < 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The {{ $labels.volume }} volume of {{ $labels.instance }} has only its reserve left, which raises NOSPACE."
          description: quorate cluster status; quorate space
      - alert: QuorateAuditLogFailing
        expr: quorate_audit_failing > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit log."
          description: quorate cluster status
      - alert: QuorateAuditLinesLost
        expr: increase(quorate_audit_dropped_lines_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has lost lines of its audit log within the last hour."
          description: quorate cluster status
      - alert: QuorateBackupOverdue
        expr: >-
          time() - max by (cluster, namespace, job) (quorate_backup_last_success_timestamp_seconds)
          > 2 * max by (cluster, namespace, job) (quorate_backup_interval_seconds > 0)
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has had no good backup for two intervals."
          description: quorate cluster status; quorate backup list
      - alert: QuorateBackupLags
        # A member that does not write the increments hears of them up to one interval later.
        expr: >-
          max by (cluster, namespace, job) (quorate_backup_lag_seconds)
          > 3 * max by (cluster, namespace, job) (quorate_backup_continuous_interval_seconds) + 60
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Continuous backup of {{ $labels.job }} has not stored the latest writes."
          description: quorate cluster status
      - alert: QuorateBackupFailed
        expr: sum by (cluster, namespace, job) (increase(quorate_backup_failures_total[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "A backup of {{ $labels.job }} has failed within the last hour."
          description: quorate cluster status
