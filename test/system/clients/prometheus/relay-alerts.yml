# For `promtool test rules`: each job has relays in another state, and gets exactly the alerts for that state.
rule_files: [../../../../deploy/prometheus/alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="proglog-relay-healthy", instance="a"}', values: 1x40 }
      - {
          series: 'proglog_relay_ready{job="proglog-relay-healthy", instance="a", table="t"}',
          values: 1x40,
        }
      - {
          series: 'proglog_relay_active{job="proglog-relay-healthy", instance="a", table="t"}',
          values: 1x19 0x20,
        }
      - {
          series: 'proglog_relay_backlog_rows{job="proglog-relay-healthy", instance="a", table="t"}',
          values: 5x40,
        }
      - {
          series: 'proglog_relay_backlog_age_seconds{job="proglog-relay-healthy", instance="a", table="t"}',
          values: 1x40,
        }
      - {
          series: 'proglog_relay_refused_rows{job="proglog-relay-healthy", instance="a", table="t"}',
          values: 0x40,
        }
      - {
          series: 'proglog_relay_table_differences{job="proglog-relay-healthy", instance="a", table="t"}',
          values: 0x40,
        }
      - {
          series: 'proglog_relay_appended_rows_total{job="proglog-relay-healthy", instance="a", table="t"}',
          values: 0x40,
        }
      - { series: 'up{job="proglog-relay-healthy", instance="b"}', values: 1x40 }
      - {
          series: 'proglog_relay_ready{job="proglog-relay-healthy", instance="b", table="t"}',
          values: 1x40,
        }
      - {
          series: 'proglog_relay_active{job="proglog-relay-healthy", instance="b", table="t"}',
          values: 0x19 1x20,
        }
      - {
          series: 'proglog_relay_backlog_rows{job="proglog-relay-healthy", instance="b", table="t"}',
          values: 5x40,
        }
      - { series: 'up{job="proglog-relay-standby-down", instance="a"}', values: 1x40 }
      - {
          series: 'proglog_relay_ready{job="proglog-relay-standby-down", instance="a", table="t"}',
          values: 1x40,
        }
      - {
          series: 'proglog_relay_active{job="proglog-relay-standby-down", instance="a", table="t"}',
          values: 1x40,
        }
      - {
          series: 'proglog_relay_backlog_rows{job="proglog-relay-standby-down", instance="a", table="t"}',
          values: 0x40,
        }
      - { series: 'up{job="proglog-relay-standby-down", instance="b"}', values: 0x40 }
      - { series: 'up{job="proglog-relay-no-database", instance="a"}', values: 1x40 }
      - {
          series: 'proglog_relay_ready{job="proglog-relay-no-database", instance="a", table="t"}',
          values: 0x40,
        }
      - {
          series: 'proglog_relay_active{job="proglog-relay-no-database", instance="a", table="t"}',
          values: 0x40,
        }
      - { series: 'up{job="proglog-relay-frozen", instance="a"}', values: 1x10 0x29 }
      - {
          series: 'proglog_relay_active{job="proglog-relay-frozen", instance="a", table="t"}',
          values: 1x10 stale,
        }
      - { series: 'up{job="proglog-relay-never-started", instance="a"}', values: 0x40 }
      - { series: 'up{job="proglog-relay-refused", instance="a"}', values: 1x40 }
      - {
          series: 'proglog_relay_active{job="proglog-relay-refused", instance="a", table="t"}',
          values: 1x40,
        }
      - {
          series: 'proglog_relay_backlog_rows{job="proglog-relay-refused", instance="a", table="t"}',
          values: 1x40,
        }
      - {
          series: 'proglog_relay_backlog_age_seconds{job="proglog-relay-refused", instance="a", table="t"}',
          values: 0+60x40,
        }
      - {
          series: 'proglog_relay_refused_rows{job="proglog-relay-refused", instance="a", table="t"}',
          values: 1x40,
        }
      - { series: 'up{job="proglog-relay-no-age-busy", instance="a"}', values: 1x40 }
      - {
          series: 'proglog_relay_active{job="proglog-relay-no-age-busy", instance="a", table="t"}',
          values: 1x40,
        }
      - {
          series: 'proglog_relay_backlog_rows{job="proglog-relay-no-age-busy", instance="a", table="t"}',
          values: 5x40,
        }
      - {
          series: 'proglog_relay_appended_rows_total{job="proglog-relay-no-age-busy", instance="a", table="t"}',
          values: 0+100x40,
        }
      - {
          series: 'proglog_relay_table_differences{job="proglog-relay-no-age-busy", instance="a", table="t"}',
          values: 1x40,
        }
      - { series: 'up{job="proglog-relay-no-age-stuck", instance="a"}', values: 1x40 }
      - {
          series: 'proglog_relay_active{job="proglog-relay-no-age-stuck", instance="a", table="t"}',
          values: 1x40,
        }
      - {
          series: 'proglog_relay_backlog_rows{job="proglog-relay-no-age-stuck", instance="a", table="t"}',
          values: 5x40,
        }
      - {
          series: 'proglog_relay_appended_rows_total{job="proglog-relay-no-age-stuck", instance="a", table="t"}',
          values: 7x40,
        }
      - { series: 'up{job="proglog-relay-uncounted", instance="a"}', values: 1x40 }
      - {
          series: 'proglog_relay_active{job="proglog-relay-uncounted", instance="a", table="t"}',
          values: 1x40,
        }
    promql_expr_test:
      - expr: count by (job, alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {
              labels: '{job="proglog-relay-standby-down", alertname="ProglogRelayNotReady"}',
              value: 1,
            }
          - { labels: '{job="proglog-relay-no-database", alertname="ProglogRelayDown"}', value: 1 }
          - {
              labels: '{job="proglog-relay-no-database", alertname="ProglogRelayNotReady"}',
              value: 1,
            }
          - { labels: '{job="proglog-relay-frozen", alertname="ProglogRelayDown"}', value: 1 }
          - { labels: '{job="proglog-relay-frozen", alertname="ProglogRelayNotReady"}', value: 1 }
          - {
              labels: '{job="proglog-relay-never-started", alertname="ProglogRelayDown"}',
              value: 1,
            }
          - {
              labels: '{job="proglog-relay-never-started", alertname="ProglogRelayNotReady"}',
              value: 1,
            }
          - { labels: '{job="proglog-relay-refused", alertname="ProglogRelayBehind"}', value: 1 }
          - {
              labels: '{job="proglog-relay-refused", alertname="ProglogRelayRowsRefused"}',
              value: 1,
            }
          - {
              labels: '{job="proglog-relay-no-age-busy", alertname="ProglogRelayTableDiffers"}',
              value: 1,
            }
          - {
              labels: '{job="proglog-relay-no-age-stuck", alertname="ProglogRelayBehind"}',
              value: 1,
            }
          - { labels: '{job="proglog-relay-uncounted", alertname="ProglogRelayBehind"}', value: 1 }
