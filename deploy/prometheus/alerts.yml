# Rules for Prometheus: name this file under `rule_files`. Each description says what to do.
groups:
  - name: proglog
    rules:
      # Give each cluster a job of its own. The first part covers jobs of any name, and targets that service discovery
      # has dropped, for a day. The second part lasts as long as the targets are listed.
      - alert: ProglogAllServersDown
        expr: (count by (job) (last_over_time(proglog_cluster_has_leader[1d])) unless count by (job) (proglog_cluster_has_leader)) or max by (job) (up{job=~".*proglog.*"}) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No server of job {{ $labels.job }} is up, or Prometheus reaches none."
          description: "Run `proglog cluster status`; if no server responds, read their logs and start them. Otherwise check the network and the credentials of Prometheus."
      - alert: ProglogTopicsLeaderless
        expr: proglog_cluster_topics_leaderless > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} topics take no writes, as {{ $labels.instance }} sees it."
          description: "Run `proglog cluster status` and start the servers that are down: a topic needs a majority of its replicas."
      - alert: ProglogNoClusterLeader
        expr: proglog_cluster_has_leader == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} knows no leader of the cluster: no topic and no server can be changed."
          description: "Run `proglog cluster servers` on each server, start those that are down, and check the network between them."
      - alert: ProglogServerDown
        expr: proglog_cluster_member_up == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not hear of server {{ $labels.server_id }}."
          description: "Find its address with `proglog cluster status`, and start it again before another one fails; if its disk is lost, add a new server and run `proglog cluster remove` for this one."
      - alert: ProglogTopicsUnderReplicated
        expr: proglog_cluster_topics_under_replicated > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} topics have fewer replicas than they should, as {{ $labels.instance }} sees it."
          description: "Find them with `proglog cluster status`, and do not restart another server until `proglog topic describe` shows that all replicas have caught up."
      - alert: ProglogTopicsLackServers
        expr: proglog_cluster_topics_lacking_servers > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} topics have fewer replicas than their replication factor, because the cluster of {{ $labels.instance }} has too few servers."
          description: "Add a server, end a drain with `proglog cluster undrain`, or lower the replication factor with `proglog topic update`."
      - alert: ProglogDiskFull
        expr: proglog_disk_full == 1
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} has no room: it refuses writes."
          description: "Make the disk larger, or remove old records with `proglog topic trim`; nothing is lost, and writes go on by themselves."
      - alert: ProglogDiskFillsUp
        expr: proglog_disk_free_bytes / proglog_disk_size_bytes < 0.1 or predict_linear(proglog_disk_free_bytes[6h], 86400) < 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full, or will be within a day."
          description: "Set a retention with `proglog topic update` for the largest topics, or make the disk larger."
      - alert: ProglogSyncSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(proglog_journal_sync_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Of 100 syncs of {{ $labels.instance }} one takes {{ $value | humanizeDuration }} or longer: so long appends wait."
          description: "Look what else uses the disk, and whether it fails; `proglog cluster drain` moves topics to other servers meanwhile."
      - alert: ProglogCallsFail
        expr: sum by (instance) (rate(rpc_server_call_duration_seconds_count{rpc_method!~"proglog.internal.*",rpc_status_code=~"INTERNAL|UNAVAILABLE|DATA_LOSS|DEADLINE_EXCEEDED"}[5m])) / sum by (instance) (rate(rpc_server_call_duration_seconds_count{rpc_method!~"proglog.internal.*"}[5m])) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls to {{ $labels.instance }} fail."
          description: "See which reason grows in `proglog_rpc_errors_total`, and do what errors.md says about it."
      - alert: ProglogPeerBehind
        expr: proglog_raft_peer_lag_entries > 1000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Server {{ $labels.server_id }} lacks {{ $value }} entries of topics that {{ $labels.instance }} leads."
          description: "Run `proglog top` and compare its sync latency with that of the others; until it has caught up do not restart another server. If it stays slow, `proglog cluster drain` moves its topics away."
      - alert: ProglogApplyBehind
        expr: proglog_raft_apply_lag_entries > 1000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has yet to apply {{ $value }} entries: its readers see old data."
          description: "Its disk is too slow or full: look at its free space and at its log, and move topics away with `proglog cluster drain`."
      - alert: ProglogRecordsDamaged
        expr: increase(proglog_log_damaged_ranges_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has found damaged records."
          description: "Other replicas repair them by themselves; check the disk, and replace it if this happens again."
      - alert: ProglogEntriesRefused
        expr: increase(proglog_raft_entries_refused_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has passed over committed entries that no server can read."
          description: "Keep the server's log, which names them, and report it: this is a defect of proglog or of the machine's memory."
      - alert: ProglogGroupSetsAside
        expr: proglog_group_aside_records > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} of topic {{ $labels.topic }} has set {{ $value }} records aside, which failed too often."
          description: "Find out why with `proglog group aside`; then deliver them again with `proglog group retry`, or leave them out with `proglog group skip`."
      - alert: ProglogGroupStopped
        expr: proglog_group_aside_records >= proglog_group_aside_records_max
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Group {{ $labels.group }} of topic {{ $labels.topic }} delivers nothing: {{ $value }} records are set aside, as many as may be."
          description: "Find out why they fail with `proglog group aside`, and deliver them again with `proglog group retry`, or leave them out with `proglog group skip`; then see that its workers run, since they have got an error."
      - alert: ProglogGroupBehind
        expr: proglog_group_lag_seconds > 900 or (proglog_group_oldest_open_age_seconds > 900 unless proglog_group_aside_records > 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} of topic {{ $labels.topic }} is {{ $value | humanizeDuration }} behind."
          description: "Run `proglog group get`: with nothing in flight no worker runs; a record that is held up is named there; otherwise the workers are too slow or too few."
      - alert: ProglogGroupOvertaken
        expr: increase(proglog_group_overtaken_records_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: "Retention has removed records that group {{ $labels.group }} of topic {{ $labels.topic }} had not done."
          description: "Keep records longer with `proglog topic update`, or let retention wait for the group with `proglog group update`; then see why its workers are behind."
      - alert: ProglogArchiveBehind
        expr: proglog_archive_lag_seconds > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "What {{ $labels.instance }} archives is {{ $value | humanizeDuration }} behind: so much is lost when all servers are."
          description: "Its log says why: look whether the archive can be reached, takes the credentials and has room. Retention waits meanwhile, so look at the disk too."
      - alert: ProglogArchiveSkipped
        expr: increase(proglog_archive_skipped_records_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has removed {{ $value }} records that are not in the archive, since its disk is full."
          description: "Free space on the disk, and see why the archive is behind: the log of the server names the topics."
      - alert: ProglogCertificateExpires
        expr: proglog_tls_certificate_expiry_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in less than 14 days, or has expired."
          description: "Put the new certificate and key in the place of the old ones: the server takes them within seconds."
      - alert: ProglogFewFilesLeft
        expr: process_open_fds{job=~".*proglog.*"} / process_max_fds{job=~".*proglog.*"} > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has used {{ $value | humanizePercentage }} of the files and connections that it may open."
          description: "Raise the limit (`LimitNOFILE=` in the unit, or `ulimit -n`), and restart the server."
      - alert: ProglogConnectionsRefused
        expr: increase(proglog_connections_refused_total[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses connections: as many are open as may be."
          description: "Find clients that open a connection for each call, or raise `--connections-max`."
      - alert: ProglogBusy
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(proglog_event_loop_delay_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has more to do than one core can: calls wait for {{ $value | humanizeDuration }} and longer."
          description: "Spread topics and their leaders with `proglog cluster rebalance`, or add a server."
      - alert: ProglogClockWrong
        expr: proglog_log_append_time_ahead_seconds > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Records on {{ $labels.instance }} are from {{ $value | humanizeDuration }} in the future: a clock is or was wrong."
          description: "Have all servers keep time with NTP; retention by age waits until the time has come."
