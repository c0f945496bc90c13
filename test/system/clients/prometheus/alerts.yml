# For `promtool test rules`: every alert fires when all is wrong, and none when all is well.
rule_files: [../../../../deploy/prometheus/alerts.yml]
evaluation_interval: 1m
tests:
  - name: all is wrong
    interval: 1m
    input_series:
      - series: 'proglog_group_failed_attempts_total{instance="a", topic="t", group="failing"}'
        values: 0+5x180
      - series: 'proglog_group_expired_attempts_total{instance="a", topic="t", group="failing"}'
        values: 0x180
      - series: 'proglog_group_done_records_total{instance="a", topic="t", group="failing"}'
        values: 0+1x180
      - series: 'proglog_group_workers{instance="a", topic="t", group="alone"}'
        values: 0x180
      - series: 'proglog_group_lag_records{instance="a", topic="t", group="alone"}'
        values: 3x180
      - series: 'proglog_group_paused_partitions{instance="a", topic="t", group="alone"}'
        values: 0x180
      - series: 'proglog_group_done_records_total{instance="a", topic="t", group="alone"}'
        values: 9x180
      - series: 'proglog_topic_overdue_schedules{instance="a", topic="t"}'
        values: 1x180
      - series: 'proglog_cluster_topics_leaderless{instance="a"}'
        values: 2x180
      - series: 'proglog_cluster_has_leader{instance="a"}'
        values: 0x180
      - series: 'proglog_cluster_member_up{instance="a", server_id="b"}'
        values: 0x180
      - series: 'proglog_cluster_topics_under_replicated{instance="a"}'
        values: 1x180
      - series: 'proglog_cluster_topics_lacking_servers{instance="a"}'
        values: 1x180
      - series: 'proglog_disk_full{instance="a"}'
        values: 1x180
      - series: 'proglog_disk_slow{instance="a"}'
        values: 1x180
      - series: 'proglog_maintenance_overdue_replicas{instance="a"}'
        values: 1x180
      - series: 'proglog_server_stale{instance="a"}'
        values: 1x180
      - series: 'proglog_raft_peer_lag_entries{instance="a", server_id="b"}'
        values: 5000x180
      - series: 'proglog_raft_apply_lag_entries{instance="a"}'
        values: 5000x180
      - series: 'proglog_log_append_time_ahead_seconds{instance="a"}'
        values: 3600x180
      - series: 'proglog_disk_size_bytes{instance="a"}'
        values: 100x180
      - series: 'proglog_disk_free_bytes{instance="a"}'
        values: 5x180
      - series: 'proglog_log_damaged_ranges_total{instance="a"}'
        values: 0+1x180
      - series: 'proglog_disagreeing_replicas{instance="a"}'
        values: 1x180
      - series: 'proglog_diverged_replicas{instance="a"}'
        values: 1x180
      - series: 'proglog_raft_entries_refused_total{instance="a"}'
        values: 0+1x180
      - series: 'proglog_group_aside_records{instance="a", topic="t", group="g"}'
        values: 3x180
      - series: 'proglog_group_aside_records_max{instance="a", topic="t", group="g"}'
        values: 3x180
      - series: 'proglog_group_aside_records{instance="a", topic="two partitions", group="g"}'
        values: 3x180
      - series: 'proglog_group_aside_records_max{instance="a", topic="two partitions", group="g"}'
        values: 6x180
      - series: 'proglog_group_stopped_partitions{instance="a", topic="two partitions", group="g"}'
        values: 1x180
      - series: 'proglog_group_lag_seconds{instance="a", topic="t", group="g"}'
        values: 0+60x180
      - series: 'proglog_group_oldest_open_age_seconds{instance="a", topic="t", group="g"}'
        values: 0+60x180
      - series: 'proglog_group_overtaken_records_total{instance="a", topic="t", group="g"}'
        values: 0+1x180
      - series: 'proglog_group_paused_partitions{instance="a", topic="t", group="paused"}'
        values: 1x180
      - series: 'proglog_group_lag_seconds{instance="a", topic="t", group="paused"}'
        values: 0+60x180
      - series: 'proglog_group_aside_records{instance="a", topic="t", group="one worker hangs"}'
        values: 0x180
      - series: 'proglog_group_lag_seconds{instance="a", topic="t", group="one worker hangs"}'
        values: 0x180
      - series: 'proglog_group_oldest_open_age_seconds{instance="a", topic="t", group="one worker hangs"}'
        values: 0+60x180
      - series: 'proglog_archive_lag_seconds{instance="a"}'
        values: 900x180
      - series: 'proglog_transactions_oldest_open_age_seconds{instance="a"}'
        values: 0+60x180
      - series: 'proglog_archive_mismatch{instance="a"}'
        values: 1x180
      - series: 'proglog_archive_lost{instance="a"}'
        values: 1x180
      - series: 'proglog_archive_cut_age_seconds{instance="a"}'
        values: 0+60x180
      - series: 'proglog_archive_cut_missing{instance="a"}'
        values: 1x180
      - series: 'proglog_archive_skipped_records_total{instance="a"}'
        values: 0+1x180
      - series: 'proglog_archive_damaged_partitions{instance="a"}'
        values: 1x180
      - series: 'proglog_archive_verification_overdue_partitions{instance="a"}'
        values: 1x180
      - series: 'proglog_connections_refused_total{instance="a"}'
        values: 0+1x180
      - series: 'proglog_journal_sync_duration_seconds_bucket{instance="a", le="0.01"}'
        values: 0x180
      - series: 'proglog_journal_sync_duration_seconds_bucket{instance="a", le="1"}'
        values: 0+10x180
      - series: 'proglog_journal_sync_duration_seconds_bucket{instance="a", le="+Inf"}'
        values: 0+10x180
      - series: 'proglog_event_loop_delay_seconds_bucket{instance="a", le="0.01"}'
        values: 0x180
      - series: 'proglog_event_loop_delay_seconds_bucket{instance="a", le="1"}'
        values: 0+10x180
      - series: 'proglog_event_loop_delay_seconds_bucket{instance="a", le="+Inf"}'
        values: 0+10x180
      - series: 'rpc_server_call_duration_seconds_count{instance="a", rpc_method="proglog.v1.LogService/Produce", rpc_status_code="OK"}'
        values: 0+100x180
      - series: 'rpc_server_call_duration_seconds_count{instance="a", rpc_method="proglog.v1.LogService/Produce", rpc_status_code="UNAVAILABLE"}'
        values: 0+20x180
      - series: 'proglog_tls_certificate_expiry_seconds{instance="a"}'
        values: 86400x180
      - series: 'process_open_fds{instance="a", job="proglog"}'
        values: 900x180
      - series: 'process_max_fds{instance="a", job="proglog"}'
        values: 1000x180
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples:
          - labels: '{alertname="ProglogApplyBehind"}'
            value: 1
          - labels: '{alertname="ProglogArchiveBehind"}'
            value: 1
          - labels: '{alertname="ProglogArchiveMismatch"}'
            value: 1
          - labels: '{alertname="ProglogArchiveLost"}'
            value: 1
          - labels: '{alertname="ProglogArchiveCutOld"}'
            value: 1
          - labels: '{alertname="ProglogArchiveCutMissing"}'
            value: 1
          - labels: '{alertname="ProglogArchiveSkipped"}'
            value: 1
          - labels: '{alertname="ProglogArchiveDamaged"}'
            value: 1
          - labels: '{alertname="ProglogArchiveUnverified"}'
            value: 1
          - labels: '{alertname="ProglogBusy"}'
            value: 1
          - labels: '{alertname="ProglogCallsFail"}'
            value: 1
          - labels: '{alertname="ProglogCertificateExpires"}'
            value: 1
          - labels: '{alertname="ProglogClockWrong"}'
            value: 1
          - labels: '{alertname="ProglogConnectionsRefused"}'
            value: 1
          - labels: '{alertname="ProglogDiskFillsUp"}'
            value: 1
          - labels: '{alertname="ProglogDiskFull"}'
            value: 1
          - labels: '{alertname="ProglogDiskSlow"}'
            value: 1
          - labels: '{alertname="ProglogEntriesRefused"}'
            value: 1
          - labels: '{alertname="ProglogFewFilesLeft"}'
            value: 1
          - labels: '{alertname="ProglogGroupBehind"}'
            value: 2
          - labels: '{alertname="ProglogGroupFailing"}'
            value: 1
          - labels: '{alertname="ProglogGroupNoWorkers"}'
            value: 1
          - labels: '{alertname="ProglogGroupOvertaken"}'
            value: 1
          - labels: '{alertname="ProglogGroupPaused"}'
            value: 1
          - labels: '{alertname="ProglogGroupSetsAside"}'
            value: 2
          - labels: '{alertname="ProglogGroupStopped"}'
            value: 2
          - labels: '{alertname="ProglogMaintenanceOverdue"}'
            value: 1
          - labels: '{alertname="ProglogNoClusterLeader"}'
            value: 1
          - labels: '{alertname="ProglogPeerBehind"}'
            value: 1
          - labels: '{alertname="ProglogRecordsDamaged"}'
            value: 1
          - labels: '{alertname="ProglogRecordsLost"}'
            value: 1
          - labels: '{alertname="ProglogReplicasDiffer"}'
            value: 1
          - labels: '{alertname="ProglogScheduleOverdue"}'
            value: 1
          - labels: '{alertname="ProglogServerDown"}'
            value: 1
          - labels: '{alertname="ProglogServerStale"}'
            value: 1
          - labels: '{alertname="ProglogSyncSlow"}'
            value: 1
          - labels: '{alertname="ProglogTopicsLackServers"}'
            value: 1
          - labels: '{alertname="ProglogTopicsLeaderless"}'
            value: 1
          - labels: '{alertname="ProglogTopicsUnderReplicated"}'
            value: 1
          - labels: '{alertname="ProglogTransactionOpen"}'
            value: 1
  - name: an old transaction is reported once, with its owner if that is known
    interval: 1m
    input_series:
      - series: 'proglog_transactions_oldest_open_age_seconds{instance="named"}'
        values: 0+60x10
      - series: 'proglog_transactions_oldest_open_info{instance="named", topic="t", owner="token:etl"}'
        values: 1x10
      - series: 'proglog_transactions_oldest_open_age_seconds{instance="probe"}'
        values: 0+60x10
    promql_expr_test:
      - expr: count by (instance, topic, owner) (ALERTS{alertname="ProglogTransactionOpen", alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - labels: '{instance="named", topic="t", owner="token:etl"}'
            value: 1
          - labels: '{instance="probe"}'
            value: 1
  - name: all servers of a job are down
    interval: 1m
    input_series:
      - series: 'up{job="proglog-never-up", instance="a"}'
        values: 0x60
      - series: 'proglog_cluster_has_leader{job="targets-dropped", instance="a"}'
        values: 1x5 stale
      - series: 'up{job="proglog-one-left", instance="a"}'
        values: 1x5 0x55
      - series: 'proglog_cluster_has_leader{job="proglog-one-left", instance="a"}'
        values: 1x5 stale
      - series: 'up{job="proglog-one-left", instance="b"}'
        values: 1x60
      - series: 'proglog_cluster_has_leader{job="proglog-one-left", instance="b"}'
        values: 1x60
      - series: 'up{job="another-program", instance="a"}'
        values: 0x60
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 1h
        exp_samples:
          - labels: '{alertname="ProglogAllServersDown", job="proglog-never-up"}'
            value: 1
          - labels: '{alertname="ProglogAllServersDown", job="targets-dropped"}'
            value: 1
  - name: all is well
    interval: 1m
    input_series:
      - series: 'proglog_group_failed_attempts_total{instance="a", topic="t", group="periodic"}'
        values: 0+1x180
      - series: 'proglog_group_expired_attempts_total{instance="a", topic="t", group="periodic"}'
        values: 0x180
      - series: 'proglog_group_done_records_total{instance="a", topic="t", group="periodic"}'
        values: 0+5x180
      - series: 'proglog_group_workers{instance="a", topic="t", group="periodic"}'
        values: 0x180
      - series: 'proglog_group_lag_records{instance="a", topic="t", group="periodic"}'
        values: 3x180
      - series: 'proglog_group_paused_partitions{instance="a", topic="t", group="periodic"}'
        values: 0x180
      - series: 'proglog_group_workers{instance="a", topic="t", group="blocked"}'
        values: 0x180
      - series: 'proglog_group_lag_records{instance="a", topic="t", group="blocked"}'
        values: 3x180
      - series: 'proglog_group_wait_seconds{instance="a", topic="t", group="blocked"}'
        values: 0x180
      - series: 'proglog_group_workers{instance="a", topic="t", group="empty"}'
        values: 0x180
      - series: 'proglog_group_lag_records{instance="a", topic="t", group="empty"}'
        values: 0x180
      - series: 'proglog_topic_overdue_schedules{instance="a", topic="t"}'
        values: 0x180
      - series: 'proglog_archive_lag_seconds{instance="a"}'
        values: 12x180
      - series: 'proglog_transactions_oldest_open_age_seconds{instance="a"}'
        values: 60x180
      - series: 'proglog_archive_mismatch{instance="a"}'
        values: 0x180
      - series: 'proglog_archive_lost{instance="a"}'
        values: 0x180
      - series: 'proglog_archive_cut_age_seconds{instance="a"}'
        values: 20x180
      - series: 'proglog_archive_cut_missing{instance="a"}'
        values: 0x180
      - series: 'proglog_archive_skipped_records_total{instance="a"}'
        values: 7x180
      - series: 'proglog_archive_damaged_partitions{instance="a"}'
        values: 0x180
      - series: 'proglog_archive_verification_overdue_partitions{instance="a"}'
        values: 0x180
      - series: 'proglog_cluster_topics_leaderless{instance="a"}'
        values: 0x180
      - series: 'proglog_cluster_has_leader{instance="a"}'
        values: 1x180
      - series: 'proglog_cluster_member_up{instance="a", server_id="b"}'
        values: 1x180
      - series: 'proglog_cluster_topics_under_replicated{instance="a"}'
        values: 0x180
      - series: 'proglog_cluster_topics_lacking_servers{instance="a"}'
        values: 0x180
      - series: 'proglog_disk_full{instance="a"}'
        values: 0x180
      - series: 'proglog_disk_slow{instance="a"}'
        values: 0x180
      - series: 'proglog_server_stale{instance="a"}'
        values: 0x180
      - series: 'proglog_raft_peer_lag_entries{instance="a", server_id="b"}'
        values: 3x180
      - series: 'proglog_raft_apply_lag_entries{instance="a"}'
        values: 3x180
      - series: 'proglog_log_append_time_ahead_seconds{instance="a"}'
        values: 0x180
      - series: 'proglog_disk_size_bytes{instance="a"}'
        values: 100x180
      - series: 'proglog_disk_free_bytes{instance="a"}'
        values: 90x180
      - series: 'proglog_log_damaged_ranges_total{instance="a"}'
        values: 7x180
      - series: 'proglog_raft_entries_refused_total{instance="a"}'
        values: 7x180
      - series: 'proglog_connections_refused_total{instance="a"}'
        values: 7x180
      - series: 'proglog_journal_sync_duration_seconds_bucket{instance="a", le="0.01"}'
        values: 0+10x180
      - series: 'proglog_journal_sync_duration_seconds_bucket{instance="a", le="1"}'
        values: 0+10x180
      - series: 'proglog_journal_sync_duration_seconds_bucket{instance="a", le="+Inf"}'
        values: 0+10x180
      - series: 'proglog_event_loop_delay_seconds_bucket{instance="a", le="0.01"}'
        values: 0+10x180
      - series: 'proglog_event_loop_delay_seconds_bucket{instance="a", le="1"}'
        values: 0+10x180
      - series: 'proglog_event_loop_delay_seconds_bucket{instance="a", le="+Inf"}'
        values: 0+10x180
      - series: 'rpc_server_call_duration_seconds_count{instance="a", rpc_method="proglog.v1.LogService/Produce", rpc_status_code="OK"}'
        values: 0+100x180
      - series: 'rpc_server_call_duration_seconds_count{instance="a", rpc_method="proglog.v1.LogService/Produce", rpc_status_code="UNAVAILABLE"}'
        values: 0+1x180
      - series: 'proglog_tls_certificate_expiry_seconds{instance="a"}'
        values: 31536000x180
      - series: 'process_open_fds{instance="a", job="proglog"}'
        values: 90x180
      - series: 'process_max_fds{instance="a", job="proglog"}'
        values: 1000x180
      - series: 'proglog_group_aside_records{instance="a", topic="t", group="g"}'
        values: 0x180
      - series: 'proglog_group_aside_records_max{instance="a", topic="t", group="g"}'
        values: 1000x180
      - series: 'proglog_group_lag_seconds{instance="a", topic="t", group="g"}'
        values: 2x180
      - series: 'proglog_group_oldest_open_age_seconds{instance="a", topic="t", group="g"}'
        values: 30x180
      - series: 'proglog_group_overtaken_records_total{instance="a", topic="t", group="g"}'
        values: 7x180
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples: []
