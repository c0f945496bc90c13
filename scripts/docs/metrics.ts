import { RELAY_METRICS } from "../../src/relay/metrics.ts";
import { METRIC_TABLES } from "../../src/server/server.ts";
import { code, lines, page, table } from "./markdown.ts";

type Metric = [name: string, info: (typeof METRIC_TABLES)[number][string]];

/** A metric belongs to the first section that matches its name. */
const SECTIONS = Object.entries({
  Topics: /^proglog_topic_/,
  "Consumer groups": /^proglog_(?:kafka_)?group_/,
  Transactions: /^proglog_transaction/,
  "Calls and connections": /^(?:rpc|proglog_(?:rpc|connections|tls|tokens))/,
  "Appends and reads": /^proglog_(?:log_append|log_read|tail|deduplication)/,
  Cluster: /^proglog_(?:cluster|raft|server|diverged)_/,
  Storage: /^proglog_(?:log(?!_lines)|journal|checkpoint|compaction|disk)_/,
  Archive: /^proglog_archive_/,
  Process: /^(?!proglog_relay_)/,
  "PostgreSQL relay": /^/,
});

export function metricsPage(): string {
  const sections = Map.groupBy(
    [...METRIC_TABLES, RELAY_METRICS].flatMap((metrics) => Object.entries(metrics)),
    ([name]) => SECTIONS.find(([, pattern]) => pattern.test(name))?.[0],
  );
  return page("Metrics", [
    lines(
      "Each server exposes its metrics in the Prometheus text format at `GET /metrics`, on the same port as the API. Scrape",
      "every server: metrics about other servers reflect only the view of the server that reports them. Counters reset to 0",
      "when a server restarts.",
    ),
    lines(
      "Metrics with a `topic` label are reported for the 100 busiest topics and for the topics listed in `--metrics-topics`.",
      "The totals in `proglog_log_…` and `proglog_tails` cover all topics. The `--probe-listen` port requires no",
      "authentication, so it reports per-topic metrics only for the topics listed in `--metrics-topics`.",
    ),
    lines(
      "The metrics of a partitioned topic [combine its partitions](../operations/monitoring.md#partitioned-topics) on each",
      "server. Descriptions of other metrics that mention topics on a server apply to each partition.",
      "Counts and sizes are added up, and ages and the lag of tails are the maximum. In the label `group`, backslashes and",
      "control characters are escaped, and an ID of more than 200 characters is shortened and gets a hash.",
    ),
    lines(
      "The repository includes a [Grafana dashboard](../../deploy/grafana/proglog.json) and",
      "[Prometheus alerting rules](../../deploy/prometheus/alerts.yml), each with a suggested action. See",
      "[Monitoring](../operations/monitoring.md) for how to use them.",
    ),
    ...SECTIONS.flatMap(([title]) => section(title, sections.get(title) ?? [])),
  ]);
}

function section(title: string, metrics: readonly Metric[]): string[] {
  const labels = metrics.map(([, { labels = [] }]) =>
    labels.map((label) => code(label.replaceAll(".", "_"))).join(", "),
  );
  const shared = new Set(labels).size === 1 ? labels[0] : "";
  const rows = metrics.map(([name, { kind, help, conventionalName }], index) => {
    const notes = [
      help,
      labels[index] === shared ? [] : `Labels: ${labels[index]}.`,
      conventionalName === undefined ? [] : `OTLP name: ${code(conventionalName)}.`,
    ];
    return [code(name), kind, notes.flat().join(" ")];
  });
  return [
    `## ${title}`,
    shared ? `Labels of all these metrics: ${shared}.` : "",
    table(["Metric", "Type", "Description"], rows),
  ];
}
