/**
 * Builds the Grafana dashboard, which `npm run generate -- docs` writes to deploy/grafana/proglog.json. The queries use the
 * metrics listed in docs/reference/metrics.md.
 */

interface Query {
  readonly expr: string;
  readonly legend: string;
}

interface Panel {
  readonly title: string;
  /** As Grafana names units; "count" for whole numbers. */
  readonly unit: string;
  readonly queries: readonly Query[];
}

const OF = 'instance=~"$instance"';

function sum(by: string, metric: string, where = ""): string {
  return `sum by (${by}) (rate(${metric}{${OF}${where}}[$__rate_interval]))`;
}

/** The 99th percentile. */
function quantile(by: string, metric: string, where = ""): string {
  return `histogram_quantile(0.99, ${sum(`${by}, le`, `${metric}_bucket`, where)})`;
}

const SERVER = "{{instance}}";

/** Without calls between servers. */
const BY_CLIENTS = ', rpc_method!~"proglog.internal.*"';
/** Streams count when they end, so their duration says nothing. */
const SINGLE = ', rpc_method!~"proglog.internal.*|.*Stream|.*Watch"';

/** With a label `method`, which leaves room in the legend: `LogService/Produce`; without methods that nobody calls. */
function byMethod(expr: string): Query {
  const replaced = `label_replace(${expr} > 0, "method", "$1", "rpc_method", "(?:proglog.v1.)?(.*)")`;
  return { expr: replaced, legend: "{{method}}" };
}

/** Each server has the metrics of a group for the partitions that it leads. */
function byGroup(metric: string, combined: "max" | "sum" = "max"): Query {
  return {
    expr: `topk(10, ${combined} by (topic, group) (${metric}{${OF}}))`,
    legend: "{{topic}} {{group}}",
  };
}

function rateByGroup(metric: string): Query {
  return { expr: `topk(10, ${sum("topic, group", metric)})`, legend: "{{topic}} {{group}}" };
}

/** Servers before 0.5.0 count only topics, each of which has one partition. */
function partitions(state: string): string {
  return `proglog_cluster_partitions_${state}{${OF}} or proglog_cluster_topics_${state}{${OF}}`;
}

const ROWS: readonly (readonly [string, readonly Panel[]])[] = [
  [
    "Cluster health",
    [
      panel("Partitions without a leader", "count", partitions("leaderless")),
      panel("Under-replicated partitions", "count", partitions("under_replicated")),
      panel(
        "Topics that need more servers",
        "count",
        `proglog_cluster_topics_lacking_servers{${OF}}`,
      ),
      panel(
        "Servers down, as seen by each server",
        "count",
        `sum by (instance) (proglog_cluster_member_up{${OF}} == bool 0)`,
      ),
    ],
  ],
  [
    "Client traffic",
    [
      panel(
        "Requests by method",
        "reqps",
        byMethod(sum("rpc_method", "rpc_server_call_duration_seconds_count", BY_CLIENTS)),
      ),
      panel(
        "Unary request latency (p99)",
        "s",
        byMethod(quantile("rpc_method", "rpc_server_call_duration_seconds", SINGLE)),
      ),
      panel("Errors by reason", "reqps", {
        expr: `${sum("reason", "proglog_rpc_errors_total")} > 0`,
        legend: "{{reason}}",
      }),
      panel(
        "Records appended per second",
        "short",
        sum("instance", "proglog_log_append_records_total"),
      ),
      panel(
        "Bytes appended (in) and read (out)",
        "Bps",
        { expr: sum("instance", "proglog_log_append_bytes_total"), legend: `${SERVER} in` },
        { expr: sum("instance", "proglog_log_read_bytes_total"), legend: `${SERVER} out` },
      ),
      panel(
        "Lag of the slowest streaming reader (records)",
        "count",
        `proglog_tail_lag_records{${OF}}`,
      ),
    ],
  ],
  [
    "Topics (top 10)",
    [
      panel("Bytes appended by topic", "Bps", {
        expr: `topk(10, ${sum("topic", "proglog_topic_append_bytes_total")})`,
        legend: "{{topic}}",
      }),
      panel("Bytes read by topic", "Bps", {
        expr: `topk(10, ${sum("topic", "proglog_topic_read_bytes_total")})`,
        legend: "{{topic}}",
      }),
      panel("Size by topic", "bytes", {
        expr:
          // The second half is for servers before 0.5.0.
          `topk(10, sum by (topic) (proglog_topic_led_size_bytes{${OF}}) > 0 or max by (topic) (proglog_topic_size_bytes{${OF}}))`,
        legend: "{{topic}}",
      }),
    ],
  ],
  [
    "Consumer groups (top 10)",
    [
      panel("Consumer lag", "s", byGroup("proglog_group_lag_seconds")),
      panel(
        "Age of the oldest pending record",
        "s",
        byGroup("proglog_group_oldest_open_age_seconds"),
      ),
      panel("Dead letters", "count", byGroup("proglog_group_aside_records", "sum")),
      panel("Jobs done", "ops", rateByGroup("proglog_group_done_records_total")),
      panel("Failed attempts", "ops", rateByGroup("proglog_group_failed_attempts_total")),
      panel("Expired leases", "ops", rateByGroup("proglog_group_expired_attempts_total")),
      panel("Postponed attempts", "ops", rateByGroup("proglog_group_postponed_attempts_total")),
      panel("Waiting time of jobs that could start", "s", byGroup("proglog_group_wait_seconds")),
      panel("Live workers (groups with the fewest)", "count", {
        expr: `bottomk(10, max by (topic, group) (proglog_group_workers{${OF}}))`,
        legend: "{{topic}} {{group}}",
      }),
      panel("Overdue schedules", "count", {
        expr: `topk(10, sum by (topic) (proglog_topic_overdue_schedules{${OF}}))`,
        legend: "{{topic}}",
      }),
    ],
  ],
  [
    "Transactions",
    [
      panel(
        "Age of the oldest open transaction",
        "s",
        `proglog_transactions_oldest_open_age_seconds{${OF}}`,
      ),
      panel(
        "Records held back by transactions",
        "count",
        `proglog_transactions_held_back_records{${OF}}`,
      ),
      panel(
        "Commits and aborts",
        "ops",
        ...["committed", "aborted"].map((outcome) => ({
          expr: sum("job", `proglog_transactions_${outcome}_total`),
          legend: outcome,
        })),
      ),
    ],
  ],
  [
    "Storage and replication",
    [
      panel(
        "Journal fsync latency (p99)",
        "s",
        quantile("instance", "proglog_journal_sync_duration_seconds"),
      ),
      panel(
        "Journal writes per fsync",
        "short",
        `${sum("instance", "proglog_journal_writes_total")} / ${sum("instance", "proglog_journal_sync_duration_seconds_count")}`,
      ),
      panel(
        "Free disk space",
        "percentunit",
        `proglog_disk_free_bytes{${OF}} / proglog_disk_size_bytes{${OF}}`,
      ),
      panel("Journal size", "bytes", `proglog_journal_size_bytes{${OF}}`),
      panel("Replication lag by server ID (entries)", "count", {
        expr: `sum by (server_id) (proglog_raft_peer_lag_entries{${OF}})`,
        legend: "{{server_id}}",
      }),
      panel("Apply lag (entries)", "count", `proglog_raft_apply_lag_entries{${OF}}`),
    ],
  ],
  [
    "Process resources",
    [
      panel(
        "CPU usage",
        "percentunit",
        `sum by (instance) (rate(process_cpu_time_seconds_total{${OF}}[$__rate_interval]))`,
      ),
      panel("Memory usage", "bytes", `process_memory_usage_bytes{${OF}}`),
      panel(
        "Event loop delay (p99)",
        "s",
        quantile("instance", "proglog_event_loop_delay_seconds"),
      ),
    ],
  ],
];

