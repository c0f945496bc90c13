import type { MetricTable } from "../base/environment.ts";

const labels = ["database", "table"];

const gauge = (help: string) => ({ kind: "gauge", help, labels }) as const;

const TABLE = {
  proglog_relay_ready: gauge("1 if the relay is working or could take over, as in `/readyz`."),
  proglog_relay_active: gauge("1 if the relay holds the lock of the table, and is not stalled."),
  proglog_relay_appended_rows_total: {
    kind: "counter",
    help: "Rows that this relay has appended.",
    labels,
  },
  proglog_relay_backlog_rows: gauge(
    "Rows in the table that are due. Every relay counts the rows when it is scraped, and omits the figures if that fails or takes more than 5 seconds.",
  ),
  proglog_relay_backlog_age_seconds: gauge(
    "How long the oldest of these rows has been in the table and due. Omitted if the table or one of the rows has no `created_at`.",
  ),
  proglog_relay_refused_rows: gauge(
    "Rows that have an error, because they were refused or their partition is unavailable.",
  ),
  proglog_relay_delayed_rows: gauge("Rows in the table that are not due yet."),
  proglog_relay_table_differences: gauge(
    "Differences from the expected table. The relay's log has the SQL that repairs them.",
  ),
} as const;

export type RelayMetric = keyof typeof TABLE;

/** What `proglog relay --probe-listen` serves. */
export const RELAY_METRICS: MetricTable = TABLE;
