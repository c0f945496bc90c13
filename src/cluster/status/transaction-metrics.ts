import type { MetricInfo, MetricSource, Reading } from "../../base/environment.ts";
import { topicOfName } from "../../base/partitions.ts";
import type { PartitionState } from "../../topics/state/partition-state.ts";
import type { LocalNode } from "../local-node.ts";
import type { ClusterTransactions } from "../transactions/cluster-transactions.ts";
import { findOld, summarize } from "../transactions/descriptions.ts";

/** They have no label for the topic, because a topic that is held up may not be among the busiest ones. */
export const TRANSACTION_METRICS = {
  proglog_transactions_oldest_open_age_seconds: {
    kind: "gauge",
    help: "Age of the oldest open transaction in the partitions that this server leads. 0 if none is open.",
  },
  proglog_transactions_open: {
    kind: "gauge",
    help: "Open transactions in the partitions that this server leads. A transaction counts once in each of its partitions.",
  },
  proglog_transactions_held_back_records: {
    kind: "gauge",
    help: "Records that readers cannot get until an open transaction has ended, in the partitions that this server leads.",
  },
  proglog_transactions_aborted_ranges: {
    kind: "gauge",
    help: "Ranges of aborted records that the partitions which this server leads keep in memory.",
  },
  proglog_transactions_pending_decisions: {
    kind: "gauge",
    help: "Commits and aborts that this server coordinates, and that have not reached all of their partitions yet.",
  },
  proglog_transactional_ids: {
    kind: "gauge",
    help: "Transactional IDs of Kafka's producers that this server coordinates.",
  },
  proglog_transactions_committed_total: {
    kind: "counter",
    help: "Transactions with records or offsets that this server has committed as a coordinator. One that is interrupted by a fail-over may count on two servers.",
  },
  proglog_transactions_aborted_total: {
    kind: "counter",
    help: "Transactions with records or offsets that this server has aborted as a coordinator, including those that timed out or whose conditions failed.",
  },
} as const satisfies Record<string, MetricInfo>;

export function readTransactions(
  { clock, replicas }: LocalNode,
  { counts }: ClusterTransactions,
): readonly Reading[] {
  const nowUs = clock.wallUs();
  const led = replicas.list().filter(({ raft }) => raft.isLeaderReady);
  const sum = (numberOf: (state: PartitionState) => number) =>
    led.reduce((total, { machine }) => total + numberOf(machine.state), 0);
  const oldestMs = led.reduce((ms, topic) => Math.max(ms, summarize(topic, nowUs).oldestAgeMs), 0);
  const values: Record<keyof typeof TRANSACTION_METRICS, number> = {
    proglog_transactions_oldest_open_age_seconds: oldestMs / 1_000,
    proglog_transactions_open: sum((state) => state.transactions.openCount),
    proglog_transactions_held_back_records: sum((state) => state.heldBackRecords),
    proglog_transactions_aborted_ranges: sum((state) => state.transactions.aborted.rangeCount),
    proglog_transactions_pending_decisions: sum((state) => state.decisions.pending.size),
    proglog_transactional_ids: sum((state) => state.transactionalIds.all.size),
    proglog_transactions_committed_total: counts.committed,
    proglog_transactions_aborted_total: counts.aborted,
  };
  return Object.entries(values).map(([name, value]) => ({ name, value }));
}

/** Younger transactions would create a new series at almost every scrape. */
const NAMED_AGE_MS = 60_000;

export const OWNER_METRICS = {
  proglog_transactions_oldest_open_info: {
    kind: "gauge",
    labels: ["topic", "owner"],
    help: "Always 1. The labels describe the oldest open transaction in the partitions that this server leads, once it is a minute old. It is absent on the probe port, and for anonymous callers and end users.",
  },
} as const satisfies Record<string, MetricInfo>;

export function ownerMetrics(node: () => LocalNode | undefined): MetricSource {
  return {
    table: OWNER_METRICS,
    read() {
      const open = node();
      const [oldest] = open === undefined ? [] : findOld(open, NAMED_AGE_MS);
      if (oldest === undefined) return [];
      const labels = { topic: topicOfName(oldest.topic), owner: oldest.owner };
      return [{ name: "proglog_transactions_oldest_open_info", value: 1, labels }];
    },
  };
}