const PANEL_WIDTH = 8;
const PANEL_HEIGHT = 7;
const PANELS_IN_LINE = 3;

/** @param queries an expression alone has a line for each server */
function panel(title: string, unit: string, ...queries: readonly (string | Query)[]): Panel {
  const named = queries.map((one) =>
    typeof one === "string" ? { expr: one, legend: SERVER } : one,
  );
  return { title, unit, queries: named };
}

function fieldDefaults(unit: string): object {
  if (unit !== "count") return { unit, min: 0 };
  // In full, since thousands without decimals would name two lines of the axis "2 K". And without a soft
  // maximum the axis of a line at 0 reaches to 100.
  return { unit: "locale", min: 0, decimals: 0, custom: { axisSoftMax: 1 } };
}

/** Servers are few. Of methods, reasons and topics there may be so many that below a graph they would leave it no room. */
function legendPlace(queries: readonly Query[]): string {
  return queries.every(({ legend }) => legend.startsWith(SERVER)) ? "bottom" : "right";
}

/** The dashboard as Grafana imports it, with variables for the data source and the servers. */
export function dashboard(): string {
  const datasource = { type: "prometheus", uid: "$datasource" };
  const panels: object[] = [];
  let top = 0;
  for (const [title, shown] of ROWS) {
    const id = panels.length + 1;
    const gridPos = { x: 0, y: top, w: 24, h: 1 };
    panels.push({ id, type: "row", title, collapsed: false, gridPos, panels: [] });
    top += 1;
    for (const [number, { queries, title, unit }] of shown.entries()) {
      const line = Math.floor(number / PANELS_IN_LINE);
      const x = (number % PANELS_IN_LINE) * PANEL_WIDTH;
      panels.push({
        id: panels.length + 1,
        type: "timeseries",
        title,
        datasource,
        gridPos: { x, y: top + line * PANEL_HEIGHT, w: PANEL_WIDTH, h: PANEL_HEIGHT },
        fieldConfig: { defaults: fieldDefaults(unit), overrides: [] },
        options: {
          legend: {
            displayMode: "list",
            placement: legendPlace(queries),
            showLegend: true,
            calcs: [],
          },
          tooltip: { mode: "multi", sort: "desc" },
        },
        targets: queries.map(({ expr, legend }, at) => ({
          refId: String.fromCharCode(65 + at),
          datasource,
          expr,
          legendFormat: legend,
        })),
      });
    }
    top += Math.ceil(shown.length / PANELS_IN_LINE) * PANEL_HEIGHT;
  }
  const variables = [
    { name: "datasource", label: "Data source", type: "datasource", query: "prometheus" },
    {
      name: "instance",
      label: "Server",
      type: "query",
      datasource,
      query: "label_values(proglog_build_info, instance)",
      refresh: 2,
      multi: true,
      includeAll: true,
      current: { text: "All", value: "$__all" },
    },
  ];
  const model = {
    title: "proglog",
    uid: "proglog",
    schemaVersion: 39,
    timezone: "browser",
    refresh: "30s",
    time: { from: "now-1h", to: "now" },
    annotations: { list: [] },
    templating: { list: variables },
    panels,
  };
  return `${JSON.stringify(model, undefined, 2)}\n`;
}
