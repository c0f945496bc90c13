# Prometheus alerting rules for proglog. Add this file to `rule_files`. See docs/operations/monitoring.md.
groups:
  - name: proglog
    rules:
      # Use a separate job for each cluster. The first half of the expression works with any job name, and for one day
      # after service discovery has dropped the targets. The second half works for as long as the targets are listed.
      - alert: ProglogAllServersDown
        expr: (count by (job) (last_over_time(proglog_cluster_has_leader[1d])) unless count by (job) (proglog_cluster_has_leader)) or max by (job) (up{job=~".*proglog.*", job!~".*proglog-relay.*"}) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "All servers of job {{ $labels.job }} are down or unreachable from Prometheus."
          description: "Run `proglog cluster status`. If no server responds, read their logs and restart them. Otherwise, check the network and the credentials that Prometheus uses."
      - alert: ProglogTopicsLeaderless
        expr: proglog_cluster_topics_leaderless > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $value }} topics that have no leader and cannot accept writes."
          description: "Run `proglog cluster status`, and start the servers that are down. A topic needs a majority of its voters to elect a leader. A partitioned topic counts if any partition has no leader; the status names those partitions."
      - alert: ProglogNoClusterLeader
        expr: proglog_cluster_has_leader == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reports that the cluster has no leader, so topics and servers cannot be added, changed or removed."
          description: "Run `proglog cluster servers` against each server. Start the servers that are down, and check the network between them."
      - alert: ProglogServerDown
        expr: proglog_cluster_member_up == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports that server {{ $labels.server_id }} is down."
          description: "Find the server's address with `proglog cluster status`, and restart it before another server fails. If its disk is lost, add a new server, and then remove the old one with `proglog cluster remove`."
      - alert: ProglogServerStale
        expr: proglog_server_stale == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is stale, and is not ready for clients."
          description: "Run `proglog cluster status` against another server. Check the stale server's disk, and its network connections to the others."
      - alert: ProglogTopicsUnderReplicated
        expr: proglog_cluster_topics_under_replicated > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $value }} under-replicated topics."
          description: "Find the topics with `proglog cluster status`. Do not restart another server until `proglog topic describe` shows that all replicas have caught up."
      - alert: ProglogTopicsLackServers
        expr: proglog_cluster_topics_lacking_servers > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $value }} topics that cannot reach their replication factor because the cluster has too few servers."
          description: "Add a server, cancel a drain with `proglog cluster undrain`, or lower the replication factor with `proglog topic update`."
      - alert: ProglogDiskFull
        expr: proglog_disk_full == 1
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} is full, and the server is rejecting writes."
          description: "Expand the disk, or remove old records with `proglog topic trim`. No data has been lost, and writes resume automatically when space is available."
      - alert: ProglogDiskFillsUp
        expr: proglog_disk_free_bytes / proglog_disk_size_bytes < 0.1 or predict_linear(proglog_disk_free_bytes[6h], 86400) < 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} has less than 10% free space, or is predicted to be full within a day."
          description: "Set a retention limit on the largest topics with `proglog topic update`, or expand the disk."
      # A sync that never ends does not appear in the histogram of the next rule.
      - alert: ProglogDiskSlow
        expr: proglog_disk_slow == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} has stalled, or is much slower than those of the other servers."
          description: "Check the volume for throttling, errors and other users. Do not restart another server until `proglog cluster status` reports no problem."
      - alert: ProglogSyncSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(proglog_journal_sync_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The p99 fsync latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}, which delays appends."
          description: "Check whether another process is using the disk, and whether the disk is failing. In the meantime, you can move the server's replicas elsewhere with `proglog cluster drain`."
      - alert: ProglogCallsFail
        expr: sum by (instance) (rate(rpc_server_call_duration_seconds_count{rpc_method!~"proglog.internal.*",rpc_status_code=~"INTERNAL|UNAVAILABLE|DATA_LOSS|DEADLINE_EXCEEDED"}[5m])) / sum by (instance) (rate(rpc_server_call_duration_seconds_count{rpc_method!~"proglog.internal.*"}[5m])) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.instance }} are failing."
          description: "Find the reason that is increasing in `proglog_rpc_errors_total`, and look it up in docs/reference/errors.md."
      - alert: ProglogPeerBehind
        expr: proglog_raft_peer_lag_entries > 1000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Server {{ $labels.server_id }} is {{ $value }} Raft entries behind on the topics that {{ $labels.instance }} leads."
          description: "Run `proglog top`, and compare the server's latency with that of the others. Do not restart another server until it has caught up. If it stays slow, move its replicas elsewhere with `proglog cluster drain`."
      - alert: ProglogApplyBehind
        expr: proglog_raft_apply_lag_entries > 1000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has not yet applied {{ $value }} committed Raft entries, so its readers see stale data."
          description: "The server's disk is too slow or full. Check its free space and the server log, and move replicas elsewhere with `proglog cluster drain`."
      - alert: ProglogRecordsDamaged
        expr: increase(proglog_log_damaged_ranges_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has detected corrupt records or files."
          description: "Most damage is repaired automatically, and records in a cluster from another replica. If the log does not report a repair, see docs/operations/corruption.md. Check the disk, and replace it if this happens again."
      - alert: ProglogRecordsLost
        expr: proglog_diverged_replicas > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has set aside a replica that differs from the others, and acknowledged records may be lost."
          description: "Run proglog cluster status for the topics and offsets, and recover the records as docs/operations/dead-server.md describes."
      - alert: ProglogReplicasDiffer
        expr: proglog_disagreeing_replicas > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A replica on {{ $labels.instance }} differs from another one, and both are in service."
          description: "Run proglog cluster status for the topics and servers, and see docs/operations/dead-server.md."
      - alert: ProglogEntriesRefused
        expr: increase(proglog_raft_entries_refused_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has skipped committed Raft entries that no server can decode."
          description: "Save the server log, which identifies the entries, and report the problem. The cause is a bug in proglog or faulty memory in the machine."
      - alert: ProglogGroupSetsAside
        expr: proglog_group_aside_records > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Consumer group {{ $labels.group }} of topic {{ $labels.topic }} has {{ $value }} dead-lettered records."
          description: "List the records and their failure reasons with `proglog queue dead-letters {{ $labels.topic }} {{ $labels.group }}`. Then redeliver them with `proglog queue retry {{ $labels.topic }} {{ $labels.group }}`, or cancel single ones with `proglog job cancel`. `proglog doctor` says whether they block keys."
      - alert: ProglogGroupStopped
        expr: proglog_group_aside_records >= proglog_group_aside_records_max or (proglog_group_aside_records and proglog_group_stopped_partitions > 0)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Consumer group {{ $labels.group }} of topic {{ $labels.topic }} has stopped delivering because it has reached its limit of dead-lettered records ({{ $value }})."
          description: "List the records and their failure reasons with `proglog queue dead-letters {{ $labels.topic }} {{ $labels.group }}`. Redeliver them with `proglog queue retry {{ $labels.topic }} {{ $labels.group }}`, or cancel single ones with `proglog job cancel`. In a partitioned topic, the limit applies to each partition."
      - alert: ProglogGroupFailing
        expr: sum by (job, topic, group) (rate(proglog_group_failed_attempts_total[15m]) + rate(proglog_group_expired_attempts_total[15m])) > sum by (job, topic, group) (rate(proglog_group_done_records_total[15m]))
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "Most attempts of consumer group {{ $labels.group }} of topic {{ $labels.topic }} fail."
          description: "To see the reasons, run `proglog queue retrying {{ $labels.topic }} {{ $labels.group }}`. Expired leases mean that workers crash or freeze."
      - alert: ProglogGroupNoWorkers
        expr: max by (job, topic, group) (proglog_group_workers) == 0 and sum by (job, topic, group) (proglog_group_lag_records) > 0 unless max by (job, topic, group) (proglog_group_wait_seconds) == 0 unless sum by (job, topic, group) (proglog_group_paused_partitions + rate(proglog_group_done_records_total[5m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Consumer group {{ $labels.group }} of topic {{ $labels.topic }} has jobs, but no worker."
          description: "Start its workers, or check their logs. To see whether they have connected, run `proglog queue workers {{ $labels.topic }} {{ $labels.group }}`."
      - alert: ProglogScheduleOverdue
        expr: proglog_topic_overdue_schedules > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Topic {{ $labels.topic }} has {{ $value }} overdue schedules."
          description: "List them with `proglog schedule list {{ $labels.topic }}`. Start the program that runs them, or remove them with `proglog schedule delete`."
      - alert: ProglogGroupBehind
        expr: (proglog_group_lag_seconds > 900 or (proglog_group_oldest_open_age_seconds > 900 unless proglog_group_aside_records > 0)) unless proglog_group_paused_partitions > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Consumer group {{ $labels.group }} of topic {{ $labels.topic }} is {{ $value | humanizeDuration }} behind."
          description: "Run `proglog queue get {{ $labels.topic }} {{ $labels.group }}`, which says what is holding up the jobs. If nothing is, and the waiting time is long, add workers or make them faster."
      - alert: ProglogGroupPaused
        expr: proglog_group_lag_seconds > 900 and proglog_group_paused_partitions > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Consumer group {{ $labels.group }} of topic {{ $labels.topic }} is paused, and {{ $value | humanizeDuration }} behind."
          description: "If the pause is no longer needed, run `proglog queue resume {{ $labels.topic }} {{ $labels.group }}`. Retention continues during a pause."
      - alert: ProglogGroupOvertaken
        expr: increase(proglog_group_overtaken_records_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: "Retention has removed records that consumer group {{ $labels.group }} of topic {{ $labels.topic }} had not processed."
          description: "Increase the topic's retention with `proglog topic update`, or make retention wait for the consumer group with `proglog queue update`. Then find out why its workers are behind."
      - alert: ProglogTransactionOpen
        expr: (proglog_transactions_oldest_open_age_seconds * ignoring (topic, owner) group_right proglog_transactions_oldest_open_info or ignoring (topic, owner) proglog_transactions_oldest_open_age_seconds) > 300
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A transaction{{ with $labels.owner }} of {{ . }}{{ end }} has been open{{ with $labels.topic }} in topic {{ . }}{{ end }} on {{ $labels.instance }} for {{ $value | humanizeDuration }}, and holds up the readers of its partitions."
          description: "Run `proglog transaction list` for details, and restart its producer. Before you abort it, see docs/operations/transactions.md."
      - alert: ProglogMaintenanceOverdue
        expr: proglog_maintenance_overdue_replicas > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Retention, compaction, compression or a split makes no progress in {{ $value }} replicas on {{ $labels.instance }}."
          description: "Run `proglog cluster status` to see the topics. Read the server's log, and check its free disk space and the archive."
      - alert: ProglogArchiveBehind
        expr: proglog_archive_lag_seconds > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The archive is {{ $value | humanizeDuration }} behind on {{ $labels.instance }}. Newer records would be lost if all servers were lost."
          description: "The server log gives the cause. Check that the archive is reachable, accepts the credentials and has free space. Retention waits for the archive, so also watch the server's disk space."
      - alert: ProglogArchiveCutOld
        expr: proglog_archive_cut_age_seconds > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The archive's latest usable consistent cut is {{ $value | humanizeDuration }} behind on {{ $labels.instance }}. A restore would lack newer transactions."
          description: "Run `proglog cluster status` to see which partitions delay the next cut. Look for an unavailable partition, a long transaction, or a failing upload."
      - alert: ProglogArchiveCutMissing
        expr: proglog_archive_cut_missing > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} finds no usable consistent cut in the archive. A restore could split transactions."
          description: "Run `proglog cluster status` to see which partitions delay the first cut, and whether the archive can be read."
      - alert: ProglogArchiveMismatch
        expr: proglog_archive_mismatch > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not use the cluster's archive, so the topics that it leads are not backed up there."
          description: "Run `proglog cluster status` to see what differs. Give all servers the same --archive, or --archiving off. Retention waits for the archive, so also watch the server's disk space."
      - alert: ProglogArchiveLost
        expr: proglog_archive_lost > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has found that the archive was emptied or replaced. Earlier backups may be lost."
          description: "The servers upload their topics again. Check that the directory is mounted, and find out what else deletes objects there."
      - alert: ProglogArchiveSkipped
        expr: increase(proglog_archive_skipped_records_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} removed {{ $value }} records before they were archived, because its disk was full or their topic was deleted."
          description: "The server log names the affected topics and the cause. Free space on the disk if it is full, and find out why the archive is behind."
      - alert: ProglogArchiveDamaged
        expr: proglog_archive_damaged_partitions > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has found damage in the archive that it could not repair. Some restores will fail."
          description: "Run `proglog archive verify` to list the objects, and the times that can still be restored. Put the objects back from a copy or an earlier version, and find out what has changed them."
      - alert: ProglogArchiveUnverified
        expr: proglog_archive_verification_overdue_partitions > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has not verified the archive of {{ $value }} partitions in time."
          description: "Run `proglog cluster status` for the cause. If the archive is too large to be read within the interval, raise `--archive-verify-interval`."
      - alert: ProglogCertificateExpires
        expr: proglog_tls_certificate_expiry_seconds - time() < 14 * 86400 or proglog_tokens_expiring > 0
        labels: { severity: warning }
        annotations:
          summary: "A certificate, CA or token of {{ $labels.instance }} expires in less than 14 days, or has already expired."
          description: "Run `proglog doctor ADDRESS` as an administrator to see which one, and replace it."
      - alert: ProglogFewFilesLeft
        expr: process_open_fds{job=~".*proglog.*"} / process_max_fds{job=~".*proglog.*"} > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is using {{ $value | humanizePercentage }} of its open file limit."
          description: "Raise the limit (`LimitNOFILE=` in the systemd unit, or `ulimit -n`), and restart the server."
      - alert: ProglogConnectionsRefused
        expr: increase(proglog_connections_refused_total[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is refusing connections because it has reached its connection limit."
          description: "Look for clients that open a new connection for each request, or raise `--connections-max`."
      - alert: ProglogBusy
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(proglog_event_loop_delay_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is overloaded: its p99 event loop delay is {{ $value | humanizeDuration }}."
          description: "The server needs more CPU than one core provides. Spread the topics and their leaders with `proglog cluster rebalance`, or add a server. If one topic causes the load, it needs partitions."
      - alert: ProglogClockWrong
        expr: proglog_log_append_time_ahead_seconds > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Records on {{ $labels.instance }} have append times {{ $value | humanizeDuration }} in the future, so a clock is or was wrong."
          description: "Synchronize the clocks of all servers with NTP. Retention by age is delayed until the clock reaches those times."
      # Scrape the relays in a job whose name contains `proglog-relay`. A relay that exits at each start has only `up`.
      - alert: ProglogRelayDown
        expr: (count by (job, database, table) (last_over_time(proglog_relay_active[1d])) unless count by (job, database, table) (proglog_relay_active == 1)) or (max by (job) (up{job=~".*proglog-relay.*"}) == 0 unless on (job) last_over_time(proglog_relay_active[1d]))
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No relay of job {{ $labels.job }} is active for the outbox table {{ $labels.table }}."
          description: "Read the logs of the relays, which name what they cannot reach, or which credentials are refused. The rows wait in the table."
      - alert: ProglogRelayNotReady
        expr: max by (job, instance) (proglog_relay_ready or up{job=~".*proglog-relay.*"} == 0) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The relay {{ $labels.instance }} is down, or cannot append."
          description: "Read its log. Until it has recovered, it cannot take over from another relay."
      # The second part serves tables without created_at, and the third a backlog that cannot be counted.
      - alert: ProglogRelayBehind
        expr: max by (job, database, table) (proglog_relay_backlog_age_seconds) > 300 or (max by (job, database, table) (min_over_time(proglog_relay_backlog_rows[5m])) > 0 and sum by (job, database, table) (rate(proglog_relay_appended_rows_total[5m])) == 0 unless count by (job, database, table) (proglog_relay_backlog_age_seconds)) or (max by (job, database, table) (proglog_relay_active) == 1 unless count by (job, database, table) (proglog_relay_backlog_rows))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Rows of the outbox table {{ $labels.table }} have waited for more than 5 minutes, or cannot be counted."
          description: "Read the log of the active relay, and look for rows whose column `error` is set."
      - alert: ProglogRelayRowsRefused
        expr: max by (job, database, table) (proglog_relay_refused_rows) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} rows of the outbox table {{ $labels.table }} cannot be appended."
          description: "Read the column `error` of these rows. Remove the cause, or correct or delete each row, because it holds back its key."
      - alert: ProglogRelayTableDiffers
        expr: max by (job, database, table) (proglog_relay_table_differences) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The outbox table {{ $labels.table }} differs from the one that the relay expects."
          description: "Run the SQL that the relay has printed in its log, and keep your migrations from changing the table."
