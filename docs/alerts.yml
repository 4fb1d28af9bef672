# Prometheus rules for a Flotilla cluster whose nodes are scraped (port 9392, /metrics) by a job named flotilla.
# The runbook is in docs/how-to/monitor.md. tests/cluster/monitoring/test_alerts.py triggers each rule on a real cluster.
# node/monitor/alert_metrics.c pairs each rule with the built-in alerts for the same fault.
groups:
  - name: flotilla
    rules:
      - alert: FlotillaNodeDown
        expr: up{job="flotilla"} == 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} does not respond; another failure may stop partitions"}
      - alert: FlotillaClusterDown
        expr: absent(flotilla_uptime_seconds)
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "no node is scraped: all are down, or Prometheus cannot reach them"}
      - alert: FlotillaNodesMissing
        expr: flotilla_nodes_alive < flotilla_nodes
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} cannot reach every node"}
      - alert: FlotillaCoresMissing
        expr: flotilla_cores < flotilla_cores_wanted
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "a core of {{ $labels.instance }} has not started or does not respond"}
      - alert: FlotillaLinkRelayed
        expr: flotilla_rpc_links_relayed > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} reaches {{ $value }} nodes only through another node"}
      - alert: FlotillaNoController
        expr: flotilla_controller_id == 0
        for: 10s
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} has no controller: it cannot reach a majority of the nodes"}
      - alert: FlotillaPartitionsLeaderless
        expr: flotilla_partitions_leaderless > 0
        for: 10s
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} partitions have no leader and accept no records"}
      - alert: FlotillaUnderReplicated
        expr: sum(flotilla_partition_under_replicated) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} partitions have replicas that are down or behind"}
      - alert: FlotillaMoveStuck
        expr: flotilla_moves_stuck > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} partitions cannot finish their move to other nodes"}
      - alert: FlotillaReplicaFailed
        expr: flotilla_replicas_failed > 0
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} replicas of {{ $labels.instance }} could not start, or their disk failed"}
      - alert: FlotillaDiskFull
        expr: flotilla_replicas_disk_full > 0 or flotilla_disk_reserve_in_use > 0
        labels: {severity: critical}
        annotations: {summary: "the disk of {{ $labels.instance }} is full, or only its reserve is left"}
      - alert: FlotillaCompactionFailing
        expr: increase(flotilla_cleaner_failures_total[5m]) > 0
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} cannot compact a partition"}
      - alert: FlotillaTombstonesHeld
        expr: flotilla_cleaner_held_partitions > 0
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} partitions keep their tombstones because a replica is down or has not compacted"}
      - alert: FlotillaErasureOverdue
        expr: flotilla_erasure_overdue > 0
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} may have data that was deleted more than erasure-deadline ago"}
      - alert: FlotillaClockSkewed
        expr: flotilla_clock_skewed > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "the clock of {{ $labels.instance }} is more than 5 s from the majority's"}
      - alert: FlotillaLimitNear
        expr: flotilla_limit_near > 0
        for: 30s
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} is close to the limit {{ $labels.limit }}: flotilla cluster alerts shows the remedy"}
      - alert: FlotillaDiskLow
        expr: flotilla_disk_free_bytes / flotilla_disk_size_bytes < 0.15
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "only {{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} is free"}
      - alert: FlotillaDescriptorsLow
        expr: flotilla_open_fds / flotilla_max_fds > 0.8
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"}
      - alert: FlotillaMemoryHigh
        expr: flotilla_memory_resident_bytes / flotilla_memory_limit_bytes > 0.8
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit"}
      - alert: FlotillaTransactionStuck
        expr: flotilla_transaction_overdue_seconds > 5
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} has been unable to finish a transaction for {{ $value | humanizeDuration }}"}
      # Adapt the threshold to the longest transactions of your applications.
      - alert: FlotillaTransactionOpenTooLong
        expr: flotilla_transaction_oldest_open_seconds > 900
        labels: {severity: warning}
        annotations: {summary: "a transaction that {{ $labels.instance }} coordinates has been open for {{ $value | humanizeDuration }}"}
      # Adapt the threshold to the traffic of your topics. ">= 0" drops partitions whose lag is not known (NaN).
      - alert: FlotillaConsumerLag
        expr: sum by (group, topic) (flotilla_consumer_lag_records >= 0) > 10000
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "consumer group {{ $labels.group }} is {{ $value }} records behind in {{ $labels.topic }}"}
      - alert: FlotillaConsumerStalled
        expr: flotilla_consumer_stalled_groups > 0
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} consumer groups that {{ $labels.instance }} coordinates have members and a backlog, and commit nothing"}
      # Adapt the thresholds to your queues, or select queues by the labels vhost and queue.
      - alert: FlotillaQueueBacklog
        expr: sum by (vhost, queue) (flotilla_queue_ready_messages) > 100000
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "queue {{ $labels.queue }} in {{ $labels.vhost }} has {{ $value }} ready messages"}
      - alert: FlotillaQueueOldMessage
        expr: max by (vhost, queue) (flotilla_queue_oldest_message_age_seconds) > 900
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "the oldest message of queue {{ $labels.queue }} in {{ $labels.vhost }} has waited for {{ $value | humanizeDuration }}"}
      - alert: FlotillaQueueDeadLetters
        expr: sum by (vhost, queue) (flotilla_queue_dead_messages) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "queue {{ $labels.queue }} in {{ $labels.vhost }} holds {{ $value }} dead letters"}
      - alert: FlotillaQueueStuckInFlight
        expr: sum by (vhost, queue) (flotilla_queue_in_flight_messages) > 0 and sum by (vhost, queue) (increase(flotilla_queue_acknowledged_total[5m])) == 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "the consumers of queue {{ $labels.queue }} in {{ $labels.vhost }} hold messages but acknowledge none"}
      - alert: FlotillaQueueStuckMoving
        expr: sum by (vhost, queue) (flotilla_queue_moving_messages) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "queue {{ $labels.queue }} in {{ $labels.vhost }} cannot move {{ $value }} messages to another queue"}
      - alert: FlotillaQueueManyDelayed
        expr: sum by (vhost, queue) (flotilla_queue_delayed_messages) > 50000
        for: 15m
        labels: {severity: info}
        annotations: {summary: "queue {{ $labels.queue }} in {{ $labels.vhost }} has {{ $value }} delayed messages"}
      - alert: FlotillaQueueBreakerTripped
        expr: max by (vhost, queue) (flotilla_queue_paused) == 2
        labels: {severity: critical}
        annotations: {summary: "the breaker has paused queue {{ $labels.queue }} in {{ $labels.vhost }}"}
      - alert: FlotillaQueueStateFull
        expr: max by (vhost, queue) (flotilla_queue_state_full) > 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "queue {{ $labels.queue }} in {{ $labels.vhost }} has too many open messages to deliver new ones"}
      - alert: FlotillaQueueMessagesLost
        expr: sum by (vhost, queue) (increase(flotilla_queue_lost_total[5m])) > 0
        labels: {severity: critical}
        annotations: {summary: "retention has deleted unsettled messages of queue {{ $labels.queue }} in {{ $labels.vhost }}"}
      - alert: FlotillaDataLoss
        expr: flotilla_losses_unaccepted > 0
        labels: {severity: critical}
        annotations: {summary: "records are missing; flotilla cluster losses names them"}
      - alert: FlotillaCorruption
        expr: flotilla_corruption_recent > 0
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has found corruption in its files; check its disk"}
      - alert: FlotillaSyncFailed
        expr: increase(flotilla_log_sync_failures_total[5m]) > 0
        labels: {severity: critical}
        annotations: {summary: "a sync failed on {{ $labels.instance }}: that replica has stopped"}
      - alert: FlotillaSlowDisk
        expr: histogram_quantile(0.99, rate(flotilla_log_sync_seconds_bucket[5m])) > 0.1 or histogram_quantile(0.99, rate(flotilla_wal_sync_seconds_bucket[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "syncs of {{ $labels.instance }} take {{ $value }} s at the 99th percentile"}
      - alert: FlotillaDiskSlowerThanPeers
        expr: flotilla_disk_slow > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} has given up its leaderships because its disk is far slower than the others"}
      - alert: FlotillaConnectionsRejected
        expr: increase(flotilla_connections_rejected_total[5m]) > 0
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has reached max-connections and rejects new clients"}
      - alert: FlotillaProtocolErrors
        expr: increase(flotilla_protocol_errors_total[5m]) > 10
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} receives invalid data on a client port"}
      - alert: FlotillaLoginsFailing
        expr: increase(flotilla_logins_total{result="failure"}[5m]) > 10
        labels: {severity: warning}
        annotations: {summary: "Logins with {{ $labels.method }} fail on {{ $labels.instance }}"}
      - alert: FlotillaAccessDenied
        expr: increase(flotilla_access_denied_total[5m]) > 10 or increase(flotilla_access_unenforced_denials_total[5m]) > 10
        labels: {severity: warning}
        annotations: {summary: "clients of {{ $labels.instance }} attempt operations for which they have no right"}
      - alert: FlotillaAuditIncomplete
        expr: increase(flotilla_audit_events_dropped_total[5m]) > 0 or increase(flotilla_audit_write_errors_total[5m]) > 0
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} drops audit events or cannot write its audit log"}
      - alert: FlotillaIssuerUnreachable
        expr: flotilla_oauth_keys < 1 or increase(flotilla_oauth_key_fetch_failures_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} cannot fetch usable keys from the OAuth issuer"}
      - alert: FlotillaBackupBehind
        expr: flotilla_backup_behind > 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} reports that the backup is behind; flotilla backup status shows why"}
      - alert: FlotillaBackupClaimed
        expr: flotilla_backup_claimed > 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "another cluster claims the archive of {{ $labels.instance }}, so nothing in it expires"}
      - alert: FlotillaBackupConflict
        expr: flotilla_backup_conflict > 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "the archive of {{ $labels.instance }} belongs to another cluster"}
      - alert: FlotillaBackupDamaged
        expr: flotilla_backup_damaged_objects > 0
        labels: {severity: warning}
        annotations: {summary: "the archive of {{ $labels.instance }} has damaged objects; flotilla backup status names them"}
      - alert: FlotillaHistoryKept
        expr: flotilla_backup_history_kept > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "the shorter archive-window or offsets-retention of {{ $labels.instance }} does not apply"}
      - alert: FlotillaRemoteStorageFailing
        expr: flotilla_remote_failing > 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} cannot read or upload old records; flotilla cluster status shows why"}
      - alert: FlotillaRemoteObjectDamaged
        expr: flotilla_remote_damaged > 0
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} found a corrupt or missing object; flotilla cluster status names it"}
      - alert: FlotillaWaitingForArchive
        expr: flotilla_backup_awaited > 0
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} accepts no writes until it can read its archive; flotilla standby status shows why"}
      - alert: FlotillaRestoreStuck
        expr: flotilla_restore_stuck > 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} reports that a restore or a standby does not advance; flotilla restore status shows why"}
      - alert: FlotillaCorruptMessages
        expr: increase(flotilla_raft_messages_corrupt_total[5m]) > 0 or increase(flotilla_rpc_messages_invalid_total[5m]) > 0
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} received corrupt or invalid messages from a peer"}
      - alert: FlotillaCertificateExpiring
        expr: (flotilla_tls_certificate_warning_timestamp_seconds - time()) / 3600 < 0
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.setting }} of {{ $labels.instance }} is due for renewal; flotilla cluster status shows when it expires"}
      - alert: FlotillaCertificateExpiryImminent
        expr: (flotilla_tls_certificate_imminent_timestamp_seconds - time()) / 3600 < 0
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.setting }} of {{ $labels.instance }} is about to expire, or has expired"}
      - alert: FlotillaCertificateReloadFailing
        expr: flotilla_tls_reload_failing > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} can't use its changed TLS files, and would not start with them"}
      - alert: FlotillaRevocationListStale
        expr: (flotilla_tls_crl_next_update_timestamp_seconds - time()) / 3600 < 0
        labels: {severity: warning}
        annotations: {summary: "A revocation list of {{ $labels.instance }} is past its next update"}
      - alert: FlotillaInsecure
        expr: flotilla_insecure > 0
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} runs with insecure: true; anyone who reaches it may change data"}
      - alert: FlotillaRestarted
        expr: flotilla_uptime_seconds < 120
        labels: {severity: info}
        annotations: {summary: "{{ $labels.instance }} started within the last two minutes"}
      # The built-in alerts that have no rule above. Every node exports those of the whole cluster.
      - alert: FlotillaBuiltInError
        expr: max by (code) (flotilla_alerts_without_rule{severity="error"}) > 0
        labels: {severity: critical}
        annotations: {summary: "the alert {{ $labels.code }} fires; flotilla cluster alerts shows the remedy"}
      - alert: FlotillaBuiltInWarning
        expr: max by (code) (flotilla_alerts_without_rule{severity="warning"}) > 0
        labels: {severity: warning}
        annotations: {summary: "the alert {{ $labels.code }} fires; flotilla cluster alerts shows the remedy"}
