import { METRIC_TABLES } from "../../src/server/server.ts";
import { code, lines, page, table } from "./markdown.ts";

export function metricsPage(): string {
  const rows = METRIC_TABLES.flatMap((metrics) =>
    Object.entries(metrics).map(([name, { kind, help, labels = [], conventionalName }]) => [
      code(name),
      kind,
      labels.map((label) => code(label.replaceAll(".", "_"))).join(", "),
      conventionalName === undefined ? help : `${help} OTLP name: ${code(conventionalName)}.`,
    ]),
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
    table(["Metric", "Type", "Labels", "Description"], rows),
  ]);
}
